//! Decides whether a file that belongs to no log is a new log, or a copy that rotation has made.

use std::collections::BTreeSet;
use std::sync::Arc;

use tracing::debug;

use super::copies::is_snapshot;
use super::identity::{Answer, file_name, is_copy_name};
use super::indexed::List;
use super::log::{Followed, State};
use super::lookup::{Key, read_opening};
use super::{Now, Tail, day, hour, is_random};
use crate::disk::{Disk, File, Found, Inode, Stat, WINDOW_BYTES, Window, Writers};
use crate::generation::{Generation, GenerationId, Phase, escaped};
use crate::prefix::Prefix;

/// The name by which users of log-sidecar select the log lines of this module.
const LOG_TARGET: &str = "log_sidecar::tail::strangers";

/// Time within which a program like `shred` is expected to overwrite a file and delete it.
const WIPED_MS: u64 = 5_000;

/// A file that belongs to no log yet.
pub(super) struct UnidentifiedFile<F> {
    pub(super) found: Found,
    /// `None` while the file is closed for lack of descriptors.
    pub(super) file: Option<Arc<F>>,
    /// The file's sequence number in its stream, if the file existed at startup.
    pub(super) sequence: Option<u32>,
    /// Size and times of the file at the last check.
    pub(super) stat: Stat,
    /// Since when the file has had its current size.
    pub(super) since_ms: u64,
    pub(super) looked_ms: u64,
    /// The slot of the log that contains all of this file, and the file size at which that was verified.
    pub(super) copy_of: Option<(usize, u64)>,
    /// Whether more than its bytes shows that the file is a copy; see `copies`.
    is_proven_copy: bool,
}

/// The log that a file belongs to.
#[derive(Debug)]
enum Identity {
    /// A new log.
    New,
    /// The file in which this log continues.
    Continues(usize),
    /// A copy of the file of this log. Nothing of it is saved while the log has its file.
    CopyOf(usize),
    /// The file is still empty, being decompressed, or being compared.
    Unknown,
}

