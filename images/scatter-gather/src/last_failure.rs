//! Remembers the last failure of some work for as long as the status shows it.

use std::fmt;
use std::time::{Duration, Instant};

use management::facts::{Level, event_lifetime, rough_duration};
use parking_lot::Mutex;

/// A failure shows for this time even if the work succeeds again, so that intermittent failures give a steady level.
const RECENT: Duration = Duration::from_mins(1);

/// The last failure of a shard, a route or the process.
#[derive(Default)]
pub(crate) struct LastFailure(Mutex<Option<Failure>>);

#[derive(Clone)]
pub(crate) struct Failure {
    pub(crate) level: Level,
    /// What has happened, such as `timed out`.
    pub(crate) event: &'static str,
    pub(crate) reason: String,
    at: Instant,
    has_recovered: bool,
}

// === impl LastFailure ===

impl LastFailure {
    /// Records a failure, unless that would hide a recent and more urgent one.
    pub(crate) fn record(&self, level: Level, event: &'static str, reason: &str) {
        let mut last = self.0.lock();
        if last
            .as_ref()
            .is_some_and(|last| last.level < level && last.is_recent())
        {
            return;
        }
        *last = Some(Failure {
            level,
            event,
            reason: reason.to_owned(),
            at: Instant::now(),
            has_recovered: false,
        });
    }

    pub(crate) fn record_success(&self) {
        if let Some(failure) = self.0.lock().as_mut() {
            failure.has_recovered = true;
        }
    }

    /// The failure, if it happened within [`RECENT`].
    pub(crate) fn recent(&self) -> Option<Failure> {
        self.0.lock().clone().filter(Failure::is_recent)
    }

    /// Like [`LastFailure::recent`], but without a later success, the failure lasts as long as any event.
    pub(crate) fn unresolved(&self) -> Option<Failure> {
        let failure = self.0.lock().clone()?;
        let lasts = !failure.has_recovered && failure.at.elapsed() < event_lifetime();
        (lasts || failure.is_recent()).then_some(failure)
    }
}

// === impl Failure ===

impl Failure {
    fn is_recent(&self) -> bool {
        self.at.elapsed() < RECENT.min(event_lifetime())
    }

    /// The event and its age, without the reason.
    pub(crate) fn summary(&self) -> String {
        format!("{} {} ago", self.event, rough_duration(self.at.elapsed()))
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}: {}", self.summary(), self.reason)
    }
}
