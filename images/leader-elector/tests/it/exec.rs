//! `leader-elector exec` and `install` with one real sidecar.

mod background;
mod celery;
mod failovers;
mod faults;
mod lock;
mod network;
mod ping;
mod probe;
mod readiness;
mod record;
mod rival;
mod schedule;
mod status;

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use leader_elector::backend::Backend;
use testing::wait::{until, until_some};
use testing::{Child, Signal, child, free_address, http, process_tree};

use crate::support::{BINARY, one, wait_until};

/// A daemon and its parent, which both ignore `SIGTERM` but report it. Each prints its process id.
const STUBBORN: &str = r#"
    loop='trap "echo terminated $$" TERM; echo started $$; while :; do sleep 0.05; done'
    (setsid sh -c "$loop" &)
    eval "$loop"
"#;
/// The message of `exec` when it has got a lease.
const LEADS: &str = "this instance leads; starting the command";
/// The message of a sidecar that waits for a resignation.
const KEEPS: &str = "keeping the lease until the application resigns or the lease expires";

fn start_sidecar(address: SocketAddr, flags: &[&str]) -> Child {
    let mut command = child::command(BINARY, flags);
    command
        .args(["--backend=single", "--election=jobs", "--log-format=json"])
        .args(["--probe-addr=127.0.0.1:0", "--admin-addr=127.0.0.1:0"])
        .arg(format!("--http={address}"));
    let sidecar = Child::start(command);
    sidecar.logged("listening");
    sidecar
}

/// A sidecar whose leases never expire during a test.
fn patient_sidecar(flags: &[&str]) -> (Child, SocketAddr) {
    let address = free_address();
    let flags = [flags, &["--ttl=1h"]].concat();
    (start_sidecar(address, &flags), address)
}

fn exec_command(sidecar: SocketAddr, flags: &[&str], script: &str) -> Command {
    let mut command = child::command(BINARY, &["exec", "--log-format=json"]);
    command.env("PATH", "/usr/bin:/bin");
    command.env("LEADER_ELECTOR_HTTP", sidecar.to_string());
    command.args(flags).args(["--", "sh", "-c", script]);
    command
}

fn exec(sidecar: SocketAddr, flags: &[&str], script: &str) -> Child {
    Child::start(exec_command(sidecar, flags, script))
}

/// Waits until the output has `count` lines that begin with `prefix`, and returns their rests.
fn printed(exec: &Child, prefix: &str, count: usize) -> Vec<String> {
    until_some(&format!("{prefix:?} is printed"), || {
        let log = exec.log();
        let rests: Vec<String> = log
            .iter()
            .filter_map(|line| line.strip_prefix(prefix))
            .map(|rest| rest.trim().to_owned())
            .collect();
        (rests.len() >= count).then_some(rests)
    })
}

fn is_running(pid: &str) -> bool {
    std::fs::read_link(format!("/proc/{pid}/exe")).is_ok()
}

fn is_free(sidecar: SocketAddr) -> bool {
    let state = http::get(sidecar, "/v1/elections/jobs").unwrap().json();
    state["leader"].is_null()
}

/// Sends a signal to the supervisor of `exec`, if it has one.
fn signal_supervisor(exec: &Child, signal: Signal) {
    for supervisor in process_tree::children(exec.pid()) {
        // The supervisor may have ended just now.
        let _ = nix::sys::signal::kill(supervisor, signal);
    }
}

#[test]
fn the_installed_copy_runs_a_command_with_token_input_and_exit_code() {
    let directory = tempfile::tempdir().unwrap();
    let tools = directory.path().join("tools");
    let output = Command::new(BINARY)
        .arg("install")
        .arg(&tools)
        .output()
        .unwrap();
    let copy = String::from_utf8(output.stdout).unwrap();
    assert_eq!(Path::new(copy.trim()), tools.join("leader-elector"));

    let (_sidecar, address) = patient_sidecar(&[]);
    let script = "read line; echo got $line $LEADER_TOKEN; exit 7";
    let http = format!("--http={address}");
    let arguments = ["exec", "--log-format=json", &http, "sh", "-c", script];
    let mut exec = Child::start(child::command(copy.trim(), &arguments));
    exec.write_line("input");

    assert_eq!(exec.end().code(), Some(7));
    let token = &exec.logged(LEADS)["token"];
    assert_eq!(printed(&exec, "got", 1), [format!("input {token}")]);
    assert!(is_free(address));
}

