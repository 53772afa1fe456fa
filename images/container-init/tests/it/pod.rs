//! Tests what a pod needs: a notice of a changed `ConfigMap`, and the termination message.

use std::fs;
use std::process::Command;

use tempfile::tempdir;
use testing::config_map::mount;
use testing::{Child, Signal};

use crate::wrapped::{Wrapped, read};

#[test]
fn a_changed_configuration_asks_for_a_restart_and_the_program_stays_ready() {
    let dir = tempdir().unwrap();
    let dir = dir.path();
    mount(dir, &[("init.yml", "grace: 20s")]);
    let args = [
        "--config=init.yml",
        "--watch-interval=20ms",
        "--",
        "sleep",
        "600",
    ];
    let wrapped = Wrapped::ready(dir, &args);

    mount(dir, &[("init.yml", "grace: 10s")]);
    let message = "changed settings are not in use yet: they need a restart";
    let line = wrapped.child.logged(message);
    assert!(line["changed"].as_str().unwrap().ends_with("init.yml"));
    assert_eq!(wrapped.status("/readyz"), 200);
}

#[test]
fn a_save_that_is_missing_is_in_the_termination_message() {
    testing::needs::debug_build();
    let after_exit = "--save-after-exit=exec:true";
    for (hook, end, expected) in [
        (after_exit, Signal::SIGTERM, None),
        (after_exit, Signal::SIGUSR1, Some("--save-after-exit")),
        ("--save=exec:false", Signal::SIGTERM, Some("failed")),
    ] {
        let dir = tempdir().unwrap();
        fs::write(dir.path().join("message"), "").unwrap();
        let start = |mut command: Command| {
            command.env("TEST_TERMINATION_LOG", "message");
            Some(Child::start(command))
        };
        let args = [hook, "--pre-drain=0s", "--", "sleep", "600"];
        let mut wrapped = Wrapped::start_by(dir.path(), &args, start).unwrap();
        wrapped.until_status("/readyz", 200);

        // SIGUSR1 is passed on, and ends the program as a crash does.
        wrapped.child.signal(end);
        wrapped.child.end();
        let message = read(dir.path(), "message");
        match expected {
            Some(text) => assert!(message.contains(text), "{hook} {end}: {message}"),
            None => assert_eq!(message, ""),
        }
    }
}
