//! Keeps the results of scheduled jobs, which `exec` reports, for the status and the metrics.
//!
//! Each report has the whole history of one `exec` process. So a lost or repeated report changes no count, and a sidecar
//! that has restarted learns everything again.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use management::facts::{Facts, Level, event_lifetime};
use parking_lot::Mutex;
use raft_leases::{Boottime, FencingToken};
use serde::{Deserialize, Serialize};

/// Maximum number of elections with a job, because each one is a label of the metrics.
const JOBS_MAX: usize = 1024;
/// Maximum number of `exec` processes per election whose counts are remembered. Those that have been silent for the
/// longest time are forgotten, and a living one reports every ten seconds.
const REPORTERS_MAX: usize = 4096;
/// How long a follower counts as blocked without repeating its report.
const BLOCKED_LIFETIME: Duration = Duration::from_secs(25);
/// Maximum length of a text in a report.
const TEXT_BYTES_MAX: usize = 1024;
const FAILURE_REMEDY: &str =
    "read the job's output in the log of that container; it runs again at its next due time";
const BLOCKED_REMEDY: &str =
    "give each job its own --election; a deployment that edits a job ends this by itself";
const OVERDUE_REMEDY: &str = "restart that container if its job hangs; otherwise make the job faster or the schedule sparser";
const SKIP_REMEDY: &str = "run the job by hand if it cannot wait for its next due time; if runs take too long, \
                           make them faster or the schedule sparser";

/// The runs of a scheduled job, since the start of one `exec`.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct JobReport {
    pub(crate) election: String,
    /// The name of the pod or container.
    pub(crate) container: String,
    /// The token of the current or last lease, or 0.
    pub(crate) token: u64,
    /// A number that identifies this `exec`.
    #[serde(rename = "first_token")]
    pub(crate) reporter: u64,
    pub(crate) runs: RunCounts,
    /// When the last successful run ended, in seconds since 1970.
    pub(crate) last_success_unix_s: Option<i64>,
    pub(crate) last_failure: Option<Incident>,
    pub(crate) last_skip: Option<Incident>,
    /// The cause, while a due time of this follower has failed because another job leads.
    pub(crate) blocked: Option<String>,
}

/// Due times, by their result.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct RunCounts {
    pub(crate) succeeded: u64,
    pub(crate) failed: u64,
    pub(crate) skipped: u64,
}

/// A failed or skipped run.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Incident {
    pub(crate) cause: String,
    /// The time since it happened.
    pub(crate) age_ms: u64,
    /// For a failure: no run has succeeded since. For a skip: the run that caused it has not ended.
    pub(crate) is_ongoing: bool,
}

/// The jobs that have reported to this sidecar, by election.
#[derive(Default)]
pub(crate) struct Jobs(Mutex<BTreeMap<Arc<str>, Job>>);

#[derive(Clone, Default)]
pub(crate) struct Job {
    /// The sum over all `exec` processes.
    pub(crate) runs: RunCounts,
    pub(crate) last_success_unix_s: Option<i64>,
    /// The counts that `runs` includes, by the number of each process.
    reporters: VecDeque<(u64, RunCounts)>,
    /// The report with the highest token.
    latest: JobReport,
    /// Whether the last run of any process has failed.
    has_last_run_failed: bool,
    recent_failure: RecentIncident,
    recent_skip: RecentIncident,
    /// The follower that has last reported that it is blocked.
    blocked: Option<(u64, RecentIncident)>,
}

/// The last incident of one kind, which is a finding for some time.
#[derive(Clone, Default)]
struct RecentIncident {
    description: String,
    expires_at: Boottime,
}

/// Why a report is not stored.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReportError {
    #[error("this sidecar keeps the results of at most {JOBS_MAX} scheduled jobs")]
    TooManyJobs,
    #[error("each text must be at most {TEXT_BYTES_MAX} bytes")]
    TooLong,
}

// === impl Jobs ===

impl Jobs {
    pub(crate) fn note(&self, report: JobReport, now: Boottime) -> Result<(), ReportError> {
        if report.longest_text() > TEXT_BYTES_MAX {
            return Err(ReportError::TooLong);
        }

        let mut jobs = self.0.lock();
        if jobs.len() == JOBS_MAX && !jobs.contains_key(report.election.as_str()) {
            return Err(ReportError::TooManyJobs);
        }
        let job = jobs.entry(report.election.as_str().into()).or_default();
        job.update(report, now);
        Ok(())
    }

    pub(crate) fn all(&self) -> BTreeMap<Arc<str>, Job> {
        self.0.lock().clone()
    }
}

// === impl Job ===

impl Job {
    /// Whether the last run that this sidecar knows has failed or is overdue. `held_token` is that of its lease. The failure of a
    /// former leader counts while it is recent, so that a run that has ended with its leadership fires an alert too.
    pub(crate) fn is_failing(&self, held_token: Option<FencingToken>, now: Boottime) -> bool {
        let failure = self.latest.last_failure.as_ref();
        self.ongoing(failure, held_token).is_some()
            || self
                .ongoing(self.latest.last_skip.as_ref(), held_token)
                .is_some()
            || self.blocked(now).is_some()
            || (self.has_last_run_failed && self.recent_failure.at(now).is_some())
    }

