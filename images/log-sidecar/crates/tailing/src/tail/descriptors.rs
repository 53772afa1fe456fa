//! Opens files again that were closed, so that there may be more logs than file descriptors.
//!
//! A closed file is checked by its path. If it has changed and no descriptor is free, it waits for its turn, and the
//! open files are uploaded sooner.
//!
//! Deleting a closed file destroys its content. Its log is then searched for in copies, as after a restart. If there is
//! none, the file may have got further lines unseen, which is reported.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use timestamps::WallNs;

use super::incidents::Incident;
use super::indexed::List;
use super::log::{Descriptor, Event, Log, Trust};
use super::names::{file_name, is_rotated_name};
use super::neighbours::is_at;
use super::tickets::Ticket;
use super::{Now, Slot, Tail};
use crate::disk::{Disk, File, Inode, Stat};
use crate::generation::Cause;

impl<D: Disk> Tail<D> {
    /// Opens the file at `path` if it has this inode. Another file may have the name by now.
    pub(super) fn open(&mut self, path: &Path, inode: Inode) -> Option<Arc<D::File>> {
        let file = match self.disk.open(path) {
            Ok(file) => file,
            Err(error) if is_at(&self.disk, path, inode) => {
                self.note_unread(path, &error);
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
                self.note_unread(path, &error);
                None
            }
            _ => {
                self.scans.request();
                None
            }
        }
    }

    /// Returns the file of a log, which is opened again if it was closed.
    pub(super) fn reopen(&mut self, slot: Slot, now: Now) -> Option<Arc<D::File>> {
        let log = self.known.logs.get(&slot)?;
        let followed = log.state.followed()?;
        if let Some(file) = followed.file() {
            return Some(Arc::clone(file));
        }

        let path = log.generation.path.clone();
        let inode = log.generation.inode;
        let ticket = log.ticket();
        if self.must_wait_for_descriptor(now) {
            let ticket = ticket.unwrap_or_else(|| self.tickets.issue());
            let log = self.known.logs.get_mut(&slot)?;
            log.is_unwatched = true;
            log.state.followed_mut()?.descriptor = Descriptor::Waiting { ticket };
            return None;
        }
        let file = self.open(&path, inode);

        let log = self.known.logs.get_mut(&slot)?;
        log.is_unwatched &= file.is_none();
        log.state.followed_mut()?.descriptor = match &file {
            Some(file) => Descriptor::Open(Arc::clone(file)),
            None => Descriptor::Unreachable,
        };
        file
    }

    /// Closes other files for the sake of a log, and returns whether the log must wait nevertheless. A log waits only for
    /// other logs, because unidentified files may hold all descriptors while they wait for this one.
    pub(super) fn must_wait_for_descriptor(&mut self, now: Now) -> bool {
        !self.make_room(now) && self.known.view(now).logs.count(List::Open) > 0
    }

    /// Opens a closed unidentified file again, unless it is still empty. Returns whether the file is open.
    pub(super) fn reopen_unidentified(&mut self, inode: Inode, now: Now) -> bool {
        let Some(unidentified) = self.known.unidentified.get(&inode) else {
            return false;
        };
        if unidentified.file.is_some() {
            return true;
        }

        let path = unidentified.found.path.clone();
        let ticket = unidentified.ticket;
        let is_unchanged = is_unchanged(&self.disk, &path, &unidentified.stat);
        let is_still_empty = is_unchanged && !unidentified.has_content();
        let may_open = !is_still_empty && self.make_room(now);
        let file = may_open.then(|| self.open(&path, inode)).flatten();
        let must_wait = !may_open && !is_still_empty;
        let ticket = must_wait.then(|| ticket.unwrap_or_else(|| self.tickets.issue()));
        if file.is_none() && self.is_unread(&path) {
            // Each search tries the file again, and reports it.
            self.known.unidentified.remove(&inode);
        }

        let Some(unidentified) = self.known.unidentified.get_mut(&inode) else {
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
        // A file that has to wait again gets a new ticket, and its turn in the next call.
        let last_rank = self.tickets.last_rank();
        loop {
            let is_due = |rank: u64| rank <= last_rank;
            let known = self.known.view(now);
            let log = known
                .logs
                .first(List::AwaitsDescriptor)
                .filter(|it| is_due(it.0));
            let file = known
                .unidentified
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
                (Some((_, slot)), _)
                    if has_room || self.known.view(now).logs.count(List::Open) == 0 =>
                {
                    let first_new_slot = self.known.next_slot();
                    self.check(slot, now);
                    // A new log in an overwritten file keeps the descriptor until its first poll.
                    Slot::each(first_new_slot..self.known.next_slot())
                        .for_each(|slot| self.poll_file(slot, now));
                }
                _ => return,
            }
        }
    }

