//! Tests in which the kernel refuses processes, descriptors, ports or optional calls.

use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;

use tempfile::tempdir;
use testing::limits::{OwnUser, without_optional_calls};
use testing::{Child, Signal, child, wait};

use crate::inits::Init::{AsCatatonit, AsDumbInit, AsTini, Own, OwnWithInterface};
use crate::inits::{self, Init, PROGRAMS, as_ordinary_process, same};
use crate::wrapped::{BINARY, Wrapped, pid_in, read};

const ALL_THREADS: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/tests/it/programs/all_threads.py"
);
const WITHOUT_WAKE_UPS: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/tests/it/programs/without_wake_ups.py"
);
const ALL_NAMES: [Init; 5] = [AsTini, AsDumbInit, AsCatatonit, Own, OwnWithInterface];

/// Starts container-init through `restrict`.
fn started(dir: &Path, args: &[&str], restrict: impl FnOnce(&Command) -> Command) -> Wrapped {
    let start = |command: Command| {
        let mut command = restrict(&command);
        command.current_dir(dir);
        Some(Child::start(command))
    };
    Wrapped::start_by(dir, args, start).unwrap()
}

/// Starts container-init through `restrict`, and waits until it is ready.
fn ready(dir: &Path, args: &[&str], restrict: impl FnOnce(&Command) -> Command) -> Wrapped {
    let wrapped = started(dir, args, restrict);
    wrapped.until_status("/readyz", 200);
    wrapped
}

#[test]
fn the_program_runs_without_the_optional_calls() {
    let program = [PROGRAMS, "usr1_and_usr2"];
    same(&ALL_NAMES, "got [10, 12], exit 0", |init| {
        let flags: &[&str] = match init {
            AsTini => &["-s", "-p", "SIGKILL"],
            _ => &[],
        };
        as_ordinary_process(&without_optional_calls(&init.command(flags, &program)))
    });
}

#[test]
fn signals_and_exit_codes_pass_without_descriptors_that_wake_the_loop() {
    let script = "trap 'exit 7' TERM; kill $PPID; while :; do sleep 0.01; done";
    same(&ALL_NAMES, "exit 7", |init| {
        let command = init.command(&[], &["sh", "-c", script]);
        let wrapper = ["python3", "-I", "-S", WITHOUT_WAKE_UPS];
        inits::as_process_1(&child::through(&wrapper, &command))
    });
}

#[test]
fn checks_and_hooks_work_without_the_optional_calls() {
    let dir = tempdir().unwrap();
    let dir = dir.path();
    let args = [
        "--ready=exec:true",
        "--save-dir=state",
        "--save=exec:echo 42 orders",
        "--restore=exec:cat > restored",
        "--",
        "sleep",
        "600",
    ];
    for _ in 0..2 {
        let mut wrapped = ready(dir, &args, without_optional_calls);
        assert_eq!(wrapped.stop(), Some(143));
    }
    assert_eq!(read(dir, "restored"), "42 orders\n");
}

#[test]
fn a_sidecar_notices_the_end_of_the_program_without_the_optional_calls() {
    let mut program = Child::start(child::command("sleep", &["600"]));
    let args = ["sidecar", "--pid", &program.pid().to_string()];
    let mut sidecar = ready(Path::new("/"), &args, without_optional_calls);

    program.kill();
    assert_eq!(sidecar.child.end().code(), Some(0));
}

#[test]
fn a_program_that_has_used_up_all_processes_is_saved_and_stopped() {
    let Some(user) = OwnUser::new() else { return };
    let dir = tempdir().unwrap();
    let dir = dir.path();
    let args = [
        "--ready=file:pid",
        "--check-every=20ms",
        "--save-dir=state",
        "--save=exec:echo 42 orders | cat",
        "--restore=exec:cat",
        "--",
        "python3",
        "-IS",
        ALL_THREADS,
    ];
    let mut wrapped = ready(dir, &args, |command| {
        user.running(&child::through(&["prlimit", "--nproc=20"], command))
    });

    assert_eq!(wrapped.metric("container_init_processes"), Some(1.0));
    assert_eq!(wrapped.stop(), Some(143));
    assert!(read(dir, "state/container-init.state").contains("42 orders"));
}

