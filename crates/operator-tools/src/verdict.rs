//! Decides whether the process does its job. The status, the web UI, the log and a metric all show this one verdict.
//!
//! The probes do not use it, because a sidecar in trouble must not take its application out of service.

use std::time::Duration;

use lifecycle::{State, moment};
use tokio::time::Instant;

use crate::fact_sources::FIND_THE_HANG;
use crate::facts::{Facts, Level, START_FINDING};
use crate::parts::ApiParts;

/// The time between two verdicts while no client requests the status.
const INTERVAL: Duration = Duration::from_secs(10);
/// A process that takes longer to start is probably waiting for another service.
const USUAL_START_MAX: Duration = Duration::from_secs(15);

const READ_THE_LOG: &str =
    "read `ctl logs`, and look up the message on the image's troubleshooting page";

/// Keeps the metric and the log current. `start` is the time from which the other periodic tasks count.
pub async fn watch(parts: ApiParts, start: Instant) {
    let interval = settings::for_tests::fixed_time("VERDICT_INTERVAL", INTERVAL);
    loop {
        moment(start, interval).await;
        if parts.lifecycle.is_ending() {
            return;
        }
        assess(&parts).await;
    }
}

/// Returns the image's facts, completed by the findings that every image can have.
pub(crate) async fn assess(parts: &ApiParts) -> Facts {
    let mut facts = parts.facts.gather().await;
    add_reload(parts, &mut facts);
    add_checks(parts, &mut facts);
    add_process(parts, &mut facts);

    // The parts of a process that shuts down stop on purpose.
    if !parts.lifecycle.is_ending() {
        parts.verdict.record(&facts);
    }
    facts
}

fn add_reload(parts: &ApiParts, facts: &mut Facts) {
    if let Some(reason) = parts.reloader.last_failure() {
        let cause = format!("the last reload failed: {reason}");
        let remedy = "fix this cause before the next restart, and run `ctl reload`; the old configuration stays in use until then";
        facts.report(
            Level::Warning,
            lifecycle::CONFIGURATION_CHECK,
            &cause,
            remedy,
        );
    }
}

fn add_checks(parts: &ApiParts, facts: &mut Facts) {
    let (_, readiness) = parts.health.readiness_report();
    let is_starting = parts.lifecycle.state() == State::Starting;
    let expects_slow_start = facts
        .findings
        .iter()
        .any(|it| it.name == START_FINDING && it.level == Level::Warning);
    let may_be_early =
        expects_slow_start || (is_starting && parts.lifecycle.now() < USUAL_START_MAX);
    for (name, check) in &readiness.checks {
        let Some(cause) = &check.error else { continue };
        let level = if check.critical && !may_be_early {
            Level::Trouble
        } else {
            Level::Warning
        };
        let is_reported = facts
            .findings
            .iter()
            .any(|it| it.name == *name && it.level <= level);
        if is_reported {
            continue;
        }

        let own_remedy = parts.verdict.remedy(name);
        let remedy = match own_remedy.as_deref() {
            Some(remedy) => remedy,
            None if name == lifecycle::CONFIGURATION_CHECK => {
                "restart the process, or undo the change"
            }
            None => READ_THE_LOG,
        };
        facts.report(level, &format!("{name} check"), cause, remedy);
    }
}

fn add_process(parts: &ApiParts, facts: &mut Facts) {
    let stalled = parts.health.stalled(Instant::now());
    if !stalled.is_empty() {
        let remedy = if parts.health.has_lost_network() {
            "recreate this container, and set --exit-on-network-loss with a restart policy"
        } else if parts.health.has_stalled_thread() {
            FIND_THE_HANG
        } else {
            READ_THE_LOG
        };
        facts.report(Level::Trouble, "liveness", &stalled.join(", "), remedy);
    }

    let is_late =
        parts.lifecycle.state() == State::Starting && parts.lifecycle.now() >= USUAL_START_MAX;
    if is_late && facts.findings.is_empty() {
        facts.report(
            Level::Warning,
            START_FINDING,
            "the process has not become ready yet",
            READ_THE_LOG,
        );
    }
}
