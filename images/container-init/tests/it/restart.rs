//! Restarts, and the wait before the first start.

use std::net::TcpListener;

use testing::{Child, Signal, wait};

use crate::inits::{self, Init, OWN, as_process_1, same};

#[test]
fn only_a_failure_is_restarted_and_only_up_to_the_limit() {
    let cases: [(&[&str], &str, &str); 4] = [
        (&[], "echo ran; exit 3", "ran, exit 3"),
        (
            &["--restart", "on-failure:2"],
            "echo ran; exit 3",
            "ran, ran, ran, exit 3",
        ),
        (&["--restart", "on-failure"], "echo ran", "ran, exit 0"),
        (
            &["--restart", "on-failure", "--exit-map", "3=0"],
            "echo ran; exit 3",
            "ran, exit 0",
        ),
    ];
    for (flags, script, expected) in cases {
        same(&OWN, expected, |init| init.script(flags, script));
    }
}

#[test]
fn a_stop_ends_the_restarts() {
    let script = "echo ran; kill $PPID; exec sleep 600";
    same(&OWN, "ran, exit 143", |init| {
        init.script(&["--restart", "on-failure"], script)
    });
}

#[test]
fn leftovers_end_before_the_restart() {
    let expected = "worker got SIGTERM, worker got SIGTERM, exit 137";
    same(&OWN, expected, |init| {
        init.program(&["--restart", "on-failure:1"], "leftover")
    });
}

#[test]
fn a_server_that_goes_to_the_background_gets_a_hint() {
    inits::require_originals();
    let messages = Init::Own.script(&[], "sleep 600 &").messages;
    assert!(messages.contains("keep it in the foreground"), "{messages}");
}

#[test]
fn commas_separate_checks_but_not_the_parts_of_a_command() {
    let checks = "exec:test a,b = a,b, file:/";
    same(&OWN, "ran, exit 0", |init| {
        init.script(&["--wait-for", checks], "echo ran")
    });
    same(&OWN, "ran, exit 0", |init| {
        as_process_1(
            init.command(&[], &["echo", "ran"])
                .env("CONTAINER_INIT_WAIT_FOR", checks),
        )
    });
}

/// Starts a container that waits for a check, and returns when the check has failed once.
fn waiting_container(init: Init, check: &str) -> Child {
    let container =
        Child::start_contained(&init.command(&["--wait-for", check], &["echo", "ran"])).unwrap();
    wait::until("the check has failed", || {
        container
            .log()
            .iter()
            .any(|line| line.contains("waiting before"))
    });
    container
}

fn has_run(container: &Child) -> bool {
    container.log().contains(&"ran".to_owned())
}

#[test]
fn the_program_starts_when_the_service_responds() {
    inits::require_originals();
    for init in OWN {
        let address = testing::free_address();
        let mut container = waiting_container(init, &format!("tcp://{address}"));
        assert!(!has_run(&container));

        let _service = TcpListener::bind(address).unwrap();
        assert_eq!(container.end().code(), Some(0));
        assert!(has_run(&container));
    }
}

#[test]
fn a_stop_ends_the_wait() {
    inits::require_originals();
    for init in OWN {
        let mut container = waiting_container(init, "exec:false");
        container.signal(Signal::SIGTERM);
        assert_eq!(container.end().code(), Some(143));
        assert!(!has_run(&container));
    }
}

#[test]
fn a_wait_that_times_out_gives_125() {
    let flags = [
        "--wait-for",
        "exec:true",
        "--wait-for",
        "exec:false",
        "--wait-timeout",
        "50ms",
    ];
    same(&OWN, "exit 125", |init| {
        let outcome = as_process_1(&init.command(&flags, &["echo", "ran"]));
        assert!(
            outcome.messages.contains("--wait-for did not pass"),
            "{}",
            outcome.messages
        );
        outcome
    });
}
