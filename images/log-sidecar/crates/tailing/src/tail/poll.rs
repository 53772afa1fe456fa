//! Checks the known files for changes, and applies to each log what `observe` has seen in its file.

use std::sync::Arc;

use timestamps::MonotonicMs;

use super::buffer::BUFFER_BYTES;
use super::identify::Overwritten;
use super::incidents::Incident;
use super::indexed::List;
use super::log::{Event, Log, Trust};
use super::observe::{Observation, Seen};
use super::unidentified::UnidentifiedFile;
use super::{Now, Slot, Tail};
use crate::disk::{Disk, File, Stat};
use crate::generation::Phase;

impl<D: Disk> Tail<D> {
    /// Checks files for changes: recently changed files on each call, quiet files less often. Returns when the
    /// next check is due.
    pub fn poll(&mut self, now: Now) -> MonotonicMs {
        self.poll_due(now);
        self.plan_uploads(now);

        let known = self.known.view(now);
        let next_log = known.logs.earliest(List::Poll);
        let next_file = known.unidentified.earliest(List::Poll);
        next_log
            .into_iter()
            .chain(next_file)
            .min()
            .unwrap_or(MonotonicMs::NEVER)
    }

    pub(super) fn poll_due(&mut self, now: Now) {
        self.open_waiting(now);
        for slot in self.known.view(now).logs.due(List::Poll, now.monotonic) {
            self.check(slot, now);
        }
        self.check_unidentified(now);
        self.poll_unseen(now);
        self.free_space(now);
        self.neighbours.forget();
    }

    /// Ends a poll or a scan by deciding which uploads must not wait for their usual time.
    pub(super) fn plan_uploads(&mut self, now: Now) {
        for path in self.disk.take_still_open() {
            self.incidents
                .report(Incident::ClosedWithUnknownWriters, &path);
        }
        self.neighbours.forget();
        let lacks_descriptors = self.known.view(now).lag(now).waiting_files > 0;
        self.known
            .reschedule(|it| it.lacks_descriptors = lacks_descriptors);
        self.known.request_early_uploads(now);
    }

    /// Checks the files that were just found or are still being compared.
    pub(super) fn poll_unseen(&mut self, now: Now) {
        for slot in self.known.view(now).logs.all(List::Unseen) {
            self.check(slot, now);
        }
    }

    /// Checks the file of a log, and then ends the log or gives up its file if the time has come.
    pub(super) fn check(&mut self, slot: Slot, now: Now) {
        self.poll_file(slot, now);
        self.settle(slot, now);
    }

    /// Checks the file of a log for changes and updates the log's state.
    pub(super) fn poll_file(&mut self, slot: Slot, now: Now) {
        let log = self.known.logs.get(&slot);
        // New lines would keep the file open after its upload.
        let is_read = |log: &Log<_>| log.is_uploading() && log.closing_rank().is_some();
        if self.known.schedule().lacks_descriptors && log.is_some_and(is_read) {
            return;
        }
        if log.is_some_and(|log| log.is_closed_and_unchanged(&self.disk)) {
            return self.note_poll(slot, now);
        }
        let may_be_copy = log.is_some_and(Log::may_reopen_as_copy);
        let Some(file) = self.reopen(slot, now) else {
            return;
        };

        let budget_bytes =
            BUFFER_BYTES.saturating_sub(self.known.view(now).logs.sum(List::Buffered));
        let Some(log) = self.known.logs.get_mut(&slot) else {
            return;
        };
        let inode = log.generation.inode;
        self.volumes.check(inode, file.as_ref(), now.monotonic);
        let stat = file.stat().ok();
        if let (Some(stat), Some(followed)) = (&stat, log.state.followed_mut())
            && !followed.is_unchanged(stat)
            && self.volumes.was_full_since(inode, followed.polled_at)
        {
            // An append that fails for lack of space still changes the modification time.
            followed.has_vague_time = true;
        }
        let observation = match (&stat, log.state.followed()) {
            (Some(stat), Some(_)) if may_be_copy && stat.size > 0 => Observation::Replaced,
            (Some(stat), Some(followed)) if !stat.unclear => {
                log.observe(followed, &file, stat, budget_bytes, now.monotonic)
            }
            _ => Observation::Unclear,
        };
        let previously_seen = log.generation.seen;
        let is_newly_deleted =
            stat.is_some_and(|it| it.links == 0 && !it.unclear) && !log.state.is_searched();
        if is_newly_deleted {
            // Only a search shows whether rotation has replaced the file.
            self.scans.request();
            log.apply(Event::Unlinked, now.monotonic, self.scans.count());
        }
        let Some(followed) = log.state.followed_mut() else {
            return;
        };

        let stat = stat.unwrap_or_default();
        let polled_at = std::mem::replace(&mut followed.polled_at, now.monotonic);
        followed.stat.unclear = stat.unclear;
        match observation {
            Observation::Unclear => {}
            Observation::Unchanged => self.note_poll(slot, now),
            Observation::Comparing => followed.trust = Trust::Comparing,
            Observation::WrittenAgain => {
                followed.trust = Trust::WrittenAgain {
                    since: now.monotonic,
                };
                followed.stat = stat;
            }
            Observation::Shorter { since } => followed.trust = Trust::Shorter { since },
            Observation::Known(seen) => self.take_poll(slot, stat, *seen, polled_at, now),
            Observation::Replaced => self.replace(slot, file, stat, now),
        }
        let has_grown_deleted = stat.links == 0 && stat.size > previously_seen;
        if is_newly_deleted || has_grown_deleted {
            self.known.record_seen(slot);
        }
    }

