//! Decides whether the process does its job. The status, the web UI, the log and a metric all show this one verdict.
//!
//! The probes do not use it, because a sidecar in trouble must not take its application out of service.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use lifecycle::{State, moment};
use telemetry::lock;
use telemetry::metrics::Families;
use tokio::time::Instant;

use crate::facts::{Facts, Level};
use crate::parts::ApiParts;

/// The time between two verdicts while no client requests the status.
const INTERVAL: Duration = Duration::from_secs(10);
/// A process that takes longer to start is probably waiting for another service.
const USUAL_START_MAX: Duration = Duration::from_secs(15);

pub(crate) const FIND_THE_HANG: &str =
    "`ctl threads` shows where the process hangs; restart it if that does not end";
const READ_THE_LOG: &str =
    "read `ctl logs`, and look up the message on the image's troubleshooting page";

/// The last level, and the remedies for failing health checks.
#[derive(Default)]
pub struct Verdict {
    level: Mutex<Level>,
    remedies: Mutex<BTreeMap<String, String>>,
}

impl Verdict {
    /// Sets what an operator can do when a health check fails.
    pub fn set_remedy(&self, check: &str, remedy: &str) {
        lock(&self.remedies).insert(check.to_owned(), remedy.to_owned());
    }

    pub(crate) fn add_metric(&self, all: &mut Families) {
        let value: u64 = match *lock(&self.level) {
            Level::Ok => 0,
            Level::Warning => 1,
            Level::Trouble => 2,
        };
        all.gauge(
            "mgmt_service_level",
            "Level of the service's status: 0 ok, 1 warning, 2 trouble",
            value,
        );
    }

    /// Stores the level, and logs a change with the most urgent finding.
    fn record(&self, facts: &Facts) {
        let previous = std::mem::replace(&mut *lock(&self.level), facts.level);
        if previous == facts.level {
            return;
        }
        let status = facts.level.as_str();
        match facts.findings.first() {
            Some(finding) => tracing::warn!(
                target: "management::status",
                status,
                finding = finding.name,
                cause = finding.cause,
                remedy = finding.remedy,
                "the service's status has changed"
            ),
            None => {
                tracing::info!(target: "management::status", status, "the service's status has changed")
            }
        }
    }
}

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
        let remedy = "correct the file before the next restart, and reload; the old configuration stays in use until then";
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
    let remedies = lock(&parts.verdict.remedies);
    for (name, check) in &readiness.checks {
        let Some(cause) = &check.error else { continue };
        let may_be_early = is_starting && parts.lifecycle.now() < USUAL_START_MAX;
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

        let remedy = match remedies.get(name) {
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
        facts.report(
            Level::Trouble,
            "liveness",
            &stalled.join(", "),
            FIND_THE_HANG,
        );
    }

    let is_late =
        parts.lifecycle.state() == State::Starting && parts.lifecycle.now() >= USUAL_START_MAX;
    if is_late && facts.findings.is_empty() {
        facts.report(
            Level::Warning,
            "start",
            "the process has not become ready yet",
            READ_THE_LOG,
        );
    }
}
