//! A worker whose file is replaced, or whose machine refuses calls, processes or descriptors.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use serde_json::Value;
use testing::{Child, child, http, wait};

use crate::harness::{Dir, Served, program, summary};

const WITHOUT_CALLS: &str = include_str!("without_calls.py");
const CANNOT_RUN: &str = "this worker cannot run commands; trying again in 5 seconds";
/// An item of this stage is dead-lettered as soon as it loses one attempt.
const COPY: &str = "stages: {a: {run: [cp, '{in}', '{out}'], retry: {max: 1, crashes: 1}}}";
const PERSISTENT: &str = "stages: {a: {mode: persistent, retry: {max: 1, crashes: 1}, \
                          run: [sh, -c, 'while read -r line; do echo {}; done']}}";

/// The command, with a filter that lets these system calls fail with an error such as `ENOSYS`.
fn without(calls: &str, error: &str, command: &Command) -> Command {
    let wrapper = ["python3", "-I", "-S", "-c", WITHOUT_CALLS, error, calls];
    let mut command = child::through(&wrapper, command);
    command.env("PATH", "/usr/bin:/bin");
    command
}

/// A worker for a queue, with further flags.
fn worker(served: &Served, flags: &[&str]) -> Command {
    let state = served.dir.path("worker");
    let url = served.url();
    let role = ["work", "--url", &url, "--state", state.to_str().unwrap()];
    let mut command = program(&[&role, flags].concat());
    command.env("PATH", "/usr/bin:/bin");
    command
}

fn install(dir: &Path) {
    let output = program(&["install", dir.to_str().unwrap()]).output();
    assert!(output.unwrap().status.success());
}

/// Starts a command with the binary that was installed in a directory.
fn start_installed(dir: &Path, command: &Command) -> Child {
    let arguments: Vec<_> = command.get_args().collect();
    let mut installed = child::command(dir.join("workqueue-worker"), &arguments);
    installed.env("PATH", "/usr/bin:/bin");
    Child::start(installed)
}

/// Submits a file, in a submission of the same name.
fn submit(served: &Served, name: &str) {
    served.dir.write(name, name);
    let path = served.dir.path(name);
    let output = served.ask(&["submit", "--run", name, path.to_str().unwrap()]);
    assert!(output.status.success());
}

fn assert_done(served: &Served, name: &str) {
    let (last_line, _) = summary(&served.ask(&["wait", name]));
    assert_eq!(last_line, "done=1 dead=0 cancelled=0 left=0");
}

/// Waits until a worker shows that it cannot run commands, and returns its reason.
fn failure_of(worker: &Child) -> String {
    let line = worker.logged(CANNOT_RUN);
    wait::until("the worker is not ready", || {
        let response = http::get(worker.address("probe"), "/readyz");
        response.is_ok_and(|response| response.status == 503)
    });
    line["reason"].as_str().unwrap().to_owned()
}

fn assert_waits_without_an_attempt(served: &Served) {
    let item = wait::until_some("the item is back in the queue", || {
        let item = served.items().into_values().next()?;
        (item["state"] != "leased").then_some(item)
    });
    assert_eq!(item["state"], "ready", "{item}");
    assert_eq!(item["attempts"], Value::Null, "{item}");
}

#[test]
fn commands_run_after_the_binary_was_replaced_or_removed() {
    let served = Served::new(COPY);
    let _queue = served.start("serve", "queue", &[]);
    let tools = served.dir.path("tools");
    install(&tools);
    let _worker = start_installed(&tools, &worker(&served, &[]));

    install(&tools);
    submit(&served, "replaced");
    assert_done(&served, "replaced");

    fs::remove_dir_all(&tools).unwrap();
    submit(&served, "removed");
    assert_done(&served, "removed");
}

