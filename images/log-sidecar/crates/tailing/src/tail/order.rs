//! Numbers the logs of a stream. `cat` and `restore` give them in this order.
//!
//! A file gets its number when it is first seen with content. With `copytruncate`, that content may be gone before it
//! is read: it is in the copy then, and the file gets later lines. So the copy and the file exchange their numbers.
//! A number cannot change after the first upload, so that upload waits for a search that would find such a copy.
//!
//! A file that is compressed before it can be opened leaves its number to the archive.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::time::Duration;

use timestamps::WallNs;

use super::inventory::Inventory;
use super::log::{Log, State};
use super::lookup::View;
use super::names::{
    day_in_name, file_name, is_copy_name, may_be_archive_of, numbered_original, unrotated_paths,
};
use super::owners::Owners;
use super::unidentified::UnidentifiedFile;
use super::{Now, Slot};
use crate::disk::{Disk, File, Found, Inode, Stat, has_compressed_extension};

impl<F: File> Inventory<F> {
    /// Returns the number for a file that would get `sequence`. If the file may be the copy of one that has a lower
    /// number and later lines, both exchange their numbers.
    pub(super) fn order_before_original(
        &mut self,
        disk: &impl Disk<File = F>,
        copy: &Found,
        sequence: u32,
        now: Now,
    ) -> u32 {
        let known = self.view(now);
        let names = known.names_of_originals(copy);
        if let Some(slot) = later_log(&known, copy, sequence, &names) {
            let earlier = self.update(slot, |it| std::mem::replace(&mut it.sequence, sequence));
            return earlier.unwrap_or(sequence);
        }
        later_file(&known, disk, copy, sequence, &names)
            .and_then(|inode| {
                self.unidentified
                    .get_mut(&inode)?
                    .sequence
                    .replace(sequence)
            })
            .unwrap_or(sequence)
    }

    /// Lets a new log wait for another search if its file has changed since the last one. The file may have been copied
    /// and emptied meanwhile.
    pub(super) fn await_search_if_changed(&mut self, slot: Slot, searched_stat: &Stat) {
        if let Some(log) = self.logs.get_mut(&slot)
            && let Some(followed) = log.state.followed()
        {
            log.upload.awaits_search =
                followed.has_vague_time || !followed.stat.is_as_written(searched_stat);
        }
    }
}

/// Sorts files by the time of their last line, and an original before its copy, which is younger. `is_new` says which
/// files still need a number.
pub(super) fn sort_by_last_line(files: &mut [Found], is_new: impl Fn(&Found) -> bool) {
    // Such an archive has the time of its compression.
    let has_late_time = |file: &Found| {
        has_compressed_extension(file_name(&file.path))
            && !file.stat.has_kept_time()
            && is_new(file)
    };
    let mut last_lines = BTreeMap::new();
    if files.iter().any(has_late_time) {
        let times: BTreeMap<&Path, WallNs> = files
            .iter()
            .map(|it| (&*it.path, it.stat.modified_at))
            .collect();
        for archive in files.iter().filter(|it| has_late_time(it)) {
            last_lines.insert(archive.stat.inode, last_line_of(archive, &times));
        }
    }

    files.sort_by_cached_key(|Found { stat, .. }| {
        let last_line = last_lines
            .get(&stat.inode)
            .copied()
            .unwrap_or(stat.modified_at);
        // An archive that has got the time of its live log precedes that log.
        let has_own_time = last_line == stat.modified_at;
        (
            last_line,
            has_own_time,
            stat.modified_at,
            stat.inode.born_at,
        )
    });
}

