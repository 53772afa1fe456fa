//! The background jobs and daemons of a scheduled run.

use std::fs;

use jiff::Timestamp;

use super::lock::locking;
use super::schedule::{EACH_SECOND, FINISHES, SKIPPED, SUCCEEDED, events};
use super::*;

const WAITS: &str = "the command has exited; waiting for its background jobs";
const FAILED: &str = "the job failed";
/// Without the redirection, a shell gives a background job an empty standard input.
const READS_IN_BACKGROUND: &str = "exec 3<&0; (read line <&3; echo finished $line) &";

/// A schedule that is due in a few seconds, and then after a minute.
fn due_soon() -> String {
    let second = (Timestamp::now().as_second() + 4) % 60;
    format!("--schedule={second} * * * * *")
}

#[test]
fn a_run_succeeds_after_its_background_jobs_also_during_a_stop() {
    let dir = tempfile::tempdir().unwrap();
    let mut leader = locking(dir.path(), &[&due_soon()], READS_IN_BACKGROUND);
    leader.logged(WAITS);
    leader.signal(Signal::SIGTERM);
    leader.logged(FINISHES);
    assert!(events(&leader, SUCCEEDED).is_empty());

    leader.write_line("backup");
    assert!(leader.end().success());
    assert_eq!(printed(&leader, "finished", 1), ["backup"]);
    leader.logged(SUCCEEDED);
}

#[test]
fn a_second_signal_terminates_background_jobs_and_fails_the_run() {
    let dir = tempfile::tempdir().unwrap();
    let mut leader = locking(dir.path(), &[&due_soon()], READS_IN_BACKGROUND);
    leader.logged(WAITS);
    leader.signal(Signal::SIGTERM);
    leader.logged(FINISHES);
    leader.signal(Signal::SIGTERM);

    assert_eq!(leader.end().code(), Some(137));
    leader.logged(FAILED);
}

#[test]
fn a_background_job_that_never_ends_fails_its_run_and_the_next_one_starts() {
    let dir = tempfile::tempdir().unwrap();
    let leader = locking(dir.path(), &[EACH_SECOND], "sleep 1000 & echo helper $!");

    let helpers = printed(&leader, "helper", 2);
    assert!(!is_running(&helpers[0]));
    let reason = leader.logged(FAILED)["reason"].to_string();
    assert!(reason.contains("background jobs"), "{reason}");
    assert!(events(&leader, SUCCEEDED).is_empty());
}

#[test]
fn a_daemon_ends_with_its_run_which_succeeds() {
    let dir = tempfile::tempdir().unwrap();
    let pid_file = dir.path().join("pid");
    let script = format!(
        "setsid sh -c 'echo $$ > {0}; exec sleep 1000' & until [ -s {0} ]; do sleep 0.05; done",
        pid_file.display()
    );
    let leader = locking(dir.path(), &[&due_soon()], &script);

    leader.logged(SUCCEEDED);
    assert!(!is_running(fs::read_to_string(pid_file).unwrap().trim()));
    assert!(events(&leader, SKIPPED).is_empty());
}