    /// Adds the findings. One that is ongoing does not expire, because a job may run only once a month.
    pub(crate) fn report(
        &self,
        held_token: Option<FencingToken>,
        now: Boottime,
        facts: &mut Facts,
    ) {
        if let Some(cause) = self.ongoing(self.latest.last_failure.as_ref(), held_token) {
            facts.report(Level::Trouble, "failed run", &cause, FAILURE_REMEDY);
        } else if let Some(cause) = self.blocked(now) {
            facts.report(Level::Trouble, "failed run", &cause, BLOCKED_REMEDY);
        } else if let Some(cause) = self.recent_failure.at(now) {
            facts.report(Level::Warning, "failed run", &cause, FAILURE_REMEDY);
        }

        if let Some(cause) = self.ongoing(self.latest.last_skip.as_ref(), held_token) {
            facts.report(Level::Trouble, "skipped run", &cause, OVERDUE_REMEDY);
        } else if let Some(cause) = self.recent_skip.at(now) {
            facts.report(Level::Warning, "skipped run", &cause, SKIP_REMEDY);
        }
    }

    fn blocked(&self, now: Boottime) -> Option<String> {
        self.blocked.as_ref()?.1.at(now)
    }

    /// Describes an incident that lasts. After a failover, this sidecar does not learn how it has ended.
    fn ongoing(
        &self,
        incident: Option<&Incident>,
        held_token: Option<FencingToken>,
    ) -> Option<String> {
        let incident = incident?;
        let is_leader = held_token == Some(FencingToken(self.latest.token));
        (is_leader && incident.is_ongoing).then(|| self.latest.describe(&incident.cause))
    }

    fn update(&mut self, report: JobReport, now: Boottime) {
        let Some(added) = self.add_counts(report.reporter, report.runs) else {
            return;
        };
        if let Some(cause) = &report.blocked {
            let incident = RecentIncident {
                description: report.describe(cause),
                expires_at: now + BLOCKED_LIFETIME,
            };
            self.blocked = Some((report.reporter, incident));
        } else {
            self.blocked
                .take_if(|(reporter, _)| *reporter == report.reporter);
        }
        if report.blocked.is_none() && (added.succeeded > 0 || added.failed > 0) {
            self.has_last_run_failed = report.last_failure.as_ref().is_some_and(|it| it.is_ongoing);
        }
        self.last_success_unix_s = self.last_success_unix_s.max(report.last_success_unix_s);
        if let Some(failure) = &report.last_failure {
            self.recent_failure.update(&report, failure, now);
        }
        if let Some(skip) = &report.last_skip {
            self.recent_skip.update(&report, skip, now);
        }
        if report.token >= self.latest.token {
            self.latest = report;
        }
    }

    /// Adds what a process has counted since its last report. Returns that, or `None` for an outdated report.
    fn add_counts(&mut self, reporter: u64, counts: RunCounts) -> Option<RunCounts> {
        let position = self.reporters.iter().position(|(it, _)| *it == reporter);
        let previous = position.map_or_else(RunCounts::default, |at| self.reporters[at].1);
        let added = counts.checked_sub(previous)?;
        self.runs = self.runs.saturating_add(added);

        self.reporters.retain(|(it, _)| *it != reporter);
        self.reporters.push_front((reporter, counts));
        self.reporters.truncate(REPORTERS_MAX);
        Some(added)
    }
}

// === impl JobReport ===

impl JobReport {
    fn longest_text(&self) -> usize {
        let incidents = self.last_failure.iter().chain(&self.last_skip);
        let causes = incidents
            .map(|incident| &incident.cause)
            .chain(&self.blocked);
        causes
            .map(String::len)
            .fold(self.container.len(), usize::max)
    }

    fn describe(&self, cause: &str) -> String {
        let container = self.container.escape_debug();
        format!("{cause} ({container}, election {})", self.election)
    }
}

// === impl RecentIncident ===

impl RecentIncident {
    fn update(&mut self, report: &JobReport, incident: &Incident, now: Boottime) {
        let age = Duration::from_millis(incident.age_ms);
        let expires_at = now + event_lifetime().saturating_sub(age);
        if expires_at >= self.expires_at {
            self.description = report.describe(&incident.cause);
            self.expires_at = expires_at;
        }
    }

    fn at(&self, now: Boottime) -> Option<String> {
        (now < self.expires_at).then(|| self.description.clone())
    }
}

// === impl RunCounts ===

impl RunCounts {
    fn checked_sub(self, other: Self) -> Option<Self> {
        Some(Self {
            succeeded: self.succeeded.checked_sub(other.succeeded)?,
            failed: self.failed.checked_sub(other.failed)?,
            skipped: self.skipped.checked_sub(other.skipped)?,
        })
    }

    fn saturating_add(self, other: Self) -> Self {
        Self {
            succeeded: self.succeeded.saturating_add(other.succeeded),
            failed: self.failed.saturating_add(other.failed),
            skipped: self.skipped.saturating_add(other.skipped),
        }
    }
}

#[cfg(test)]
mod tests;
