//! Decides whether a file continues a log whose own file is gone.
//!
//! A file that is created, or emptied and written again, is a new log, however equal its lines are. A copy
//! that rotation makes is not. Both have the same bytes, so the content alone does not decide:
//!
//! | the file has | and | it is |
//! | --- | --- | --- |
//! | other bytes than were saved | | a new log |
//! | the same bytes | the number and the time of birth of the log's file | the same file, renamed |
//! | the same bytes | was last written before the log's file existed | a new log |
//! | the same bytes, 1 KiB or more | the log's name and a number, such as `app.log.1` for `app.log` | a copy |
//! | the same bytes, 1 KiB or more | a similar name, such as `app-old.log`, and the log's file was emptied | a copy |
//! | the same bytes | a rotated name, such as `app-1.log`, and the log's file was emptied | a copy |
//! | the same bytes | is packed, and has a rotated name or the time of the log's file | a copy |
//! | the same bytes | was packed just before the log's file was deleted | a copy |
//! | the same bytes | the path of the log, and kept the time of the last write | the same file, moved with its volume |
//! | the same bytes | none of these | a new log |
//!
//! If the answer cannot be known, as after some crashes, the file is saved again.

use std::path::Path;

use memchr::memrchr;

use super::copies::ROTATION_MS;
use super::log::{Log, State};
use crate::disk::{File, Stat, Window, has_packed_ending};
use crate::generation::{Generation, UNCERTAIN_NS, unescaped};
use crate::prefix::Prefix;

/// Minimum number of equal bytes that identifies a copy without other evidence. Fewer prove nothing, because
/// many logs begin with the same lines.
pub(super) const PROOF_BYTES: u64 = 1024;
/// Archives and some file systems keep times to the second, or to two.
const COARSE_NS: u64 = 2_000_000_000;

/// The beginning of a log, as far as it is remembered.
struct Known {
    content: Prefix,
    /// A window over the last bytes of `content`, which its digest may not cover.
    tail: Option<Window>,
}

/// Whether a file continues a log.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Answer {
    Yes,
    No,
    /// The file and the log are still being compared.
    Later,
    /// The file continues the log once the lines that the file may lack are saved.
    AfterUpload,
}

impl<F: File> Log<F> {
    /// Whether the file at `path` continues this log, whose own file is gone or has other content.
    pub(super) fn continues_in(&self, path: &Path, file: &F, stat: &Stat) -> Answer {
        // A file that is overwritten with the same lines has a new log.
        let is_overwritten = matches!(self.state, State::Replaced(_));
        let is_same_file = stat.inode == self.generation.inode && !is_overwritten;
        let may_be_copy = || {
            self.may_be_copied_to(path, stat)
                && self.may_have_moved_to(path, stat)
                && !self.is_younger_than(stat)
        };
        if !is_same_file && !may_be_copy() {
            return Answer::No;
        }
        // The first kilobyte tells most files apart at once. Comparing the whole content may take a while.
        let head = &self.generation.head;
        if head.end > 0 && head.end <= stat.size && !head.is_in(file).unwrap_or(false) {
            return Answer::No;
        }

        let Some(known) = self.longest_known(stat.size) else {
            return self.continues_without_digest(path, file, stat);
        };
        if known.content.end < PROOF_BYTES && !is_same_file && !self.is_near(path) {
            return Answer::No;
        }

        // Only a prefix of the saved content could be compared, and the file is longer than that prefix. Many
        // logs begin with the same lines, so the prefix does not prove a copy.
        let known_end = known.content.end;
        if !is_same_file && known_end < self.generation.saved && known_end < stat.size {
            return Answer::No;
        }

        // An interrupted upload may have sent more, and the file may differ from those bytes.
        let intent = self.generation.intent;
        let has_sent_more = intent.is_some_and(|intent| known_end < intent.end);
        if !is_same_file && has_sent_more && known_end < stat.size {
            return Answer::Later;
        }

        let beginning = match file.beginning(known_end) {
            Ok(Some(beginning)) => beginning.prefix,
            Ok(None) => return Answer::Later,
            Err(_) => return Answer::No,
        };
        let is_same = beginning.is_some_and(|prefix| prefix.is_same(&known.content));
        // After a restart, the last bytes of the saved content are known by the window alone.
        let has_tail = known
            .tail
            .is_none_or(|tail| tail.is_in(file).unwrap_or(false));
        if !is_same || !has_tail {
            return Answer::No;
        }

        let compared_all = known.content.end == stat.size.min(self.end());
        if compared_all || self.unsaved() == 0 {
            self.continues_in_copy(stat.size)
        } else {
            Answer::Later
        }
    }

