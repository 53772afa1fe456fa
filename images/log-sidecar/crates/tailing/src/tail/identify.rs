//! Decides whether a file that belongs to no log is a new log, or a copy that rotation has made.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use timestamps::{WallMs, WallNs};
use tracing::debug;

use super::copies::{is_archived, is_snapshot};
use super::identity::Verdict;
use super::ignored::Ignored;
use super::incidents::Incident;
use super::indexed::List;
use super::log::{Followed, Log, State};
use super::lookup::Key;
use super::lookup_hash::read_lookup_bytes;
use super::names::{file_name, numbered_original};
use super::numbered::Originals;
use super::unidentified::UnidentifiedFile;
use super::{Now, Slot, Tail};
use crate::disk::{Disk, File, Found, Inode, WINDOW_BYTES, Window};
use crate::fingerprint::Fingerprint;
use crate::generation::{Generation, GenerationId, Phase, escaped};
use crate::period::Period;

/// The name by which users of log-sidecar select the log lines of this module.
const LOG_TARGET: &str = "log_sidecar::tail::strangers";

/// A file whose comparison with a log has not ended after this time is saved as a new log.
const COMPARISON_TIMEOUT: Duration = Duration::from_hours(1);

/// The log that a file belongs to.
#[derive(Debug)]
enum Identity {
    /// A new log.
    New,
    /// A new log, unless the next search finds its original.
    ProbablyNew,
    /// The file in which this log continues.
    Continues(Slot),
    /// A copy of the file of this log. Nothing of it is saved while the log has its file.
    CopyOf(Slot),
    /// The file is still empty, being decompressed, or being compared.
    Unknown,
}

impl<D: Disk> Tail<D> {
    /// Opens a file that belongs to no log and tries to identify it. `sequence` is its number in its stream, if
    /// it has one already.
    pub(super) fn add_unidentified(&mut self, found: Found, sequence: Option<u32>, now: Now) {
        let inode = found.stat.inode;
        if self.owners.is_owned(inode) || self.unidentified_files.contains_key(&inode) {
            return;
        }

        let unidentified = UnidentifiedFile::new(found, sequence, now);
        self.unidentified_files.insert(inode, unidentified);
        self.decide(inode, now);
    }

    /// Keeps an overwritten file for identification, which begins when all logs have been checked.
    pub(super) fn add_overwritten(&mut self, found: Found, file: Arc<D::File>, now: Now) {
        let stat = found.stat;
        let unidentified = UnidentifiedFile {
            file: Some(file),
            stat,
            ..UnidentifiedFile::new(found, None, now)
        };
        if !self.unidentified_files.contains_key(&stat.inode) {
            self.unidentified_files.insert(stat.inode, unidentified);
        }
    }

    /// Whether rotation may give the name of this file to a copy of a known log.
    pub(super) fn has_name_of_copy(&mut self, found: &Found, now: Now) -> bool {
        self.update_lists(now);
        let names = self.names_of_originals(found);
        self.logs.with_hashes(&names).next().is_some()
    }

    /// Checks the unidentified files that may have changed.
    pub(super) fn check_unidentified(&mut self, now: Now) {
        self.update_lists(now);
        let mut inodes = self.unidentified_files.due(List::Poll, now.monotonic);
        // An original must be known before its copies, which were found later.
        inodes.sort_by_cached_key(|inode| self.unidentified_files.get(inode).map(|it| it.found_at));
        for inode in inodes {
            self.decide(inode, now);
        }
    }

