//! `exec --schedule` with one sidecar: its runs, its stop, and how failures show.

use jiff::ZonedDateTime;
use serde_json::Value;

use super::probe::passes;
use super::status::{finding, level};
use super::*;

pub(super) const EACH_SECOND: &str = "--schedule=* * * * * *";
pub(super) const STARTS: &str = "starting the job";
pub(super) const SUCCEEDED: &str = "the job succeeded";
pub(super) const FAILED: &str = "the job failed";
pub(super) const SKIPPED: &str = "skipped a due time";
pub(super) const LEADS_JOB: &str = "this instance leads; waiting for the next due time";
pub(super) const FINISHES: &str =
    "stopping after the running job has finished; a second signal is passed on to it";
const HOLDS: &str =
    "keeping the lease for a moment, so that the next leader does not repeat the last run";

/// The log lines with this message.
pub(super) fn events(exec: &Child, message: &str) -> Vec<Value> {
    let lines = exec.log();
    let events = lines
        .iter()
        .filter_map(|it| serde_json::from_str::<Value>(it).ok());
    events.filter(|event| event["message"] == message).collect()
}

pub(super) fn time(field: &Value) -> ZonedDateTime {
    field.as_str().unwrap().parse().unwrap()
}

pub(super) fn metric(sidecar: &Child, series: &str) -> Option<f64> {
    let text = http::get(sidecar.address("probe"), "/metrics")
        .unwrap()
        .text();
    let value = text.lines().find_map(|line| line.strip_prefix(series))?;
    value.trim().parse().ok()
}

#[test]
fn the_job_gets_the_environment_unchanged_and_needs_no_shell() {
    let (_sidecar, address) = patient_sidecar(&[]);
    let secret = "k2#x9 'v\"$w\\1";
    let http = format!("--http={address}");
    let arguments = [
        "exec",
        "--log-format=json",
        &http,
        EACH_SECOND,
        "/usr/bin/env",
    ];
    let mut command = child::command(BINARY, &arguments);
    command
        .env_clear()
        .env("SECRET_KEY", secret)
        .env("TZ", "Asia/Kolkata");
    let exec = Child::start(command);

    assert_eq!(printed(&exec, "SECRET_KEY=", 2)[1], secret);
    let log = exec.log();
    let variables = log.iter().filter(|line| !line.starts_with('{'));
    let names: Vec<_> = variables
        .filter_map(|line| line.split('=').next())
        .collect();
    assert_eq!(
        names[..4],
        ["LEADER_TOKEN", "SECRET_KEY", "TZ", "LEADER_TOKEN"]
    );

    let result = exec.logged(SUCCEEDED);
    assert!(time(&result["next"]) > time(&result["due"]));
    assert_eq!(
        time(&result["next"]).time_zone().iana_name(),
        Some("Asia/Kolkata")
    );
    assert!(result["duration"].is_string());
}

#[test]
fn a_wrong_schedule_or_zone_is_refused_at_once() {
    for (schedule, zone, expected) in [
        ("0 3 * *", "UTC", "--schedule"),
        ("0 3 31 2 *", "UTC", "never due"),
        ("@daily", "Europe/Berln", "TZ"),
    ] {
        let mut command = exec_command(free_address(), &["--schedule", schedule], "true");
        command.env("TZ", zone);
        let mut exec = Child::start(command);
        assert_eq!(exec.end().code(), Some(2));
        assert!(exec.log().concat().contains(expected), "{:?}", exec.log());
    }
}

#[test]
fn a_run_that_outlasts_its_next_time_overlaps_with_nothing_and_the_status_says_so() {
    let (sidecar, address) = patient_sidecar(&[]);
    let script = "echo begin; read line";
    let directory = tempfile::tempdir().unwrap();
    let state = format!("--state-file={}/state", directory.path().display());
    let mut leader = exec(address, &[EACH_SECOND, &state], script);
    leader.logged(STARTS);
    let follower = exec(address, &[EACH_SECOND], script);

    until("two times are skipped", || {
        events(&leader, SKIPPED).len() >= 2
    });
    assert_eq!(level(&sidecar, "skipped run", "had not ended"), "trouble");
    assert!(!passes(&state, &["--last-run"]));
    let failing = r#"leader_elector_job_failing{election="jobs"}"#;
    assert_eq!(metric(&sidecar, failing), Some(1.0));
    let series = r#"leader_elector_job_runs_total{election="jobs",result="skipped"}"#;
    assert!(metric(&sidecar, series) >= Some(1.0));
    assert_eq!(printed(&leader, "begin", 1).len(), 1);
    assert!(events(&follower, STARTS).is_empty());

    leader.write_line("end");
    printed(&leader, "begin", 2);
    let last_skipped = time(&events(&leader, SKIPPED)[1]["due"]);
    assert!(time(&events(&leader, STARTS)[1]["due"]) > last_skipped);
}

