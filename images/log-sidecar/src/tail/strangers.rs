//! Files of which it is not known yet whether they are new, or copies that rotation has made.

use std::sync::Arc;

use tracing::debug;

use super::identity::{Answer, file_name, is_copy_name};
use super::log::{Followed, Log, State};
use super::{Now, Tail, day, hour, is_random, next_look};
use crate::disk::{Disk, File, Found, Inode, Stat, WINDOW_BYTES, Window};
use crate::generation::{Generation, GenerationId, Phase, escaped};
use crate::prefix::Prefix;

/// Time within which a program like `shred` is expected to overwrite a file and delete it.
const WIPED_MS: u64 = 5_000;

/// A file that belongs to no log yet.
pub(super) struct Stranger<F> {
    pub(super) found: Found,
    file: Arc<F>,
    /// The file's sequence number in its stream, if the file existed at startup.
    pub(super) sequence: Option<u32>,
    /// Size and times of the file at the last check.
    stat: Stat,
    /// Since when the file has had its current size.
    since_ms: u64,
    looked_ms: u64,
    /// The slot of the log that contains all of this file, and the file size at which that was verified.
    pub(super) copy_of: Option<(usize, u64)>,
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
    pub(super) fn meet(&mut self, found: Found, sequence: Option<u32>, now: Now) {
        let inode = found.stat.inode;
        if self.owners.contains_key(&inode) || self.strangers.contains_key(&inode) {
            return;
        }
        let Some(file) = self.open(&found) else {
            return;
        };

        let stranger = Stranger {
            found,
            file: Arc::new(file),
            sequence,
            stat: Stat::default(),
            since_ms: now.ms,
            looked_ms: 0,
            copy_of: None,
        };
        self.strangers.insert(inode, stranger);
        self.decide(inode, now);
    }

    /// Checks the unassigned files that may have changed. Returns when the next check is due.
    pub(super) fn decide_strangers(&mut self, now: Now) -> u64 {
        let mut next_ms = u64::MAX;
        let mut due_inodes = Vec::new();
        for (inode, stranger) in &self.strangers {
            let look_ms = if stranger.unsaved() > 0 {
                0
            } else {
                next_look(stranger.since_ms, stranger.looked_ms, now)
            };
            next_ms = next_ms.min(look_ms);
            if look_ms <= now.ms {
                due_inodes.push(*inode);
            }
        }

        for inode in due_inodes {
            self.decide(inode, now);
        }
        next_ms
    }

    /// Assigns a file to a new or an existing log, if enough is known about the file.
    fn decide(&mut self, inode: Inode, now: Now) {
        let Some(mut stranger) = self.strangers.remove(&inode) else {
            return;
        };
        let stat = match stranger.file.stat() {
            Ok(stat) => stat,
            Err(error) => {
                self.unread.insert(stranger.found.path, error.to_string());
                return;
            }
        };
        if stat.size != stranger.stat.size {
            stranger.since_ms = now.ms;
        }
        stranger.stat = stat;
        stranger.looked_ms = now.ms;
        let file = stranger.file.as_ref();
        if stat.links == 0 && stat.size > 0 && is_random(file) {
            // A program like `shred` has overwritten the file and deleted it.
            return;
        }

        let identity = match self.identify(&mut stranger, now) {
            Identity::New if !self.is_current => {
                // The file may be a copy of a log whose own file has just vanished. The next search tells.
                self.rescan = true;
                Identity::Unknown
            }
            identity => identity,
        };
        let packed_copy = match identity {
            Identity::New if stat.links == 0 => self.has_packed_copy(&stranger),
            _ => Answer::No,
        };
        match identity {
            // The file may have been packed before its log was known, and the packed copy is a log by now.
            Identity::New if stat.links == 0 && packed_copy != Answer::No => {
                if packed_copy == Answer::Later {
                    self.strangers.insert(inode, stranger);
                }
            }
            Identity::New => {
                let slot = self.begin(stranger.found, stranger.file, stranger.sequence, now);
                // Files that are found after this one are compared with its first lines.
                self.look_at(slot, now);
            }
            Identity::Continues(slot) => {
                self.take_copy(slot, &stranger.found.path, stranger.file, now);
            }
            // This deleted copy is not needed, but another copy may replace it, so the original log waits
            // longer.
            Identity::CopyOf(slot) if stat.links == 0 && self.is_in_original(&stranger) => {
                let scans = self.scans;
                let original = self.logs.get_mut(&slot);
                if let Some(ended) = original.and_then(|log| log.state.ended_mut()) {
                    ended.since_ms = now.ms;
                    ended.scans = scans;
                }
            }
            Identity::CopyOf(_) | Identity::Unknown => {
                self.strangers.insert(inode, stranger);
            }
        }
    }

