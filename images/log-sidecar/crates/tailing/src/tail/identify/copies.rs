//! Decides whether a file whose bytes are all in a log may be left out as a copy of that log.
//!
//! Two programs may write the same lines, as to `job.log` and `job-retry.log`, so equal bytes and similar names
//! prove nothing. Rotation shows itself by what happens to the original: soon after the copy is made, the original
//! is emptied, or deleted in favour of an archive. A file whose original stays as it is gets saved, unless it is a
//! snapshot: a copy with the original's modification time, as from `cp -p`, or with a numbered name, as from
//! `cp app.log app.log.1` or logrotate's directive `copy`.

use std::collections::BTreeSet;
use std::sync::Arc;

use timestamps::WallNs;

use super::successor::{PROOF_BYTES, Verdict};
use super::{Doubt, Evidence, Identifier, Identity};
use crate::disk::{Disk, File, Found, Stat, Writers};
use crate::tail::log::{Log, State};
use crate::tail::lookup::Key;
use crate::tail::lookup_hash::read_lookup_bytes;
use crate::tail::names::{file_name, numbered_original};
use crate::tail::retention::Retention;
use crate::tail::unidentified::UnidentifiedFile;
use crate::tail::{ROTATION_TIMEOUT, STILL_AFTER, Slot};

