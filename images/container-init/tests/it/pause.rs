//! Tests that a pause stops the processes of the program, and no others.

use tempfile::tempdir;
use testing::{Child, child, wait};

use crate::wrapped::{BINARY, Wrapped, pid_in, state_of};

#[test]
fn a_pause_stops_all_processes_and_ends_by_itself() {
    let folder = tempdir().unwrap();
    let script = "sleep 600 & echo $! > child
                  setsid sh -c 'echo $$ > session; exec sleep 600' &
                  (sleep 600 & echo $! > orphan)
                  echo $$ > first; wait";
    let wrapped = Wrapped::ready(folder.path(), &["--", "sh", "-c", script]);
    let pids = ["first", "child", "session", "orphan"].map(|name| pid_in(folder.path(), name));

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
    let folder = tempdir().unwrap();
    let args = ["--", "sleep", "600"];
    let Some(wrapped) = Wrapped::start_by(folder.path(), &args, |it| Child::start_contained(&it))
    else {
        return;
    };
    wrapped.until_status("/readyz", 200);
    let mut visitor = Child::start(wrapped.child.beside(&child::command("cat", &["-"])));
    let mut assert_echoes = |line: &str| {
        visitor.tell(line);
        wait::until("the visitor answers", || {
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