    /// Whether the log of which this file is a copy has all its lines.
    fn is_in_original(&self, stranger: &Stranger<D::File>) -> bool {
        let Some((slot, size)) = stranger.copy_of else {
            return false;
        };
        let original = self.logs.get(&slot);
        size == stranger.stat.size && original.is_some_and(|log| log.end() >= size)
    }

    fn identify(&self, stranger: &mut Stranger<D::File>, now: Now) -> Identity {
        let stat = stranger.stat;
        if stat.unclear || stat.size == 0 {
            return Identity::Unknown;
        }
        if is_being_wiped(stranger, now) {
            return Identity::Unknown;
        }
        if let Some(identity) = self.identify_copy(stranger, now) {
            return identity;
        }

        let mut is_comparing = false;
        let mut slot_with_same_head = None;
        let file = stranger.file.as_ref();
        for (slot, log) in &self.logs {
            let has_lost_file = matches!(log.state, State::Missing(_) | State::Replaced(_));
            if !has_lost_file || log.generation.stream != stranger.found.stream {
                continue;
            }
            if log.is_barely_known() {
                let head = log.generation.head;
                if head.end > 0 && head.is_in(file).unwrap_or(false) {
                    slot_with_same_head = Some(*slot);
                }
                continue;
            }
            match log.continues_in(&stranger.found.path, file, &stat) {
                Answer::Yes if log.is_known_by_head(stat.size) => slot_with_same_head = Some(*slot),
                Answer::Yes => return Identity::Continues(*slot),
                Answer::Later => is_comparing = true,
                Answer::AfterUpload => {
                    stranger.copy_of = Some((*slot, stat.size));
                    return Identity::Unknown;
                }
                Answer::No => {}
            }
        }
        if is_comparing {
            return Identity::Unknown;
        }

        match self.original_of(stranger) {
            Identity::CopyOf(original) => {
                stranger.copy_of = Some((original, stat.size));
                return Identity::CopyOf(original);
            }
            Identity::Unknown => return Identity::Unknown,
            Identity::New | Identity::Continues(_) => {}
        }
        if self.is_like_copy(stranger) {
            return Identity::Unknown;
        }
        // A log that matches only by its first bytes has nothing saved, so a wrong match does no harm.
        slot_with_same_head.map_or(Identity::New, Identity::Continues)
    }

    /// Whether another file with the same size and end is known to be a copy. This file may be the compressed
    /// version of that copy.
    fn is_like_copy(&self, stranger: &Stranger<D::File>) -> bool {
        let size = stranger.stat.size;
        let edge = |stranger: &Stranger<D::File>| stranger.file.window(size).ok().flatten();
        stranger.copy_of.is_none()
            && self.strangers.values().any(|other| {
                other.copy_of.is_some() && other.stat.size == size && edge(other) == edge(stranger)
            })
    }