    /// Whether this log continues in a file that is known to be a copy. Lines that exist only in the old file
    /// or in memory are saved first.
    pub(super) fn continues_in_copy(&self, size: u64) -> Answer {
        let is_settled = !self.is_uploading() && self.generation.intent.is_none();
        if is_settled && (self.unsaved() == 0 || size >= self.end()) {
            Answer::Yes
        } else {
            Answer::AfterUpload
        }
    }

    /// Whether nothing but the first kilobyte proves that a file of this size continues this log. That is so
    /// after a restart, if nothing was saved before.
    pub(super) fn is_known_by_head(&self, size: u64) -> bool {
        self.generation.saved == 0 && self.longest_known(size).is_none()
    }

    /// The longest part of the log's beginning that is remembered and that a file of this size can have.
    fn longest_known(&self, size: u64) -> Option<Known> {
        let Generation {
            content,
            tail,
            intent,
            ..
        } = &self.generation;
        let seen = self.content_at(size.min(self.end()));
        let seen = seen.map(|content| Known {
            content,
            tail: None,
        });
        let saved = content.clone().map(|content| Known {
            tail: Some(*tail).filter(|tail| tail.end == content.end),
            content,
        });
        // An upload in progress may still arrive, so its content counts as well.
        let sent = self.generation.sent_content().map(|content| Known {
            tail: intent
                .map(|intent| intent.tail)
                .filter(|tail| tail.end == content.end),
            content,
        });
        let candidates = [seen, saved, sent].into_iter().flatten();
        let fitting = candidates.filter(|known| (1..=size).contains(&known.content.end));
        fitting.max_by_key(|known| known.content.end)
    }

    /// Decides by the windows at both ends when no digest is available. Earlier versions recorded no digest,
    /// and only the beginning is known of a log with nothing saved.
    fn continues_without_digest(&self, path: &Path, file: &F, stat: &Stat) -> Answer {
        let Generation {
            head,
            tail,
            content,
            saved,
            ..
        } = &self.generation;
        let has_window = |window: &Window| window.is_in(file).unwrap_or(false);
        // A copy that is still being written may be shorter. Files that have the name of the log itself are new.
        if stat.size < head.end && self.has_had_name(path) {
            return Answer::No;
        }
        if self.is_uploading() || self.generation.intent.is_some() {
            return Answer::Later;
        }
        if *saved == 0 {
            // If nothing is saved yet, a wrong answer only causes a few lines to be saved again.
            if head.end == 0 || !has_window(head) {
                return Answer::No;
            }
            if self.unsaved() > 0 {
                return Answer::Later;
            }
            return Answer::Yes;
        }

        let has_both = stat.size >= *saved && has_window(head) && has_window(tail);
        if content.is_none() && has_both {
            Answer::Yes
        } else {
            Answer::No
        }
    }

