//! Searches for files, and recognises those that are already followed under other names.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use timestamps::{WallMs, WallNs};
use tracing::debug;

use super::copies::may_be_archive_of;
use super::identity::Verdict;
use super::incidents::Incident;
use super::indexed::List;
use super::log::{Event, Followed, Log, State};
use super::lookup::LOST_LOGS;
use super::lookup_hash::read_lookup_bytes;
use super::names::{dir_of, file_name};
use super::{Now, Slot, Tail};
use crate::disk::{Disk, File, Found, Inode, Neighbour, Stat, Window, has_compressed_extension};
use crate::generation::Cause;

/// The name by which users of log-sidecar select the log lines of this module.
const LOG_TARGET: &str = "log_sidecar::tail::scan";

/// A file that was written within this time may be a copy whose original is still written to.
const FRESH_FOR: Duration = Duration::from_secs(10);
/// Number of logs that may be compared with neighbouring files at the same time, however few descriptors there are.
const COMPARISONS_MIN: usize = 4;

/// A file beside a log, whose name no pattern matches.
struct Candidate<F> {
    path: PathBuf,
    stat: Stat,
    file: F,
}

impl<D: Disk> Tail<D> {
    /// Searches for files. Known files are looked at first, so that it is known which logs have lost theirs.
    pub fn scan(&mut self, now: Now) {
        self.poll_due(now);
        self.scans.begin();
        self.repeats.begin_scan();
        for slot in self.logs.all(List::AwaitsSearch) {
            if let Some(log) = self.logs.get_mut(&slot) {
                log.upload.awaits_search = false;
            }
        }
        let (mut found, unread) = self.disk.find();
        self.unread = unread.into_iter().collect();
        // Oldest files first, and an original before its copy, which is younger.
        found.sort_by_cached_key(|found| (found.stat.modified_at, found.stat.inode.born_at));
        let inodes: BTreeSet<Inode> = found.iter().map(|found| found.stat.inode).collect();
        self.forget_archived(&found, &inodes);
        // At the start all files are new, and a list that grows would take twice the memory.
        let mut new_files =
            Vec::with_capacity(found.len().saturating_sub(self.owners.file_count()));
        let mut old_files = Vec::new();
        for found in found {
            if self.is_known(&found, now) {
                continue;
            }
            self.forget_if_reused(&found);
            let is_old = self.is_old(&found.stat, now.wall);
            if is_old && !self.unidentified_files.contains_key(&found.stat.inode) {
                old_files.push(found);
                continue;
            }
            // Files have their places in the order in which they were written, however long it takes to know
            // what is in them.
            let unidentified = self.unidentified_files.get(&found.stat.inode);
            // A second name in another stream is considered when the log begins; see `numbered`.
            if unidentified.is_some_and(|it| {
                it.found.stream != found.stream
                    && it.found.path != found.path
                    && self.is_at(&it.found.path, found.stat.inode)
            }) {
                continue;
            }
            let mut sequence = unidentified.and_then(|it| it.sequence);
            if sequence.is_none() && found.stat.size > 0 {
                // A compressed copy takes a while to identify, and its original may be uploaded meanwhile.
                let next = self.sequences.next(&found.stream);
                sequence = Some(self.order_before_original(&found, next, now));
            }
            if let Some(unidentified) = self.unidentified_files.get_mut(&found.stat.inode) {
                if std::mem::take(&mut unidentified.awaits_match) {
                    unidentified.found.stream = found.stream;
                    unidentified.found.dir = found.dir;
                }
                // Rotation may have renamed it again.
                unidentified.found.path = found.path;
                unidentified.found.stat = found.stat;
                unidentified.sequence = sequence;
            } else {
                new_files.push((found, sequence));
            }
        }
        // The original of a copy may still be written to, and then it has the later time. It must be known first,
        // so that the copy is recognised. Rotation makes names longer.
        new_files.sort_by_cached_key(|(found, _)| {
            let name = file_name(&found.path);
            let written_at: WallMs = found.stat.modified_at.convert();
            let is_fresh = written_at + FRESH_FOR > now.wall;
            is_fresh.then(|| (has_compressed_extension(name), name.len()))
        });
        self.leave_excluded(now);
        let has_unnamed_files = self.poll_vanished(&inodes, now);
        self.poll_unseen(now);
        self.forget_vanished_files(&inodes, now);
        let earlier_request = self.scans.begin_identifying();
        self.ignore(old_files, now);
        self.check_unidentified(now);
        for (found, sequence) in new_files {
            self.scans.note_checked(found.stat.inode);
            self.add_unidentified(found, sequence, now);
        }
        let are_moving = self.scans.end_identifying(earlier_request);
        match are_moving {
            // Files that have got another name just now are found by the next search.
            true => self.postpone_search(),
            false => self.search_beside(now),
        }
        self.poll_unseen(now);
        self.mark_rotated(has_unnamed_files, now);
        for path in self.disk.take_missed() {
            self.incidents.report(Incident::Missed, &path);
        }
        self.plan_uploads(now);
        if !self.scans.has_finished_one() {
            // No upload is due before the first search.
            self.outdate_lists();
        }
        self.scans.finish();
    }

