//! Tests `ctl signal`.

use std::os::unix::process::ExitStatusExt;

use tempfile::tempdir;
use testing::{Child, Signal, child, http, wait};

use crate::wrapped::{Wrapped, pid_in, read, state_of};

#[test]
fn the_program_gets_exactly_the_named_signal_and_no_stop_begins() {
    let dir = tempdir().unwrap();
    let dir = dir.path();
    let script = r#"for name in HUP TERM; do trap "echo $name >> events" $name; done
                    sleep 600 & echo $$ > pid; while :; do wait; done"#;
    let wrapped = Wrapped::ready(dir, &["--rewrite=HUP=KILL", "--", "sh", "-c", script]);
    let pid = pid_in(dir, "pid");

    assert_eq!(
        wrapped.ctl("signal hup"),
        format!("sent SIGHUP to process {pid}\n")
    );
    wait::until("SIGHUP arrives", || read(dir, "events") == "HUP\n");
    wrapped.ctl("signal 15");
    wait::until("SIGTERM arrives", || read(dir, "events") == "HUP\nTERM\n");
    assert_eq!(wrapped.status("/readyz"), 200);
}

#[test]
fn with_group_the_children_get_the_signal_too() {
    let dir = tempdir().unwrap();
    let script = "sleep 600 & trap '' USR1; echo $! > child; exec sleep 600";
    let wrapped = Wrapped::ready(dir.path(), &["--group", "--", "sh", "-c", script]);
    let child = pid_in(dir.path(), "child");

    wrapped.ctl("signal USR1");
    wait::until("the child has ended", || {
        matches!(state_of(child), None | Some('Z'))
    });
}

#[test]
fn a_sidecar_sends_the_signal_or_says_why_not() {
    let mut program = Child::start(child::command("sleep", &["600"]));
    let pid = program.pid().to_string();
    let sidecar = Wrapped::ready(&std::env::temp_dir(), &["sidecar", "--pid", &pid]);

    let wrong_name = sidecar.ctl_command("signal RELOAD").output().unwrap();
    assert_eq!(wrong_name.status.code(), Some(2));
    for body in ["", r#"{"signal":"RELOAD"}"#, r#"{"signal":"HUP","pid":7}"#] {
        let response = http::post(sidecar.admin, "/mgmt/v1/signal", body).unwrap();
        assert_eq!(response.status, 400, "{body}");
    }
    sidecar.ctl("pause --for 10m");
    assert!(sidecar.ctl_refused("signal CONT").contains("paused"));
    sidecar.ctl("resume");

    wait::until("the pause has ended", || {
        state_of(program.pid().as_raw()) == Some('S')
    });
    // The sidecar exits with its program, and may do so before it has responded.
    sidecar.ctl_command("signal USR2").output().unwrap();
    assert_eq!(program.end().signal(), Some(Signal::SIGUSR2 as i32));
}
