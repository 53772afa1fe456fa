//! Tests that crashes are counted across restarts, and that restarts and one-off commands are no crashes.

use std::fs;
use std::path::Path;

use rustix::process::{Pid, kill_process};
use tempfile::{TempDir, tempdir};
use testing::needs::{self, is_in_own_network};
use testing::{Child, Signal, child, http, wait};

use crate::pod_overview::{assert_levels, ctl_pod};
use crate::wrapped::{BINARY, pid_in};

/// A program that ignores SIGINT, and fails after SIGUSR1.
const PROGRAM: &str = "trap '' INT; echo $$ > pid; exec sleep 600";
const CRASH_LOOP: &str = "keeps crashing";

/// A service that is restarted with the same command line, as a container engine does.
struct Service(TempDir);

impl Service {
    fn new() -> Self {
        Self(tempdir().unwrap())
    }

    fn dir(&self) -> &Path {
        self.0.path()
    }

    /// `setup` is a shell command that runs first.
    fn start_by(&self, setup: &str, start: fn(std::process::Command) -> Child) -> Child {
        let _ = fs::remove_file(self.dir().join("pid"));
        let dir = self.dir().to_str().unwrap();
        let script = format!("cd \"$0\" && {setup} && exec \"$@\"");
        let child = start(child::command(
            "sh",
            &[
                "-c",
                &script,
                dir,
                BINARY,
                "--log-format=json",
                "--pre-drain=0s",
                "--",
                "sh",
                "-c",
                PROGRAM,
                dir,
            ],
        ));
        pid_in(self.dir(), "pid");
        let probe = child.address("probe");
        wait::until("the service is ready", || {
            http::get(probe, "/readyz").is_ok_and(|it| it.status == 200)
        });
        child
    }

    fn start(&self) -> Child {
        self.start_by("true", Child::start)
    }

    /// Starts the service as PID 1, with its own directory mounted at `kept`.
    fn start_container(&self, kept: &str, setup: &str) -> Child {
        // The mount may hide the binary, so the shell opens it first.
        let setup = format!(
            "exec 9< \"$1\" && shift && set -- /proc/self/fd/9 \"$@\" && mount --bind . {kept} && {setup}"
        );
        self.start_by(&setup, |command| Child::start_contained(&command).unwrap())
    }

    fn kill(&self, child: &mut Child) {
        child.signal(Signal::SIGKILL);
        let program = Pid::from_raw(pid_in(self.dir(), "pid")).unwrap();
        let _ = kill_process(program, rustix::process::Signal::KILL);
        child.end();
    }
}

fn start_pod() -> Child {
    let idle = Child::start(child::command(BINARY, &["--idle"]));
    wait::until("the pod listens", || {
        fs::read_to_string("/proc/net/unix")
            .unwrap()
            .contains("/memory/")
    });
    idle
}

fn end_by(signal: Signal, mut child: Child) {
    child.signal(signal);
    child.end();
}

fn run(args: &[&str]) {
    child::command(BINARY, args).output().unwrap();
}

fn until_pod_shows(text: &str) {
    wait::until(text, || ctl_pod(&[]).1.contains(text));
}

#[test]
fn three_crashes_are_trouble_and_restarts_are_not() {
    if !is_in_own_network("pod_crashes::three_crashes_are_trouble_and_restarts_are_not") {
        return;
    }
    let _pod = start_pod();
    let service = Service::new();
    for _ in 0..3 {
        end_by(Signal::SIGTERM, service.start());
    }
    for _ in 0..3 {
        let mut slow = service.start();
        assert_levels(&[], 0, &["ok"]);
        slow.signal(Signal::SIGINT);
        let probe = slow.address("probe");
        wait::until("the shutdown begins", || {
            http::get(probe, "/readyz").unwrap().status == 503
        });
        service.kill(&mut slow);
    }

    service.kill(&mut service.start());
    end_by(Signal::SIGUSR1, service.start());
    let after_two = service.start();
    assert_levels(&[], 0, &["ok"]);
    end_by(Signal::SIGUSR1, after_two);

    let after_three = service.start();
    until_pod_shows(CRASH_LOOP);
    let metrics = http::get(after_three.address("probe"), "/metrics").unwrap();
    assert!(metrics.text().contains("\nmgmt_service_level 2"));
    let _bystander = Service::new().start();
    assert_levels(&[], 1, &["trouble", "ok"]);

    end_by(Signal::SIGTERM, after_three);
    let _restarted = service.start();
    assert_levels(&[], 0, &["ok", "ok"]);
}

#[test]
fn one_off_commands_neither_cause_nor_hide_a_failure() {
    if !is_in_own_network("pod_crashes::one_off_commands_neither_cause_nor_hide_a_failure") {
        return;
    }
    let _pod = start_pod();
    run(&["--config=/no/such/file", "check"]);
    run(&["--no-such-flag", "check"]);
    run(&["--grace=1s", "ctl", "no-such-command"]);
    assert_levels(&[], 1, &[]);

    let service = Service::new();
    let running = service.start();
    for program in ["true", "false", "false", "false", "/no/such/program"] {
        run(&["--", program]);
        assert_levels(&[], 0, &["ok"]);
    }
    end_by(Signal::SIGTERM, running);
    assert_levels(&[], 1, &[]);

    end_by(Signal::SIGUSR1, service.start());
    for program in ["true", "false"] {
        run(&["--", program]);
        assert_levels(&[], 1, &["trouble"]);
    }
    let _returned = service.start();
    assert_levels(&[], 0, &["ok"]);
}

#[test]
fn a_second_container_is_missed_unless_it_has_standard_input() {
    needs::namespaces(&["--pid", "--fork", "--mount-proc"]);
    if !is_in_own_network("pod_crashes::a_second_container_is_missed_unless_it_has_standard_input")
    {
        return;
    }
    let _first = Service::new().start();
    let second = Service::new();
    for signal in [Signal::SIGUSR1, Signal::SIGKILL] {
        end_by(signal, second.start_container("/tmp", "true"));
        assert_levels(&[], 0, &["ok"]);
    }
    end_by(
        Signal::SIGUSR1,
        second.start_container("/tmp", "exec < /dev/null"),
    );
    assert_levels(&[], 1, &["trouble", "ok"]);
}

#[test]
fn a_container_without_neighbours_counts_its_crashes() {
    needs::namespaces(&["--pid", "--fork", "--mount-proc"]);
    if !is_in_own_network("pod_crashes::a_container_without_neighbours_counts_its_crashes") {
        return;
    }
    for (kept, setup) in [
        ("/tmp", "true"),
        ("/dev/shm", "export KUBERNETES_SERVICE_HOST=127.0.0.1"),
    ] {
        let service = Service::new();
        for _ in 0..3 {
            let container = service.start_container(kept, setup);
            assert_levels(&[], 0, &["ok"]);
            end_by(Signal::SIGUSR1, container);
        }
        let container = service.start_container(kept, setup);
        until_pod_shows(CRASH_LOOP);
        end_by(Signal::SIGTERM, container);

        let container = service.start_container(kept, setup);
        assert_levels(&[], 0, &["ok"]);
        end_by(Signal::SIGTERM, container);
    }
}
