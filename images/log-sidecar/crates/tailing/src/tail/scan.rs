//! Searches for files, and recognises those that are already followed under other names.
//!
//! Invariant: all known logs are checked before any new file is identified, so that a copy finds its original.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use timestamps::{WallMs, WallNs};

use super::identify::{Beside, Candidate};
use super::ignored::is_too_old;
use super::incidents::Incident;
use super::indexed::List;
use super::log::{Event, Log, State};
use super::names::{dir_of, file_name};
use super::neighbours::is_at;
use super::order::{inherited_sequences, sort_by_last_line};
use super::{Now, Slot, Tail, retention};
use crate::disk::{Disk, Found, Inode, Neighbour, has_compressed_extension};
use crate::generation::Cause;

/// A file that was written within this time may be a copy whose original is still written to.
const FRESH_FOR: Duration = Duration::from_secs(10);
/// Number of logs that may be compared with neighbouring files at the same time, however few descriptors there are.
const COMPARISONS_MIN: usize = 4;

impl<D: Disk> Tail<D> {
    /// Searches for new, renamed and vanished files.
    pub fn scan(&mut self, now: Now) {
        self.poll_due(now);
        self.scans.begin();
        self.repeats.begin_scan();
        for slot in self.known.view(now).logs.all(List::AwaitsSearch) {
            if let Some(log) = self.known.logs.get_mut(&slot) {
                log.upload.awaits_search = false;
            }
        }
        let mut found = self.list_files();
        sort_by_last_line(&mut found, |it| {
            !self.known.owners.is_owned(it.stat.inode) && !self.ignored.contains_key(&it.stat.inode)
        });
        let inodes: BTreeSet<Inode> = found.iter().map(|found| found.stat.inode).collect();
        let inherited = self.forget_archived_files(&found, &inodes);
        // At the start all files are new, and a list that grows would take twice the memory.
        let mut new_files =
            Vec::with_capacity(found.len().saturating_sub(self.known.owners.file_count()));
        let mut old_files = Vec::new();
        for found in found {
            if self.is_known(&found, now) {
                continue;
            }
            let inode = found.stat.inode;
            let is_reused = |it: &_| retention::may_be_another_file(it, &found);
            self.known.unidentified.remove_if(&inode, is_reused);
            let is_old = is_too_old(&found.stat, self.policy(), &self.incidents, now.wall);
            if is_old && !self.known.unidentified.contains_key(&inode) {
                old_files.push(found);
                continue;
            }
            // Files are numbered in the order in which they were written, however long their identification takes.
            let unidentified = self.known.unidentified.get(&inode);
            // A second name in another stream is considered when the log begins; see `numbered`.
            if unidentified.is_some_and(|it| {
                it.found.stream != found.stream
                    && it.found.path != found.path
                    && is_at(&self.disk, &it.found.path, inode)
            }) {
                continue;
            }
            let own = unidentified.and_then(|it| it.sequence);
            let mut sequence = own.into_iter().chain(inherited.get(&inode).copied()).min();
            if sequence.is_none() && found.stat.size > 0 {
                // A compressed copy takes a while to identify, and its original may be uploaded meanwhile.
                let next = self.sequences.next(&found.stream);
                let known = &mut self.known;
                sequence = Some(known.order_before_original(&self.disk, &found, next, now));
            }
            if let Some(unidentified) = self.known.unidentified.get_mut(&inode) {
                if std::mem::take(&mut unidentified.awaits_match) {
                    unidentified.found.stream = found.stream;
                    unidentified.found.dir = found.dir;
                }
                // Rotation may have renamed the file again.
                unidentified.found.path = found.path;
                unidentified.found.stat = found.stat;
                unidentified.sequence = sequence;
            } else {
                new_files.push((found, sequence));
            }
        }
        // An original must be identified before its copy, but has the later time if it is still being written. So
        // recent files are sorted by the length of their names, which rotation increases.
        new_files.sort_by_cached_key(|(found, _)| {
            let name = file_name(&found.path);
            let written_at: WallMs = found.stat.modified_at.convert();
            let is_fresh = written_at + FRESH_FOR > now.wall;
            is_fresh.then(|| (has_compressed_extension(name), name.len()))
        });
        let is_excluded = |_: &Slot, log: &Log<_>| self.disk.is_excluded(&log.generation.path);
        for slot in self.known.logs.select(is_excluded) {
            self.leave_if_excluded(slot, now);
        }
        let has_unnamed_files = self.poll_vanished(&inodes, now);
        self.poll_unseen(now);
        self.forget_vanished_files(&inodes, now);
        let earlier_request = self.scans.begin_identifying();
        self.ignore(old_files, now);
        self.check_unidentified(now);
        for (found, sequence) in new_files {
            self.scans.note_checked(found.stat.inode);
            // An archive whose original has vanished just now begins no log before the next scan gives it that number.
            let may_inherit =
                self.scans.is_requested() && has_compressed_extension(file_name(&found.path));
            self.scans.replace_current(!may_inherit);
            self.add_unidentified(found, sequence, now);
        }
        let are_moving = self.scans.end_identifying(earlier_request);
        match are_moving {
            // Files that have got another name just now are found by the next search.
            true => self.postpone_search(),
            false => self.search_beside(now),
        }
        self.poll_unseen(now);
        self.known.mark_rotated(has_unnamed_files, now);
        for path in self.disk.take_missed() {
            self.incidents.report(Incident::Missed, &path);
        }
        self.plan_uploads(now);
        self.known.reschedule(|it| it.has_scanned = true);
        self.scans.finish();
    }

