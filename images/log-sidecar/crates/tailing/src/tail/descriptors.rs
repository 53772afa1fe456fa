//! Closes files and opens them again, so that there may be more logs than file descriptors.
//!
//! A file with unsaved lines is never closed. A rotated file is closed when it is saved and its writers have left it.
//! Other saved files are closed only when descriptors run out, the quietest first. A closed file is checked by its
//! path. If it has changed and no descriptor is free, it waits for its turn, and the open files are uploaded sooner.
//!
//! Deleting a closed file destroys its content. Its log is then searched for in copies, as after a restart. If there is
//! none, the file may have got further lines unseen, which is reported.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use timestamps::WallNs;

use super::incidents::Incident;
use super::indexed::List;
use super::log::{Descriptor, Event, Log, Proof, State, Trust};
use super::names::{file_name, is_rotated_name};
use super::tickets::Ticket;
use super::unidentified::UnidentifiedFile;
use super::{Now, Slot, Tail};
use crate::disk::{Disk, File, Inode, Stat};
use crate::generation::Cause;

/// A rotated file stays open for this long after its last line, because its writer may not have moved on yet.
const ROTATED_OPEN_FOR: Duration = Duration::from_secs(10);

/// Files are closed in the order of their last growth. This number is added for deleted files, which come last.
const DELETED_AND_SAVED: u64 = 1 << 60;
/// The rank of a file that another thread reads, or that has unsaved lines.
const NEVER: u64 = u64::MAX;