#[test]
fn a_check_does_not_take_the_processes_that_are_reserved_for_a_hook() {
    let Some(user) = OwnUser::new() else { return };
    let dir = tempdir().unwrap();
    let dir = dir.path();
    // The shell counts without starting a process. A check that starts meanwhile keeps its process.
    let save =
        "--save=exec:i=0; while [ $i -lt 200000 ]; do i=$((i+1)); done; echo 42 orders | cat";
    let args = [
        "--startup=file:pid",
        "--live=exec:exec sleep 600",
        "--check-every=20ms",
        "--save-dir=state",
        save,
        "--restore=exec:cat",
        "--",
        "python3",
        "-IS",
        ALL_THREADS,
    ];
    let mut wrapped = started(dir, &args, |command| {
        user.running(&child::through(&["prlimit", "--nproc=20"], command))
    });

    wrapped.child.logged("health check fails");
    assert_eq!(wrapped.stop(), Some(143));
    assert!(read(dir, "state/container-init.state").contains("42 orders"));
}

#[test]
fn the_program_runs_and_stops_if_the_interface_does_not_fit() {
    let Some(user) = OwnUser::new() else { return };
    for limit in ["--nproc=2", "--nproc=4", "--nofile=10"] {
        for flags in [&[][..], &["--logs=tee"]] {
            let program = ["sh", "-c", "echo started; read line"];
            let command = OwnWithInterface.command(flags, &program);
            let command = user.running(&child::through(&["prlimit", limit], &command));
            let mut init = Child::start(command);

            wait::until("the program runs without the interface", || {
                let log = init.log();
                assert!(!init.log_ended(), "{limit} {flags:?}: {log:?}");
                log.iter().any(|line| line == "started")
                    && log.concat().contains("without the management interface")
            });
            init.signal(Signal::SIGTERM);
            assert_eq!(init.end().code(), Some(143), "{limit} {flags:?}");
        }
    }
}

#[test]
fn a_program_with_a_state_is_not_started_without_the_interface() {
    let Some(user) = OwnUser::new() else { return };
    let command = OwnWithInterface.command(&["--restore=exec:true"], &["echo", "started"]);
    let outcome = inits::run(user.running(&child::through(&["prlimit", "--nproc=3"], &command)));
    assert_eq!(outcome.summary(), "exit 125", "{}", outcome.messages);
}

#[test]
fn a_restart_is_tried_again_while_no_process_can_be_started() {
    let Some(user) = OwnUser::new() else { return };
    let dir = tempdir().unwrap();
    let dir = dir.path();
    let script = "echo $$ > pid; read line; exit 1";
    let args = ["--restart=on-failure", "--", "/bin/sh", "-c", script];
    let mut wrapped = ready(dir, &args, |command| user.running(command));
    pid_in(dir, "pid");
    fs::remove_file(dir.join("pid")).unwrap();

    user.limit(&wrapped.child, "--nproc=1:");
    wrapped.child.write_line("");
    wrapped.child.logged(
        "cannot start /bin/sh: the PID limit is reached; raise it, for example with --pids-limit",
    );

    user.limit(&wrapped.child, "--nproc=100:");
    pid_in(dir, "pid");
}

#[test]
fn the_program_is_not_started_if_a_named_port_is_taken() {
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let probe = format!("--probe-addr={}", taken.local_addr().unwrap());
    // An attempt to start this program would give another message and exit code.
    let args = [&probe, "--admin-addr=127.0.0.1:0", "--", "/missing"];

    let outcome = inits::run(child::command(BINARY, &args));
    assert_eq!(outcome.exit_code, Some(125));
    assert!(outcome.messages.contains("cannot listen"));
}