    /// Assigns a file to a new or an existing log, if enough is known about the file.
    pub(super) fn decide(&mut self, inode: Inode, now: Now) {
        if !self.reopen_unidentified(inode, now) {
            return;
        }
        self.update_lists(now);
        let Some(mut unidentified) = self.unidentified_files.remove(&inode) else {
            return;
        };
        let Some(file) = unidentified.file.clone() else {
            return;
        };
        let stat = match file.stat() {
            Ok(stat) => stat,
            Err(error) => {
                self.unread
                    .insert(unidentified.found.path, error.to_string());
                return;
            }
        };
        self.account_for_erased(&mut unidentified, &file, now);
        if stat.size != unidentified.stat.size {
            unidentified.since = now.monotonic;
            unidentified.is_proven_copy = false;
        }
        unidentified.stat = stat;
        unidentified.polled_at = now.monotonic;
        unidentified.confirm_wiped(&file);
        if stat.links == 0 && stat.size > 0 && unidentified.wiped_bytes.is_some() {
            // A program like `shred` has overwritten the file and deleted it.
            return;
        }

        let identity = match self.identify(&mut unidentified, &file, now) {
            Identity::New if !self.scans.is_current() => {
                // The file may be a copy of a log whose own file has just vanished. The next search will show that.
                self.scans.request();
                Identity::ProbablyNew
            }
            Identity::New if self.may_precede_original(&unidentified) => {
                self.scans.request();
                Identity::ProbablyNew
            }
            Identity::New if self.was_found_old(&unidentified, now) => {
                self.ignored.insert(inode, Ignored::Compared);
                return;
            }
            identity => identity,
        };
        if let Identity::CopyOf(slot) = identity
            && let Some(log) = self.logs.get(&slot)
            && !unidentified.is_proven_copy
        {
            let has_lost_file = log.state.is_searched();
            unidentified.is_proven_copy = has_lost_file || is_snapshot(&unidentified, log);
        }
        match identity {
            Identity::New => {
                self.prefer_unnumbered_name(&mut unidentified);
                let searched_stat = unidentified.found.stat;
                let slot = self.begin(unidentified.found, file, unidentified.sequence, now);
                // Files that are found after this one are compared with its first lines.
                self.poll_file(slot, now);
                self.await_search_if_changed(slot, &searched_stat);
            }
            Identity::Continues(slot) => {
                self.take_copy(slot, &unidentified.found.path, file, now);
            }
            // This deleted copy is not needed, but another copy may replace it, so the original log waits
            // longer.
            Identity::CopyOf(slot) if stat.links == 0 && self.is_in_original(&unidentified) => {
                let scans = self.scans.count();
                let original = self.logs.get_mut(&slot);
                if let Some(ended) = original.and_then(|log| log.state.ended_mut()) {
                    ended.since = now.monotonic;
                    ended.scans = scans;
                }
            }
            Identity::ProbablyNew if !stat.is_compressed => {
                let signature = file.window(stat.size.min(WINDOW_BYTES));
                unidentified.unclaimed_signature = signature.ok().flatten();
                self.unidentified_files.insert(inode, unidentified);
            }
            Identity::CopyOf(_) | Identity::ProbablyNew | Identity::Unknown => {
                self.unidentified_files.insert(inode, unidentified);
            }
        }
    }

    /// Whether a file may be a new copy with the inode number of an older file. Its original is then unknown until a
    /// whole search has run since it was opened.
    fn may_precede_original(&self, unidentified: &UnidentifiedFile<D::File>) -> bool {
        let is_recent = |scans| self.scans.since(scans) < 2;
        let name = file_name(&unidentified.found.path);
        unidentified.reappeared_at.is_some_and(is_recent)
            && numbered_original(name).next().is_some()
    }

    /// Whether a program may still write to an empty file that was deleted, or has a name that no pattern matches.
    pub(super) fn may_be_filled(&self, unidentified: &UnidentifiedFile<D::File>, now: Now) -> bool {
        let writers = unidentified.writers();
        self.may_get_lines(writers, &unidentified.stat, unidentified.since, now)
    }

    /// Whether the log of which this file is a copy has all its lines.
    fn is_in_original(&self, unidentified: &UnidentifiedFile<D::File>) -> bool {
        unidentified.copy_of.is_some_and(|(slot, size)| {
            let original = self.logs.get(&slot);
            size == unidentified.stat.size && original.is_some_and(|log| log.end() >= size)
        })
    }

    fn identify(
        &self,
        unidentified: &mut UnidentifiedFile<D::File>,
        file: &D::File,
        now: Now,
    ) -> Identity {
        let stat = unidentified.stat;
        if stat.unclear || stat.size == 0 || unidentified.is_being_wiped(now) {
            return Identity::Unknown;
        }
        if let Some(identity) = self.identify_copy(unidentified, now) {
            return identity;
        }

        let own_stream = Arc::clone(&unidentified.found.stream);
        let original_stream = self.stream_of_original(&unidentified.found, file);
        let other_stream = Some(original_stream).filter(|it| *it != own_stream);
        for stream in [own_stream].into_iter().chain(other_stream) {
            let path = &unidentified.found.path;
            let slots =
                self.related_logs(&stream, path, &stat, || read_lookup_bytes(file, stat.size));
            match self.identify_in(&stream, &slots, unidentified, file, now) {
                Identity::New => {}
                identity => return identity,
            }
        }
        match self.unnumbered_originals(unidentified, file, now) {
            Originals::None => Identity::New,
            Originals::NotYetRotated => Identity::ProbablyNew,
            Originals::Rotated(stream, slots) => self.identify_in(
                &stream,
                &slots.into_iter().collect(),
                unidentified,
                file,
                now,
            ),
        }
    }