    /// Whether a new file at `path` may be a copy that rotation has made of this log.
    pub(super) fn may_be_copied_to(&self, path: &Path, stat: &Stat) -> bool {
        // A deleted file may have had the path before the log. Comparing the text is much faster than comparing the
        // folders one by one.
        if stat.links > 0 && self.generation.path.as_os_str() == path.as_os_str() {
            // An archive that is unpacked and packed again keeps its time, as a file does that moves with its volume.
            let may_be_same = stat.is_packed || matches!(self.state, State::Missing(_));
            return is_packed_in_place(path, stat)
                || may_be_same && self.was_moved_with_volume(stat);
        }

        let last_name = file_name(&self.generation.path);
        let is_packed_again = stat.is_packed && stat.modified_ns == self.modified_ns();
        if is_packed_again && file_name(path) == last_name {
            return true;
        }
        if may_be_copy(last_name, path, stat) {
            return true;
        }
        // Most files were never renamed. Others may have been renamed several times between two looks.
        let first_name = &self.generation.name;
        first_name.as_bytes() != last_name && may_be_copy(&unescaped(first_name), path, stat)
    }

    /// Whether rotation may have put the content of this log, whose file is emptied or gone, into the file at `path`.
    pub(super) fn may_have_moved_to(&self, path: &Path, stat: &Stat) -> bool {
        // Without times of birth, an emptied file cannot be told from a missing one after a restart.
        let may_be_emptied = match self.state {
            State::Replaced(_) => true,
            State::Missing(_) => self.generation.inode.born_ns == 0,
            _ => false,
        };
        let first_name = unescaped(&self.generation.name);
        let names = [file_name(&self.generation.path), &first_name];
        let equal_bytes = stat.size.min(self.end().max(self.generation.seen));
        let has_rotated_name = |name: &&[u8]| is_rotated_name(name, file_name(path));
        if may_be_emptied && (equal_bytes >= PROOF_BYTES || names.iter().any(has_rotated_name)) {
            return true;
        }

        let is_moved = |name: &&[u8]| may_be_moved(name, path, stat, equal_bytes);
        self.generation.path == path || names.iter().any(is_moved) || self.was_packed_into(stat)
    }

    /// Whether the times say that an archive was made from the log's file, whatever its name is.
    fn was_packed_into(&self, archive: &Stat) -> bool {
        if !archive.is_packed {
            return false;
        }
        if archive.has_kept_time() {
            return archive.modified_ns == self.modified_ns();
        }

        // Rotation deletes the original as soon as the archive is complete. That is the last change of its inode.
        let State::Deleted(followed, _) = &self.state else {
            return false;
        };
        let rotation = archive.modified_ns..archive.modified_ns + ROTATION_MS * 1_000_000;
        let original = followed.file().and_then(|file| file.stat().ok());
        original.is_some_and(|original| rotation.contains(&original.changed_ns))
    }

    /// Whether the log's file got its first line after the last write to another file, which is therefore not its
    /// copy.
    pub(super) fn is_younger_than(&self, other: &Stat) -> bool {
        // Without the time of the last write, the birth of a file says nothing about an archive that has kept its time.
        if self.modified_ns() == UNCERTAIN_NS && other.is_packed && other.has_kept_time() {
            return false;
        }
        // A file that was itself copied or restored has lines from before its birth.
        let first_write_ns = self.generation.inode.born_ns.min(self.modified_ns());
        let tolerance_ns = if other.has_kept_time() { COARSE_NS } else { 0 };
        other.modified_ns + tolerance_ns < first_write_ns
    }

    /// The last known time of a write to the log's file; 0 if it is not known.
    fn modified_ns(&self) -> u64 {
        match self.state.followed() {
            Some(followed) => followed.stat.modified_ns,
            None => self.generation.modified_ns,
        }
    }

