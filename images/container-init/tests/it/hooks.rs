//! Tests the hooks for drain and saved state, and the ways in which the interface stops the program.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use tempfile::tempdir;
use testing::server::Server;
use testing::{child, free_port, http, wait};

use crate::wrapped::{BINARY, Wrapped, pid_in, read, state_of};

/// A program that adds `stop` to the file `events` when it gets SIGTERM, and then ends.
const NOTES_ITS_STOP: &str =
    "trap 'echo stop >> events; exit 0' TERM; sleep 600 & echo $$ > pid; wait";
/// A program that adds `stop` to the file `events` when it gets SIGTERM, and goes on.
const IGNORES_ITS_STOP: &str =
    "trap 'echo stop >> events' TERM; sleep 600 & echo $$ > pid; while :; do wait; done";
const NOTING_HOOKS: [&str; 2] = [
    "--save=exec:echo save >> events",
    "--drain=exec:echo drain >> events",
];

/// Starts a shell script, and waits until it has written the file `pid`.
fn start_script(dir: &Path, flags: &[&str], script: &str) -> Wrapped {
    let _ = fs::remove_file(dir.join("pid"));
    let wrapped = Wrapped::ready(dir, &[flags, &["--", "sh", "-c", script]].concat());
    pid_in(dir, "pid");
    wrapped
}

/// A server that responds to `/save` with a state. Returns its URL, and its requests as lines of method, path and body.
fn hook_server() -> (String, Arc<Mutex<Vec<String>>>) {
    let requests = Arc::new(Mutex::new(Vec::new()));
    let received = Arc::clone(&requests);
    let server = Server::start(move |request| {
        let line = format!("{} {} {}", request.method, request.path, request.text());
        received.lock().push(line.trim_end().to_owned());
        let body = if request.path == "/save" {
            "42 orders"
        } else {
            ""
        };
        (200, body.to_owned())
    });
    (format!("http://{}", server.address), requests)
}

#[test]
fn drain_and_undrain_by_command() {
    let dir = tempdir().unwrap();
    let dir = dir.path();
    let flags = [
        "--drain=exec:echo drain >> events",
        "--undrain=exec:echo undrain >> events",
    ];
    let mut wrapped = start_script(dir, &flags, NOTES_ITS_STOP);

    wrapped.ctl("drain");
    wrapped.child.logged("the --drain hook succeeded");
    assert_eq!(wrapped.status("/readyz"), 503);
    wrapped.ctl("undrain");
    wrapped.child.logged("the --undrain hook succeeded");
    wrapped.until_status("/readyz", 200);

    // A program that is drained already is not drained again for its stop.
    wrapped.ctl("drain");
    assert_eq!(wrapped.stop(), Some(0));
    assert_eq!(read(dir, "events"), "drain\nundrain\ndrain\nstop\n");
}

#[test]
fn all_hooks_by_url() {
    let dir = tempdir().unwrap();
    let (url, requests) = hook_server();
    let hooks =
        ["drain", "undrain", "save", "restore"].map(|name| format!("--{name}={url}/{name}"));
    let mut flags = hooks.each_ref().map(String::as_str).to_vec();
    flags.push("--save-dir=state");

    let mut wrapped = start_script(dir.path(), &flags, NOTES_ITS_STOP);
    wrapped.ctl("drain");
    wrapped.child.logged("the --drain hook succeeded");
    wrapped.ctl("undrain");
    wrapped.child.logged("the --undrain hook succeeded");
    assert_eq!(wrapped.stop(), Some(0));
    let _restarted = start_script(dir.path(), &flags, NOTES_ITS_STOP);

    let expected = [
        "POST /drain",
        "POST /undrain",
        "POST /save",
        "POST /drain",
        "POST /save",
        "POST /restore 42 orders",
    ];
    assert_eq!(*requests.lock(), expected);
}

#[test]
fn a_stop_saves_before_and_after_the_drain_and_then_signals() {
    for request in [None, Some("shutdown"), Some("preempt --deadline 50s")] {
        let dir = tempdir().unwrap();
        let mut wrapped = start_script(dir.path(), &NOTING_HOOKS, NOTES_ITS_STOP);
        match request {
            Some(words) => drop(wrapped.ctl(words)),
            None => wrapped.child.signal(testing::Signal::SIGTERM),
        }

        assert_eq!(wrapped.child.end().code(), Some(0), "{request:?}");
        assert_eq!(
            read(dir.path(), "events"),
            "save\ndrain\nsave\nstop\n",
            "{request:?}"
        );
    }
}