impl<D: Disk> Tail<D> {
    /// Opens the file at `path` if it has this inode. Another file may have the name by now.
    pub(super) fn open(&mut self, path: &Path, inode: Inode) -> Option<Arc<D::File>> {
        let file = match self.disk.open(path) {
            Ok(file) => file,
            Err(error) if self.is_at(path, inode) => {
                self.unread.insert(path.to_owned(), error.to_string());
                return None;
            }
            Err(_) => {
                self.scans.request();
                return None;
            }
        };
        match file.stat() {
            Ok(stat) if stat.inode == inode => Some(Arc::new(file)),
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                self.unread.insert(path.to_owned(), error.to_string());
                None
            }
            _ => {
                self.scans.request();
                None
            }
        }
    }

    pub(super) fn is_at(&self, path: &Path, inode: Inode) -> bool {
        self.disk.stat(path).is_ok_and(|stat| stat.inode == inode)
    }

    /// Returns the file of a log, which is opened again if it was closed.
    pub(super) fn reopen(&mut self, slot: Slot, now: Now) -> Option<Arc<D::File>> {
        let log = self.logs.get(&slot)?;
        let followed = log.state.followed()?;
        if let Some(file) = followed.file() {
            return Some(Arc::clone(file));
        }

        let path = log.generation.path.clone();
        let inode = log.generation.inode;
        let ticket = log.ticket();
        // Unidentified files may hold all descriptors while they wait for this log.
        if !self.make_room(now) && self.logs.count(List::Open) > 0 {
            let ticket = ticket.unwrap_or_else(|| self.tickets.issue());
            let log = self.logs.get_mut(&slot)?;
            log.is_unwatched = true;
            log.state.followed_mut()?.descriptor = Descriptor::Waiting { ticket };
            return None;
        }
        let file = self.open(&path, inode);

        let log = self.logs.get_mut(&slot)?;
        log.is_unwatched &= file.is_none();
        log.state.followed_mut()?.descriptor = match &file {
            Some(file) => Descriptor::Open(Arc::clone(file)),
            None => Descriptor::Unreachable,
        };
        file
    }

    /// Returns the file of a log for one comparison. A closed file is open only until the result is dropped.
    pub(super) fn borrow_file(&self, log: &Log<D::File>) -> Option<Arc<D::File>> {
        if let Some(file) = log.state.followed()?.file() {
            return Some(Arc::clone(file));
        }
        let file = self.disk.open(&log.generation.path).ok()?;
        (file.stat().ok()?.inode == log.generation.inode).then(|| Arc::new(file))
    }

    /// Whether the file of a log is closed, and is still at its path as it was then.
    pub(super) fn is_closed_and_unchanged(&self, log: &Log<D::File>) -> bool {
        let Some(followed) = log.state.followed() else {
            return false;
        };
        matches!(followed.descriptor, Descriptor::Closed { .. })
            && followed.trust == Trust::Known
            && self.is_unchanged(&log.generation.path, &followed.stat)
    }

    fn is_unchanged(&self, path: &Path, known: &Stat) -> bool {
        self.disk.stat(path).is_ok_and(|stat| {
            // The known size of a compressed file is that of its text.
            let has_same_size = stat.size == known.size || known.is_compressed;
            stat.inode == known.inode && stat.modified_at == known.modified_at && has_same_size
        })
    }

    /// Opens a closed unidentified file again, unless it is still empty. Returns whether the file is open.
    pub(super) fn reopen_unidentified(&mut self, inode: Inode, now: Now) -> bool {
        let Some(unidentified) = self.unidentified_files.get(&inode) else {
            return false;
        };
        if unidentified.file.is_some() {
            return true;
        }

        let path = unidentified.found.path.clone();
        let ticket = unidentified.ticket;
        let is_unchanged = self.is_unchanged(&path, &unidentified.stat);
        let is_still_empty = is_unchanged && !unidentified.has_content();
        let may_open = !is_still_empty && self.make_room(now);
        let file = may_open.then(|| self.open(&path, inode)).flatten();
        let must_wait = !may_open && !is_still_empty;
        let ticket = must_wait.then(|| ticket.unwrap_or_else(|| self.tickets.issue()));
        if file.is_none() && self.unread.contains_key(&path) {
            // Each search tries the file again, and reports it.
            self.unidentified_files.remove(&inode);
        }

        let Some(unidentified) = self.unidentified_files.get_mut(&inode) else {
            return false;
        };
        let was_missing = unidentified.stat.unclear && unidentified.ticket.is_none();
        if was_missing && file.is_some() && inode.born_at == WallNs::ZERO {
            unidentified.reappeared_at = Some(self.scans.count());
        }
        unidentified.polled_at = now.monotonic;
        unidentified.ticket = ticket;
        if !is_unchanged && file.is_some() {
            // Another file may have got the number of the copy.
            unidentified.copy_of = None;
        }
        unidentified.stat.unclear |= !is_unchanged && file.is_none();
        unidentified.file = file;
        unidentified.file.is_some()
    }

    /// Opens the files that wait for a descriptor, in the order in which they began to wait.
    pub(super) fn open_waiting(&mut self, now: Now) {
        self.update_lists(now);
        // A file that has to wait again gets a new ticket, and its turn in the next call.
        let last_rank = self.tickets.last_rank();
        loop {
            let is_due = |rank: u64| rank <= last_rank;
            let log = self
                .logs
                .first(List::AwaitsDescriptor)
                .filter(|it| is_due(it.0));
            let file = self
                .unidentified_files
                .first(List::AwaitsDescriptor)
                .filter(|it| is_due(it.0));
            let has_room = (log.is_some() || file.is_some()) && self.make_room(now);
            match (log, file) {
                (_, Some((rank, inode))) if has_room && log.is_none_or(|log| rank < log.0) => {
                    // The scan that has found the file has also checked the logs of which it may be a copy.
                    let was_current = self.scans.replace_current(true);
                    self.decide(inode, now);
                    self.scans.replace_current(was_current);
                }
                (Some((_, slot)), _) if has_room || self.logs.count(List::Open) == 0 => {
                    let first_new_slot = self.next_slot;
                    self.poll_file(slot, now);
                    self.settle(slot, now);
                    // A new log in an overwritten file keeps the descriptor until its first poll.
                    Slot::each(first_new_slot..self.next_slot)
                        .for_each(|slot| self.poll_file(slot, now));
                }
                _ => return,
            }
            self.update_lists(now);
        }
    }

    /// Notes whether files wait for a descriptor, which makes uploads due sooner.
    pub(super) fn note_shortage(&mut self, now: Now) {
        let lacks_descriptors = self.lag(now).waiting_files > 0;
        if lacks_descriptors != self.lacks_descriptors {
            self.lacks_descriptors = lacks_descriptors;
            self.outdate_lists();
        }
    }

    /// Closes files until another one may be opened. Returns `false` if too many files cannot be closed.
    pub(super) fn make_room(&mut self, now: Now) -> bool {
        loop {
            self.update_lists(now);
            let count = self.logs.count(List::Open) + self.unidentified_files.count(List::Open);
            if count < self.disk.open_max() {
                return true;
            }

            let (log_rank, slot) = self
                .logs
                .first(List::Open)
                .unwrap_or((NEVER, Slot::default()));
            match self.unidentified_files.first(List::Open) {
                Some((rank, inode)) if rank < log_rank => self.close_unidentified(inode, rank, now),
                _ if log_rank < NEVER => self.close_log(slot, log_rank, now),
                _ => return false,
            }
        }
    }

    /// Closes the file of a log for lack of descriptors, unless a last poll gives it another rank. A file that is
    /// written all the time gets no last poll, or it would never make room for others.
    fn close_log(&mut self, slot: Slot, rank: u64, now: Now) {
        let file = self
            .logs
            .get(&slot)
            .and_then(|log| log.state.followed()?.file());
        let has_name = file.is_some_and(|file| file.stat().is_ok_and(|it| it.links > 0));
        if !self.lacks_descriptors || !has_name {
            self.poll_file(slot, now);
        }
        self.note_closing(slot);
        let Some(log) = self.logs.get(&slot) else {
            return;
        };
        if log.closing_rank() != Some(rank) {
            return;
        }

        let is_deleted = matches!(log.state, State::Deleted(..));
        let is_unwatched = if is_deleted {
            self.must_hold(log, false, now)
        } else {
            !self.needs_no_descriptor(log, now)
        };
        if is_deleted {
            self.report_unknown_writers(slot);
            self.release(slot, Event::Abandoned, now);
        }
        if let Some(log) = self.logs.get_mut(&slot) {
            log.is_unwatched = is_unwatched;
            log.close(now);
        }
    }

    /// Closes an unidentified file for lack of descriptors, unless a last poll gives it another rank.
    fn close_unidentified(&mut self, inode: Inode, rank: u64, now: Now) {
        self.decide(inode, now);
        if let Some(unidentified) = self.unidentified_files.get_mut(&inode)
            && unidentified.closing_rank() == Some(rank)
        {
            unidentified.file = None;
        }
    }

    /// Closes the file of a saved log if no more lines are expected there.
    pub(super) fn close_if_rotated(&mut self, slot: Slot, now: Now) {
        let Some(log) = self.logs.get(&slot) else {
            return;
        };
        // A file that `delete-after` is about to delete must stay open for late lines.
        let may_close = log.state.followed().is_some_and(|it| it.file().is_some())
            && log.proof == Proof::Unchecked
            && log.grown_at + ROTATED_OPEN_FOR <= now.monotonic;
        if !may_close || !log.is_recognisable() || !self.needs_no_descriptor(log, now) {
            return;
        }

        // The file may have grown, or lost its name, since the last poll.
        self.poll_file(slot, now);
        if let Some(log) = self.logs.get_mut(&slot)
            && matches!(log.state, State::Followed(_))
            && log.closing_rank().is_some_and(|rank| rank < NEVER)
        {
            log.close(now);
        }
    }

    /// Finds the closed file of a log that the search has not found, or else notes that the log has lost its file.
    pub(super) fn locate_closed(&mut self, slot: Slot, now: Now) {
        let Some(log) = self.logs.get(&slot) else {
            return;
        };
        let path = log.generation.path.clone();
        let inode = log.generation.inode;
        if log.state.followed().is_none_or(|it| it.file().is_some()) || self.is_at(&path, inode) {
            return;
        }

        // Without a time of birth, another file may have the number by now.
        let new_path = (inode.born_at > WallNs::ZERO).then(|| self.path_beside(&path, inode));
        match new_path.flatten().zip(self.logs.get_mut(&slot)) {
            Some((new_path, log)) => {
                log.generation.path = new_path;
                self.write(slot);
            }
            None => self.release(slot, Event::Vanished, now),
        }
    }

    /// Finds a closed unidentified file that the search has not found, or else reports its loss.
    pub(super) fn locate_closed_unidentified(&mut self, inode: Inode) {
        let Some(unidentified) = self.unidentified_files.get(&inode) else {
            return;
        };
        let path = unidentified.found.path.clone();
        if unidentified.file.is_some() || self.is_at(&path, inode) {
            return;
        }

        // Without a time of birth, an unrelated file may have the number by now.
        let is_same_file = |new_path: &PathBuf| {
            inode.born_at > WallNs::ZERO || is_rotated_name(file_name(&path), file_name(new_path))
        };
        if let Some(new_path) = self.path_beside(&path, inode).filter(is_same_file) {
            if let Some(unidentified) = self.unidentified_files.get_mut(&inode) {
                unidentified.found.path = new_path;
            }
        } else if let Some(unidentified) = self.unidentified_files.remove(&inode)
            && unidentified.copy_of.is_none()
        {
            let bytes = unidentified.stat.size.max(unidentified.found.stat.size);
            self.incidents
                .count_loss(&self.journal, inode, &path, Cause::Gone, bytes);
            if unidentified.stat.inode == inode {
                self.incidents
                    .report_of(Incident::DeletedWhileClosed, inode, &path);
            }
        }
    }

    /// Leaves a log without its file, whose inode number is free for other files from now on.
    pub(super) fn release(&mut self, slot: Slot, event: Event<D::File>, now: Now) {
        let Some(log) = self.logs.get_mut(&slot) else {
            return;
        };
        log.recent = None;
        log.apply(event, now.monotonic, self.scans.count());
        if log.generation.inode.born_at == WallNs::ZERO {
            self.disown(slot);
        }
        // After a crash, the journal must know how much was seen.
        self.write(slot);
    }

    /// Returns the path to which rotation has moved the file that was at `path`. Each directory is listed once in a
    /// poll or a search.
    pub(super) fn path_beside(&mut self, path: &Path, inode: Inode) -> Option<PathBuf> {
        let new_path = self.neighbours.find(&self.disk, path, inode)?;
        self.is_at(&new_path, inode).then_some(new_path)
    }
}