    /// Forgets the files that rotation has compressed between a search and their opening. Their lines are not lost.
    fn forget_archived(&mut self, found: &[Found], inodes: &BTreeSet<Inode>) {
        let archived = self.unidentified_files.select(|inode, file| {
            let was_never_opened =
                file.file.is_none() && file.ticket.is_none() && file.stat.inode != *inode;
            was_never_opened
                && !inodes.contains(inode)
                && found
                    .iter()
                    .any(|other| may_be_archive_of(&file.found, other))
        });
        for inode in archived {
            self.unidentified_files.remove(&inode);
        }
    }

    /// Forgets a closed unidentified file whose number may belong to another file by now.
    fn forget_if_reused(&mut self, found: &Found) {
        let inode = found.stat.inode;
        if let Some(unidentified) = self.unidentified_files.get(&inode)
            && unidentified.file.is_none()
            && inode.born_at == WallNs::ZERO
            && unidentified.found.path != found.path
        {
            self.unidentified_files.remove(&inode);
        }
    }

    /// Forgets the empty and the wiped files that no search has found. A deleted file with content may be all that is
    /// left of a log.
    fn forget_vanished_files(&mut self, inodes: &BTreeSet<Inode>, now: Now) {
        let is_vanished = |inode: &Inode, _: &_| !inodes.contains(inode);
        for inode in self.unidentified_files.select(is_vanished) {
            if self
                .unidentified_files
                .get(&inode)
                .is_some_and(|it| it.awaits_match)
            {
                self.unidentified_files.remove(&inode);
                continue;
            }
            self.locate_closed_unidentified(inode);
            if let Some(unidentified) = self.unidentified_files.get(&inode)
                && !unidentified.has_content()
                && !self.may_be_filled(unidentified, now)
                && !unidentified.has_grown()
            {
                self.unidentified_files.remove(&inode);
            }
        }
    }