    /// Decides about a file that was found to be a copy before.
    fn identify_copy(&self, stranger: &Stranger<D::File>, now: Now) -> Option<Identity> {
        let (slot, size) = stranger.copy_of?;
        let log = self.logs.get(&slot)?;
        if size != stranger.stat.size {
            return None;
        }

        let is_replaced = match &log.state {
            State::Followed(_) => false,
            // A program that has the deleted file open may still write to it.
            State::Deleted(..) => self.is_quiet_for_long(log, now),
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
    fn original_of(&self, stranger: &Stranger<D::File>) -> Identity {
        let Stranger {
            found, file, stat, ..
        } = stranger;
        let Ok(Some(edge)) = file.window(stat.size) else {
            return Identity::Unknown;
        };

        let head = file.window(stat.size.min(WINDOW_BYTES));
        let head = head.ok().flatten().unwrap_or_default();
        let mut is_comparing = false;
        for (slot, log) in &self.logs {
            let generation = &log.generation;
            // Comparing the first windows tells most logs apart, and is much faster than comparing thousands of
            // names.
            if generation.head.end == head.end && generation.head != head {
                continue;
            }
            let Some(followed) = log.state.followed() else {
                continue;
            };
            // Names are compared first: there may be thousands of logs, and windows are read from the disk.
            if generation.stream != found.stream || !log.may_be_copied_to(&found.path, stat) {
                continue;
            }
            // The log may have grown since it was copied.
            let begins_alike = stat.size < generation.head.end
                || generation.head.is_in(file.as_ref()).unwrap_or(false);
            if !begins_alike {
                continue;
            }
            let log_file = followed.file.as_ref();
            if edge.is_in(log_file).unwrap_or(false) {
                match self.has_content_of(*slot, file.as_ref(), stat.size) {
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
            (None, Some(followed)) => match followed.file.beginning(size) {
                Ok(None) => return Answer::Later,
                Ok(Some(beginning)) => beginning.prefix,
                Err(_) => None,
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
    fn has_packed_copy(&self, stranger: &Stranger<D::File>) -> Answer {
        let name = file_name(&stranger.found.path);
        let mut answer = Answer::No;
        for (slot, log) in &self.logs {
            let is_packed = log
                .state
                .followed()
                .is_some_and(|followed| followed.stat.is_packed);
            let may_be_copy = is_packed
                && log.generation.stream == stranger.found.stream
                && is_copy_name(name, file_name(&log.generation.path), true);
            if !may_be_copy {
                continue;
            }
            match self.has_content_of(*slot, stranger.file.as_ref(), stranger.stat.size) {
                Answer::Yes => return Answer::Yes,
                Answer::Later | Answer::AfterUpload => answer = Answer::Later,
                Answer::No => {}
            }
        }
        answer
    }

    /// Returns the log that a new file was copied from, if that log was filled, copied and emptied between two
    /// checks. The log must be ordered after the copy, because its current lines were written later.
    fn emptied_into(&self, copy: &Found, sequence: u32) -> Option<usize> {
        let name = file_name(&copy.path);
        let is_emptied = |log: &Log<D::File>| {
            let generation = &log.generation;
            let State::Followed(followed) = &log.state else {
                return false;
            };
            generation.stream == copy.stream
                && generation.sequence < sequence
                && generation.objects == 0
                && generation.intent.is_none()
                && !log.is_uploading()
                && followed.stat.modified_ns >= copy.stat.modified_ns
                && is_copy_name(file_name(&generation.path), name, false)
        };
        let emptied = self.logs.iter().find(|(_, log)| is_emptied(log));
        emptied.map(|(slot, _)| *slot)
    }

    pub(super) fn next_sequence(&mut self, stream: &str) -> u32 {
        let last_sequence = self.sequences.entry(stream.to_owned()).or_default();
        *last_sequence += 1;
        *last_sequence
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
        let mut sequence = sequence.unwrap_or_else(|| self.next_sequence(&found.stream));
        if let Some(slot) = self.emptied_into(&found, sequence)
            && let Some(log) = self.logs.get_mut(&slot)
        {
            std::mem::swap(&mut sequence, &mut log.generation.sequence);
            self.write(slot);
        }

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
            objects: 0,
            stored: 0,
            chain: Default::default(),
            intent: None,
            gaps: Vec::new(),
            phase: Phase::Open,
        };
        generation.id.round = self.next_round(&generation);
        debug!(
            path = %generation.path.display(),
            folder = generation.folder(),
            "found a new log"
        );
        let state = State::Followed(Followed::new(file, 0, empty_window));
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
fn is_being_wiped<F: File>(stranger: &Stranger<F>, now: Now) -> bool {
    let written_ms = stranger.stat.modified_ns / 1_000_000;
    written_ms + WIPED_MS > now.wall_ms && is_random(stranger.file.as_ref())
}

// === impl Stranger ===

impl<F> Stranger<F> {
    /// Bytes that may have to be saved.
    pub(super) fn unsaved(&self) -> u64 {
        let is_copy = self.copy_of.is_some_and(|(_, size)| size == self.stat.size);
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

    /// Whether the file is still being unpacked.
    pub(super) fn is_unclear(&self) -> bool {
        self.stat.unclear
    }
}