/// The latest time at which the last line of an archive can have been written: before its compression, before the end
/// of the day in its name, and before the last line of the live log.
fn last_line_of(archive: &Found, times: &BTreeMap<&Path, WallNs>) -> WallNs {
    /// A day in any time zone ends within this time after that day has begun in UTC.
    const DAY_MAX: Duration = Duration::from_hours(24 + 12);
    /// No day begins longer than this before it does in UTC.
    const ZONE_LEAD_MAX: Duration = Duration::from_hours(14);

    let mut latest = archive.stat.modified_at;
    if times.contains_key(&*archive.path.with_extension("")) {
        return latest;
    }
    let day = day_in_name(&archive.path);
    if let Some(day) = day {
        latest = latest.min(day + DAY_MAX);
    }

    let appended = numbered_original(file_name(&archive.path));
    let mut live_paths = appended
        .map(|name| archive.path.with_file_name(OsStr::from_bytes(name)))
        .chain(unrotated_paths(&archive.path));
    match live_paths.find_map(|path| times.get(&*path)) {
        // A log that has ended before that day is a leftover, and not the archive's successor.
        Some(&live) if day.is_none_or(|day| day <= live + ZONE_LEAD_MAX) => latest.min(live),
        _ => latest,
    }
}

/// Gives the number of each vanished original to the first of its possible archives that is still free. `found` is
/// sorted by age.
pub(super) fn inherited_sequences<F>(
    originals: impl Iterator<Item = UnidentifiedFile<F>>,
    found: &[Found],
    owners: &Owners,
) -> BTreeMap<Inode, u32> {
    let mut numbered: Vec<(u32, Found)> = originals
        .filter_map(|it| Some((it.sequence?, it.found)))
        .collect();
    numbered.sort_by_key(|(sequence, _)| *sequence);

    let mut inherited = BTreeMap::new();
    for (sequence, original) in numbered {
        let is_free = |inode| !owners.is_owned(inode) && !inherited.contains_key(&inode);
        let archive = found.iter().find(|it| {
            it.stream == original.stream
                && may_be_archive_of(&original, it)
                && is_free(it.stat.inode)
        });
        if let Some(archive) = archive {
            inherited.insert(archive.stat.inode, sequence);
        }
    }
    inherited
}

/// The log whose lines may be later than those of its copy, although its number is lower.
fn later_log<F>(known: &View<'_, F>, copy: &Found, sequence: u32, names: &[u64]) -> Option<Slot> {
    let is_original = |log: &Log<F>| {
        let State::Followed(followed) = &log.state else {
            return false;
        };
        let generation = &log.generation;
        // The number is a part of each object, so it cannot change after the first upload has begun.
        let is_unsent = generation.objects == 0 && !log.is_busy();
        // A file that changed while it was read may have later lines than its modification time suggests.
        let may_be_later =
            followed.has_vague_time || has_later_lines(&generation.path, &followed.stat, copy);
        generation.stream == copy.stream
            && generation.sequence < sequence
            && is_unsent
            && may_be_later
            && is_copy_name(file_name(&generation.path), file_name(&copy.path), false)
    };
    let logs = &known.logs;
    logs.with_hashes(names)
        .filter(|slot| logs.get(slot).is_some_and(is_original))
        .min()
}

/// Like [`later_log`], for an original that is still unidentified.
fn later_file<D: Disk>(
    known: &View<'_, D::File>,
    disk: &D,
    copy: &Found,
    sequence: u32,
    names: &[u64],
) -> Option<Inode> {
    let is_original = |unidentified: &UnidentifiedFile<D::File>| {
        let found = &unidentified.found;
        let stat = || match &unidentified.file {
            Some(file) => file.stat(),
            None => disk.stat(&found.path),
        };
        found.stream == copy.stream
            && unidentified.sequence.is_some_and(|own| own < sequence)
            && !found.stat.is_compressed
            && is_copy_name(file_name(&found.path), file_name(&copy.path), false)
            && stat().is_ok_and(|stat| has_later_lines(&found.path, &stat, copy))
    };
    let files = &known.unidentified;
    files
        .with_hashes(names)
        .filter(|inode| files.get(inode).is_some_and(is_original))
        .min()
}

/// Whether the lines of a file are not older than those of the copy. The time of an empty file is unreliable: Linux
/// changes it only a moment after the length, and a file that could not be read yet has none.
fn has_later_lines(path: &Path, original: &Stat, copy: &Found) -> bool {
    // An archive inherits its modification time, so only its change time tells when it was made.
    let is_archive =
        has_compressed_extension(file_name(&copy.path)) && copy.path.with_extension("") == path;
    let copied_at = if is_archive {
        copy.stat.changed_at
    } else {
        copy.stat.modified_at
    };
    original.size == 0 || original.modified_at >= copied_at
}
