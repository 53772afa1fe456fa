//! Logs the result of each due time, and keeps the totals for the sidecar.

use std::fmt;
use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use jiff::Timestamp;
use management::duration::{self, millis};
use raft_leases::{Boottime, FencingToken};
use tracing::{error, info, warn};

use super::record::{LastRun, RunState};
use crate::agent::{Incident, JobReport, RunCounts};
use crate::exec::program::StartFailure;
use crate::exec::sidecar::Lease;
use crate::schedule::Schedule;
use crate::schedule::planner::{SkipReason, Skipped};

/// The due times that this process has started or skipped.
pub(super) struct History<'s> {
    schedule: &'s Schedule,
    /// Tells this process from others in its reports. JSON parsers read it exactly.
    reporter: u64,
    /// Known once this process has led or was blocked.
    election: Option<String>,
    /// The token of the current or last lease.
    token: FencingToken,
    runs: RunCounts,
    last_success: Option<Timestamp>,
    last_failure: Option<Event>,
    last_skip: Option<Event>,
    /// Why the last due time has started no run, while another job leads.
    blocked: Option<String>,
}

/// A run that has ended.
pub(super) struct Run {
    pub(super) due: Timestamp,
    pub(super) duration: Duration,
    pub(super) result: Result<(), RunFailure>,
}

pub(super) enum RunFailure {
    ExitCode(u8),
    NotStarted(StartFailure),
    /// The command was terminated, because leadership was lost or this process had to exit.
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
            reporter: RandomState::new().hash_one(()) >> 11,
            election: None,
            token: FencingToken::UNSET,
            runs: RunCounts::default(),
            last_success: None,
            last_failure: None,
            last_skip: None,
            blocked: None,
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
        let reason = describe(skipped.reason);
        warn!(due, count, reason, "skipped a due time");

        self.runs.skipped += count;
        let cause = format!("the run of {due} was skipped: {reason}");
        self.last_skip = Some(Event::new(cause, skipped.reason == SkipReason::Running));
    }

    /// Counts due times as failed runs, because another job leads.
    pub(super) fn note_blocked(&mut self, skipped: Skipped, election: Option<String>) {
        let due = self.time(Some(skipped.first));
        let reason = describe(skipped.reason);
        error!(due, count = skipped.count, reason, "the job failed");

        self.runs.failed += skipped.count;
        self.blocked = Some(format!("the run of {due} failed: {reason}"));
        self.election = election.or(self.election.take());
    }

    pub(super) fn note_freed(&mut self) {
        self.blocked = None;
    }

    /// Logs a failure that an earlier leader has recorded. Its own log may have gone with its container.
    pub(super) fn log_earlier_failure(&self, run: LastRun, is_same_job: bool) {
        let reason = match run.state {
            RunState::Failed {
                exit_code: Some(code),
            } => RunFailure::ExitCode(code).to_string(),
            _ => "it was cut off".to_owned(),
        };
        error!(
            due = self.time(run.due()),
            reason,
            edited_since = !is_same_job,
            remedy = "wait for a run to succeed, or remove the file last-run from the directory of --lock and restart",
            "the last run before this instance took over has failed"
        );
    }

    /// Notes that the last failure is not the job's last run any longer.
    pub(super) fn forget_failure(&mut self) {
        Event::end(&mut self.last_failure);
    }

    pub(super) fn note_lease(&mut self, lease: &Lease) {
        self.election = Some(lease.election.clone());
        self.token = lease.token;
    }

    /// Returns `None` if this process has nothing to report yet.
    pub(super) fn report(&self, container: &str) -> Option<JobReport> {
        Some(JobReport {
            election: self.election.clone()?,
            container: container.to_owned(),
            token: self.token.0,
            reporter: self.reporter,
            runs: self.runs,
            last_success_unix_s: self.last_success.map(Timestamp::as_second),
            last_failure: self.last_failure.as_ref().map(Event::to_incident),
            last_skip: self.last_skip.as_ref().map(Event::to_incident),
            blocked: self.blocked.clone(),
        })
    }
}

fn describe(reason: SkipReason) -> &'static str {
    match reason {
        SkipReason::Failover => {
            "a failover was in progress; the previous leader may have started a run just before it failed"
        }
        SkipReason::Running => "the previous run had not ended",
        SkipReason::Stopping => "this instance was ending its leadership",
        SkipReason::Late => "this instance was stalled, or its clock has jumped forward",
        SkipReason::NoInstance => "no instance was running",
        SkipReason::OtherJob => {
            "the leader has another schedule or command; give each job its own --lock directory or --election"
        }
    }
}

// === impl RunFailure ===

impl RunFailure {
    pub(super) fn exit_code(&self) -> Option<u8> {
        match self {
            Self::ExitCode(code) => Some(*code),
            Self::NotStarted(failure) => Some(failure.exit_code),
            Self::Interrupted | Self::BackgroundJobs => None,
        }
    }
}

impl fmt::Display for RunFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ExitCode(code) => write!(f, "exit code {code}"),
            Self::NotStarted(failure) => f.write_str(&failure.reason),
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