    /// Compares a file with some logs of one stream.
    fn identify_in(
        &self,
        stream: &Arc<str>,
        related_slots: &BTreeSet<Slot>,
        unidentified: &mut UnidentifiedFile<D::File>,
        file: &D::File,
        now: Now,
    ) -> Identity {
        let stat = unidentified.stat;
        let mut is_comparing = false;
        let mut slot_with_same_signature = None;
        let path = &unidentified.found.path;
        for slot in related_slots {
            let Some(log) = self.logs.get(slot) else {
                continue;
            };
            let has_lost_file = matches!(log.state, State::Missing(_) | State::Replaced(_));
            if !has_lost_file || log.stream() != stream {
                continue;
            }
            if log.is_barely_known() {
                let signature = log.generation.signature;
                let may_continue = log.is_own_file(&stat)
                    || slot_with_same_signature.is_none() && log.may_have_moved_to(path, &stat);
                if may_continue && signature.end > 0 && signature.is_in(file).unwrap_or(false) {
                    slot_with_same_signature = Some(*slot);
                }
                continue;
            }
            match log.continues_in(&unidentified.found.path, file, &stat) {
                Verdict::Yes if log.is_known_by_signature(stat.size) => {
                    slot_with_same_signature = Some(*slot)
                }
                Verdict::Yes if self.may_find_own_file(log, &unidentified.found) => {
                    is_comparing = true
                }
                Verdict::Yes => return Identity::Continues(*slot),
                Verdict::Later => {
                    is_comparing = true;
                    if log.is_busy() || log.unsaved() > 0 {
                        // The timeout must not turn an outage of the store into duplicates.
                        unidentified.since = now.monotonic;
                    }
                }
                Verdict::AfterUpload => {
                    unidentified.copy_of = Some((*slot, stat.size));
                    unidentified.is_proven_copy = true;
                    return Identity::Unknown;
                }
                Verdict::No => {}
            }
        }
        let may_wait = now.monotonic < unidentified.since + COMPARISON_TIMEOUT;
        if is_comparing && may_wait {
            return Identity::Unknown;
        }

        match self.original_of(stream, unidentified, file, related_slots, now) {
            Identity::CopyOf(original) => {
                unidentified.copy_of = Some((original, stat.size));
                return Identity::CopyOf(original);
            }
            Identity::ProbablyNew if may_wait && slot_with_same_signature.is_none() => {
                return Identity::ProbablyNew;
            }
            Identity::ProbablyNew | Identity::Unknown if may_wait => return Identity::Unknown,
            _ => {}
        }
        // A log that matches only by its first bytes has nothing saved, so the whole file is saved either way.
        slot_with_same_signature.map_or(Identity::New, Identity::Continues)
    }

    /// Whether a copy must wait, because a file with the missing log's inode number is still unidentified. If the copy
    /// took over first, that file would be saved again. A copy at the log's path never waits, because restoring a volume
    /// keeps paths and changes inode numbers.
    fn may_find_own_file(&self, log: &Log<D::File>, copy: &Found) -> bool {
        let is_undecided = |own: &UnidentifiedFile<D::File>| {
            // The copy may hold the descriptor for which the other file waits.
            own.unsaved() > 0 && !own.stat.is_compressed && own.ticket.is_none()
        };
        let own = self.unidentified_files.get(&log.generation.inode);
        matches!(log.state, State::Missing(_))
            && copy.path != log.generation.path
            && (own.is_some_and(is_undecided) || self.scans.will_check(log.generation.inode))
    }

    /// Withdraws what an upload that never arrived has proved about the copies of a missing log. The log may now
    /// continue in a file with other lines after the saved ones.
    pub(super) fn compare_copies_again(&mut self, slot: Slot, now: Now) {
        self.update_lists(now);
        let saved = match self.logs.get(&slot) {
            Some(log) if matches!(log.state, State::Missing(_)) => log.generation.saved,
            _ => return,
        };
        let copies = self
            .unidentified_files
            .with_hash(Key::CopyOf(slot).hashed());
        for inode in copies.collect::<Vec<_>>() {
            if let Some(copy) = self.unidentified_files.get_mut(&inode)
                && let Some((original, size)) = copy.copy_of
                && original == slot
                && size > saved
            {
                copy.copy_of = None;
                copy.is_proven_copy = false;
            }
        }
    }

