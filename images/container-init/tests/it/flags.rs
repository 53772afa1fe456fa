//! Tests that a flag has its effect in every mode, or that the start says otherwise.

use std::process::Output;

use testing::{Child, Signal, child, wait};

use crate::inits::Init::{Own, OwnWithInterface};
use crate::inits::{self, same};
use crate::wrapped::{BINARY, Wrapped};

#[test]
fn the_start_warns_of_flags_that_do_less_than_expected() {
    const LAST_WRITES: &str = "a shutdown can lose its last writes";
    for (init, flags, warning, is_expected) in [
        (OwnWithInterface, "--save=exec:true", LAST_WRITES, true),
        (
            OwnWithInterface,
            "--save=exec:true --drain=exec:true",
            LAST_WRITES,
            false,
        ),
        (
            OwnWithInterface,
            "--save=exec:true --save-after-exit=exec:true",
            LAST_WRITES,
            false,
        ),
        (
            Own,
            "--admin-socket=/nowhere",
            "--admin-socket has no effect",
            true,
        ),
        (
            Own,
            "--log-format=json",
            r#""message":"the program exited"#,
            true,
        ),
        (Own, "--log=error --hook-timeout=1s", "has no effect", false),
        (
            OwnWithInterface,
            "--replicate-max=3",
            "without --replicate",
            true,
        ),
        (
            Own,
            "--check-every=1s --wait-for=file:/",
            "has no effect",
            false,
        ),
        (
            Own,
            "--hook-timeout=1s",
            "--hook-timeout has no effect",
            true,
        ),
        (
            Own,
            "--stop=INT --rewrite=TERM=QUIT",
            "--rewrite has no effect",
            true,
        ),
        (Own, "--wait-timeout=1s", "without --wait-for", true),
        (
            Own,
            "--wait-timeout=1m --wait-for=file:/",
            "has no effect",
            false,
        ),
        (
            OwnWithInterface,
            "--logs=inherit --dump-signal=QUIT",
            "--logs has no effect",
            true,
        ),
    ] {
        let words: Vec<&str> = flags.split(' ').collect();
        let outcome = inits::run(init.command(&words, &["true"]));
        let messages = outcome.messages;
        assert_eq!(outcome.exit_code, Some(0), "{flags}: {messages}");
        assert_eq!(
            messages.contains(warning),
            is_expected,
            "{flags}: {messages}"
        );
    }
}

#[test]
fn a_sidecar_warns_of_flags_for_signals_that_it_never_sends() {
    let program = Child::start(child::command("sleep", &["600"]));
    let pid = program.pid().to_string();
    let args = ["--ignore-resize", "sidecar", "--pid", &pid];
    let sidecar = Wrapped::ready(&std::env::temp_dir(), &args);

    let line = sidecar.child.logged("check the configuration");
    assert!(
        line["warning"]
            .as_str()
            .unwrap()
            .starts_with("--ignore-resize"),
        "{line}"
    );
}

#[test]
fn idle_warns_of_flags_that_need_a_program() {
    let args = ["--idle", "--log-format=json", "--ready=file:ready"];
    let idle = Child::start(child::command(BINARY, &args));

    let line = idle.logged("check the configuration");
    assert!(
        line["warning"]
            .as_str()
            .unwrap()
            .starts_with("--ready has no effect"),
        "{line}"
    );
}

#[test]
fn a_sidecar_signals_the_group_of_process_1_and_no_other_process() {
    let script = r#"trap 'wait $member; echo "member $?"; kill $other; wait $other; echo "other $?"; exit' USR1
                    sleep 600 & member=$!
                    setsid sh -c 'echo started; exec sleep 600' & other=$!
                    wait"#;
    let program = child::command("setsid", &["sh", "-c", script]);
    let Some(mut program) = Child::start_contained(&program) else {
        return;
    };
    wait::until("the program runs", || !program.log().is_empty());
    let args = ["--group", "--stop=USR1", "sidecar", "--pid=1"];
    let start = |command| Some(Child::start(program.beside(&command)));
    let sidecar = Wrapped::start_by(&std::env::temp_dir(), &args, start).unwrap();

    // The sidecar may be killed with its namespace before it has responded.
    sidecar.ctl_command("shutdown").output().unwrap();
    program.end();
    let mut log = program.log();
    log.retain(|line| line.starts_with("member") || line.starts_with("other"));
    assert_eq!(log, ["member 138", "other 143"]);
}

#[test]
fn the_pre_drain_delays_the_stop_signal_without_the_interface() {
    // Waiting signals are read in the order of their numbers, so SIGTERM would come before SIGWINCH.
    let script = "trap 'echo TERM; exit 0' TERM; trap 'echo WINCH; kill $PPID' WINCH
                  kill $PPID; kill -WINCH $PPID; while :; do sleep 0.01; done";
    same(&[Own], "WINCH, TERM, exit 0", |init| {
        init.script(&["--pre-drain=30m", "--grace=1h"], script)
    });
}

/// Starts container-init as the first process of a container, and waits until `healthcheck` finds it there.
fn contained(args: &[&str], expected: &str) -> Option<(Child, Output)> {
    let init = Child::start_contained(&child::command(BINARY, args))?;
    let health = wait::until_some("healthcheck finds the process", || {
        let mut check = init.beside(&child::command(BINARY, &["healthcheck"]));
        let output = check.output().unwrap();
        String::from_utf8_lossy(&output.stdout)
            .contains(expected)
            .then_some(output)
    });
    Some((init, health))
}

#[test]
fn idle_opens_no_port_is_healthy_and_stops_cleanly() {
    let Some((mut init, health)) = contained(&["--idle"], "idle") else {
        return;
    };
    assert!(health.status.success());
    let ports = ["tcp", "tcp6", "udp", "udp6"]
        .map(|table| {
            std::fs::read_to_string(format!("/proc/{}/net/{table}", init.pid())).unwrap_or_default()
        })
        .concat();
    for file in std::fs::read_dir(format!("/proc/{}/fd", init.pid())).unwrap() {
        let target = std::fs::read_link(file.unwrap().path()).unwrap_or_default();
        if let Some(inode) = target.to_string_lossy().strip_prefix("socket:[") {
            assert!(
                ports
                    .lines()
                    .all(|line| line.split_whitespace().nth(9) != inode.strip_suffix(']'))
            );
        }
    }

    init.signal(Signal::SIGTERM);
    assert_eq!(init.end().code(), Some(0));
}

#[test]
fn without_an_interface_commands_do_not_ask_the_default_port() {
    let args = ["--interface", "off", "--", "sleep", "600"];
    let Some((init, health)) = contained(&args, "has no management interface") else {
        return;
    };
    assert_eq!(health.status.code(), Some(1));

    let mut status = init.beside(&child::command(BINARY, &["ctl", "status"]));
    let error = status.output().unwrap().stderr;
    assert!(String::from_utf8_lossy(&error).contains("has no management interface"));
}
