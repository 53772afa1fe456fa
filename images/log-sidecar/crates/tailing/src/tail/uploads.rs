//! Hands out the uploads that are due, and records their outcomes.
//!
//! Invariant: a log has at most one upload at a time, and only [`Tail::finished`] advances its saved offset.

use std::time::Duration;

use timestamps::{MonotonicMs, WallMs, WallNs};

use super::buffer::{BUFFER_BYTES, SAVED_BYTES_MAX};
use super::incidents::Incident;
use super::indexed::List;
use super::log::{Proof, Trust};
use super::{Job, LOG_TARGET, Now, Slot, Tail};
use crate::disk::Disk;
use crate::generation::{Generation, UNCERTAIN_TIME};
use crate::period::Period;
use crate::save::{Outcome, Part};

/// Delay before an upload is retried after its file changed during the read or could not be read.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Delay before the missing seal of a log that is to be deleted is looked up again.
const PROOF_DELAY: Duration = Duration::from_hours(1);

impl<D: Disk> Tail<D> {
    /// Whether [`Tail::next`] would return a job.
    pub fn is_due(&mut self, now: Now) -> bool {
        self.known.view(now).logs.count(List::Upload) > 0
    }

    /// Returns the most urgent part to upload. The caller must report the outcome to [`Tail::finished`].
    pub fn next(&mut self, now: Now) -> Option<Job<D::File>> {
        let slot = loop {
            let (_, slot) = self.known.view(now).logs.first(List::Upload)?;
            let log = self.known.logs.get(&slot)?;
            if log.is_open() && log.state.followed().is_some_and(|it| it.file().is_none()) {
                // If the file cannot be opened, its upload is not due any longer.
                if self.reopen(slot, now).is_none() {
                    continue;
                }
            }
            let log = self.known.logs.get(&slot)?;
            let period = Period::at(now.wall);
            let is_of_this_hour = log.generation.is_of_hour(period.day, period.hour);
            let may_end = log.is_open() && log.generation.intent.is_none();
            let needs_new_dir =
                self.policy().daily && !is_of_this_hour || log.new_destination.is_some();
            if !needs_new_dir || !may_end {
                break slot;
            }
            self.succeed(slot, now);
        };
        let log = self.known.logs.get(&slot)?;
        let is_still = self.known.schedule().is_still(log, now);
        let is_settled = self.known.schedule().is_settled(log, now);
        let object_bytes_max = self.policy().raw;

        let log = self.known.logs.get_mut(&slot)?;
        let end = log.end();
        let to = end.min(log.generation.saved + object_bytes_max);
        log.upload.running = Some(now.monotonic);
        log.upload.is_early = false;
        log.upload.tried = to;
        log.upload.tried_settled = is_settled;
        let followed = log.state.followed();
        let part = Part {
            generation: Generation::clone(&log.generation),
            source: log.source(),
            subdirectory: self.disk.subdirectory(&log.generation.path),
            to,
            whole: is_still && to == end,
            has_split: is_settled && to == end,
            edge: followed.map_or_default(|followed| followed.edge),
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

    /// Records the outcome of an upload that [`Tail::next`] returned.
    pub fn finished(&mut self, slot: Slot, outcome: Outcome, now: Now) {
        let Some(log) = self.known.logs.get_mut(&slot) else {
            return;
        };
        let begun_at = log.upload.running.take().unwrap_or(now.monotonic);
        match outcome {
            Outcome::Saved(generation) => self.saved(slot, *generation, begun_at, now),
            Outcome::Nothing => log.upload.unfinished = log.upload.tried,
            Outcome::PeriodEnded(period) => self.succeed_in(slot, period, 0, now),
            Outcome::Changed => log.upload.retry_at = now.monotonic + RETRY_DELAY,
            Outcome::Rewritten => {
                log.mark_unverified();
                log.upload.retry_at = now.monotonic + RETRY_DELAY;
            }
            // The object may still arrive, and the journal knows about it.
            Outcome::Stopped => return,
            Outcome::Incomplete => log.proof = Proof::Incomplete,
            Outcome::Lost if log.proof == Proof::Wanted => {
                log.proof = Proof::Unchecked;
                log.upload.retry_at = now.monotonic + PROOF_DELAY;
                let path = log.generation.path.display();
                tracing::error!(target: LOG_TARGET, %path, "keeping a log that should be deleted: its objects are missing in the store");
            }
            Outcome::Lost => {
                self.known
                    .update(slot, |generation| generation.intent = None);
                self.known.compare_copies_again(slot, now);
            }
            Outcome::Conflict => {
                // The store has a different object under this key, so the upload can never arrive.
                log.generation.abandon_intent();
                // Without a time of birth, a new log may get the same key as a file on another machine. Only a
                // conflict after the first object is reported.
                if log.generation.objects > 0 {
                    let path = log.generation.path.clone();
                    self.incidents.report(Incident::Conflict, &path);
                }
                self.succeed(slot, now);
            }
            Outcome::Unreadable => {
                log.generation.abandon_intent();
                let Generation { inode, saved, .. } = *log.generation;
                let path = log.generation.path.clone();
                self.incidents.report_unverified(inode, saved, &path);
                // The store cannot tell which rounds are used, so the time gives an unused one.
                let round_min =
                    u32::try_from(now.wall.since(WallMs::ZERO).as_secs()).unwrap_or_default();
                self.succeed_in(slot, Period::at(now.wall), round_min, now);
            }
        }

        // The configuration may have changed during the upload.
        self.leave_if_excluded(slot, now);
        self.known.catch_up(slot);
        self.known.compact_if_long(&self.stores, &self.incidents);
        self.open_waiting(now);
    }

    /// Records that a part of a log is in the store.
    fn saved(&mut self, slot: Slot, saved: Generation, begun_at: MonotonicMs, now: Now) {
        let buffered_bytes = self.known.view(now).logs.sum(List::Buffered);
        let Some(log) = self.known.logs.get_mut(&slot) else {
            return;
        };
        let other_bytes = buffered_bytes - log.memory_bytes();
        if log.proof == Proof::Wanted {
            log.proof = Proof::Found;
        }

        let previous_end = log.generation.saved;
        // The name of the file and other facts may have changed during the upload.
        let current = &log.generation;
        let mut generation = Generation {
            inode: current.inode,
            path: current.path.clone(),
            seen: current.seen.max(saved.seen),
            gaps: current.gaps.clone(),
            ..saved
        };
        let is_uncertain = generation.modified_at == UNCERTAIN_TIME;
        self.repeats.add_saved(&generation);
        if let Some(followed) = log.state.followed()
            && !is_uncertain
        {
            if followed.has_vague_time {
                generation.modified_at = WallNs::ZERO;
            } else if followed.trust == Trust::Known
                && self.volumes.was_full_since(generation.inode, begun_at)
            {
                // After a restart, an append that failed during the upload must not look like a rewrite.
                generation.modified_at = followed.stat.modified_at;
            }
        }
        self.known.update(slot, |current| *current = generation);

        let Some(log) = self.known.logs.get_mut(&slot) else {
            return;
        };
        if is_uncertain {
            // The bytes in memory may belong to other content than the saved one.
            log.recent = None;
            log.mark_unverified();
        } else if log.generation.saved > previous_end {
            log.note_saved(now.monotonic);
        }

        // Saved bytes are kept only while there is room for those that are not saved. Beside other logs, the last
        // object is enough.
        if other_bytes > BUFFER_BYTES / 16 {
            log.forget_saved(log.generation.saved.saturating_sub(previous_end));
        }
        log.forget_saved(SAVED_BYTES_MAX);
        if other_bytes + log.memory_bytes() > BUFFER_BYTES / 2 {
            log.forget_saved(0);
        }

        log.due_since = (log.unsaved() > 0).then_some(begun_at);
        log.wait_for_search(self.scans.count());
    }

    /// Begins a new log for the lines that the file gets from here on. If nothing was saved of the old one,
    /// the new one takes its place.
    pub(super) fn succeed(&mut self, slot: Slot, now: Now) {
        self.succeed_in(slot, Period::at(now.wall), 0, now);
    }

    /// Begins a new log as [`Tail::succeed`] does, in the directory of this day or hour.
    fn succeed_in(&mut self, slot: Slot, period: Period, round_min: u32, now: Now) {
        let Some(old_log) = self.known.logs.get_mut(&slot) else {
            return;
        };
        let saved_end = old_log.generation.saved;
        // If a copy was shorter than the saved content, everything behind its end is new.
        let from = match old_log.state.followed() {
            Some(followed) => saved_end.min(followed.stat.size),
            None => saved_end,
        };
        let mut new_generation = old_log.generation.successor(from);
        if from < saved_end {
            new_generation.seen = from;
            new_generation.content = old_log.content_at(from);
        }
        if old_log.generation.objects == 0 {
            new_generation.gaps = old_log.generation.take_gaps();
        }

        let new_destination = old_log.new_destination.clone();
        // Another pod may still add to the log in the old directory, so this process writes no seal there.
        // After an unreadable object, which sets `round_min`, the totals for a seal are unknown.
        let leaves_unsealed = (new_destination.is_some() || round_min > 0) && old_log.is_open();
        if let Some(destination) = new_destination {
            new_generation.stream = destination.stream;
            new_generation.place = destination.dir;
        }

        let recent = old_log.recent.take();
        let due_since = old_log.due_since;
        let grown_at = old_log.grown_at;
        let lookup_hash = old_log.lookup_hash;
        let is_unwatched = std::mem::take(&mut old_log.is_unwatched);
        let state = old_log.state.hand_over();
        new_generation.id.round = self
            .known
            .view(now)
            .next_round(&new_generation)
            .max(round_min);
        new_generation.day = period.day;
        new_generation.hour = period.hour;
        let inode = new_generation.inode;

        let successor = self.known.add(new_generation, state, now);
        if let Some(log) = self.known.logs.get_mut(&successor) {
            log.recent = recent;
            log.due_since = due_since;
            log.grown_at = grown_at;
            log.lookup_hash = lookup_hash;
            log.is_unwatched = is_unwatched;
            log.wait_for_search(self.scans.count());
        }

        self.known.owners.pass_on(inode, slot, successor);
        self.known.pass_on_copies(slot, successor, now);
        if leaves_unsealed {
            self.forget(slot);
        } else {
            self.end(slot);
        }
    }
}
