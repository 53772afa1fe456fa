//! Logs the result of each due time, and keeps the totals for the sidecar.

use std::fmt;
use std::time::Duration;

use jiff::Timestamp;
use management::duration::{self, millis};
use raft_leases::{Boottime, FencingToken};
use tracing::{error, info, warn};

use crate::agent::{Incident, JobReport, RunCounts};
use crate::exec::sidecar::Lease;
use crate::schedule::Schedule;
use crate::schedule::planner::{SkipReason, Skipped};

/// The due times that this process has started or skipped.
pub(super) struct History<'s> {
    schedule: &'s Schedule,
    leases: Option<Leases>,
    runs: RunCounts,
    last_success: Option<Timestamp>,
    last_failure: Option<Event>,
    last_skip: Option<Event>,
}

/// The leases that this process has held.
struct Leases {
    election: String,
    first: FencingToken,
    latest: FencingToken,
}

/// A run that has ended.
pub(super) struct Run {
    pub(super) due: Timestamp,
    pub(super) duration: Duration,
    pub(super) result: Result<(), RunFailure>,
}

pub(super) enum RunFailure {
    ExitCode(u8),
    NotStarted(String),
    /// The command was terminated, because leadership was lost.
    Interrupted,
    /// Background jobs were terminated, because the next run was due.
    BackgroundJobs,
}

struct Event {
    cause: String,
    at: Boottime,
    is_ongoing: bool,
}

// === impl History ===

impl<'s> History<'s> {
    pub(super) fn new(schedule: &'s Schedule) -> Self {
        Self {
            schedule,
            leases: None,
            runs: RunCounts::default(),
            last_success: None,
            last_failure: None,
            last_skip: None,
        }
    }

    /// A due time for a message.
    pub(super) fn time(&self, due: Option<Timestamp>) -> String {
        due.map_or_else(
            || "never".to_owned(),
            |due| self.schedule.local(due).to_string(),
        )
    }

    pub(super) fn note_run(&mut self, run: &Run, next_due: Option<Timestamp>) {
        let due = self.time(Some(run.due));
        let next = self.time(next_due);
        let duration = duration::format(Duration::from_millis(millis(run.duration)));
        Event::end(&mut self.last_skip);
        match &run.result {
            Ok(()) => {
                info!(due, duration, next, "the job succeeded");
                self.runs.succeeded += 1;
                self.last_success = Some(Timestamp::now());
                self.forget_failure();
            }
            Err(failure) => {
                let reason = failure.to_string();
                error!(due, duration, reason, next, "the job failed");
                self.runs.failed += 1;
                let cause = format!("the run of {due} failed: {reason:.200}");
                self.last_failure = Some(Event::new(cause, true));
            }
        }
    }

    pub(super) fn note_skip(&mut self, skipped: Skipped) {
        let due = self.time(Some(skipped.first));
        let count = skipped.count;
        let reason = match skipped.reason {
            SkipReason::Failover => {
                "a failover was in progress; the previous leader may have started a run just before it failed"
            }
            SkipReason::Running => "the previous run had not ended",
            SkipReason::Stopping => "this instance was ending its leadership",
            SkipReason::Late => "this instance was stalled, or its clock has jumped forward",
        };
        warn!(due, count, reason, "skipped a due time");

        self.runs.skipped += count;
        let cause = format!("the run of {due} was skipped: {reason}");
        self.last_skip = Some(Event::new(cause, skipped.reason == SkipReason::Running));
    }

    /// Notes that the last failure is not the job's last run any longer.
    pub(super) fn forget_failure(&mut self) {
        Event::end(&mut self.last_failure);
    }

    pub(super) fn note_lease(&mut self, lease: &Lease) {
        self.leases = Some(Leases {
            election: lease.election.clone(),
            first: self.leases.as_ref().map_or(lease.token, |it| it.first),
            latest: lease.token,
        });
    }

    /// Returns `None` if this process has never held a lease.
    pub(super) fn report(&self, container: &str) -> Option<JobReport> {
        let leases = self.leases.as_ref()?;
        Some(JobReport {
            election: leases.election.clone(),
            container: container.to_owned(),
            token: leases.latest.0,
            first_token: leases.first.0,
            runs: self.runs,
            last_success_unix_s: self.last_success.map(Timestamp::as_second),
            last_failure: self.last_failure.as_ref().map(Event::to_incident),
            last_skip: self.last_skip.as_ref().map(Event::to_incident),
        })
    }
}

// === impl RunFailure ===

impl fmt::Display for RunFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ExitCode(code) => write!(f, "exit code {code}"),
            Self::NotStarted(reason) => f.write_str(reason),
            Self::BackgroundJobs => f.write_str(
                "its background jobs were terminated at the next due time; end the script with `wait`, or kill its helpers",
            ),
            Self::Interrupted => {
                f.write_str("it was stopped, because this instance stopped leading")
            }
        }
    }
}

// === impl Event ===

impl Event {
    fn new(cause: String, is_ongoing: bool) -> Self {
        Self {
            cause,
            at: Boottime::now(),
            is_ongoing,
        }
    }

    fn end(event: &mut Option<Self>) {
        if let Some(event) = event {
            event.is_ongoing = false;
        }
    }

    fn to_incident(&self) -> Incident {
        Incident {
            cause: self.cause.clone(),
            age_ms: millis(Boottime::now().since(self.at)),
            is_ongoing: self.is_ongoing,
        }
    }
}