    /// Finds the closed file of a log that the search has not found, or else notes that the log has lost its file.
    pub(super) fn locate_closed(&mut self, slot: Slot, now: Now) {
        let Some(log) = self.known.logs.get(&slot) else {
            return;
        };
        let path = log.generation.path.clone();
        let inode = log.generation.inode;
        if log.state.followed().is_none_or(|it| it.file().is_some())
            || is_at(&self.disk, &path, inode)
        {
            return;
        }

        // Without a time of birth, another file may have the number by now.
        let new_path =
            (inode.born_at > WallNs::ZERO).then(|| self.neighbours.find(&self.disk, &path, inode));
        match new_path.flatten() {
            Some(new_path) => self.known.rename(slot, &new_path),
            None => self.release(slot, Event::Vanished, now),
        }
    }

    /// Finds a closed unidentified file that the search has not found, or else reports its loss.
    pub(super) fn locate_closed_unidentified(&mut self, inode: Inode) {
        let Some(unidentified) = self.known.unidentified.get(&inode) else {
            return;
        };
        let path = unidentified.found.path.clone();
        if unidentified.file.is_some() || is_at(&self.disk, &path, inode) {
            return;
        }

        // Without a time of birth, an unrelated file may have the number by now.
        let is_same_file = |new_path: &PathBuf| {
            inode.born_at > WallNs::ZERO || is_rotated_name(file_name(&path), file_name(new_path))
        };
        if let Some(new_path) = self
            .neighbours
            .find(&self.disk, &path, inode)
            .filter(is_same_file)
        {
            if let Some(unidentified) = self.known.unidentified.get_mut(&inode) {
                unidentified.found.path = new_path;
            }
        } else if let Some(unidentified) = self.known.unidentified.remove(&inode)
            && unidentified.copy_of.is_none()
        {
            let bytes = unidentified.stat.size.max(unidentified.found.stat.size);
            self.incidents
                .count_loss(self.known.journal(), inode, &path, Cause::Gone, bytes);
            if unidentified.stat.inode == inode {
                self.incidents
                    .report_of(Incident::DeletedWhileClosed, inode, &path);
            }
        }
    }
}

impl<F: File> Log<F> {
    /// Returns the file of the log for one comparison. A closed file is open only until the result is dropped.
    pub(super) fn borrow_file(&self, disk: &impl Disk<File = F>) -> Option<Arc<F>> {
        if let Some(file) = self.state.followed()?.file() {
            return Some(Arc::clone(file));
        }
        let file = disk.open(&self.generation.path).ok()?;
        (file.stat().ok()?.inode == self.generation.inode).then(|| Arc::new(file))
    }

    /// Whether the file of the log is closed, and is still at its path as it was then.
    pub(super) fn is_closed_and_unchanged(&self, disk: &impl Disk<File = F>) -> bool {
        let Some(followed) = self.state.followed() else {
            return false;
        };
        matches!(followed.descriptor, Descriptor::Closed { .. })
            && followed.trust == Trust::Known
            && is_unchanged(disk, &self.generation.path, &followed.stat)
    }

    /// An empty file without a birth time cannot be told from the next file with its inode number.
    pub(super) fn is_recognisable(&self) -> bool {
        self.generation.inode.born_at > WallNs::ZERO || self.end() > 0
    }

    /// Whether rotation may have replaced the log's closed file unnoticed with a copy of another log.
    pub(super) fn may_reopen_as_copy(&self) -> bool {
        let is_closed = self.state.followed().is_some_and(|it| it.file().is_none());
        is_closed && !self.is_recognisable() && self.is_rotated()
    }
}

impl<F> Log<F> {
    /// The place of the log's closed file among those that wait for a descriptor.
    pub(super) fn ticket(&self) -> Option<Ticket> {
        match self.state.followed()?.descriptor {
            Descriptor::Waiting { ticket } => Some(ticket),
            _ => None,
        }
    }

    pub(super) fn close(&mut self, now: Now) {
        if let Some(followed) = self.state.followed_mut() {
            followed.descriptor = Descriptor::Closed {
                since: now.monotonic,
            };
        }
    }
}

/// Whether the file at `path` has the inode, the size and the time that its last check found.
fn is_unchanged(disk: &impl Disk, path: &Path, known: &Stat) -> bool {
    disk.stat(path).is_ok_and(|stat| {
        // The known size of a compressed file is that of its text.
        let has_same_size = stat.size == known.size || known.is_compressed;
        stat.inode == known.inode && stat.modified_at == known.modified_at && has_same_size
    })
}