#[test]
fn a_preemption_kills_a_program_that_ignores_sigterm() {
    let dir = tempdir().unwrap();
    let flags = [NOTING_HOOKS[0], "--grace=1h"];
    let mut wrapped = start_script(dir.path(), &flags, IGNORES_ITS_STOP);

    wrapped.ctl("preempt --deadline 4s");

    assert_eq!(wrapped.child.end().code(), Some(137));
    assert_eq!(read(dir.path(), "events"), "save\nstop\n");
    // At the deadline, container-init exits without waiting for the program that it has killed.
    let program = pid_in(dir.path(), "pid");
    wait::until("the program has ended", || {
        matches!(state_of(program), None | Some('Z'))
    });
}

#[test]
fn redis_keeps_its_data_although_it_writes_no_file() {
    testing::needs::program("redis-server");
    let dir = tempdir().unwrap();
    let port = free_port().to_string();
    let save = format!("--save=exec:redis-cli -p {port} --rdb -");
    let ready = format!("--ready=exec:redis-cli -p {port} ping | grep PONG");
    let flags = [
        "--save-dir=state",
        &save,
        "--restore=exec:cat > dump.rdb",
        &ready,
        "--",
        "redis-server",
    ];
    // Redis itself saves nothing. By default it would wait 5 seconds before it sends its data.
    let options = [
        "--bind",
        "127.0.0.1",
        "--port",
        &port,
        "--save",
        "",
        "--repl-diskless-sync-delay",
        "0",
    ];
    let args = [&flags[..], &options].concat();
    let query = |words: &[&str]| {
        child::command("redis-cli", &["-p", &port])
            .args(words)
            .output()
            .unwrap()
            .stdout
    };

    let mut wrapped = Wrapped::ready(dir.path(), &args);
    assert_eq!(query(&["set", "orders", "42"]), b"OK\n");
    assert_eq!(wrapped.stop(), Some(0));
    assert!(!dir.path().join("dump.rdb").exists());

    let _restarted = Wrapped::ready(dir.path(), &args);
    assert_eq!(query(&["get", "orders"]), b"42\n");
}

#[test]
fn a_save_that_fails_or_hangs_keeps_the_old_state() {
    let dir = tempdir().unwrap();
    let dir = dir.path();
    let start = |save: &str, limit: &str| {
        let flags = [
            "--save-dir=state",
            "--restore=exec:cat > restored",
            "--save",
            save,
            limit,
        ];
        start_script(dir, &flags, NOTES_ITS_STOP)
    };
    assert_eq!(start("exec:echo good", "--grace=1h").stop(), Some(0));

    for (save, limit) in [
        ("exec:echo $$ > hook; echo half; exit 1", "--grace=1h"),
        (
            "exec:echo $$ > hook; echo half; exec sleep 600",
            "--hook-timeout=1s",
        ),
        (
            "exec:echo $$ > hook; echo half; exec sleep 600",
            "--grace=3s",
        ),
    ] {
        assert_eq!(start(save, limit).stop(), Some(0), "{save} with {limit}");
        let hook = pid_in(dir, "hook");
        wait::until("the hook has ended", || {
            matches!(state_of(hook), None | Some('Z'))
        });
        fs::remove_file(dir.join("restored")).unwrap();

        let _restarted = start("exec:false", "--grace=1h");
        assert_eq!(read(dir, "restored"), "good\n", "{save} with {limit}");
    }
}

#[test]
fn a_program_that_is_restarted_gets_its_state_again() {
    let dir = tempdir().unwrap();
    let dir = dir.path();
    let flags = [
        "--restart=on-failure",
        "--save-dir=state",
        "--save=exec:cat memory",
        "--restore=exec:cat > restored",
    ];
    // The file `memory` stands for the memory of the program, which a crash loses.
    let script = "touch restored; mv restored memory; echo $$ > pid; read line; rm pid; exit 1";
    let mut first = start_script(dir, &flags, script);
    fs::write(dir.join("memory"), "42 orders").unwrap();
    first.stop();

    let mut second = start_script(dir, &flags, script);
    let crashed = read(dir, "pid");
    second.child.write_line("");
    wait::until("the program is restarted", || {
        ![crashed.as_str(), ""].contains(&read(dir, "pid").as_str())
    });
    assert_eq!(read(dir, "memory"), "42 orders");
}