    /// Decides about a file that was found to be a copy before.
    fn identify_copy(
        &self,
        unidentified: &mut UnidentifiedFile<D::File>,
        now: Now,
    ) -> Option<Identity> {
        let (slot, size) = unidentified.copy_of?;
        let log = self.logs.get(&slot)?;
        if size != unidentified.stat.size {
            return None;
        }
        if !unidentified.is_proven_copy && !self.may_be_left_out(unidentified, log, now) {
            unidentified.copy_of = None;
            return None;
        }

        let is_replaced = match &log.state {
            State::Followed(_) => false,
            // A program that has the deleted file open may still write to it.
            State::Deleted(..) => {
                self.is_quiet_for_long(log, now) && !self.must_hold(log, true, now)
            }
            State::Missing(_) | State::Replaced(_) => {
                !self.may_find_own_file(log, &unidentified.found)
            }
            State::Excluded | State::Succeeded => return None,
        };
        if !is_replaced || self.may_have_longer_copy(slot, log, size) {
            return Some(Identity::CopyOf(slot));
        }

        Some(match log.continues_in_copy(size) {
            Verdict::Yes => Identity::Continues(slot),
            _ => Identity::Unknown,
        })
    }

    /// Whether another open file may have more than `size` bytes of a deleted log. That file would be saved again if a
    /// shorter copy took over.
    fn may_have_longer_copy(&self, slot: Slot, log: &Log<D::File>, size: u64) -> bool {
        let may_be_longer = |other: &UnidentifiedFile<D::File>| {
            other.file.is_some() && (other.stat.unclear || other.stat.size > size)
        };
        matches!(log.state, State::Deleted(..))
            && size < log.end()
            && [Key::CopyOf(slot), Key::Unsaved(log.stream())]
                .iter()
                .any(|key| self.unidentified_with(key).any(may_be_longer))
    }

    /// Searches for the log of which this file is a copy, while the log's own file can still be read.
    fn original_of(
        &self,
        stream: &Arc<str>,
        unidentified: &UnidentifiedFile<D::File>,
        file: &D::File,
        related_slots: &BTreeSet<Slot>,
        now: Now,
    ) -> Identity {
        let UnidentifiedFile { found, stat, .. } = unidentified;
        let Ok(Some(edge)) = file.window(stat.size) else {
            return Identity::Unknown;
        };

        let mut is_comparing = false;
        for slot in related_slots {
            let Some(log) = self.logs.get(slot) else {
                continue;
            };
            let generation = &log.generation;
            let Some(followed) = log.state.followed() else {
                continue;
            };
            // Names are compared first, because windows are read from the disk.
            let is_related = log.stream() == stream
                && (log.may_be_copied_to(&found.path, stat) || is_archived(stat, log));
            if !is_related || !self.may_be_left_out(unidentified, log, now) {
                continue;
            }
            // The log may have grown since it was copied.
            let begins_alike = stat.size < generation.signature.end
                || generation.signature.is_in(file).unwrap_or(false);
            if !begins_alike {
                continue;
            }
            let Some(log_file) = self.borrow_file(log) else {
                // The closed file was moved or deleted. The next search will show that.
                let has_signature = generation.signature.end <= stat.size;
                return if has_signature {
                    Identity::Unknown
                } else {
                    Identity::ProbablyNew
                };
            };
            let log_file = log_file.as_ref();
            if edge.is_in(log_file).unwrap_or(false) {
                match self.has_content_of(*slot, file, stat.size) {
                    Verdict::Yes => return Identity::CopyOf(*slot),
                    Verdict::No => {}
                    Verdict::Later | Verdict::AfterUpload => is_comparing = true,
                }
                continue;
            }
            if !followed.edge.is_in(log_file).unwrap_or(false) {
                // The original may have been emptied just now. The next check will show that.
                return Identity::Unknown;
            }
        }
        if is_comparing {
            Identity::Unknown
        } else {
            Identity::New
        }
    }

    /// Whether a log has everything that a copy of this size has.
    pub(super) fn has_content_of(&self, slot: Slot, copy: &D::File, size: u64) -> Verdict {
        let Some(log) = self.logs.get(&slot) else {
            return Verdict::No;
        };
        let log_content = match (log.content_at(size), log.state.followed()) {
            (Some(content), _) => Some(content),
            (None, Some(_)) => match self.borrow_file(log).map(|file| file.fingerprint(size)) {
                None | Some(Ok(None)) => return Verdict::Later,
                Some(Ok(Some(result))) => result.fingerprint,
                Some(Err(_)) => None,
            },
            (None, None) => None,
        };
        let copy = match copy.fingerprint(size) {
            Ok(None) => return Verdict::Later,
            Ok(Some(result)) => result.fingerprint,
            Err(_) => None,
        };
        match log_content.zip(copy) {
            Some((log_content, copy)) if log_content.is_same(&copy) => Verdict::Yes,
            _ => Verdict::No,
        }
    }