    /// Whether a file has kept the modification time of the log's file. Programs that restore or move a volume
    /// keep that time, and a program that rewrites the file does not.
    fn was_moved_with_volume(&self, stat: &Stat) -> bool {
        let Generation {
            inode,
            modified_ns,
            saved,
            ..
        } = self.generation;
        // Earlier versions did not write down the time.
        let has_no_later_time = |tolerance_ns| {
            modified_ns == 0 || stat.modified_ns <= modified_ns.saturating_add(tolerance_ns)
        };
        if stat.has_kept_time() {
            return has_no_later_time(COARSE_NS) || stat.size > saved;
        }

        // A file that was written after its birth is a new one, unless only the number of its device has changed.
        let is_remounted = (stat.inode.number, stat.inode.born_ns) == (inode.number, inode.born_ns);
        (is_remounted || stat.inode.born_ns == 0) && has_no_later_time(0)
    }

    /// Whether the log's file has the same name as the file at `path`, or had it at first.
    fn has_had_name(&self, path: &Path) -> bool {
        let name = file_name(path);
        name == file_name(&self.generation.path) || name == &*unescaped(&self.generation.name)
    }

    /// Whether a file is in the folder of this log, below it or above it.
    fn is_near(&self, path: &Path) -> bool {
        let log_folder = self.generation.path.parent();
        let file_folder = path.parent();
        match (log_folder, file_folder) {
            (Some(log_folder), Some(file_folder)) => {
                log_folder.starts_with(file_folder) || file_folder.starts_with(log_folder)
            }
            _ => true,
        }
    }
}

/// Whether a file may be a copy that rotation has made of a log with this name.
pub(crate) fn may_be_copy(original: &[u8], path: &Path, stat: &Stat) -> bool {
    let name = file_name(path);
    if name == original {
        // Each folder and each machine may have an `app.log` of its own.
        return is_packed_in_place(path, stat) || stat.has_kept_time();
    }
    is_copy_name(original, name, stat.is_packed)
}

/// Whether a file is compressed although its name does not say so, as after a processor of svlogd has run.
fn is_packed_in_place(path: &Path, stat: &Stat) -> bool {
    stat.is_packed && !has_packed_ending(file_name(path))
}

/// Whether a file may have taken over the content of a log with this name, whose own file is gone. Rotation renames
/// a file where it can, so a plain copy with a merely similar name is the log of another program or run.
pub(crate) fn may_be_moved(original: &[u8], path: &Path, stat: &Stat, equal_bytes: u64) -> bool {
    let name = file_name(path);
    if stat.is_packed {
        return is_packed_in_place(path, stat) || is_rotated_name(original, name);
    }
    let is_numbered = numbered_original(name).any(|name| name == original);
    stat.has_kept_time() || is_numbered && equal_bytes >= PROOF_BYTES
}

/// Whether rotation usually gives such a name to the log `original`: `app.log.old`, `app-2026-01-31.log` or
/// `app.log.gz` to `app.log`, and `app.log.2.gz` to `app.log.1`. Another program writes to `app-worker.log`.
fn is_rotated_name(original: &[u8], name: &[u8]) -> bool {
    if name.starts_with(original) {
        return true;
    }
    let has_same_base = |base| numbered_original(name).any(|other| other == base);
    if numbered_original(original).any(has_same_base) {
        return true;
    }

    let plain = without_packed_ending(name).unwrap_or(name);
    let digit_count = |name: &[u8]| name.len() - letters(name).len();
    is_copy_name(original, plain, false) && digit_count(plain) > digit_count(original)
}

/// Returns `app.log` for `app.log.gz`, and `None` for a name without such an ending.
fn without_packed_ending(name: &[u8]) -> Option<&[u8]> {
    let ending_start = memrchr(b'.', name).filter(|_| has_packed_ending(name));
    ending_start.map(|start| &name[..start])
}