#[test]
fn a_restore_by_url_is_repeated_after_a_restart() {
    let dir = tempdir().unwrap();
    let (url, requests) = hook_server();
    let restore = format!("--restore={url}/restore");
    let script = "echo $$ > pid; read line; exit 1";
    let mut wrapped = start_script(dir.path(), &["--restart=on-failure", &restore], script);

    wrapped.child.write_line("");
    wait::until("the state is restored twice", || {
        *requests.lock() == ["POST /restore"; 2]
    });

    let status = wrapped.ctl("status");
    for line in [
        "command    sh -c",
        "restarts   1",
        "last exit  WARNING: code 1,",
    ] {
        assert!(status.contains(line), "{status}");
    }
    wrapped.ctl("drain");
    wrapped.child.logged(
        "the process only reports that it is not ready; the program still accepts new work, because --drain is not set",
    );
}

#[test]
fn a_program_whose_undrain_has_failed_is_not_ready() {
    let dir = tempdir().unwrap();
    let flags = ["--undrain=exec:test -e mended", "--check-every=30ms"];
    let wrapped = start_script(dir.path(), &flags, NOTES_ITS_STOP);

    wrapped.ctl("drain");
    let message = wrapped.ctl_refused("undrain");
    assert!(message.contains("--undrain hook failed"), "{message}");
    wrapped.until_failure("/readyz", "the --undrain hook failed");
    fs::write(dir.path().join("mended"), "").unwrap();
    wrapped.ctl("drain");
    wrapped.ctl("undrain");
    wrapped.until_status("/readyz", 200);
}

#[test]
fn a_get_request_does_not_run_the_save_hook() {
    let dir = tempdir().unwrap();
    let wrapped = start_script(dir.path(), &NOTING_HOOKS, NOTES_ITS_STOP);

    let response = http::get(wrapped.admin, "/mgmt/v1/state/snapshot").unwrap();
    assert_eq!(response.status, 405);
    assert_eq!(read(dir.path(), "events"), "");
    wrapped.ctl(&format!("state save {}", dir.path().join("copy").display()));
    assert_eq!(read(dir.path(), "events"), "save\n");
}

#[test]
fn a_forced_shutdown_leaves_no_process() {
    let dir = tempdir().unwrap();
    let script =
        "trap '' TERM; setsid sh -c 'echo $$ > session; exec sleep 600' & echo $$ > pid; wait";
    let check = "--live=exec:sleep 600 & echo $! > child-of-check; wait";
    let mut wrapped = start_script(dir.path(), &[check, "--check-timeout=1h"], script);
    let pids = ["pid", "session", "child-of-check"].map(|name| pid_in(dir.path(), name));

    assert!(wrapped.force_shutdown());

    assert_eq!(wrapped.child.end().code(), Some(1));
    assert!(!wrapped.child.log().concat().contains("in time"));
    for pid in pids {
        wait::until(&format!("one of {pids:?}, {pid}, has ended"), || {
            matches!(state_of(pid), None | Some('Z'))
        });
    }
}

#[test]
fn a_save_that_prints_nothing_leaves_a_copy_of_the_previous_state() {
    let dir = tempdir().unwrap();
    let dir = dir.path();
    for save in ["--save=exec:echo 42 orders", "--save=exec:true"] {
        let flags = ["--save-dir=state", "--restore=exec:cat", save];
        assert_eq!(start_script(dir, &flags, NOTES_ITS_STOP).stop(), Some(0));
    }

    let copy = read(dir, "state/container-init.state.before-empty");
    assert!(copy.contains("42 orders"), "{copy}");
}

#[test]
fn a_command_that_lacks_exec_is_refused_without_its_password() {
    let command = "redis-cli -a hush ping";
    let by_flag = child::command(BINARY, &["--ready", command, "--", "true"]);
    let mut by_variable = child::command(BINARY, &["--", "true"]);
    by_variable.env("CONTAINER_INIT_SAVE", command);

    for mut start in [by_flag, by_variable] {
        let output = start.output().unwrap();
        let message = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(2));
        assert!(message.contains("redis-cli -a *** ping"), "{message}");
        assert!(!message.contains("hush"), "{message}");
    }
}

#[test]
fn a_save_may_end_the_program_and_go_on() {
    let dir = tempdir().unwrap();
    let dir = dir.path();
    let save = "--save=exec:kill $(cat pid); while kill -0 $(cat pid); do sleep 0.01; done; sleep 0.5; echo 42 orders";
    let flags = [
        "--save-dir=state",
        "--restore=exec:cat > restored",
        save,
        "--grace=1h",
    ];
    assert_eq!(start_script(dir, &flags, NOTES_ITS_STOP).stop(), Some(0));

    let _restarted = start_script(dir, &flags, NOTES_ITS_STOP);
    assert_eq!(read(dir, "restored"), "42 orders\n");
}