    /// Forgets the files that were compressed before they could be opened. Returns their sequence numbers, by the inodes
    /// of the archives that inherit them.
    fn forget_archived_files(
        &mut self,
        found: &[Found],
        inodes: &BTreeSet<Inode>,
    ) -> BTreeMap<Inode, u32> {
        let is_archived = |inode: &Inode, file: &_| {
            !inodes.contains(inode) && retention::was_archived_unopened(*inode, file, found)
        };
        let files = &mut self.known.unidentified;
        let archived = files.select(is_archived);
        let originals = archived.iter().filter_map(|inode| files.remove(inode));
        inherited_sequences(originals, found, &self.known.owners)
    }

    /// Checks the unidentified files that the scan has not found, and forgets those that `retention` gives up.
    fn forget_vanished_files(&mut self, inodes: &BTreeSet<Inode>, now: Now) {
        let is_vanished = |inode: &Inode, _: &_| !inodes.contains(inode);
        for inode in self.known.unidentified.select(is_vanished) {
            let files = &mut self.known.unidentified;
            if files.remove_if(&inode, retention::is_wiped_and_unnamed) {
                continue;
            }
            self.locate_closed_unidentified(inode);
            let file = self.known.unidentified.get(&inode);
            if file.is_some_and(|it| self.retention(now).stays_empty(it)) {
                self.known.unidentified.remove(&inode);
            }
        }
    }

    /// Returns whether a log owns the file's inode. If so, the log notes the file's name and checks it.
    fn is_known(&mut self, found: &Found, now: Now) -> bool {
        let inode = found.stat.inode;
        let Some(slot) = self.known.owners.of(inode) else {
            return false;
        };
        let Some(log) = self.known.logs.get(&slot) else {
            return false;
        };
        if matches!(log.state, State::Missing(_) | State::Excluded) {
            // The file is found for the first time since a restart, or is no longer excluded.
            if !self.make_room(now) {
                self.take_own(slot, &found.path, None, now);
            } else if let Some(file) = self.open(&found.path, inode) {
                self.take_own(slot, &found.path, Some(file), now);
            }
            return true;
        }
        let Some(followed) = log.state.followed() else {
            return true;
        };
        let is_quiet = found.stat.is_as_written(&followed.stat) && !log.is_unseen();
        // The file may have a second name, such as a link that leads to the newest log.
        let path = &log.generation.path;
        if *path != found.path && !is_at(&self.disk, path, inode) {
            if followed.file().is_none() && inode.born_at == WallNs::ZERO {
                // Another file may have got the number, so the content must decide.
                self.release(slot, Event::Vanished, now);
                self.scans.note_renamed(inode);
                return false;
            }
            self.known.rename(slot, &found.path);
        }
        if is_quiet {
            // The search has just seen its size and time.
            self.note_poll(slot, now);
        } else {
            self.poll_file(slot, now);
        }
        self.settle(slot, now);
        true
    }