#[test]
fn shim_that_cannot_start_a_supervisor_costs_no_attempt_and_recovers() {
    let served = Served::new(COPY);
    let _queue = served.start("serve", "queue", &[]);
    let tools = served.dir.path("tools");
    install(&tools);
    let socket = served.dir.path("shim.sock");
    let _shim = start_installed(&tools, &program(&["shim", socket.to_str().unwrap()]));
    wait::until("the shim listens", || socket.exists());
    let worker = Child::start(worker(&served, &["--shim", socket.to_str().unwrap()]));

    let set_mode = |mode| {
        let file = tools.join("workqueue-worker");
        fs::set_permissions(file, Permissions::from_mode(mode)).unwrap();
    };
    set_mode(0o444);
    submit(&served, "file");
    let reason = failure_of(&worker);
    assert!(reason.contains("supervisor process"), "{reason}");
    assert_waits_without_an_attempt(&served);

    set_mode(0o555);
    assert_done(&served, "file");
}

#[test]
fn supervisor_that_cannot_prepare_itself_costs_no_attempt() {
    for pipeline in [COPY, PERSISTENT] {
        let served = Served::new(pipeline);
        let _queue = served.start("serve", "queue", &[]);
        let worker = Child::start(without("recvmsg", "ENOMEM", &worker(&served, &[])));
        submit(&served, "file");
        let reason = failure_of(&worker);
        assert!(reason.contains("supervisor process"), "{reason}");
        assert_waits_without_an_attempt(&served);
    }
}

#[test]
fn arguments_that_no_machine_accepts_are_a_failure_of_the_item() {
    let served = Served::new("stages: {a: {run: [echo, '{meta.word}'], retry: {max: 1}}}");
    let _queue = served.start("run", "queue", &[]);
    let item = |id: &str, word: &str| serde_json::json!({"id": id, "files": [{"name": id, "text": ""}], "meta": {"word": word}});
    // Linux accepts 32 pages for one argument.
    let too_long = "x".repeat(33 * rustix::param::page_size());
    let items = [item("zero", "a\0b"), item("long", &too_long)];
    let body = serde_json::json!({"run": "odd", "items": items}).to_string();
    assert_eq!(
        http::post(served.at, "/v1/items", &body).unwrap().status,
        200
    );
    let (last_line, _) = summary(&served.ask(&["wait", "odd"]));
    assert_eq!(last_line, "done=0 dead=2 cancelled=0 left=0");
}

#[test]
fn each_command_runs_once_without_the_optional_calls_of_the_kernel() {
    const CALLS: &str = "pidfd_open,pidfd_send_signal,prctl,statx,renameat2,copy_file_range,sendfile,\
                         splice,close_range,getrusage,getxattr,setxattr";
    for (error, further_calls) in [("ENOSYS", ",clone3"), ("EPERM", ",link,linkat")] {
        let dir = Dir::new();
        dir.write("in/a", "first");
        dir.write("in/b", "second");
        let runs = dir.path("log/runs");
        dir.write("log/runs", "");
        // Each command needs a new `item.json`, because the one before has removed it.
        let script = r#"echo ran >> "$0"; rm "$WQ_ITEM" && cp {in} {out}"#;
        let each = dir.each(&["-j", "1"], &["sh", "-c", script, runs.to_str().unwrap()]);

        let calls = format!("{CALLS}{further_calls}");
        let output = without(&calls, error, &each).output().unwrap();
        let (last_line, _) = summary(&output);
        assert_eq!(last_line, "done=2 dead=0 cancelled=0 left=0", "{output:?}");
        assert_eq!(dir.files("out"), dir.files("in"));
        assert_eq!(dir.files("log")["runs"], "ran\nran\n");
    }
}

#[test]
fn without_a_subreaper_a_command_ends_with_its_killed_supervisor() {
    let dir = Dir::new();
    dir.write("in/a", "");
    let id_file = dir.path("log/id");
    dir.write("log/id", "");
    // The supervisor has reported the command when its main thread waits for it.
    let script = r#"echo $$ > "$0"
                    until grep -q '^State:.S' /proc/$PPID/status; do :; done
                    kill -9 $PPID; exec sleep 100"#;
    let command = ["sh", "-c", script, id_file.to_str().unwrap()];
    let each = dir.each(&["--max-attempts", "1"], &command);
    let output = without("prctl", "EINVAL", &each).output().unwrap();
    assert_eq!(summary(&output).0, "done=0 dead=1 cancelled=0 left=0");

    let command_line = format!("/proc/{}/cmdline", dir.files("log")["id"].trim());
    wait::until("the command has ended", || {
        fs::read(&command_line).unwrap_or_default().is_empty()
    });
}
