//! The record that `exec --lock --schedule` leaves for the next leader.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;

use tempfile::TempDir;
use testing::needs;

use super::lock::{command_with, locking};
use super::probe::passes;
use super::schedule::{EACH_SECOND, FAILED, LEADS_JOB, SKIPPED, STARTS, SUCCEEDED, events, time};
use super::*;

pub(super) const RARELY: &str = "--schedule=0 3 29 2 *";
const INHERITED: &str = "the last run before this instance took over has failed";

/// A lock directory, and the flag for a state file.
pub(super) struct Volume {
    pub(super) lock: TempDir,
    states: TempDir,
}

impl Volume {
    pub(super) fn new() -> Self {
        let [lock, states] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        Self { lock, states }
    }

    pub(super) fn state(&self, name: &str) -> String {
        format!("--state-file={}/{name}", self.states.path().display())
    }

    /// Whether a new instance passes its check before its first run.
    fn is_healthy_after_a_restart(&self) -> bool {
        let state = self.state("restarted");
        let mut exec = locking(self.lock.path(), &[RARELY, &state], "true");
        exec.logged(LEADS_JOB);
        let is_healthy = passes(&state, &["--last-run"]);
        assert_eq!(events(&exec, INHERITED).is_empty(), is_healthy);
        stop(&mut exec);
        is_healthy
    }
}

pub(super) fn stop(exec: &mut Child) {
    exec.signal(Signal::SIGTERM);
    exec.end();
}

#[test]
fn a_failure_lasts_through_restarts_until_a_success_or_the_removal_of_the_record() {
    let volume = Volume::new();
    let record = volume.lock.path().join("last-run");
    let run = |script, result| {
        let mut exec = locking(volume.lock.path(), &[EACH_SECOND], script);
        exec.logged(result);
        stop(&mut exec);
    };

    run("exit 3 # --password=hunter2", FAILED);
    let text = fs::read_to_string(&record).unwrap();
    assert!(
        text.contains(r#""format":1"#) && !text.contains("hunter2"),
        "{text}"
    );
    assert!(!volume.is_healthy_after_a_restart());
    assert!(!volume.is_healthy_after_a_restart());

    run("true", SUCCEEDED);
    assert!(volume.is_healthy_after_a_restart());

    run("exit 3", FAILED);
    fs::remove_file(&record).unwrap();
    assert!(volume.is_healthy_after_a_restart());
}

#[test]
fn a_run_that_was_cut_off_has_failed_whatever_its_exit_code() {
    let script = "trap 'exit 0' TERM; echo begin; sleep 1000 & wait";
    for ending in ["kill", "grace", "second signal"] {
        let volume = Volume::new();
        let grace = if ending == "grace" {
            "--grace=5s"
        } else {
            "--grace=1h"
        };
        let mut exec = locking(volume.lock.path(), &[EACH_SECOND, grace], script);
        printed(&exec, "begin", 1);
        if ending == "second signal" {
            exec.signal(Signal::SIGTERM);
            exec.logged(schedule::FINISHES);
        }
        match ending {
            "kill" => exec.kill(),
            _ => stop(&mut exec),
        }
        assert!(!volume.is_healthy_after_a_restart(), "{ending}");
    }
}

#[test]
fn the_next_leader_logs_the_times_at_which_no_instance_ran() {
    let volume = Volume::new();
    let mut first = locking(volume.lock.path(), &[EACH_SECOND], "true");
    first.logged(SUCCEEDED);
    stop(&mut first);
    let stopped_at = jiff::Timestamp::now().as_second();
    until("two due times have passed", || {
        jiff::Timestamp::now().as_second() >= stopped_at + 2
    });

    let second = locking(volume.lock.path(), &[EACH_SECOND], "true");
    let missed = second.logged(SKIPPED);
    assert_eq!(missed["reason"], "no instance was running");
    let first_missed = time(&missed["due"]).timestamp().as_second();
    let next_run = time(&second.logged(STARTS)["due"]).timestamp().as_second();
    assert!(first_missed <= stopped_at + 1);
    let count = missed["count"].as_i64().unwrap();
    assert!(count >= 2 && first_missed + count <= next_run, "{missed}");
}

#[test]
fn another_user_continues_the_record() {
    needs::namespaces(&["--mount"]);
    let volume = Volume::new();
    let tools = tempfile::tempdir().unwrap();
    let binary = tools.path().join("leader-elector");
    fs::copy(BINARY, &binary).unwrap();
    fs::set_permissions(&tools, fs::Permissions::from_mode(0o755)).unwrap();
    fs::set_permissions(&volume.lock, fs::Permissions::from_mode(0o1777)).unwrap();

    for (user, script, result) in [(4711, "false", FAILED), (4712, "true", SUCCEEDED)] {
        let mut command = command_with(&binary, volume.lock.path(), &[EACH_SECOND], script);
        command.uid(user).gid(user);
        let mut exec = Child::start(command);
        exec.logged(result);
        stop(&mut exec);
        assert_eq!(volume.is_healthy_after_a_restart(), result == SUCCEEDED);
    }
}

#[test]
fn no_damaged_record_stops_the_job() {
    let damages: [fn(&Path); 5] = [
        |path| fs::write(path, [0xff; 4000]).unwrap(),
        |path| fs::write(path, r#"{"format":2}"#).unwrap(),
        |path| fs::create_dir(path).unwrap(),
        |path| std::os::unix::fs::symlink("elsewhere", path).unwrap(),
        |path| nix::unistd::mkfifo(path, nix::sys::stat::Mode::S_IRWXU).unwrap(),
    ];
    for (number, damage) in damages.into_iter().enumerate() {
        let volume = Volume::new();
        damage(&volume.lock.path().join("last-run"));
        let mut exec = locking(volume.lock.path(), &[EACH_SECOND], "false");
        exec.logged(FAILED);
        stop(&mut exec);
        assert!(
            exec.log()
                .concat()
                .contains("the record in the directory of --lock")
        );
        assert!(!volume.lock.path().join("elsewhere").exists());

        let is_replaced = number < 2;
        assert_eq!(volume.is_healthy_after_a_restart(), !is_replaced);
    }
}
