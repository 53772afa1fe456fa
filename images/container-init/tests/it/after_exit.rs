//! Tests the hook `--save-after-exit`.

use std::fs;
use std::path::Path;

use tempfile::tempdir;
use testing::{child, free_port};

use crate::inits::{self, Init::OwnWithInterface, Outcome};
use crate::wrapped::{Wrapped, pid_in, read};

const HOOKS: [&str; 3] = [
    "--save-dir=state",
    "--save-after-exit=exec:cat data",
    "--restore=exec:cat > data",
];

fn run_script(dir: &Path, flags: &[&str], script: &str) -> Outcome {
    let mut command = OwnWithInterface.command(flags, &["sh", "-c", script]);
    command.current_dir(dir);
    inits::run(command)
}

/// The state that the next start would get.
fn saved_state(dir: &Path) -> String {
    let file = read(dir, "state/container-init.state");
    file.lines().nth(1).unwrap_or_default().to_owned()
}

#[test]
fn a_stop_saves_what_the_last_process_writes_at_its_end() {
    // The outer shell dies of SIGTERM, and its child writes after that.
    let script =
        r#"sh -c 'trap "echo last > data; exit" TERM; sleep 600 & echo $$ > pid; wait'; true"#;
    for save in [&[][..], &["--save=exec:echo first"]] {
        let dir = tempdir().unwrap();
        let dir = dir.path();
        let args = [&HOOKS, save, &["--", "sh", "-c", script]].concat();
        let mut wrapped = Wrapped::ready(dir, &args);
        pid_in(dir, "pid");

        assert_eq!(wrapped.stop(), Some(143));
        assert_eq!(saved_state(dir), "last", "{save:?}");
        let log = wrapped.child.log().concat();
        assert!(!log.contains("WARN") && !log.contains("ERROR"), "{log}");
    }
}

#[test]
fn only_a_program_that_has_ended_in_order_replaces_the_state() {
    let dir = tempdir().unwrap();
    let dir = dir.path();
    let outcome = run_script(dir, &HOOKS, "echo good > data");
    assert_eq!(outcome.exit_code, Some(0));
    assert_eq!(saved_state(dir), "good");

    let flags = [&HOOKS[..], &["--stop=TERM:20ms,KILL"]].concat();
    for (script, exit_code, message) in [
        (
            "echo half > data; exit 3",
            3,
            "skipping the --save-after-exit hook",
        ),
        (
            "echo half > data; trap '' TERM; kill $PPID; sleep 600",
            137,
            "skipping the --save-after-exit hook",
        ),
        ("rm data", 125, "saving the state failed"),
    ] {
        let outcome = run_script(dir, &flags, script);
        assert_eq!(outcome.exit_code, Some(exit_code), "{script}");
        assert!(outcome.messages.contains(message), "{}", outcome.messages);
        assert_eq!(saved_state(dir), "good", "{script}");
    }
}

#[test]
fn a_hook_that_does_not_finish_within_the_grace_is_a_failure() {
    let dir = tempdir().unwrap();
    let flags = [
        "--grace=1s",
        "--exit-map=143=0,137=125",
        "--save-after-exit=exec:sleep 600",
    ];
    let outcome = run_script(dir.path(), &flags, "kill $PPID; exec sleep 600");
    assert_eq!(outcome.exit_code, Some(125), "{}", outcome.messages);
}

#[test]
fn without_a_dir_the_hook_is_just_run() {
    let dir = tempdir().unwrap();
    let flags = ["--save-after-exit=exec:cp data copy"];
    let outcome = run_script(dir.path(), &flags, "echo 42 orders > data");

    assert_eq!(outcome.exit_code, Some(0), "{}", outcome.messages);
    assert_eq!(read(dir.path(), "copy"), "42 orders\n");
}

#[test]
fn redis_keeps_a_write_that_follows_the_save_with_the_hooks_of_the_recipes() {
    testing::needs::program("redis-server");
    let dir = tempdir().unwrap();
    let dir = dir.path();
    let port = free_port().to_string();
    let client = format!("redis-cli -e -p {port}");
    let args = [
        &format!("--ready=exec:{client} ping"),
        "--save-dir=state",
        &format!("--save=exec:{client} --rdb - && {client} incr orders >&2"),
        "--save-after-exit=exec:cat dump.rdb",
        "--restore=exec:cat > dump.rdb",
        "--",
        "redis-server",
        "--bind",
        "127.0.0.1",
        "--port",
        &port,
        "--save",
        "86400 1",
        "--repl-diskless-sync-delay",
        "0",
    ];
    assert_eq!(Wrapped::ready(dir, &args).stop(), Some(0));
    fs::remove_file(dir.join("dump.rdb")).unwrap();

    let _restarted = Wrapped::ready(dir, &args);
    let mut get = child::command("redis-cli", &["-p", &port, "get", "orders"]);
    assert_eq!(get.output().unwrap().stdout, b"1\n");
}