    /// Records a check that found the file as it was, so that the next one can wait.
    pub(super) fn note_poll(&mut self, slot: Slot, now: Now) {
        let Some(log) = self.known.logs.get_mut(&slot) else {
            return;
        };
        let Some(followed) = log.state.followed_mut() else {
            return;
        };
        followed.polled_at = now.monotonic;

        let inode = log.generation.inode;
        if let Some(file) = followed.file() {
            self.volumes.check(inode, file.as_ref(), now.monotonic);
        }
        if !self.volumes.was_full_since(inode, now.monotonic) {
            self.known.catch_up(slot);
        }
    }

    /// Records a check that found the known content in the file, and perhaps new lines after it.
    fn take_poll(
        &mut self,
        slot: Slot,
        mut stat: Stat,
        seen: Seen,
        polled_at: MonotonicMs,
        now: Now,
    ) {
        let age = self.policy().age;
        let Some(log) = self.known.logs.get_mut(&slot) else {
            return;
        };
        let Some(followed) = log.state.followed_mut() else {
            return;
        };

        let previous_size = followed.stat.size;
        let is_first_poll = followed.trust == Trust::Unseen;
        let is_complete =
            log.generation.phase != Phase::Open || previous_size < log.generation.saved;
        followed.trust = Trust::Known;
        let is_compared = seen.compared.is_some();
        followed.has_vague_time = stat.has_padding || seen.has_changed;
        if let Some((content, modified_at)) = seen.compared {
            log.generation.note_comparison(content, modified_at);
            // Bytes that were written while the file was read are compared next time.
            followed.has_vague_time |= modified_at != stat.modified_at;
            stat.modified_at = modified_at;
        } else if is_first_poll && let Some(file) = followed.file() {
            log.generation.resume_content(file.as_ref());
        }
        log.lookup_hash = seen.lookup_hash;
        if stat.size > previous_size && is_complete {
            // The new lines belong to a new log, which checks the file itself.
            followed.trust = Trust::Unseen;
            return self.succeed(slot, now);
        }

        followed.stat = stat;
        followed.edge = seen.edge;
        self.repeats.add_seen(seen.signature);
        self.repeats.add_seen(seen.edge);
        if stat.size > previous_size {
            log.grown_at = now.monotonic;
            if log.upload.unfinished == previous_size {
                // The time in which a line waited for its end is no delay of the upload.
                log.due_since = None;
            }
            // The file may have grown just after the previous check, so the age of the new lines counts from then.
            // Lines that the first check finds may be due at once, but are not overdue yet.
            let earliest = if is_first_poll {
                now.monotonic - age
            } else {
                MonotonicMs::ZERO
            };
            log.due_since.get_or_insert(polled_at.max(earliest));
            // A file that was empty may have been filled, copied and emptied since.
            log.upload.awaits_search |= previous_size == 0 && !is_first_poll;
        }
        log.generation.note_size(stat.size);
        if let Some(added) = seen.added {
            log.remember(added);
        }
        if is_compared {
            log.generation.postpone();
        }
        if log.generation.signature.end < seen.signature.end {
            // After a restart, the file is found again by its beginning.
            self.known.update(slot, |it| it.signature = seen.signature);
        } else if !self
            .volumes
            .was_full_since(log.generation.inode, now.monotonic)
        {
            // An entry for each failed append would use up the space that the journal has reserved on a full volume.
            self.known.catch_up(slot);
        }
    }

    /// Separates a log from its file, whose content was replaced. The unsaved rest of the log may be in memory or in a
    /// copy. The file begins a new log, or becomes an unidentified file.
    pub(super) fn replace(&mut self, slot: Slot, file: Arc<D::File>, stat: Stat, now: Now) {
        let Some((found, content)) = self.identifier(now).overwritten(slot, &file, stat) else {
            return;
        };
        if let Some(log) = self.known.logs.get_mut(&slot) {
            log.apply(Event::Replaced, now.monotonic, self.scans.count());
        }
        self.known.disown(slot);
        self.known.record_seen(slot);
        self.scans.request();
        if self.known.owners.is_owned(stat.inode) {
            return;
        }

        if content == Overwritten::NewLog {
            self.begin(found, file, None, now);
            return;
        }
        if !self.known.unidentified.contains_key(&stat.inode) {
            let unidentified = UnidentifiedFile {
                file: Some(file),
                stat,
                ..UnidentifiedFile::new(found, None, now)
            };
            self.known.unidentified.insert(stat.inode, unidentified);
        }
        if content == Overwritten::Wiped
            && let Some(unidentified) = self.known.unidentified.get_mut(&stat.inode)
        {
            unidentified.awaits_match = true;
            unidentified.wiped_bytes = Some(unidentified.stat.size);
        }
    }
}
