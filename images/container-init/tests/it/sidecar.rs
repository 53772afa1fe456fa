//! Tests the commands `sidecar` and `check`.

use std::fs;
use std::os::unix::process::ExitStatusExt;
use std::time::Instant;

use tempfile::tempdir;
use testing::{Child, Signal, child, wait};

use crate::wrapped::{BINARY, Wrapped, read, state_of};

/// Starts a program, and a sidecar with these flags for it.
fn program_with_sidecar(flags: &[&str]) -> (Child, Wrapped) {
    let program = Child::start(child::command("sleep", &["600"]));
    let pid = program.pid().to_string();
    let args = [flags, &["sidecar", "--pid", &pid]].concat();
    (program, Wrapped::ready(&std::env::temp_dir(), &args))
}

#[test]
fn a_sidecar_shows_and_pauses_the_program_and_ends_with_it() {
    let (mut program, mut sidecar) = program_with_sidecar(&[]);
    let pid = program.pid().as_raw();
    assert_eq!(sidecar.metric("container_init_processes"), Some(1.0));
    assert_eq!(sidecar.program_threads("")[0]["pid"], pid);

    sidecar.ctl("pause --for 10m");
    wait::until("the program is stopped", || state_of(pid) == Some('T'));
    sidecar.ctl("resume");
    wait::until("the program goes on", || state_of(pid) == Some('S'));

    program.kill();
    assert_eq!(sidecar.child.end().code(), Some(0));
}

#[test]
fn a_sidecar_waits_for_a_named_program_and_finds_it_again_after_a_restart() {
    let dir = tempdir().unwrap();
    let name = format!("a-long-program-name-{}", std::process::id());
    let path = dir.path().join(&name);
    std::os::unix::fs::symlink("/bin/sh", &path).unwrap();
    let restore = "--restore=exec:echo restore >> events";
    let mut sidecar = Wrapped::start(dir.path(), &["sidecar", "--process", &name, restore]);
    sidecar.until_status("/startupz", 200);

    for _ in 0..2 {
        sidecar.until_failure("/readyz", "no other container runs a process called");
        assert_eq!(sidecar.status("/livez"), 200);

        // The shell forks a worker that has the same name.
        let script = "(sleep 600; true) & wait";
        let program = Child::start(child::command(path.to_str().unwrap(), &["-c", script]));
        sidecar.until_status("/readyz", 200);
        wait::until("all processes are counted", || {
            sidecar.metric("container_init_processes") == Some(3.0)
        });
        drop(program);
    }

    assert_eq!(read(dir.path(), "events"), "restore\nrestore\n");
    sidecar.until_status("/readyz", 503);
    assert_eq!(sidecar.stop(), Some(0));
}

#[test]
fn three_restarts_of_the_program_are_a_crash_loop_only_in_kubernetes() {
    let dir = tempdir().unwrap();
    let name = format!("restarted-{}", std::process::id());
    let path = dir.path().join(&name);
    std::os::unix::fs::symlink("/bin/sh", &path).unwrap();
    let args = ["--pre-drain=0s", "sidecar", "--process", &name];
    let elsewhere = Wrapped::start(dir.path(), &args);
    let in_kubernetes = Wrapped::start_by(dir.path(), &args, |mut command| {
        command.env("KUBERNETES_SERVICE_HOST", "127.0.0.1");
        Some(Child::start(command))
    })
    .unwrap();

    for restarts in 0..=3 {
        for sidecar in [&elsewhere, &in_kubernetes] {
            sidecar.until_failure("/readyz", "no other container runs a process called");
        }
        let _program = Child::start(child::command(&path, &["-c", "read line"]));
        for (sidecar, is_loop) in [(&elsewhere, false), (&in_kubernetes, restarts == 3)] {
            sidecar.until_status("/readyz", 200);
            assert_eq!(sidecar.ctl("status").contains("keeps crashing"), is_loop);
        }
    }
}