    /// Whether a file belongs to a log that is followed. Notes its name.
    fn is_known(&mut self, found: &Found, now: Now) -> bool {
        let inode = found.stat.inode;
        let Some(slot) = self.owners.of(inode) else {
            return false;
        };
        let Some(log) = self.logs.get(&slot) else {
            return false;
        };
        if matches!(log.state, State::Missing(_) | State::Excluded) {
            // The file was not looked at since the start.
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
        if *path != found.path && !self.is_at(path, inode) {
            if followed.file().is_none() && inode.born_at == WallNs::ZERO {
                // Another file may have got the number, so the content must decide.
                self.release(slot, Event::Vanished, now);
                self.scans.note_renamed(inode);
                return false;
            }
            if let Some(log) = self.logs.get_mut(&slot) {
                log.generation.path.clone_from(&found.path);
            }
            self.write(slot);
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

    /// Stops following the files that the configuration excludes. The store keeps what was saved of them.
    fn leave_excluded(&mut self, now: Now) {
        let is_excluded = |_: &Slot, log: &Log<_>| self.disk.is_excluded(&log.generation.path);
        for slot in self.logs.select(is_excluded) {
            self.leave_if_excluded(slot, now);
        }
    }

    /// Stops following a file if the configuration excludes it. An upload that is on its way is finished first.
    pub(super) fn leave_if_excluded(&mut self, slot: Slot, now: Now) {
        let Some(log) = self.logs.get_mut(&slot) else {
            return;
        };
        let may_leave = matches!(log.state, State::Missing(_) | State::Followed(_));
        if log.is_busy() || !may_leave || !self.disk.is_excluded(&log.generation.path) {
            return;
        }

        log.recent = None;
        log.due_since = None;
        log.apply(Event::Excluded, now.monotonic, self.scans.count());
        // Unsaved lines of an excluded file do not count as lost if the file is deleted.
        log.generation.seen = log.generation.saved;
        self.write(slot);
    }

    /// Looks at files that no search has found: they were deleted, or have a name that no pattern matches. Returns
    /// whether there are any.
    fn poll_vanished(&mut self, inodes: &BTreeSet<Inode>, now: Now) -> bool {
        let vanished = self.logs.select(|_, log| {
            matches!(log.state, State::Followed(_)) && !inodes.contains(&log.generation.inode)
        });
        for slot in &vanished {
            self.locate_closed(*slot, now);
            self.poll_file(*slot, now);
            self.settle(*slot, now);
        }
        !vanished.is_empty()
    }

    /// Logs that have lost their file wait for another search.
    fn postpone_search(&mut self) {
        self.scans.request();
        for slot in self.logs.select(|_, log| log.state.is_searched()) {
            self.scans.note_incomplete();
            self.wait_for_search(slot);
        }
    }

    fn wait_for_search(&mut self, slot: Slot) {
        if let Some(log) = self.logs.get_mut(&slot) {
            log.wait_for_search(self.scans.count());
        }
    }

    /// Searches for logs that have lost their file in files whose names no pattern matches: rotation may
    /// have moved them, also into another directory.
    fn search_beside(&mut self, now: Now) {
        let mut dirs = BTreeMap::<PathBuf, (Vec<Neighbour>, BTreeSet<Slot>)>::new();
        for slot in self.logs.select(|_, log| log.may_be_beside()) {
            let Some(path) = self.logs.get(&slot).map(|log| &log.generation.path) else {
                continue;
            };
            if path.ancestors().any(|path| self.unread.contains_key(path)) {
                // The log may be in a directory that can be read later.
                self.wait_for_search(slot);
                continue;
            }
            let list = || (self.disk.neighbours(path), BTreeSet::new());
            let (_, slots) = dirs.entry(dir_of(path)).or_insert_with(list);
            slots.insert(slot);
        }
        if dirs.is_empty() {
            return;
        }

        // This search comes last: a file that has just got a name that matches is an unidentified file as soon as it is
        // found.
        let (named, _) = self.disk.find();
        let named: BTreeSet<PathBuf> = named.into_iter().map(|found| found.path).collect();
        self.update_lists(now);
        let mut neighbours_by_slot = BTreeMap::<Slot, Vec<&Neighbour>>::new();
        for (neighbours, slots) in dirs.values() {
            for neighbour in neighbours.iter().filter(|it| !named.contains(&it.path)) {
                for slot in self.lost_logs_like(neighbour).intersection(slots) {
                    neighbours_by_slot.entry(*slot).or_default().push(neighbour);
                }
            }
        }

        // Each file that is decompressed or compared in the background takes a descriptor.
        let mut comparisons_left = (self.disk.open_max() / 8).max(COMPARISONS_MIN);
        for (slot, neighbours) in neighbours_by_slot {
            if comparisons_left == 0 || self.search_in(slot, &neighbours, now) == Verdict::Later {
                comparisons_left = comparisons_left.saturating_sub(1);
                self.scans.request();
                self.scans.note_incomplete();
                self.wait_for_search(slot);
            }
        }
    }

    /// The slots of the logs that have lost their file, and may continue in this one.
    fn lost_logs_like(&self, neighbour: &Neighbour) -> BTreeSet<Slot> {
        let Neighbour { path, number } = neighbour;
        let stat = Stat {
            inode: Inode {
                number: *number,
                ..Inode::default()
            },
            links: 1,
            is_compressed: has_compressed_extension(file_name(path)),
            ..Stat::default()
        };
        let first_bytes = || read_lookup_bytes(&self.disk.open(path)?, u64::MAX);
        self.related_logs(LOST_LOGS, path, &stat, first_bytes)
    }

    /// Searches for a log in these files. Returns whether it continues in one of them.
    fn search_in(&mut self, slot: Slot, neighbours: &[&Neighbour], now: Now) -> Verdict {
        // A file that cannot be opened would look like no match. Unidentified files may hold all descriptors while they
        // wait for this log, so only open logs are waited for.
        if !self.make_room(now) && self.logs.count(List::Open) > 0 {
            return Verdict::Later;
        }
        let mut best: Option<Candidate<D::File>> = None;
        let mut is_comparing = false;
        for neighbour in neighbours {
            let Some(log) = self.logs.get(&slot) else {
                return Verdict::No;
            };
            let Some(candidate) = self.candidate(slot, log, neighbour) else {
                continue;
            };
            let is_missing = matches!(log.state, State::Missing(_));
            let is_own = candidate.stat.inode == log.generation.inode;
            if is_missing && is_own && candidate.stat.inode.born_at > WallNs::ZERO {
                self.take_own(slot, &candidate.path, Some(Arc::new(candidate.file)), now);
                return Verdict::Yes;
            }
            if candidate.stat.unclear {
                is_comparing = true;
                continue;
            }
            let mut verdict = log.continues_in(&candidate.path, &candidate.file, &candidate.stat);
            if verdict == Verdict::Yes && log.is_known_by_signature(candidate.stat.size) {
                verdict = self.is_free_copy(slot, &candidate);
            }
            match verdict {
                Verdict::No => {}
                Verdict::Later | Verdict::AfterUpload => is_comparing = true,
                // If there are several copies, the longest has the last lines.
                Verdict::Yes => {
                    let is_longer = |best: &Candidate<_>| best.stat.size < candidate.stat.size;
                    if best.as_ref().is_none_or(is_longer) {
                        best = Some(candidate);
                    }
                }
            }
        }
        if is_comparing {
            return Verdict::Later;
        }
        let Some(Candidate { path, file, .. }) = best else {
            return Verdict::No;
        };
        self.take_copy(slot, &path, Arc::new(file), now);
        Verdict::Yes
    }

    /// Whether no other log has the content of this file. Many files may begin with the same lines.
    fn is_free_copy(&self, slot: Slot, candidate: &Candidate<D::File>) -> Verdict {
        let Candidate { path, stat, file } = candidate;
        let Some(stream) = self.logs.get(&slot).map(Log::stream) else {
            return Verdict::No;
        };
        for other in &self.related_logs(stream, path, stat, || read_lookup_bytes(file, stat.size)) {
            let Some(log) = self.logs.get(other) else {
                continue;
            };
            let may_be_copied =
                *other != slot && log.stream() == stream && log.may_be_copied_to(path, stat);
            if !may_be_copied {
                continue;
            }
            match self.has_content_of(*other, file, stat.size) {
                Verdict::Yes => return Verdict::No,
                Verdict::Later | Verdict::AfterUpload => return Verdict::Later,
                Verdict::No => {}
            }
        }
        Verdict::Yes
    }

    /// Opens a file beside a log, if it may have the log's content and belongs to no other.
    fn candidate(
        &self,
        slot: Slot,
        log: &Log<D::File>,
        neighbour: &Neighbour,
    ) -> Option<Candidate<D::File>> {
        let Neighbour { path, number } = neighbour;
        let is_own = *number == log.generation.inode.number;
        if !is_own && !log.may_be_beside_as(path) {
            return None;
        }
        let file = self.disk.open(path).ok()?;
        let stat = file.stat().ok()?;
        let owner = self.owners.of(stat.inode);
        let is_free = owner.is_none_or(|owner| owner == slot);
        let is_decided_elsewhere = self.unidentified_files.contains_key(&stat.inode);
        (is_free && !is_decided_elsewhere).then(|| Candidate {
            path: path.clone(),
            stat,
            file,
        })
    }

    /// Continues a log in its own file, which was found again after a restart. The first poll shows whether
    /// the file still has the log's content, and opens the file if none is given.
    pub(super) fn take_own(
        &mut self,
        slot: Slot,
        path: &Path,
        file: Option<Arc<D::File>>,
        now: Now,
    ) {
        let Some(log) = self.logs.get_mut(&slot) else {
            return;
        };
        let generation = &mut log.generation;
        // A copy may lack lines that were saved.
        let known_end = generation
            .content
            .as_ref()
            .map(|content| content.end)
            .unwrap_or(generation.saved)
            .min(generation.saved);
        let is_renamed = generation.path != path;
        generation.path = path.to_owned();
        let edge = match generation.tail.end == known_end {
            true => generation.tail,
            false => Window::nothing(),
        };
        let followed = Followed::new(file, known_end, edge);
        log.apply(Event::Found(followed), now.monotonic, self.scans.count());
        if is_renamed {
            self.write(slot);
        }
        self.poll_file(slot, now);
    }

    /// Continues a log in a copy, which has all that was saved, or all of it but the last lines.
    pub(super) fn take_copy(&mut self, slot: Slot, path: &Path, file: Arc<D::File>, now: Now) {
        let Ok(stat) = file.stat() else { return };
        self.report_unknown_writers(slot);
        self.disown(slot);
        let Some(log) = self.logs.get_mut(&slot) else {
            return;
        };
        let known_end = stat.size.min(log.generation.saved);
        let content = log.content_at(known_end).or_else(|| {
            file.fingerprint(known_end)
                .ok()
                .flatten()
                .and_then(|it| it.fingerprint)
        });
        let edge = file
            .window(known_end)
            .ok()
            .flatten()
            .unwrap_or_else(Window::nothing);
        let generation = &mut log.generation;
        if known_end < generation.saved {
            generation.content = content;
            generation.tail = edge;
            if generation.signature.end > known_end {
                generation.signature = edge;
            }
        }
        generation.inode = stat.inode;
        generation.path = path.to_owned();
        generation.modified_at = stat.modified_at;
        generation.resume_content(file.as_ref());
        debug!(
            target: LOG_TARGET,
            path = %path.display(),
            folder = generation.dir(),
            from = generation.saved,
            "found a known log under a new name"
        );
        log.recent = None;
        let followed = Followed::new(Some(file), known_end, edge);
        log.apply(Event::Found(followed), now.monotonic, self.scans.count());
        self.unidentified_files.remove(&stat.inode);
        self.owners.claim(stat.inode, slot);
        self.write(slot);
        self.poll_file(slot, now);
    }
}

// === impl Log ===

impl<F: File> Log<F> {
    /// Whether lines of this log may be in a file whose name no pattern matches.
    fn may_be_beside(&self) -> bool {
        match &self.state {
            State::Missing(ended) => ended.cause != Cause::Pinned && !self.is_uploading(),
            // The last lines may have been written after the last poll.
            State::Replaced(_) => !self.is_uploading(),
            State::Followed(_) | State::Deleted(..) | State::Excluded | State::Succeeded => false,
        }
    }

    /// Whether a copy of this log may have such a name.
    pub(super) fn may_be_beside_as(&self, path: &Path) -> bool {
        let name = file_name(path);
        let stat = Stat {
            is_compressed: has_compressed_extension(name),
            ..Stat::default()
        };
        self.may_be_copied_to(path, &stat)
    }
}