impl<D: Disk> Identifier<'_, D> {
    /// Searches for a log that still has its own file, and has all bytes of this file.
    pub(super) fn original_of(
        &self,
        stream: &Arc<str>,
        slots: &BTreeSet<Slot>,
        unidentified: &UnidentifiedFile<D::File>,
        file: &D::File,
    ) -> Identity {
        let UnidentifiedFile { found, stat, .. } = unidentified;
        let Ok(Some(edge)) = file.window(stat.size) else {
            return Identity::NotYetKnown(Doubt::Content);
        };

        let mut identity = Identity::New;
        for (slot, log) in self.logs_of(stream, slots) {
            let Some(followed) = log.state.followed() else {
                continue;
            };
            // Names are compared first, because windows are read from the disk.
            let is_related = log.may_be_copied_to(&found.path, stat) || is_archived(stat, log);
            if !is_related || !self.may_be_left_out(unidentified, log) {
                continue;
            }
            // The log may have grown since it was copied.
            let signature = log.generation.signature;
            let is_too_short = stat.size < signature.end;
            if !is_too_short && !signature.is_in(file).unwrap_or(false) {
                continue;
            }
            let Some(log_file) = log.borrow_file(self.disk) else {
                // The log's closed file was moved or deleted. The next scan will show that.
                let doubt = if is_too_short {
                    Doubt::Rotation
                } else {
                    Doubt::Comparison
                };
                return Identity::NotYetKnown(doubt);
            };
            if edge.is_in(log_file.as_ref()).unwrap_or(false) {
                match self.has_content_of(log, file, stat.size) {
                    Verdict::Yes => return copy_of(slot, log, unidentified),
                    Verdict::No => {}
                    Verdict::Later | Verdict::AfterUpload => {
                        identity = Identity::NotYetKnown(Doubt::Comparison)
                    }
                }
            } else if !followed.edge.is_in(log_file.as_ref()).unwrap_or(false) {
                // The original may have been emptied just now. Its next check will show that.
                return Identity::NotYetKnown(Doubt::Comparison);
            }
        }
        identity
    }

    /// The log of which an earlier check has found the file to be a copy, unless the file's size has changed since.
    pub(super) fn recorded_original(
        &self,
        unidentified: &UnidentifiedFile<D::File>,
    ) -> Option<(Slot, &Log<D::File>)> {
        let (slot, size) = unidentified.copy_of?;
        let log = self.known.logs.get(&slot)?;
        (size == unidentified.stat.size).then_some((slot, log))
    }

    /// Decides whether a verified copy stays a copy, or takes over because its original is gone. `None` if the log
    /// cannot continue in any file.
    pub(super) fn identify_copy(
        &self,
        unidentified: &UnidentifiedFile<D::File>,
        slot: Slot,
        log: &Log<D::File>,
    ) -> Option<Identity> {
        let size = unidentified.stat.size;
        let is_replaced = match &log.state {
            State::Followed(_) => false,
            State::Deleted(..) => {
                Retention::new(self.known.schedule, self.now).may_yield_to_copy(log)
            }
            State::Missing(_) | State::Replaced(_) => {
                !self.may_find_own_file(log, &unidentified.found)
            }
            State::Excluded | State::Succeeded => return None,
        };
        if !is_replaced || self.may_have_longer_copy(slot, log, size) {
            return Some(copy_of(slot, log, unidentified));
        }

        Some(match log.continues_in_copy(size) {
            Verdict::Yes => Identity::SameLog(slot, Evidence::EarlierCopy),
            _ => Identity::NotYetKnown(Doubt::Upload),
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
                .any(|key| self.known.unidentified_with(key).any(may_be_longer))
    }

    /// Whether a log has everything that a copy of this size has.
    pub(super) fn has_content_of(&self, log: &Log<D::File>, copy: &D::File, size: u64) -> Verdict {
        let log_content = match (log.content_at(size), log.state.followed()) {
            (Some(content), _) => Some(content),
            (None, Some(_)) => match log
                .borrow_file(self.disk)
                .map(|file| file.fingerprint(size))
            {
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

    /// Whether a file may be left out if all its bytes are in this log, whose own file can still be read.
    pub(super) fn may_be_left_out(
        &self,
        unidentified: &UnidentifiedFile<D::File>,
        log: &Log<D::File>,
    ) -> bool {
        match log.state {
            _ if is_archived(&unidentified.stat, log) => true,
            State::Followed(_) => {
                self.awaits_rotation(unidentified) || is_snapshot(unidentified, log)
            }
            _ => log.may_have_moved_to(&unidentified.found.path, &unidentified.stat),
        }
    }

    /// Whether a file is so new that its original may be emptied or deleted in a moment.
    pub(super) fn awaits_rotation(&self, unidentified: &UnidentifiedFile<D::File>) -> bool {
        let wait = match self.known.schedule.draining {
            Some(_) => STILL_AFTER,
            None => ROTATION_TIMEOUT,
        };
        self.now.monotonic < unidentified.since + wait
    }

    /// Whether a new log may repeat lines: its file has the signature of a known log, or is a shorter part of one.
    pub(in crate::tail) fn begins_like_known_log(&self, found: &Found, file: &D::File) -> bool {
        let Ok(stat) = file.stat() else { return false };
        let first_bytes = read_lookup_bytes(file, stat.size).unwrap_or_default();
        let begins_alike = |log: &Log<D::File>| {
            if log.end() == 0 && !log.is_busy() {
                return false;
            }
            if log.generation.signature.end <= stat.size {
                return log.has_signature_in(file);
            }
            match log.source().window(stat.size) {
                Ok(Some(window)) => window.is_in(file).unwrap_or(false),
                _ => (log.lookup_hash.is_in(&first_bytes))
                    .unwrap_or_else(|| log.may_be_copied_to(&found.path, &stat)),
            }
        };

        let known_bytes = || Ok(first_bytes.clone());
        let mut slots = self
            .known
            .related_logs(&found.stream, &found.path, &stat, known_bytes);
        slots.extend(self.known.logs_that_begin_with(&found.stream, &first_bytes));
        stat.size > 0
            && self
                .logs_of(&found.stream, &slots)
                .any(|(_, log)| begins_alike(log))
    }
}

/// The identity of a file whose bytes are all in this log. A copy is proven by the loss of its original, or as a snapshot.
fn copy_of<F: File>(original: Slot, log: &Log<F>, copy: &UnidentifiedFile<F>) -> Identity {
    let is_proven = copy.is_proven_copy || log.state.is_searched() || is_snapshot(copy, log);
    Identity::Copy {
        original,
        is_proven,
    }
}

/// Whether a file may have been compressed and deleted, and its archive was identified first and became this log.
fn is_archived<F>(file: &Stat, log: &Log<F>) -> bool {
    let archive = log.state.followed().filter(|it| it.stat.is_compressed);
    file.links == 0 && archive.is_some_and(|it| it.stat.size == file.size)
}

/// Whether a file with bytes of this log is a copy, although the log stays as it is. The file needs the original's
/// time, or else a numbered name, a later birth, enough bytes and no writer.
fn is_snapshot<F: File>(unidentified: &UnidentifiedFile<F>, log: &Log<F>) -> bool {
    let Some(followed) = log.state.followed() else {
        return false;
    };
    let original = &followed.stat;
    let copy = &unidentified.stat;
    if has_time_of(copy, original) {
        return true;
    }

    let original_name = file_name(&log.generation.path);
    let copy_name = file_name(&unidentified.found.path);
    let has_snapshot_name = numbered_original(copy_name).any(|name| name == original_name);
    let is_born_later =
        original.inode.born_at == WallNs::ZERO || copy.inode.born_at > original.inode.born_at;
    // If the original got the last of these bytes after the other file, it cannot be their source.
    let was_written_later = original.size == copy.size
        && original.modified_at > copy.modified_at
        && !original.is_touched;
    // Two short logs are often equal. Saving a short copy twice costs little.
    let has_outgrown_copy = original.size > copy.size && original.modified_at >= copy.modified_at;
    let has_enough_bytes = copy.size >= PROOF_BYTES || has_outgrown_copy;
    has_snapshot_name
        && is_born_later
        && has_enough_bytes
        && !was_written_later
        && unidentified.writers() != Writers::Present
}

/// Whether a program has given the copy the time at which the original was really written.
fn has_time_of(copy: &Stat, original: &Stat) -> bool {
    copy.modified_at == original.modified_at && copy.has_kept_time() && !original.has_kept_time()
}
