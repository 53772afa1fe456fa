//! Applies the decisions of `retention`: closes files, and ends and forgets logs.
//!
//! Invariant: a log whose lines were seen and cannot be saved ends with a counted loss.

use timestamps::WallNs;

use super::buffer::SAVED_RETENTION;
use super::incidents::Incident;
use super::indexed::List;
use super::log::{Ended, Event, State};
use super::recent::Recent;
use super::retention::{self, Closing, Retention};
use super::{Now, Slot, Tail};
use crate::disk::{Disk, File, Inode, Writers};
use crate::generation::{Gap, Generation, Phase};

impl<D: Disk> Tail<D> {
    /// Ends a log that can receive no further lines, and forgets or deletes it once it is sealed.
    pub(super) fn settle(&mut self, slot: Slot, now: Now) {
        let idle = self.policy().idle;
        let Some(log) = self.known.logs.get_mut(&slot) else {
            return;
        };
        // Only the bytes in memory can identify a shorter copy of a file that was truncated.
        let is_truncated = matches!(log.state, State::Replaced(_));
        let is_expired = |recent: &Recent| recent.saved_at + SAVED_RETENTION <= now.monotonic;
        if !is_truncated && log.recent.as_deref().is_some_and(is_expired) {
            log.forget_saved(0);
        }

        if log.is_busy() || log.unsaved() > 0 || log.is_unseen() {
            log.wait_for_search(self.scans.count());
            return;
        }

        let is_idle = log.grown_at + idle <= now.monotonic && log.generation.objects > 0;
        match (&log.state, log.generation.phase) {
            (_, Phase::Ending) | (State::Excluded, _) => {}
            (State::Succeeded, Phase::Open) => self.end(slot),
            (State::Followed(_), Phase::Open) if is_idle => self.end(slot),
            (State::Followed(_), Phase::Open | Phase::Sealed) => {
                self.remove(slot, now);
                self.close_if_rotated(slot, now);
            }
            _ => self.end_if_over(slot, now),
        }
    }

    /// Ends or forgets a log that has no file, once no other file can continue it. Lines that are missing by then are lost.
    fn end_if_over(&mut self, slot: Slot, now: Now) {
        let known = self.known.view(now);
        if !Retention::new(known.schedule, now).is_over(slot, &known, &self.scans) {
            return;
        }
        let Some(log) = self.known.logs.get_mut(&slot) else {
            return;
        };
        let Generation {
            inode,
            ref path,
            seen,
            saved,
            phase,
            ..
        } = *log.generation;
        if std::mem::take(&mut log.is_unwatched) {
            self.incidents
                .report_of(Incident::DeletedWhileClosed, inode, path);
        }
        if phase == Phase::Sealed {
            return self.forget(slot);
        }

        if let Some(&Ended { cause, .. }) = log.state.ended()
            && seen > saved
        {
            let bytes = seen - saved;
            self.known
                .record_loss(slot, Gap { cause, bytes }, &mut self.incidents);
        }
        self.end(slot);
    }

    /// Ends a log. The log is sealed next, or forgotten if it has no objects, gaps or pending upload.
    pub(super) fn end(&mut self, slot: Slot) {
        let Some(log) = self.known.logs.get(&slot) else {
            return;
        };
        let generation = &log.generation;
        if generation.objects == 0 && generation.gaps.is_empty() && generation.intent.is_none() {
            self.forget(slot);
        } else if generation.phase == Phase::Open && generation.intent.is_none() {
            self.known.update(slot, |it| it.phase = Phase::Ending);
        }
    }

    pub(super) fn forget(&mut self, slot: Slot) {
        self.report_unknown_writers(slot);
        self.known.remove(slot);
    }

    /// Leaves a log without its file, whose inode number is free for other files from now on.
    pub(super) fn release(&mut self, slot: Slot, event: Event<D::File>, now: Now) {
        self.known
            .release_file(slot, event, now, self.scans.count());
        let log = self.known.logs.get(&slot);
        if log.is_some_and(|log| log.generation.inode.born_at == WallNs::ZERO) {
            self.known.disown(slot);
        }
    }

