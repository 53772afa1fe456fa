//! Tests that after a stop signal, and without `--grace`, only the container engine gives up on the program.

use std::path::Path;

use tempfile::tempdir;
use testing::{Child, Signal, child, wait};

use crate::wrapped::{BINARY, Wrapped, read};

/// Needs longer than the default of `--grace` after SIGTERM or SIGQUIT.
const SLOW: &str = "trap 'sleep 27; echo finished > result; exit 0' TERM QUIT; touch started
                    while :; do sleep 0.1; done";

fn until_started(dir: &Path) {
    wait::until("the program has started", || dir.join("started").exists());
}

#[test]
fn a_program_may_outlast_the_default_grace_period_unless_no_engine_knows_of_the_stop() {
    let below_shell = ["--", "sh", "-c", r#"sh -c "$0"; true"#, SLOW];
    let direct = ["--", "sh", "-c", SLOW];
    let cases: [(&[&str], &[&str], Signal); 5] = [
        (&["--interface=off"], &direct, Signal::SIGTERM),
        (&[], &direct, Signal::SIGTERM),
        (&[], &below_shell, Signal::SIGTERM),
        (&["--stop=QUIT"], &direct, Signal::SIGQUIT),
        (
            &["--interface=off", "--stop=QUIT"],
            &direct,
            Signal::SIGQUIT,
        ),
    ];
    // All cases wait at the same time.
    let signalled = cases.map(|(flags, program, signal)| {
        let dir = tempdir().unwrap();
        let mut command = child::image(BINARY, &[flags, program].concat());
        command.current_dir(&dir);
        let init = Child::start(command);
        until_started(dir.path());
        init.signal(signal);
        (dir, init, flags)
    });
    let requested = [None, Some(Signal::SIGTERM)].map(|earlier_signal| {
        let dir = tempdir().unwrap();
        let script = "trap '' TERM; touch started; sleep 600";
        let wrapped = Wrapped::ready(dir.path(), &["--", "sh", "-c", script]);
        until_started(dir.path());
        if let Some(signal) = earlier_signal {
            wrapped.child.signal(signal);
            wrapped.until_status("/readyz", 503);
        }
        testing::http::post(wrapped.admin, "/mgmt/v1/lifecycle/shutdown", "{}").unwrap();
        (dir, wrapped)
    });

    for (dir, mut init, flags) in signalled {
        assert_ne!(init.end().code(), Some(137), "{flags:?}");
        assert_eq!(read(dir.path(), "result"), "finished\n", "{flags:?}");
    }
    for (_dir, mut wrapped) in requested {
        assert_eq!(wrapped.child.end().code(), Some(137));
    }
}

#[test]
fn the_times_of_the_steps_also_limit_the_child_of_a_shell() {
    let dir = tempdir().unwrap();
    let script = r#"sh -c "trap '' TERM; touch started; sleep 600"; true"#;
    let mut wrapped = Wrapped::ready(dir.path(), &["--stop=TERM:1s", "--", "sh", "-c", script]);
    until_started(dir.path());
    assert_eq!(wrapped.stop(), Some(143));
}

/// nginx and PHP-FPM have this `STOPSIGNAL`.
#[test]
fn sigquit_runs_the_hooks_and_then_reaches_the_program() {
    let dir = tempdir().unwrap();
    let script =
        "trap 'echo QUIT >> order; exit 0' QUIT; touch started; while :; do sleep 0.1; done";
    let args = ["--save=exec:echo save >> order", "--", "sh", "-c", script];
    let mut wrapped = Wrapped::ready(dir.path(), &args);
    until_started(dir.path());

    wrapped.child.signal(Signal::SIGQUIT);
    assert_eq!(wrapped.child.end().code(), Some(0));
    assert_eq!(read(dir.path(), "order"), "save\nQUIT\n");
}