#[test]
fn without_a_dir_a_failed_restore_keeps_the_program_from_running_and_saving() {
    let dir = tempdir().unwrap();
    let args = [
        "--probe-addr=127.0.0.1:0",
        "--admin-addr=127.0.0.1:0",
        "--restore=exec:echo the store is down; false",
        NOTING_HOOKS[0],
        "--",
        "sh",
        "-c",
        "echo start >> events",
    ];
    let output = child::command(BINARY, &args)
        .current_dir(&dir)
        .output()
        .unwrap();

    let message = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(125), "{message}");
    assert!(message.contains("the store is down"), "{message}");
    assert_eq!(read(dir.path(), "events"), "");
}

#[test]
fn a_state_survives_a_crash_and_a_status_503_during_its_restore() {
    let dir = tempdir().unwrap();
    let path = dir.path().to_owned();
    let requests = Arc::new(Mutex::new(Vec::new()));
    let received = Arc::clone(&requests);
    let server = Server::start(move |request| {
        let mut received = received.lock();
        received.push(request.text().to_owned());
        let status = match received.len() {
            1 => 503,
            2 => {
                let pid = pid_in(&path, "pid");
                child::command("sh", &["-c", &format!("kill -KILL {pid}")])
                    .status()
                    .unwrap();
                wait::until("the program has ended", || state_of(pid).is_none());
                500
            }
            _ => 200,
        };
        (status, String::new())
    });
    let restore = format!("--restore=http://{}/", server.address);
    let flags = [
        "--save-dir=state",
        "--save=exec:echo 42 orders",
        &restore,
        "--restart=on-failure",
    ];
    assert_eq!(
        start_script(dir.path(), &flags, NOTES_ITS_STOP).stop(),
        Some(0)
    );

    let _restarted = start_script(dir.path(), &flags, NOTES_ITS_STOP);
    wait::until("the restarted program has got the state", || {
        *requests.lock() == ["42 orders\n"; 3]
    });
}

#[test]
fn a_program_that_is_restarted_during_a_drain_is_drained_again() {
    let dir = tempdir().unwrap();
    let dir = dir.path();
    let flags = [
        "--restart=on-failure",
        "--drain=exec:test -e pid && echo drain >> events",
    ];
    let script = "sleep 0.3; echo $$ > pid; read line; rm pid; exit 1";
    let mut wrapped = start_script(dir, &flags, script);
    wrapped.ctl("drain");
    wrapped.child.logged("the --drain hook succeeded");

    wrapped.child.write_line("");
    wait::until("the hook has run again", || {
        read(dir, "events") == "drain\ndrain\n"
    });
}

#[test]
fn a_drain_that_has_failed_is_tried_once_more_before_the_stop() {
    let dir = tempdir().unwrap();
    let dir = dir.path();
    let flags = ["--drain=exec:echo drain >> events; false"];
    let mut wrapped = start_script(dir, &flags, NOTES_ITS_STOP);
    let message = wrapped.ctl_refused("drain");
    assert!(message.contains("--drain hook failed"), "{message}");

    assert_eq!(wrapped.stop(), Some(0));
    assert_eq!(read(dir, "events"), "drain\ndrain\nstop\n");
}

#[test]
fn a_save_that_has_failed_is_tried_again_after_the_drain() {
    let dir = tempdir().unwrap();
    let flags = [
        "--save=exec:test -e drained && echo save >> events",
        "--drain=exec:touch drained",
    ];
    let mut wrapped = start_script(dir.path(), &flags, NOTES_ITS_STOP);

    assert_eq!(wrapped.stop(), Some(0));
    assert_eq!(read(dir.path(), "events"), "save\nstop\n");
}

#[test]
fn work_that_is_accepted_during_the_pre_drain_is_saved() {
    let dir = tempdir().unwrap();
    let dir = dir.path();
    let hooks = ["--save=exec:cat memory", "--restore=exec:cat > restored"];
    let flags = [
        &hooks[..],
        &["--save-dir=state", "--pre-drain=10m", "--grace=1h"],
    ]
    .concat();
    fs::write(dir.join("memory"), "41 orders").unwrap();
    let mut wrapped = start_script(dir, &flags, NOTES_ITS_STOP);

    wrapped.child.signal(testing::Signal::SIGTERM);
    wrapped.child.logged("the state is saved");
    fs::write(dir.join("memory"), "42 orders").unwrap();
    // A second signal ends the pre-drain.
    assert_eq!(wrapped.stop(), Some(0));

    let _restarted = start_script(dir, &flags, NOTES_ITS_STOP);
    assert_eq!(read(dir, "restored"), "42 orders");
}