    /// Looks at files that no search has found: they were deleted, or have a name that no pattern matches. Returns
    /// whether there are any.
    fn poll_vanished(&mut self, inodes: &BTreeSet<Inode>, now: Now) -> bool {
        let vanished = self.known.logs.select(|_, log| {
            matches!(log.state, State::Followed(_)) && !inodes.contains(&log.generation.inode)
        });
        for slot in &vanished {
            self.locate_closed(*slot, now);
            self.check(*slot, now);
        }
        !vanished.is_empty()
    }

    /// Logs that have lost their file wait for another search.
    fn postpone_search(&mut self) {
        self.scans.request();
        for slot in self.known.logs.select(|_, log| log.state.is_searched()) {
            self.scans.note_incomplete();
            self.known.wait_for_search(slot, self.scans.count());
        }
    }

    /// Searches for logs that have lost their file in files whose names no pattern matches: rotation may
    /// have moved them, also into another directory.
    fn search_beside(&mut self, now: Now) {
        let mut dirs = BTreeMap::<PathBuf, (Vec<Neighbour>, BTreeSet<Slot>)>::new();
        for slot in self.known.logs.select(|_, log| log.may_be_beside()) {
            let Some(path) = self.known.logs.get(&slot).map(|log| &log.generation.path) else {
                continue;
            };
            if path.ancestors().any(|path| self.unread.contains_key(path)) {
                // The log may be in a directory that can be read later.
                self.known.wait_for_search(slot, self.scans.count());
                continue;
            }
            let list = || (self.disk.neighbours(path), BTreeSet::new());
            let (_, slots) = dirs.entry(dir_of(path)).or_insert_with(list);
            slots.insert(slot);
        }
        if dirs.is_empty() {
            return;
        }

        // The patterns are matched again after the listing. A file that matches by now is left to the next scan.
        let (named, _) = self.disk.find();
        let named: BTreeSet<PathBuf> = named.into_iter().map(|found| found.path).collect();
        let identifier = self.identifier(now);
        let mut neighbours_by_slot = BTreeMap::<Slot, Vec<&Neighbour>>::new();
        for (neighbours, slots) in dirs.values() {
            for neighbour in neighbours.iter().filter(|it| !named.contains(&it.path)) {
                for slot in identifier.lost_logs_like(neighbour).intersection(slots) {
                    neighbours_by_slot.entry(*slot).or_default().push(neighbour);
                }
            }
        }

        // Each file that is decompressed or compared in the background takes a descriptor.
        let mut comparisons_left = (self.disk.open_max() / 8).max(COMPARISONS_MIN);
        for (slot, neighbours) in neighbours_by_slot {
            if comparisons_left == 0 || !self.search_in(slot, &neighbours, now) {
                comparisons_left = comparisons_left.saturating_sub(1);
                self.scans.request();
                self.scans.note_incomplete();
                self.known.wait_for_search(slot, self.scans.count());
            }
        }
    }

    /// Continues a log in one of these files, if one has its content. Returns `false` if that is not known yet.
    fn search_in(&mut self, slot: Slot, neighbours: &[&Neighbour], now: Now) -> bool {
        // A file that cannot be opened would look like no match.
        if self.must_wait_for_descriptor(now) {
            return false;
        }
        match self.identifier(now).search_beside(slot, neighbours) {
            Beside::OwnFile(Candidate { path, file, .. }) => {
                self.take_own(slot, &path, Some(Arc::new(file)), now)
            }
            Beside::Copy(Candidate { path, file, .. }, evidence) => {
                self.take_copy(slot, &path, Arc::new(file), evidence, now)
            }
            Beside::NotYetKnown => return false,
            Beside::Nowhere => {}
        }
        true
    }
}

impl<F> Log<F> {
    /// Whether lines of this log may be in a file whose name no pattern matches.
    fn may_be_beside(&self) -> bool {
        match &self.state {
            State::Missing(ended) => ended.cause != Cause::Pinned && !self.is_uploading(),
            // The last lines may have been written after the last poll.
            State::Replaced(_) => !self.is_uploading(),
            State::Followed(_) | State::Deleted(..) | State::Excluded | State::Succeeded => false,
        }
    }
}
