//! Tests that a pause stops the processes of the program, and no others.

use tempfile::tempdir;
use testing::{Child, child, wait};

use crate::wrapped::{BINARY, Wrapped, pid_in, state_of};

#[test]
fn a_pause_stops_all_processes_and_ends_by_itself() {
    let dir = tempdir().unwrap();
    let script = "sleep 600 & echo $! > child
                  setsid sh -c 'echo $$ > session; exec sleep 600' &
                  (sleep 600 & echo $! > orphan)
                  echo $$ > first; wait";
    let wrapped = Wrapped::ready(dir.path(), &["--", "sh", "-c", script]);
    let pids = ["first", "child", "session", "orphan"].map(|name| pid_in(dir.path(), name));

    wrapped.ctl("pause --for 10m");
    wait::until("all processes are stopped", || {
        pids.map(state_of) == [Some('T'); 4]
    });
    assert_eq!(wrapped.status("/livez"), 200);
    assert_eq!(wrapped.status("/readyz"), 503);

    wrapped.ctl("pause --for 50ms");
    wait::until("all processes go on", || {
        pids.map(state_of) == [Some('S'); 4]
    });
    wrapped.until_status("/readyz", 200);
}

#[test]
fn a_pause_does_not_stop_what_docker_exec_has_started() {
    let dir = tempdir().unwrap();
    let args = ["--", "sleep", "600"];
    let Some(wrapped) = Wrapped::start_by(dir.path(), &args, |it| Child::start_contained(&it))
    else {
        return;
    };
    wrapped.until_status("/readyz", 200);
    let mut visitor = Child::start(wrapped.child.beside(&child::command("cat", &["-"])));
    let mut assert_echoes = |line: &str| {
        visitor.write_line(line);
        wait::until("the visitor responds", || {
            visitor.log().iter().any(|it| it == line)
        });
    };
    assert_echoes("before the pause");

    wrapped.ctl("pause --for 10m");
    wait::until("the program is stopped", || {
        wrapped.program_threads("")[0]["state"] == "stopped"
    });

    assert_echoes("during the pause");
    let check = child::command(BINARY, &["healthcheck", "live"]);
    let output = wrapped.child.beside(&check).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

/// Checks that a pause is refused for this reason, and changes nothing.
fn assert_refused(wrapped: &Wrapped, reason: &str) {
    wrapped.until_status("/readyz", 200);
    let message = wrapped.ctl_refused("pause");
    assert!(message.contains(reason), "{message}");
    assert_eq!(wrapped.status("/readyz"), 200);
}

#[test]
fn a_pause_of_process_1_is_refused() {
    let Some(program) = Child::start_contained(&child::command("sleep", &["600"])) else {
        return;
    };
    // Only then has the namespace its own `/proc`.
    let name = format!("/proc/{}/comm", program.pid());
    wait::until("the program runs", || {
        std::fs::read_to_string(&name).is_ok_and(|name| name == "sleep\n")
    });
    let start = |command| Some(Child::start(program.beside(&command)));
    let sidecar = Wrapped::start_by(&std::env::temp_dir(), &["sidecar", "--pid=1"], start);

    assert_refused(&sidecar.unwrap(), "the program is PID 1");
}

#[test]
fn a_pause_is_refused_if_one_process_belongs_to_another_user() {
    let dir = tempdir().unwrap();
    let script = "setpriv --reuid=65534 sh -c 'echo changed; exec sleep 600' & wait";
    let start = |command| {
        let without_kill = ["setpriv", "--bounding-set=-kill", "--inh-caps=-kill"];
        Child::start_contained(&child::through(&without_kill, &command))
    };
    let Some(wrapped) = Wrapped::start_by(dir.path(), &["--", "sh", "-c", script], start) else {
        return;
    };
    wait::until("the child has changed its user", || {
        wrapped.child.log().iter().any(|line| line == "changed")
    });

    assert_refused(&wrapped, "add the capability KILL");
    assert_ne!(wrapped.program_threads("")[0]["state"], "stopped");
}

#[test]
fn a_pause_is_refused_without_proc() {
    let script = r#"mount -t tmpfs none /proc && exec "$@""#;
    let start =
        |command| Child::start_contained(&child::through(&["sh", "-c", script, "sh"], &command));
    if let Some(wrapped) = Wrapped::start_by(&std::env::temp_dir(), &["--", "sleep", "600"], start)
    {
        assert_refused(&wrapped, "check that /proc is mounted");
    }
}

#[test]
fn a_second_pause_stops_a_program_that_was_continued() {
    let dir = tempdir().unwrap();
    let script = "echo $$ > pid; read line";
    let wrapped = Wrapped::ready(dir.path(), &["--", "sh", "-c", script]);
    let pid = pid_in(dir.path(), "pid");
    wrapped.ctl("pause --for 10m");
    assert_eq!(state_of(pid), Some('T'));

    wrapped.child.signal(testing::Signal::SIGCONT);
    wait::until("the program goes on", || state_of(pid) == Some('S'));
    wrapped.ctl("pause --for 10m");
    assert_eq!(state_of(pid), Some('T'));
}