impl<D: Disk> Tail<D> {
    /// Opens a file that belongs to no log and tries to identify it. `sequence` is its number in its stream, if
    /// it has one already.
    pub(super) fn add_unidentified(&mut self, found: Found, sequence: Option<u32>, now: Now) {
        let inode = found.stat.inode;
        if self.owners.contains_key(&inode) || self.unidentified_files.contains_key(&inode) {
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

    /// Checks the unassigned files that may have changed.
    pub(super) fn check_unidentified(&mut self, now: Now) {
        self.update_lists(now);
        for inode in self.unidentified_files.up_to(List::Look, now.ms) {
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
        if stat.size != unidentified.stat.size {
            unidentified.since_ms = now.ms;
            unidentified.is_proven_copy = false;
        }
        unidentified.stat = stat;
        unidentified.looked_ms = now.ms;
        if stat.links == 0 && stat.size > 0 && is_random(file.as_ref()) {
            // A program like `shred` has overwritten the file and deleted it.
            return;
        }

        let identity = match self.identify(&mut unidentified, &file, now) {
            Identity::New if !self.is_current => {
                // The file may be a copy of a log whose own file has just vanished. The next search tells.
                self.rescan = true;
                Identity::Unknown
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
        let packed_copy = match identity {
            Identity::New if stat.links == 0 => self.has_packed_copy(&unidentified, &file),
            _ => Answer::No,
        };
        match identity {
            // The file may have been packed before its log was known, and the packed copy is a log by now.
            Identity::New if stat.links == 0 && packed_copy != Answer::No => {
                if packed_copy == Answer::Later {
                    self.unidentified_files.insert(inode, unidentified);
                }
            }
            Identity::New => {
                let searched_stat = unidentified.found.stat;
                let slot = self.begin(unidentified.found, file, unidentified.sequence, now);
                // Files that are found after this one are compared with its first lines.
                self.look_at(slot, now);
                self.await_search_if_changed(slot, &searched_stat);
            }
            Identity::Continues(slot) => {
                self.take_copy(slot, &unidentified.found.path, file, now);
            }
            // This deleted copy is not needed, but another copy may replace it, so the original log waits
            // longer.
            Identity::CopyOf(slot) if stat.links == 0 && self.is_in_original(&unidentified) => {
                let scans = self.scans;
                let original = self.logs.get_mut(&slot);
                if let Some(ended) = original.and_then(|log| log.state.ended_mut()) {
                    ended.since_ms = now.ms;
                    ended.scans = scans;
                }
            }
            Identity::CopyOf(_) | Identity::Unknown => {
                self.unidentified_files.insert(inode, unidentified);
            }
        }
    }

    /// Whether a program may still write to an empty file that was deleted, or has a name that no pattern matches.
    pub(super) fn may_be_filled(&self, unidentified: &UnidentifiedFile<D::File>, now: Now) -> bool {
        let writers = unidentified.writers();
        self.may_get_lines(writers, &unidentified.stat, unidentified.since_ms, now)
    }

    /// Whether the log of which this file is a copy has all its lines.
    fn is_in_original(&self, unidentified: &UnidentifiedFile<D::File>) -> bool {
        let Some((slot, size)) = unidentified.copy_of else {
            return false;
        };
        let Some(log) = self.logs.get(&slot) else {
            return false;
        };
        // A closed file may be gone by now.
        let is_closed = log.state.followed().is_some_and(|it| it.file().is_none());
        let safe_end = if is_closed {
            log.generation.saved
        } else {
            log.end()
        };
        size == unidentified.stat.size && safe_end >= size
    }

    fn identify(
        &self,
        unidentified: &mut UnidentifiedFile<D::File>,
        file: &D::File,
        now: Now,
    ) -> Identity {
        let stat = unidentified.stat;
        if stat.unclear || stat.size == 0 {
            return Identity::Unknown;
        }
        if is_being_wiped(file, &stat, now) {
            return Identity::Unknown;
        }
        if let Some(identity) = self.identify_copy(unidentified, now) {
            return identity;
        }

        let mut is_comparing = false;
        let mut slot_with_same_head = None;
        let Found { path, stream, .. } = &unidentified.found;
        let related_slots =
            self.related_logs(stream, path, &stat, || read_opening(file, stat.size));
        for slot in &related_slots {
            let Some(log) = self.logs.get(slot) else {
                continue;
            };
            let has_lost_file = matches!(log.state, State::Missing(_) | State::Replaced(_));
            if !has_lost_file || log.generation.stream != unidentified.found.stream {
                continue;
            }
            if log.is_barely_known() {
                let head = log.generation.head;
                if head.end > 0 && head.is_in(file).unwrap_or(false) {
                    slot_with_same_head = Some(*slot);
                }
                continue;
            }
            match log.continues_in(&unidentified.found.path, file, &stat) {
                Answer::Yes if log.is_known_by_head(stat.size) => slot_with_same_head = Some(*slot),
                Answer::Yes => return Identity::Continues(*slot),
                Answer::Later => is_comparing = true,
                Answer::AfterUpload => {
                    unidentified.copy_of = Some((*slot, stat.size));
                    unidentified.is_proven_copy = true;
                    return Identity::Unknown;
                }
                Answer::No => {}
            }
        }
        if is_comparing {
            return Identity::Unknown;
        }

        match self.original_of(unidentified, file, &related_slots, now) {
            Identity::CopyOf(original) => {
                unidentified.copy_of = Some((original, stat.size));
                return Identity::CopyOf(original);
            }
            Identity::Unknown => return Identity::Unknown,
            Identity::New | Identity::Continues(_) => {}
        }
        if self.is_like_copy(unidentified, file) || self.awaits_original(&unidentified.found) {
            return Identity::Unknown;
        }
        // A log that matches only by its first bytes has nothing saved, so a wrong match does no harm.
        slot_with_same_head.map_or(Identity::New, Identity::Continues)
    }

    /// Whether a file from which this one may have been copied is not identified yet, as when it waits for a descriptor.
    fn awaits_original(&self, found: &Found) -> bool {
        let names = self.names_of_originals(found);
        let files = &self.unidentified_files;
        let mut others = files.with_hashes(&names).filter_map(|it| files.get(&it));
        others.any(|other| {
            let name = file_name(&other.found.path);
            other.unsaved() > 0
                && other.copy_of.is_none()
                && is_copy_name(name, file_name(&found.path), false)
        })
    }

    /// Whether another file with the same size and end is about to continue a log. This file may be the compressed
    /// version of that copy.
    fn is_like_copy(&self, unidentified: &UnidentifiedFile<D::File>, file: &D::File) -> bool {
        let size = unidentified.stat.size;
        let edge = |file: &D::File| file.window(size).ok().flatten();
        // A closed file is not opened for this question. The answer only delays the decision.
        let may_have_same_end = |other: &UnidentifiedFile<D::File>| {
            let other_file = other.file.as_deref();
            other_file.is_none_or(|other_file| edge(other_file) == edge(file))
        };
        let will_continue = |other: &UnidentifiedFile<D::File>| {
            let original = other.copy_of.and_then(|(slot, _)| self.logs.get(&slot));
            original.is_some_and(|log| matches!(log.state, State::Missing(_) | State::Replaced(_)))
        };
        unidentified.copy_of.is_none()
            && self
                .unidentified_with(&Key::CopySize(size))
                .any(|other| will_continue(other) && may_have_same_end(other))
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
            State::Missing(_) | State::Replaced(_) => true,
            State::Excluded | State::Succeeded => return None,
        };
        if !is_replaced {
            return Some(Identity::CopyOf(slot));
        }

        Some(match log.continues_in_copy(size) {
            Answer::Yes => Identity::Continues(slot),
            _ => Identity::Unknown,
        })
    }

    /// Searches for the log of which this file is a copy, while the log's own file can still be read.
    fn original_of(
        &self,
        unidentified: &UnidentifiedFile<D::File>,
        file: &D::File,
        related_slots: &BTreeSet<usize>,
        now: Now,
    ) -> Identity {
        let UnidentifiedFile { found, stat, .. } = unidentified;
        let Ok(Some(edge)) = file.window(stat.size) else {
            return Identity::Unknown;
        };

        let head = file.window(stat.size.min(WINDOW_BYTES));
        let head = head.ok().flatten().unwrap_or_default();
        let mut is_comparing = false;
        for slot in related_slots {
            let Some(log) = self.logs.get(slot) else {
                continue;
            };
            let generation = &log.generation;
            if generation.head.end == head.end && generation.head != head {
                continue;
            }
            let Some(followed) = log.state.followed() else {
                continue;
            };
            // Names are compared first, because windows are read from the disk.
            if generation.stream != found.stream || !log.may_be_copied_to(&found.path, stat) {
                continue;
            }
            if !self.may_be_left_out(unidentified, log, now) {
                continue;
            }
            // The log may have grown since it was copied.
            let begins_alike =
                stat.size < generation.head.end || generation.head.is_in(file).unwrap_or(false);
            if !begins_alike {
                continue;
            }
            let Some(log_file) = self.borrow_file(log) else {
                // The closed file was moved or deleted. The next search will show that.
                return Identity::Unknown;
            };
            let log_file = log_file.as_ref();
            if edge.is_in(log_file).unwrap_or(false) {
                match self.has_content_of(*slot, file, stat.size) {
                    Answer::Yes => return Identity::CopyOf(*slot),
                    Answer::No => {}
                    Answer::Later | Answer::AfterUpload => is_comparing = true,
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
    pub(super) fn has_content_of(&self, slot: usize, copy: &D::File, size: u64) -> Answer {
        let Some(log) = self.logs.get(&slot) else {
            return Answer::No;
        };
        let log_content = match (log.content_at(size), log.state.followed()) {
            (Some(content), _) => Some(content),
            (None, Some(_)) => match self.borrow_file(log).map(|file| file.beginning(size)) {
                None | Some(Ok(None)) => return Answer::Later,
                Some(Ok(Some(beginning))) => beginning.prefix,
                Some(Err(_)) => None,
            },
            (None, None) => None,
        };
        let copy = match copy.beginning(size) {
            Ok(None) => return Answer::Later,
            Ok(Some(beginning)) => beginning.prefix,
            Err(_) => None,
        };
        match log_content.zip(copy) {
            Some((log_content, copy)) if log_content.is_same(&copy) => Answer::Yes,
            _ => Answer::No,
        }
    }

    /// Whether a log is a packed copy of this deleted file.
    fn has_packed_copy(&self, unidentified: &UnidentifiedFile<D::File>, file: &D::File) -> Answer {
        let Found { path, stream, .. } = &unidentified.found;
        let name = file_name(path);
        // The archive may have any name, so it is looked up as the original of an archive is.
        let stat = Stat {
            is_packed: true,
            ..unidentified.stat
        };
        let mut answer = Answer::No;
        for slot in &self.related_logs(stream, path, &stat, || read_opening(file, stat.size)) {
            let Some(log) = self.logs.get(slot) else {
                continue;
            };
            let Some(archive) = log.state.followed().filter(|it| it.stat.is_packed) else {
                continue;
            };
            let archive_name = file_name(&log.generation.path);
            // An archive that is unpacked and packed again keeps its name and its time.
            let is_packed_again =
                name == archive_name && archive.stat.modified_ns == stat.modified_ns;
            let may_be_copy = log.generation.stream == unidentified.found.stream
                && (is_packed_again || is_copy_name(name, archive_name, true));
            if !may_be_copy {
                continue;
            }
            match self.has_content_of(*slot, file, stat.size) {
                Answer::Yes => return Answer::Yes,
                Answer::Later | Answer::AfterUpload => answer = Answer::Later,
                Answer::No => {}
            }
        }
        answer
    }

    /// Begins a log in a new file. `sequence` is the file's number in its stream, if it has one already.
    pub(super) fn begin(
        &mut self,
        found: Found,
        file: Arc<D::File>,
        sequence: Option<u32>,
        now: Now,
    ) -> usize {
        let empty_window = Window::nothing();
        let inode = found.stat.inode;
        let sequence = sequence.unwrap_or_else(|| self.next_sequence(&found.stream));
        let sequence = self.order_before_original(&found, sequence, now);

        let mut generation = Generation {
            id: GenerationId {
                file: inode.number,
                born_ns: inode.born_ns,
                round: 0,
            },
            sequence,
            follows: None,
            replaces: None,
            name: escaped(file_name(&found.path)).into(),
            stream: found.stream,
            place: found.folder,
            inode,
            path: found.path,
            day: day(now),
            hour: hour(now),
            start: 0,
            saved: 0,
            seen: 0,
            head: empty_window,
            tail: empty_window,
            content: Some(Prefix::default()),
            modified_ns: 0,
            closed_ns: None,
            objects: 0,
            stored: 0,
            chain: Default::default(),
            intent: None,
            gaps: Vec::new(),
            phase: Phase::Open,
        };
        generation.id.round = self.next_round(&generation, now);
        debug!(
            target: LOG_TARGET,
            path = %generation.path.display(),
            folder = generation.folder(),
            "found a new log"
        );
        let state = State::Followed(Followed::new(Some(file), 0, empty_window));
        let slot = self.add(generation, state, now);
        if let Some(followed) = self
            .logs
            .get_mut(&slot)
            .and_then(|log| log.state.followed_mut())
        {
            // Lines that were written long ago are due at once.
            let written_ms = found.stat.modified_ns / 1_000_000;
            let age_ms = now.wall_ms.saturating_sub(written_ms);
            followed.looked_ms = now.ms.saturating_sub(age_ms.min(self.policy.age_ms));
        }
        self.owners.insert(inode, slot);
        self.write(slot);
        slot
    }
}

/// Whether a program like `shred` is probably overwriting this file before it deletes it. Other files with
/// random bytes are saved when they have not changed for a while.
fn is_being_wiped(file: &impl File, stat: &Stat, now: Now) -> bool {
    stat.modified_ns / 1_000_000 + WIPED_MS > now.wall_ms && is_random(file)
}

// === impl UnidentifiedFile ===

impl<F> UnidentifiedFile<F> {
    fn new(found: Found, sequence: Option<u32>, now: Now) -> Self {
        Self {
            found,
            file: None,
            sequence,
            stat: Stat::default(),
            since_ms: now.ms,
            looked_ms: 0,
            copy_of: None,
            is_proven_copy: false,
        }
    }

    /// Bytes that may have to be saved.
    pub(super) fn unsaved(&self) -> u64 {
        let has_copied_size = self.copy_of.is_some_and(|(_, size)| size == self.stat.size);
        let is_copy = has_copied_size && self.is_proven_copy;
        if self.stat.unclear {
            self.found.stat.size.max(1)
        } else if is_copy {
            0
        } else {
            self.stat.size
        }
    }

    /// Whether the file has content, or may have some once it is decompressed.
    pub(super) fn has_content(&self) -> bool {
        self.stat.unclear || self.stat.size > 0
    }

    /// Whether programs have the file open.
    pub(super) fn writers(&self) -> Writers
    where
        F: File,
    {
        self.file.as_deref().map(F::writers).unwrap_or_default()
    }

    /// Whether the file is still being unpacked, or waits for a descriptor.
    pub(super) fn is_unclear(&self) -> bool {
        self.stat.unclear
    }
}