    /// Closes the deleted files that use too much space.
    pub(super) fn free_space(&mut self, now: Now) {
        for slot in retention::over_limit(&self.known.view(now)) {
            // The loss of unsaved lines is reported when their log ends.
            let log = self.known.logs.get(&slot);
            if log.is_some_and(|log| log.unsaved() == 0) {
                self.report_unknown_writers(slot);
            }
            self.release(slot, Event::Abandoned, now);
        }
        for slot in self.known.view(now).logs.all(List::Held) {
            let log = self.known.logs.get(&slot);
            if log.is_some_and(|log| retention::frees_full_volume(log, &self.volumes)) {
                self.report_unknown_writers(slot);
                self.release(slot, Event::Abandoned, now);
            }
        }
    }

    /// Closes files until another one may be opened. Returns `false` if too many files cannot be closed.
    pub(super) fn make_room(&mut self, now: Now) -> bool {
        loop {
            let known = self.known.view(now);
            if known.logs.count(List::Open) + known.unidentified.count(List::Open)
                < self.disk.open_max()
            {
                return true;
            }
            match retention::next_to_close(&known) {
                Some(Closing::Log(slot, rank)) => self.close_log(slot, rank, now),
                Some(Closing::Unidentified(inode, rank)) => {
                    self.close_unidentified(inode, rank, now)
                }
                None => return false,
            }
        }
    }

    /// Closes the file of a log for lack of descriptors, unless a last poll gives it another rank. A file that is
    /// written all the time gets no last poll, or it would never make room for others.
    fn close_log(&mut self, slot: Slot, rank: u64, now: Now) {
        let file = self
            .known
            .logs
            .get(&slot)
            .and_then(|log| log.state.followed()?.file());
        let has_name = file.is_some_and(|file| file.stat().is_ok_and(|it| it.links > 0));
        if !self.known.schedule().lacks_descriptors || !has_name {
            self.poll_file(slot, now);
        }
        self.known.note_closing(slot);
        let Some(log) = self.known.logs.get(&slot) else {
            return;
        };
        if log.closing_rank() != Some(rank) {
            return;
        }

        let is_unwatched = self.retention(now).may_miss_lines(log);
        if matches!(log.state, State::Deleted(..)) {
            self.report_unknown_writers(slot);
            self.release(slot, Event::Abandoned, now);
        }
        if let Some(log) = self.known.logs.get_mut(&slot) {
            log.is_unwatched = is_unwatched;
            log.close(now);
        }
    }

    /// Closes an unidentified file for lack of descriptors, unless a last poll gives it another rank.
    fn close_unidentified(&mut self, inode: Inode, rank: u64, now: Now) {
        self.decide(inode, now);
        if let Some(unidentified) = self.known.unidentified.get_mut(&inode)
            && unidentified.closing_rank() == Some(rank)
        {
            unidentified.file = None;
        }
    }

    /// Closes the file of a saved log if no more lines are expected there.
    fn close_if_rotated(&mut self, slot: Slot, now: Now) {
        let log = self.known.logs.get(&slot);
        if !log.is_some_and(|log| self.retention(now).may_close(log)) {
            return;
        }

        // The file may have grown, or lost its name, since the last poll.
        self.poll_file(slot, now);
        if let Some(log) = self.known.logs.get_mut(&slot)
            && matches!(log.state, State::Followed(_))
            && log.is_closable()
        {
            log.close(now);
        }
    }

    /// Stops following a file if the configuration excludes it. The store keeps what was saved of it.
    pub(super) fn leave_if_excluded(&mut self, slot: Slot, now: Now) {
        let Some(log) = self.known.logs.get_mut(&slot) else {
            return;
        };
        if !retention::is_excluded(log, &self.disk) {
            return;
        }

        log.recent = None;
        log.due_since = None;
        log.apply(Event::Excluded, now.monotonic, self.scans.count());
        // Unsaved lines of an excluded file do not count as lost if the file is deleted.
        self.known.update(slot, |it| it.seen = it.saved);
    }

    /// Reports a deleted file that is about to be closed, if a program may still have it open. If the closing itself
    /// will show that, the report waits for it.
    pub(super) fn report_unknown_writers(&mut self, slot: Slot) {
        if let Some(log) = self.known.logs.get(&slot)
            && let State::Deleted(followed, _) = &log.state
            && log.writers() == Writers::Unknown
            && !followed
                .file()
                .is_some_and(|it| it.check_when_closed(&log.generation.path))
        {
            let path = log.generation.path.clone();
            self.incidents.report_of(
                Incident::ClosedWithUnknownWriters,
                log.generation.inode,
                &path,
            );
        }
    }
}