#[test]
fn a_missing_program_is_reported_without_waiting_for_the_lease() {
    let http = format!("--http={}", free_address());
    for (program, exit_code) in [("no-such-program", 127), ("/etc/passwd", 126), ("/", 126)] {
        let mut exec = Child::start(child::command(BINARY, &["exec", &http, "--", program]));
        assert_eq!(exec.end().code(), Some(exit_code));
        assert!(exec.log().concat().contains(program));
    }
}

#[test]
fn a_sidecar_that_will_never_give_a_lease_is_an_error() {
    let directory = tempfile::tempdir().unwrap();
    let token_file = directory.path().join("token");
    std::fs::write(&token_file, "only-known-to-this-test\n").unwrap();
    let token_flag = format!("--http-token-file={}", token_file.display());

    for (flag, remedy) in [
        ("--mode=auto", "--mode managed"),
        ("--http-names-only", "without --http-names-only"),
        (&token_flag, "--http-token-file"),
    ] {
        let (_sidecar, address) = patient_sidecar(&[flag]);
        let mut exec = exec(address, &[], "true");
        assert_eq!(exec.end().code(), Some(2));
        assert!(exec.log().concat().contains(remedy), "{flag}");
    }

    let (_sidecar, address) = patient_sidecar(&[&token_flag]);
    assert!(exec(address, &[&token_flag], "true").end().success());
}

#[test]
fn signals_reach_the_command_and_end_a_follower() {
    let (_sidecar, address) = patient_sidecar(&[]);
    let script =
        "trap 'echo reload' HUP; trap 'exit 3' TERM; echo started; while :; do sleep 0.05; done";
    let mut leader = exec(address, &[], script);
    printed(&leader, "started", 1);

    let mut follower = exec(address, &[], script);
    follower.logged("waiting for the lease");
    follower.signal(Signal::SIGHUP);
    follower.signal(Signal::SIGINT);
    assert_eq!(follower.end().code(), Some(130));

    leader.signal(Signal::SIGHUP);
    printed(&leader, "reload", 1);
    leader.signal(Signal::SIGTERM);
    assert_eq!(leader.end().code(), Some(3));
    until("the lease is released", || is_free(address));
}

#[test]
fn as_process_1_it_waits_for_a_late_sidecar_and_passes_signals_on() {
    let address = free_address();
    let command = exec_command(address, &["--ttl=1h"], "echo started; exec sleep 1000");
    let Some(mut exec) = Child::start_contained(&command) else {
        return;
    };
    exec.logged("failed to acquire the lease from the sidecar; retrying");

    let _sidecar = start_sidecar(address, &[]);
    printed(&exec, "started", 1);
    exec.signal(Signal::SIGTERM);
    assert_eq!(exec.end().code(), Some(143));
    assert!(is_free(address));
}

#[test]
fn a_daemon_ends_with_its_command_but_an_earlier_child_of_exec_stays() {
    let (_sidecar, address) = patient_sidecar(&[]);
    let script = "(setsid sh -c 'echo daemon $$; exec sleep 1000' &); read line";
    let entry_script = [
        "sh",
        "-c",
        r#"sleep 1000 & echo earlier $!; exec "$@""#,
        "sh",
    ];
    let exec = Child::start(child::through(
        &entry_script,
        &exec_command(address, &[], script),
    ));
    let earlier = printed(&exec, "earlier", 1).remove(0);
    let daemon = printed(&exec, "daemon", 1).remove(0);

    let children = process_tree::children(exec.pid());
    let supervisor = children.iter().find(|pid| pid.to_string() != earlier);
    nix::sys::signal::kill(*supervisor.unwrap(), Signal::SIGKILL).unwrap();

    printed(&exec, "daemon", 2);
    assert!(!is_running(&daemon));
    assert!(is_running(&earlier));
}