#[test]
fn a_program_that_is_not_found_blocks_the_pod_only_if_it_has_a_check() {
    for (flags, status) in [(&[][..], 200), (&["--ready=exec:true"], 503)] {
        let dir = tempdir().unwrap();
        let args = [&["sidecar", "--process=no-such-program"], flags].concat();
        let sidecar = Wrapped::start(dir.path(), &args);
        sidecar.until_failure("/readyz", "no other container runs a process called");
        assert_eq!(sidecar.status("/pod-readyz"), status);
    }
}

#[test]
fn a_sidecar_that_ends_leaves_the_program_running() {
    for (is_forced, exit_code) in [(false, 0), (true, 1)] {
        let (program, mut sidecar) = program_with_sidecar(&[]);
        let pid = program.pid().as_raw();
        sidecar.ctl("pause --for 10m");
        wait::until("the program is stopped", || state_of(pid) == Some('T'));

        if is_forced {
            assert!(sidecar.force_shutdown());
        } else {
            sidecar.ctl("shutdown");
        }

        assert_eq!(sidecar.child.end().code(), Some(exit_code));
        wait::until("the program goes on", || state_of(pid) == Some('S'));
    }
}

#[test]
fn a_sidecar_with_stop_signals_stops_the_program() {
    let (mut program, mut sidecar) = program_with_sidecar(&["--stop=USR1"]);
    assert_eq!(sidecar.stop(), Some(0));
    assert_eq!(program.end().signal(), Some(Signal::SIGUSR1 as i32));
}

#[test]
fn a_sidecar_restores_only_into_a_program_that_has_just_started() {
    let dir = tempdir().unwrap();
    let program = Child::start(child::command("sleep", &["600"]));
    let start = Instant::now();
    let pid = program.pid().to_string();
    let run_sidecar = |timeout: &str| {
        let hooks = [
            "--save=exec:echo save >> events",
            "--restore=exec:echo restore >> events",
        ];
        let args = [&hooks[..], &[timeout, "sidecar", "--pid", &pid]].concat();
        assert_eq!(Wrapped::ready(dir.path(), &args).stop(), Some(0));
    };

    run_sidecar("--hook-timeout=10m");
    wait::until("the program is old", || start.elapsed().as_secs() > 5);
    run_sidecar("--hook-timeout=5s");
    assert_eq!(read(dir.path(), "events"), "restore\nsave\nsave\n");
}

#[test]
fn check_judges_the_flags_and_the_program_and_starts_nothing() {
    let dir = tempdir().unwrap();
    fs::write(dir.path().join("script"), "#!/bin/sh\n").unwrap();
    for (words, exit_code, text) in [
        ("check", 0, "ok, grace: 25s"),
        (
            "--ready=exec:>started check touch started",
            0,
            "/touch, ready: exec:>started",
        ),
        ("check ./script", 2, "chmod +x"),
        (
            "check no-such-program",
            2,
            "there is no such program in PATH",
        ),
        ("--ready=6379 check", 2, "expected http://HOST:PORT/PATH"),
        ("--drain=file:drained check", 2, "expected exec:COMMAND"),
        (
            "--interface=off --live=file:alive check",
            2,
            "needs the management interface",
        ),
        (
            "--save-dir=state --save=exec:true check",
            2,
            "needs both --save (or --save-after-exit) and --restore",
        ),
        ("--stop=TERM sidecar", 2, "name the program with --process"),
        ("sidecar --process=/bin/sh", 2, "without its directory"),
        (
            "--stop=TERM:30s,KILL --grace=25s check",
            2,
            "set a longer --grace",
        ),
        (
            "--stop=TERM:20s,INT --pre-drain=5s --grace=25s check",
            0,
            "never sends SIGINT",
        ),
    ] {
        let words: Vec<&str> = words.split(' ').collect();
        let output = child::command(BINARY, &words)
            .current_dir(dir.path())
            .output()
            .unwrap();
        let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert_eq!(
            output.status.code(),
            Some(exit_code),
            "{words:?}: {printed}"
        );
        assert!(printed.contains(text), "{words:?}: {printed}");
    }
    assert!(!dir.path().join("started").exists());
}