// === impl Log ===

impl<F: File> Log<F> {
    /// An empty file without a birth time cannot be told from the next file with its inode number.
    fn is_recognisable(&self) -> bool {
        self.generation.inode.born_at > WallNs::ZERO || self.end() > 0
    }

    /// Whether rotation may have replaced the log's closed file unnoticed with a copy of another log.
    pub(super) fn may_reopen_as_copy(&self) -> bool {
        let is_closed = self.state.followed().is_some_and(|it| it.file().is_none());
        is_closed && !self.is_recognisable() && self.is_rotated()
    }
}

impl<F> Log<F> {
    /// The place of the log's file in the order of closing. `None` if no file is open.
    pub(super) fn closing_rank(&self) -> Option<u64> {
        let followed = self.state.followed()?;
        followed.file()?;

        let is_being_read = self.is_uploading() || followed.stat.unclear;
        let is_deleted = matches!(self.state, State::Deleted(..));
        // An incomplete line may wait for a day, and is still in the file then.
        let is_saved = self.unsaved() == 0 || !is_deleted && self.has_only_unfinished();
        Some(if is_being_read || !is_saved || self.is_unseen() {
            NEVER
        } else if is_deleted {
            DELETED_AND_SAVED + self.grown_at.ticks()
        } else {
            self.grown_at.ticks()
        })
    }

    /// The place of the log's closed file among those that wait for a descriptor.
    pub(super) fn ticket(&self) -> Option<Ticket> {
        match self.state.followed()?.descriptor {
            Descriptor::Waiting { ticket } => Some(ticket),
            _ => None,
        }
    }

    fn close(&mut self, now: Now) {
        if let Some(followed) = self.state.followed_mut() {
            followed.descriptor = Descriptor::Closed {
                since: now.monotonic,
            };
        }
    }
}

// === impl UnidentifiedFile ===

impl<F> UnidentifiedFile<F> {
    /// The place of the file in the order of closing. `None` if it is closed.
    pub(super) fn closing_rank(&self) -> Option<u64> {
        self.file.as_ref()?;
        let is_deleted = self.stat.links == 0;
        Some(if self.unsaved() > 0 || is_deleted && self.has_content() {
            NEVER
        } else if is_deleted {
            DELETED_AND_SAVED + self.since.ticks()
        } else {
            self.since.ticks()
        })
    }
}