#[test]
fn a_failed_run_shows_in_status_metrics_and_probe_until_one_succeeds() {
    let directory = tempfile::tempdir().unwrap();
    let [state, state_of_follower] =
        ["a", "b"].map(|name| format!("--state-file={}/{name}", directory.path().display()));
    let (sidecar, address) = patient_sidecar(&[]);
    let script = "read code; exit $code";
    let mut leader = exec(address, &[EACH_SECOND, &state], script);
    leader.logged(STARTS);
    let follower = exec(address, &[EACH_SECOND, &state_of_follower], script);
    follower.logged("waiting for the lease");
    assert!(passes(&state, &["--last-run"]));

    leader.write_line("3");
    assert_eq!(leader.logged(FAILED)["reason"], "exit code 3");
    assert_eq!(level(&sidecar, "failed run", "exit code 3"), "trouble");
    let failing = r#"leader_elector_job_failing{election="jobs"}"#;
    let last_success = r#"leader_elector_job_last_success_timestamp_seconds{election="jobs"}"#;
    assert_eq!(metric(&sidecar, failing), Some(1.0));
    assert_eq!(metric(&sidecar, last_success), None);
    assert!(!passes(&state, &["--last-run"]));
    assert!(passes(&state, &["true"]));
    assert!(passes(&state_of_follower, &["--last-run"]));

    leader.write_line("0");
    let due = time(&leader.logged(SUCCEEDED)["due"]);
    assert!(passes(&state, &["--last-run"]));
    assert!(!passes(&state, &["--last-run", "false"]));
    until("the job has recovered", || {
        metric(&sidecar, failing) == Some(0.0)
    });
    assert_eq!(finding(&sidecar, "failed run")["level"], "warning");
    assert!(metric(&sidecar, last_success) >= Some(due.timestamp().as_second() as f64));
    let failed = r#"leader_elector_job_runs_total{election="jobs",result="failed"}"#;
    assert_eq!(metric(&sidecar, failed), Some(1.0));
    assert_eq!(finding(&sidecar, "command"), Value::Null);
}

#[test]
fn a_stop_lets_the_job_finish_and_keeps_the_lease_for_its_share_of_the_ttl() {
    let (_sidecar, address) = patient_sidecar(&[]);
    let flags = [EACH_SECOND, "--ttl=10s"];
    let mut leader = exec(address, &flags, "echo begin; read line; echo finished");
    let last_due = time(&leader.logged(STARTS)["due"]);
    printed(&leader, "begin", 1);
    let follower = exec(address, &flags, "true");

    leader.signal(Signal::SIGTERM);
    leader.logged(FINISHES);
    leader.write_line("end");
    assert!(leader.end().success());
    assert_eq!(printed(&leader, "finished", 1).len(), 1);
    assert_eq!(events(&leader, STARTS).len(), 1);

    let first_due = time(&follower.logged(STARTS)["due"]);
    assert!(first_due.duration_since(&last_due).as_secs() > 4);
}

#[test]
fn a_second_signal_is_passed_on_and_leaves_the_lease_to_expire() {
    let (_sidecar, address) = patient_sidecar(&[]);
    let mut leader = exec(address, &[EACH_SECOND], "echo begin; exec sleep 1000");
    printed(&leader, "begin", 1);
    leader.signal(Signal::SIGTERM);
    leader.logged(FINISHES);
    leader.signal(Signal::SIGTERM);

    assert_eq!(leader.end().code(), Some(143));
    assert_eq!(leader.logged(FAILED)["reason"], "exit code 143");
    assert!(!is_free(address));
}

#[test]
fn all_processes_of_a_run_that_outlasts_the_grace_period_get_sigterm_first() {
    let dir = tempfile::tempdir().unwrap();
    let backup = "trap 'echo unlocked now; exit' TERM; echo begin; sleep 1000 & wait";
    let pipeline = format!("sleep 1000 | sh -c \"{backup}\"");
    let flags = [EACH_SECOND, "--grace=31s", "--kill-after=30s"];
    let mut leader = lock::locking(dir.path(), &flags, &pipeline);
    printed(&leader, "begin", 1);

    leader.signal(Signal::SIGTERM);
    leader.logged(FINISHES);
    assert_eq!(leader.end().code(), Some(137));
    assert_eq!(printed(&leader, "unlocked", 1), ["now"]);
    assert_eq!(
        leader.logged("stopping the command")["reason"],
        "the job has not finished within --grace"
    );
    leader.logged(FAILED);
}

