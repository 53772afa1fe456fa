//! Decides when the next upload of a log is due.
//!
//! Invariant: the result depends only on the log, the [`Schedule`] and the time, and [`Schedule::next_deadline`] says
//! when time alone changes it. So the lists can keep the result.

use std::time::Duration;

use timestamps::MonotonicMs;

use super::log::{Log, Proof, State};
use super::{Now, PartialLine, Policy, STILL_AFTER};
use crate::disk::File;
use crate::generation::Phase;

/// While files wait for a descriptor, lines are uploaded after this time, so that their files can be closed.
const SHORTAGE_AGE: Duration = Duration::from_secs(5);

/// The settings and modes that apply to all logs.
#[derive(Clone, Copy, PartialEq)]
pub(super) struct Schedule {
    pub(super) policy: Policy,
    /// When the drain began, if one is in progress.
    pub(super) draining: Option<MonotonicMs>,
    /// Whether any file waits for a descriptor.
    pub(super) lacks_descriptors: bool,
    /// Whether the first scan has finished.
    pub(super) has_scanned: bool,
}

/// The priority of an upload. Earlier variants are uploaded first; among equals, the upload that has waited
/// longer comes first.
#[derive(Clone, Copy, Debug)]
pub(super) enum Urgency {
    /// An interrupted upload, whose object may have arrived already.
    Sent,
    /// Lines of a deleted or overwritten file, which are lost if this process exits.
    Endangered,
    /// A log that is complete and needs its seal.
    Seal,
    /// Lines that have waited since this time.
    Lines(MonotonicMs),
    /// A request that checks whether the store has a saved log, before `delete-after` deletes its file.
    Proof,
}

impl From<Urgency> for u64 {
    fn from(urgency: Urgency) -> Self {
        match urgency {
            Urgency::Sent => 0,
            Urgency::Endangered => 1,
            Urgency::Seal => 2,
            Urgency::Lines(since) => 3 + since.ticks(),
            Urgency::Proof => Self::MAX,
        }
    }
}

impl Schedule {
    /// How urgent the next upload of a log is. `None` if nothing is due.
    pub(super) fn urgency(&self, log: &Log<impl File>, now: Now) -> Option<Urgency> {
        let is_paused = log.is_uploading() || log.upload.retry_at > now.monotonic;
        // Before the first search, it is unknown which files are copies.
        if !self.has_scanned || is_paused || log.is_unseen() {
            return None;
        }

        match log.generation.phase {
            Phase::Open => {}
            Phase::Ending => return Some(Urgency::Seal),
            Phase::Sealed => return (log.proof == Proof::Wanted).then_some(Urgency::Proof),
        }
        if log.generation.intent.is_some() {
            return Some(Urgency::Sent);
        }

        let unsaved = log.unsaved();
        if unsaved == 0 || self.waits_for_line_end(log, now) {
            return None;
        }
        if matches!(log.state, State::Deleted(..) | State::Replaced(_)) {
            return Some(Urgency::Endangered);
        }

        if log.upload.awaits_search {
            return None;
        }

        let since = log.due_since.unwrap_or(now.monotonic);
        let is_due = self.draining.is_some()
            || unsaved >= self.policy.raw
            || log.upload.is_early
            || since + self.age() <= now.monotonic;
        is_due.then_some(Urgency::Lines(since))
    }

    /// How long a line may wait for its upload.
    fn age(&self) -> Duration {
        if self.lacks_descriptors {
            self.policy.age.min(SHORTAGE_AGE)
        } else {
            self.policy.age
        }
    }

    /// The next time at which [`Self::urgency`] or [`Self::lacks_line_end`] may change for a log that stays as it is.
    pub(super) fn next_deadline(&self, log: &Log<impl File>, now: Now) -> Option<MonotonicMs> {
        let line_deadlines = [
            log.due_since.unwrap_or_default() + self.age(),
            log.grown_at + self.quiet_timeout(),
            log.grown_at + self.policy.idle,
            log.rotated_at.unwrap_or(log.grown_at) + self.quiet_timeout(),
        ];
        line_deadlines
            .into_iter()
            .filter(|_| log.unsaved() > 0)
            .chain([log.upload.retry_at])
            .filter(|deadline| *deadline > now.monotonic)
            .min()
    }

    /// Whether all unsaved bytes of a log are a line without an end, for which an upload waits.
    pub(super) fn lacks_line_end(&self, log: &Log<impl File>, now: Now) -> bool {
        // During a drain, only redaction makes an incomplete line wait after its file has stopped changing.
        let is_redacted = self.policy.partial_line == PartialLine::AfterIdle;
        let is_awaited = self.draining.is_none() || is_redacted;
        let was_tried = log.upload.tried_settled || !is_redacted;
        let is_unfinished = log.upload.unfinished == log.end();
        is_unfinished && is_awaited && was_tried && !self.is_still(log, now)
    }

    /// Whether the last attempt found no whole line, and another attempt would find none either.
    fn waits_for_line_end(&self, log: &Log<impl File>, now: Now) -> bool {
        // A line that the container runtime has split has a shorter timeout than a line without an end.
        let has_more_to_try = self.is_settled(log, now) && !log.upload.tried_settled;
        log.upload.unfinished == log.end() && !has_more_to_try && !self.is_still(log, now)
    }

    /// Whether the log has been quiet for [`Self::quiet_timeout`], or cannot grow because only its bytes in memory
    /// remain.
    pub(super) fn is_settled(&self, log: &Log<impl File>, now: Now) -> bool {
        is_in_memory(log) || log.grown_at + self.quiet_timeout() <= now.monotonic
    }

    /// Whether an incomplete last line has waited long enough to be uploaded without its line end.
    pub(super) fn is_still(&self, log: &Log<impl File>, now: Now) -> bool {
        // After a rotation, the application gets time to flush its buffer into the old file.
        let may_flush = |rotated_at| now.monotonic < rotated_at + self.quiet_timeout();
        let is_left = log.is_rotated() && !log.rotated_at.is_some_and(may_flush);
        let has_short_timeout = match self.policy.partial_line {
            PartialLine::AfterAge => true,
            PartialLine::AtEndOfLog => self.draining.is_some() || is_left,
            PartialLine::AfterIdle => false,
        };
        let quiet_timeout = if has_short_timeout || log.state.is_searched() {
            self.quiet_timeout()
        } else {
            self.policy.idle
        };
        is_in_memory(log) || log.grown_at + quiet_timeout <= now.monotonic
    }

    /// How long a file must stay unchanged before it counts as complete.
    fn quiet_timeout(&self) -> Duration {
        match self.draining {
            Some(_) => self.policy.age.min(STILL_AFTER),
            None => self.policy.age,
        }
    }
}

/// Whether the rest of a log is in memory, so that nothing can be added to it.
fn is_in_memory<F>(log: &Log<F>) -> bool {
    matches!(log.state, State::Replaced(_)) && log.recent.is_some()
}
