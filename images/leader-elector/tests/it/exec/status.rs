//! The sidecar's status names the leading container, crashes and lost leases, but no planned handover.

use serde_json::Value;

use super::*;

const RUNS: &str = "echo started; exec sleep 1000";
const WAITS_AGAIN: &str = "the command was stopped and its lease has ended; waiting to lead again";

fn status(sidecar: &Child) -> Value {
    let response = http::get(sidecar.address("admin"), "/mgmt/v1/status");
    response.unwrap().json()["service"].take()
}

pub(super) fn finding(sidecar: &Child, name: &str) -> Value {
    let status = status(sidecar);
    let mut findings = status["findings"].as_array().unwrap().iter();
    let finding = findings.find(|it| it["name"] == name);
    finding.cloned().unwrap_or_default()
}

/// Waits until a finding names this text, and returns its level.
pub(super) fn level(sidecar: &Child, name: &str, cause: &str) -> Value {
    until_some(cause, || {
        let mut finding = finding(sidecar, name);
        let is_found = finding["cause"].as_str()?.contains(cause);
        is_found.then(|| finding["level"].take())
    })
}

fn exec_in(container: &str, sidecar: SocketAddr, flags: &[&str], script: &str) -> Child {
    let mut command = exec_command(sidecar, flags, script);
    command.env("HOSTNAME", container);
    Child::start(command)
}

#[test]
fn the_leading_container_is_named_beside_the_unchanged_holder() {
    let (sidecar, address) = patient_sidecar(&["--id=a"]);
    let leader = exec_in("cron-2", address, &[], RUNS);
    leader.logged(LEADS);

    let status = status(&sidecar).to_string();
    assert!(
        status.contains("a (this sidecar), container cron-2"),
        "{status}"
    );
    assert_eq!(http::get(address, "/").unwrap().json()["name"], "a");
}

#[test]
fn the_third_crash_is_trouble() {
    let (sidecar, address) = patient_sidecar(&[]);
    for (script, cause, expected) in [
        ("exit 1", "code 1 in cron-1", "warning"),
        ("kill -KILL $$", "code 137", "warning"),
        ("exit 2", "code 2", "trouble"),
    ] {
        exec_in("cron-1", address, &[], script).end();
        assert_eq!(level(&sidecar, "command", cause), expected);
    }

    let arguments = ["exec", &format!("--http={address}"), "no-such-program"];
    Child::start(child::command(BINARY, &arguments)).end();
    let healthy = exec(address, &[], RUNS);
    healthy.logged(LEADS);
    assert_eq!(level(&sidecar, "command", "code 127"), "trouble");
    assert_eq!(finding(&sidecar, "lost leases"), Value::Null);
}

#[test]
fn each_lost_lease_counts_once_and_the_third_is_trouble() {
    let (mut sidecar, address) = patient_sidecar(&[]);
    // Only `exec` knows of this loss, because the sidecar forgets its leases.
    let first = exec_in("first", address, &["--ttl=1h"], RUNS);
    printed(&first, "started", 1);
    sidecar.kill();
    signal_supervisor(&first, Signal::SIGKILL);
    first.logged(WAITS_AGAIN);
    let sidecar = start_sidecar(address, &["--ttl=3s"]);
    assert_eq!(level(&sidecar, "lost leases", "first"), "warning");

    // Both notice this loss.
    let mut second = exec_in("second", address, &["--election=b", "--exit-on-loss"], RUNS);
    second.logged(LEADS);
    second.signal(Signal::SIGSTOP);
    level(&sidecar, "lost leases", "second");
    second.signal(Signal::SIGCONT);
    assert_eq!(second.end().code(), Some(75));
    assert_eq!(level(&sidecar, "lost leases", "second"), "warning");

    // Only the sidecar notices this one.
    let mut third = exec_in("third", address, &["--election=c"], RUNS);
    third.logged(LEADS);
    third.kill();
    assert_eq!(level(&sidecar, "lost leases", "third"), "trouble");
    assert_eq!(finding(&sidecar, "command"), Value::Null);
}

#[test]
fn a_finished_job_a_stop_request_and_a_pause_are_no_findings() {
    let (sidecar, address) = patient_sidecar(&[]);
    assert!(exec(address, &[], "true").end().success());

    let mut stopped = exec(address, &[], RUNS);
    printed(&stopped, "started", 1);
    stopped.signal(Signal::SIGTERM);
    assert_eq!(stopped.end().code(), Some(143));

    let paused = exec(address, &[], RUNS);
    printed(&paused, "started", 1);
    let admin = format!("--admin-addr={}", sidecar.address("admin"));
    let _pause = Child::start(child::command(BINARY, &[&admin, "ctl", "pause"]));
    paused.logged(WAITS_AGAIN);

    for body in [
        r#"{"container":"a"}"#,
        r#"{"container":"a","token":1,"exit":1}"#,
    ] {
        let response = http::post(address, "/v1/exec/failures", body).unwrap();
        assert_eq!(response.status, 422);
    }
    assert_eq!(finding(&sidecar, "command"), Value::Null);
    assert_eq!(finding(&sidecar, "lost leases"), Value::Null);
}