#[test]
fn a_leader_without_a_recent_run_resigns_at_once() {
    let (_sidecar, address) = patient_sidecar(&[]);
    let mut leader = exec(address, &["--schedule=0 3 29 2 *"], "true");
    leader.logged(LEADS_JOB);
    leader.signal(Signal::SIGTERM);
    assert_eq!(leader.end().code(), Some(143));
    assert!(events(&leader, HOLDS).is_empty());
    assert!(is_free(address));
}

#[test]
fn a_stopping_sidecar_ends_the_job_and_its_successor_learns_of_that() {
    let address = free_address();
    let mut sidecar = start_sidecar(address, &["--ttl=10s"]);
    let leader = exec(address, &[EACH_SECOND], "echo job $$; exec sleep 1000");
    let pid = printed(&leader, "job", 1).remove(0);

    sidecar.signal(Signal::SIGTERM);
    assert!(sidecar.end().success());
    assert!(!is_running(&pid));

    let sidecar = start_sidecar(address, &["--ttl=10s"]);
    printed(&leader, "job", 2);
    assert_eq!(level(&sidecar, "failed run", "stopped leading"), "trouble");
}

#[test]
fn a_run_that_a_restart_of_the_sidecar_ends_is_failing_although_another_instance_leads() {
    let address = free_address();
    let mut sidecar = start_sidecar(address, &["--ttl=10s"]);
    // The failure stops counting at the next due time, which must come after the next report.
    let first_second = (ZonedDateTime::now().second() + 2) % 30;
    let schedule = format!("--schedule={first_second}-59/30 * * * * *");
    let leader = exec(address, &[&schedule], "echo begin; exec sleep 1000");
    printed(&leader, "begin", 1);
    sidecar.signal(Signal::SIGTERM);
    assert!(sidecar.end().success());
    leader.logged(FAILED);

    leader.signal(Signal::SIGSTOP);
    let sidecar = start_sidecar(address, &["--ttl=10s"]);
    let successor = exec(address, &["--schedule=0 3 29 2 *"], "true");
    successor.logged(LEADS_JOB);
    leader.signal(Signal::SIGCONT);

    until("the new sidecar knows of the failure", || {
        metric(&sidecar, r#"leader_elector_job_failing{election="jobs"}"#) == Some(1.0)
    });
    assert_eq!(level(&sidecar, "failed run", "stopped leading"), "warning");
}

#[test]
fn candidates_with_another_job_cause_a_warning() {
    let (sidecar, address) = patient_sidecar(&[]);
    let nightly = "--schedule=0 3 29 2 *";
    let leader = exec(
        address,
        &[nightly, "--ttl=10s"],
        "backup --password=hunter2",
    );
    leader.logged(LEADS_JOB);
    let twin = exec(address, &[nightly], "backup --password=hunter2");
    twin.logged("another instance holds the lease; standing by");
    assert_eq!(finding(&sidecar, "shared election"), Value::Null);
    let lease = http::get(address, "/v1/elections/jobs").unwrap().text();
    assert!(!lease.contains("hunter2"), "{lease}");

    let warning = "the leader of this election runs another job";
    for (flags, script, difference) in [
        (&[nightly][..], "purge", "different commands"),
        (
            &["--schedule=@daily"],
            "backup --password=hunter2",
            "@daily",
        ),
        (&[], "cron -f", "none"),
    ] {
        let other = exec(address, flags, script);
        assert!(
            other.logged(warning)["difference"]
                .to_string()
                .contains(difference)
        );
        assert_eq!(level(&sidecar, "shared election", difference), "warning");
    }
    assert!(events(&twin, warning).is_empty());
    until("the warning has ended", || {
        finding(&sidecar, "shared election").is_null()
    });
}

#[test]
fn the_next_leader_logs_the_times_of_a_failover() {
    let (sidecar, address) = patient_sidecar(&[]);
    let flags = [EACH_SECOND, "--ttl=5s"];
    let mut leader = exec(address, &flags, "true");
    leader.logged(SUCCEEDED);
    let follower = exec(address, &flags, "true");
    follower.logged("another instance holds the lease; standing by");
    leader.kill();

    let first_run = time(&follower.logged(STARTS)["due"])
        .timestamp()
        .as_second();
    let skipped = follower.logged(SKIPPED);
    let first_skipped = time(&skipped["due"]).timestamp().as_second();
    let last_run = time(&events(&leader, STARTS).pop().unwrap()["due"]).timestamp();
    assert!(first_skipped <= last_run.as_second() + 1);
    assert_eq!(skipped["count"], first_run - first_skipped);
    let series = r#"leader_elector_job_runs_total{election="jobs",result="skipped"}"#;
    until("the sidecar has counted them", || {
        metric(&sidecar, series) >= skipped["count"].as_f64()
    });
}