#[test]
fn processes_that_ignore_sigterm_are_killed_before_the_resignation() {
    for victim in ["command", "supervisor"] {
        let (_sidecar, address) = patient_sidecar(&[]);
        let mut exec = exec(address, &["--kill-after=200ms", "--exit-on-loss"], STUBBORN);
        let pids = printed(&exec, "started", 2);

        let exit_code = if victim == "supervisor" {
            signal_supervisor(&exec, Signal::SIGKILL);
            75
        } else {
            exec.signal(Signal::SIGUSR1);
            128 + Signal::SIGUSR1 as i32
        };
        until("the lease is released", || is_free(address));
        assert!(!pids.iter().any(|pid| is_running(pid)), "{victim}");
        assert_eq!(exec.end().code(), Some(exit_code));
    }
}

#[test]
fn the_supervisor_alone_sends_sigterm_and_then_sigkill() {
    let (_sidecar, address) = patient_sidecar(&[]);
    let mut exec = exec(address, &["--kill-after=4s"], STUBBORN);
    let pids = printed(&exec, "started", 2);

    exec.kill();
    printed(&exec, "terminated", 2);
    until("the supervisor has ended", || exec.log_ended());
    assert!(!pids.iter().any(|pid| is_running(pid)));
}

#[test]
fn exec_alone_kills_the_processes_below_a_frozen_supervisor() {
    let (_sidecar, address) = patient_sidecar(&[]);
    let flags = ["--ttl=8s", "--kill-after=200ms", "--exit-on-loss"];
    let mut exec = exec(address, &flags, STUBBORN);
    let pids = printed(&exec, "started", 2);

    signal_supervisor(&exec, Signal::SIGSTOP);
    assert_eq!(exec.end().code(), Some(75));
    assert!(!pids.iter().any(|pid| is_running(pid)));
}

#[test]
fn a_sidecar_that_pauses_or_stops_keeps_the_lease_until_the_command_has_ended() {
    for is_pause in [true, false] {
        let (mut sidecar, address) = patient_sidecar(&[]);
        let body = r#"{"await_resign":true}"#;
        let lease = http::post(address, "/becomeLeader", body).unwrap().json();
        let claim = format!(
            r#""session":{},"token":{}"#,
            lease["session"], lease["token"]
        );

        if is_pause {
            let admin = format!("--admin-addr={}", sidecar.address("admin"));
            let pause = Child::start(child::command(BINARY, &[&admin, "ctl", "pause"]));
            sidecar.logged(KEEPS);
            drop(pause);
        } else {
            sidecar.signal(Signal::SIGTERM);
            sidecar.logged(KEEPS);
        }
        let renewal = format!(r#"{{{claim},"await_resign":true}}"#);
        let response = http::post(address, "/renewLeadership", &renewal).unwrap();
        assert_eq!(response.json()["error"], "lost");
        let check = format!(r#"{{"token":{}}}"#, lease["token"]);
        let response = http::post(address, "/v1/elections/jobs/check", &check).unwrap();
        assert_eq!(response.status, 200, "the backend still has the lease");
        assert!(!sidecar.log().concat().contains("was released"));

        http::post(address, "/resign", &format!("{{{claim}}}")).unwrap();
        if is_pause {
            sidecar.signal(Signal::SIGTERM);
        }
        assert!(sidecar.end().success());
    }
}

#[tokio::test]
async fn a_follower_that_is_stopped_just_when_it_wins_releases_the_lease() {
    let (store, sidecar) = one().await;
    sidecar.lead("jobs", r#"{"holder":"first"}"#).await;
    let mut follower = exec(sidecar.addr, &["--ttl=1h"], "true");
    wait_until("the follower waits", async || {
        store.single.is_waiting(&"jobs".into(), &"a".into()).await == Ok(true)
    })
    .await;

    follower.signal(Signal::SIGSTOP);
    sidecar.post("/resign", "").await;
    wait_until("the follower has won", async || sidecar.leads("jobs").await).await;
    follower.signal(Signal::SIGTERM);
    follower.signal(Signal::SIGCONT);

    wait_until("the lease is released", async || {
        !sidecar.leads("jobs").await
    })
    .await;
    assert_eq!(follower.end().code(), Some(143));
}