    /// Whether a file has the first kilobyte of a known log, or is shorter and has nothing else.
    fn begins_like_known_log(&self, found: &Found, file: &D::File) -> bool {
        let Ok(stat) = file.stat() else { return false };
        let first_bytes = read_lookup_bytes(file, stat.size).unwrap_or_default();
        let begins_alike = |log: &Log<D::File>| {
            let signature = log.generation.signature;
            if log.end() == 0 && !log.is_busy() {
                return false;
            }
            if signature.end <= stat.size {
                return signature.end > 0 && signature.is_in(file).unwrap_or(false);
            }
            match log.source().window(stat.size) {
                Ok(Some(window)) => window.is_in(file).unwrap_or(false),
                _ => (log.lookup_hash.is_in(&first_bytes))
                    .unwrap_or_else(|| log.may_be_copied_to(&found.path, &stat)),
            }
        };

        let known_bytes = || Ok(first_bytes.clone());
        let mut slots = self.related_logs(&found.stream, &found.path, &stat, known_bytes);
        slots.extend(self.logs_that_begin_with(&found.stream, &first_bytes));
        let logs = slots.iter().filter_map(|slot| self.logs.get(slot));
        stat.size > 0
            && logs
                .filter(|log| *log.stream() == found.stream)
                .any(begins_alike)
    }

    /// Saves a file from its first byte, and counts it if that may repeat lines. `sequence` is the file's number in its
    /// stream, if it has one already.
    pub(super) fn begin(
        &mut self,
        found: Found,
        file: Arc<D::File>,
        sequence: Option<u32>,
        now: Now,
    ) -> Slot {
        let inode = found.stat.inode;
        let sequence = sequence.unwrap_or_else(|| self.sequences.next(&found.stream));
        let sequence = self.order_before_original(&found, sequence, now);
        self.update_lists(now);
        if self.begins_like_known_log(&found, &file) || self.repeats.is_in(file.as_ref()) {
            self.incidents
                .report_of(Incident::SavedAgain, inode, &found.path);
        }

        let written_at: WallMs = found.stat.modified_at.convert();
        let generation = self.first_generation(found, sequence, now);
        self.follow_new(generation, file, written_at, now)
    }

    /// Adds a log that begins with the first byte of this file, whose last write was at `written_at`.
    pub(super) fn follow_new(
        &mut self,
        generation: Generation,
        file: Arc<D::File>,
        written_at: WallMs,
        now: Now,
    ) -> Slot {
        let inode = generation.inode;
        debug!(
            target: LOG_TARGET,
            path = %generation.path.display(),
            folder = generation.dir(),
            "found a new log"
        );
        let state = State::Followed(Followed::new(Some(file), 0, Window::nothing()));
        let slot = self.add(generation, state, now);
        if let Some(followed) = self
            .logs
            .get_mut(&slot)
            .and_then(|log| log.state.followed_mut())
        {
            // Lines that were written long ago are due at once.
            let age = now.wall.since(written_at);
            followed.polled_at = now.monotonic - age.min(self.policy.age);
        }
        self.owners.claim(inode, slot);
        self.write(slot);
        slot
    }

    /// The record of a log that begins with the first byte of this file.
    pub(super) fn first_generation(&mut self, found: Found, sequence: u32, now: Now) -> Generation {
        let inode = found.stat.inode;
        let Period { day, hour } = Period::at(now.wall);
        let mut generation = Generation {
            id: GenerationId {
                file: inode.number,
                born_at: inode.born_at,
                round: 0,
            },
            sequence,
            follows: None,
            replaces: None,
            name: escaped(file_name(&found.path)).into(),
            stream: found.stream,
            place: found.dir,
            inode,
            path: found.path,
            day,
            hour,
            start: 0,
            saved: 0,
            seen: 0,
            signature: Window::nothing(),
            tail: Window::nothing(),
            content: Some(Fingerprint::default()),
            modified_at: WallNs::ZERO,
            closed_at: None,
            objects: 0,
            stored: 0,
            chain: Default::default(),
            timeline: None,
            intent: None,
            gaps: Vec::new(),
            phase: Phase::Open,
        };
        generation.id.round = self.next_round(&generation, now);
        generation
    }
}
