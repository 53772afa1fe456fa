//! Remembers the last verdict for the metric, and logs its changes.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use telemetry::metrics::Families;

use crate::facts::{Facts, Level};

/// The last level, and the remedies for failing health checks.
#[derive(Default)]
pub struct LastVerdict {
    level: Mutex<Level>,
    remedies: Mutex<BTreeMap<String, String>>,
}

impl LastVerdict {
    /// Sets what an operator can do when a health check fails.
    pub fn set_remedy(&self, check: &str, remedy: &str) {
        self.remedies
            .lock()
            .insert(check.to_owned(), remedy.to_owned());
    }

    pub(crate) fn remedy(&self, check: &str) -> Option<String> {
        self.remedies.lock().get(check).cloned()
    }

    pub(crate) fn add_metric(&self, all: &mut Families) {
        let value: u64 = match *self.level.lock() {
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
    pub(crate) fn record(&self, facts: &Facts) {
        let previous = std::mem::replace(&mut *self.level.lock(), facts.level);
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