/// The names from which rotation may have made this one by appending a number or a date, an ending such as `.gz`, or
/// both: `app.log` and `app.log.1` for `app.log.1.gz`.
pub(super) fn numbered_original(name: &[u8]) -> impl Iterator<Item = &[u8]> {
    let unpacked = without_packed_ending(name);
    let plain = unpacked.unwrap_or(name);

    let is_separator = |byte: &u8| b".-_".contains(byte);
    let from_end = plain.iter().rev();
    let number_length = from_end
        .take_while(|byte| byte.is_ascii_digit() || is_separator(byte))
        .count();
    let ends_with_digit = plain.last().is_some_and(u8::is_ascii_digit);
    let numbered = (plain.len() - number_length..plain.len())
        .filter(move |start| ends_with_digit && is_separator(&plain[*start]))
        .map(move |start| &plain[..start]);
    unpacked.into_iter().chain(numbered)
}

/// The name of a file. Its path was found in a folder, so it does not end with `/` or `..`.
pub(super) fn file_name(path: &Path) -> &[u8] {
    let path = path.as_os_str().as_encoded_bytes();
    let name_start = memrchr(b'/', path).map_or(0, |slash| slash + 1);
    &path[name_start..]
}

/// Whether rotation may give the name `copy` to a copy of `original`: something is added to it, as in
/// `app.log.1` or `app-2026-01-31.log`. Names that differ in numbers alone are those of two files.
pub(super) fn is_copy_name(original: &[u8], copy: &[u8], is_packed: bool) -> bool {
    if is_packed && !has_packed_ending(original) {
        return true;
    }
    if copy.len() <= original.len() {
        return false;
    }

    let has_number = original.iter().any(u8::is_ascii_digit);
    if has_number && letters(original) == letters(copy) {
        return false;
    }
    let common_length = |pairs: &mut dyn Iterator<Item = (&u8, &u8)>| {
        pairs.take_while(|(one, other)| one == other).count()
    };
    let same_beginning = common_length(&mut original.iter().zip(copy));
    let same_end = common_length(&mut original.iter().rev().zip(copy.iter().rev()));
    same_beginning + same_end >= original.len()
}

/// A name without its digits.
pub(super) fn letters(name: &[u8]) -> Vec<u8> {
    let letters = name.iter().filter(|byte| !byte.is_ascii_digit());
    letters.copied().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_rotated_copies_are_recognised() {
        let copies = [
            ("app.log", "app.log.1"),
            ("app.log", "app.log-20260131"),
            ("app.log", "app-2026-01-31.log"),
            ("app.log", "app.1.log"),
            ("app.log", "app.log.old"),
            ("0.log", "0.log.20260131-101500"),
            ("app.log.1", "app.log.1.bak"),
        ];
        for (original, copy) in copies {
            assert!(
                is_copy_name(original.as_bytes(), copy.as_bytes(), false),
                "{copy}"
            );
        }
        let others = [
            ("report-1.txt", "report-2.txt"),
            ("report-1.txt", "report-12.txt"),
            ("report-2026-01-30.txt", "report-2026-01-31.txt"),
            ("app.log", "web.log"),
            ("app.log.1", "app.log"),
        ];
        for (original, other) in others {
            assert!(
                !is_copy_name(original.as_bytes(), other.as_bytes(), false),
                "{other}"
            );
        }
    }

    #[test]
    fn the_original_name_is_found_without_numbers_and_extensions() {
        for (name, expected) in [
            ("app.log.1", &["app.log"][..]),
            ("app.log.2.xz", &["app.log.2", "app.log"]),
            ("app.log-2026-01", &["app.log", "app.log-2026"]),
            ("app-1.log", &[]),
            ("app.log.errors", &[]),
        ] {
            let names = numbered_original(name.as_bytes()).map(String::from_utf8_lossy);
            assert_eq!(names.collect::<Vec<_>>(), expected, "{name}");
        }
    }

    #[test]
    fn a_compressed_copy_may_have_another_number_or_suffix() {
        assert!(is_copy_name(b"app.log.1", b"app.log.2.gz", true));
        assert!(is_copy_name(b"@4000000069f0.u", b"@4000000069f0.s", true));
        assert!(!is_copy_name(b"report-1.gz", b"report-2.gz", true));
    }
}
