//! Decides which part of which log is uploaded next.

use std::time::Duration;

use timestamps::MonotonicMs;

use super::indexed::List;
use super::log::{Log, Proof, State};
use super::{Job, Now, PartialLine, Tail};
use crate::disk::Disk;
use crate::generation::Phase;
use crate::period::Period;
use crate::save::Part;

/// While files wait for a descriptor, lines are uploaded after this time, so that their files can be closed.
const SHORTAGE_AGE: Duration = Duration::from_secs(5);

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
    /// A file that is to be deleted, if the store has its seal.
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

impl<D: Disk> Tail<D> {
    /// Whether [`Tail::next`] would return a job.
    pub fn is_due(&mut self, now: Now) -> bool {
        self.update_lists(now);
        self.logs.count(List::Upload) > 0
    }

    /// Returns the most urgent part to upload. The caller must report the outcome to [`Tail::finished`].
    pub fn next(&mut self, now: Now) -> Option<Job<D::File>> {
        let slot = loop {
            self.update_lists(now);
            let (_, slot) = self.logs.first(List::Upload)?;
            let log = self.logs.get(&slot)?;
            if log.is_open() && log.state.followed().is_some_and(|it| it.file().is_none()) {
                // If the file cannot be opened, its upload is not due any longer.
                if self.reopen(slot, now).is_none() {
                    continue;
                }
            }
            let log = self.logs.get(&slot)?;
            let period = Period::at(now.wall);
            let is_of_this_hour = log.generation.is_of_hour(period.day, period.hour);
            let may_end = log.is_open() && log.generation.intent.is_none();
            let needs_new_dir =
                self.policy.daily && !is_of_this_hour || log.new_destination.is_some();
            if !needs_new_dir || !may_end {
                break slot;
            }
            self.succeed(slot, now);
        };
        let log = self.logs.get(&slot)?;
        let is_still = self.is_still(log, now);
        let is_settled = self.is_settled(log, now);
        let object_bytes_max = self.policy.raw;

        let log = self.logs.get_mut(&slot)?;
        let end = log.end();
        let to = end.min(log.generation.saved + object_bytes_max);
        log.upload.running = Some(now.monotonic);
        log.upload.is_early = false;
        log.upload.tried = to;
        log.upload.tried_settled = is_settled;
        let followed = log.state.followed();
        let part = Part {
            generation: log.generation.clone(),
            source: log.source(),
            to,
            whole: is_still && to == end,
            has_split: is_settled && to == end,
            edge: followed.map(|followed| followed.edge).unwrap_or_default(),
            recent: match followed {
                Some(_) => log.unsaved_bytes(),
                // Bytes in memory do not change.
                None => Vec::new(),
            },
            modified_at: match followed {
                Some(followed) => followed.stat.modified_at,
                None => log.generation.modified_at,
            },
        };
        Some(Job { slot, part })
    }

    /// How urgent the next upload of a log is. `None` if nothing is due.
    pub(super) fn urgency(&self, log: &Log<D::File>, now: Now) -> Option<Urgency> {
        let is_paused = log.is_uploading() || log.upload.retry_at > now.monotonic;
        // Before the first search, it is unknown which files are copies.
        if !self.scans.has_finished_one() || is_paused || log.is_unseen() {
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

    /// The next time at which [`Tail::urgency`] or [`Tail::lacks_line_end`] may change for a log that stays as it is.
    pub(super) fn next_deadline(&self, log: &Log<D::File>, now: Now) -> Option<MonotonicMs> {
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
    pub(super) fn lacks_line_end(&self, log: &Log<D::File>, now: Now) -> bool {
        // During a drain, only redaction makes an incomplete line wait after its file has stopped changing.
        let is_redacted = self.policy.partial_line == PartialLine::AfterIdle;
        let is_awaited = self.draining.is_none() || is_redacted;
        let was_tried = log.upload.tried_settled || !is_redacted;
        let is_unfinished = log.upload.unfinished == log.end();
        is_unfinished && is_awaited && was_tried && !self.is_still(log, now)
    }

    /// Whether the last attempt found no whole line, and another attempt would find none either.
    fn waits_for_line_end(&self, log: &Log<D::File>, now: Now) -> bool {
        // A line that the container runtime has split has a shorter timeout than a line without an end.
        let has_more_to_try = self.is_settled(log, now) && !log.upload.tried_settled;
        log.upload.unfinished == log.end() && !has_more_to_try && !self.is_still(log, now)
    }

    /// Whether the log has been quiet for [`Tail::quiet_timeout`], or cannot grow because only its bytes in memory
    /// remain.
    fn is_settled(&self, log: &Log<D::File>, now: Now) -> bool {
        is_in_memory(log) || log.grown_at + self.quiet_timeout() <= now.monotonic
    }

    /// Whether an incomplete last line has waited long enough to be uploaded without its line end.
    fn is_still(&self, log: &Log<D::File>, now: Now) -> bool {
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
}

/// Whether the rest of a log is in memory, so that nothing can be added to it.
fn is_in_memory<F>(log: &Log<F>) -> bool {
    matches!(log.state, State::Replaced(_)) && log.recent.is_some()
}
