//! Finds the few logs of which a file may be a copy, without comparing the file with all logs.
//!
//! Logs are found by their names and by their first bytes. Either may be the same for thousands of logs, as with an
//! `app.log` in each directory or with a banner, so the lookup takes whichever gives fewer logs. The result may have
//! too many logs: `identify` decides.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;

use timestamps::{MonotonicMs, WallNs};

use super::Slot;
use super::indexed::{Entry, List, Lists};
use super::log::{Log, State};
use super::lookup_hash::{LOOKUP_BYTES, LookupHash, hashed};
use super::names::{archived_paths, dir_of, file_name, unnumbered_paths};
use super::owners::Owners;
use super::schedule::Schedule;
use super::unidentified::UnidentifiedFile;
use crate::disk::{Found, Inode, Stat};
use crate::generation::{Generation, unescaped};

/// Comparing a file with this many logs is quicker than reading its first bytes for a second lookup.
const FEW_LOGS: usize = 8;
/// A name that no stream or directory has. The logs of all streams that have lost their file are found under it.
pub(super) const LOST_LOGS: &str = "";

/// A property by which logs or unidentified files are found. Texts are names of streams.
#[derive(Hash)]
pub(super) enum Key<'k> {
    /// The present or the first name of a file. Files of which nothing is uploaded also have it with their directory in
    /// place of the stream.
    Name(&'k str, &'k [u8]),
    /// The [`LookupHash::hash`] of a log.
    FirstBytes(&'k str, u32),
    /// Number and time of birth of the file in which a log began.
    FirstFile(&'k str, u64, WallNs),
    /// The last path of a log. Unidentified files have the paths of their possible originals.
    Path(&'k Path),
    /// The last path of a log that has lost its file.
    LostPath(&'k [u8]),
    /// The inode number of the file that a log has lost.
    LostInode(u64),
    /// Logs of which only the first kilobyte is known; see [`Log::is_barely_known`].
    BarelyKnown(&'k str),
    /// Unidentified files with bytes that may have to be saved.
    Unsaved(&'k str),
    /// Unidentified files that are copies of the log in this slot.
    CopyOf(Slot),
}

/// A read-only view of all logs and unidentified files, with current lists.
pub(super) struct View<'i, F> {
    pub(super) logs: Lists<'i, Slot, Log<F>>,
    pub(super) unidentified: Lists<'i, Inode, UnidentifiedFile<F>>,
    pub(super) owners: &'i Owners,
    pub(super) schedule: &'i Schedule,
    /// The lengths of all file names that logs and unidentified files have had.
    pub(super) name_lengths: &'i BTreeSet<usize>,
    /// The last time at which any file was seen to have grown.
    pub(super) grown_at: MonotonicMs,
}

// === impl View ===

impl<F> View<'_, F> {
    /// The slots of the logs of a stream that a file may continue or copy, in ascending order. `first_bytes` returns
    /// the first bytes of the file.
    pub(super) fn related_logs(
        &self,
        stream: &str,
        path: &Path,
        stat: &Stat,
        first_bytes: impl FnOnce() -> io::Result<Vec<u8>>,
    ) -> BTreeSet<Slot> {
        // An archive may have any name, and so may the archive of a deleted file.
        let is_name_unreliable = stat.is_compressed || stat.links == 0;
        let name = file_name(path);
        let mut names = self.original_names(stream, name);
        if is_name_unreliable || stat.has_kept_time() {
            names.push(Key::Name(stream, name).hashed());
        }
        let other_keys = [
            Key::LostPath(path.as_os_str().as_encoded_bytes()),
            Key::LostInode(stat.inode.number),
            Key::BarelyKnown(stream),
        ];
        names.extend(other_keys.map(|key| key.hashed()));
        let by_name = || self.logs.with_hashes(&names);
        let has_few_names = by_name().nth(FEW_LOGS).is_none();
        if has_few_names && !is_name_unreliable {
            return by_name().collect();
        }

        let Ok(first_bytes) = first_bytes() else {
            return by_name().collect();
        };
        // A log may have been shorter than its copy when it was last read.
        let keys = first_bytes_keys(stream, &first_bytes, 0);
        let by_first_bytes = || self.logs.with_hashes(&keys);
        // The first bytes of a tiny file do not find the logs that have grown since it was copied.
        if has_few_names || first_bytes.len() < LOOKUP_BYTES {
            let by_first_bytes = by_first_bytes().take_while(|_| is_name_unreliable);
            return by_name().chain(by_first_bytes).collect();
        }

        let smaller_count = by_name().zip(by_first_bytes()).count();
        if is_name_unreliable || by_first_bytes().nth(smaller_count).is_none() {
            by_first_bytes().collect()
        } else {
            by_name().collect()
        }
    }

    /// Some logs that begin with the same bytes as a file, whatever their names are.
    pub(super) fn logs_that_begin_with(&self, stream: &str, first_bytes: &[u8]) -> Vec<Slot> {
        let keys = first_bytes_keys(stream, first_bytes, 1);
        self.logs.with_hashes(&keys).take(FEW_LOGS).collect()
    }

    /// The hashed names of the files from which a new file may have been copied. If many files of the stream have such
    /// names, only those in the new file's directory and above it count.
    pub(super) fn names_of_originals(&self, copy: &Found) -> Vec<u64> {
        let name = file_name(&copy.path);
        let names = self.original_names(&copy.stream, name);
        let has_few_logs = self.logs.with_hashes(&names).nth(FEW_LOGS).is_none();
        let files = &self.unidentified;
        if has_few_logs && files.with_hashes(&names).nth(FEW_LOGS).is_none() {
            return names;
        }
        copy.path
            .ancestors()
            .skip(1)
            .flat_map(|dir| self.original_names(&dir.to_string_lossy(), name))
            .collect()
    }

    /// The hashed [`Key::Name`] of each name from which rotation can make `name` by inserting a text.
    fn original_names(&self, stream: &str, name: &[u8]) -> Vec<u64> {
        let mut hashes = Vec::new();
        let mut original = Vec::new();
        for length in self.name_lengths.range(..name.len()) {
            let inserted_length = name.len() - length;
            for position in 0..=*length {
                original.clear();
                original.extend(&name[..position]);
                original.extend(&name[position + inserted_length..]);
                hashes.push(Key::Name(stream, &original).hashed());
            }
        }
        hashes.dedup();
        hashes
    }

    /// Returns a round number above those of all known logs in the same file and stream.
    pub(super) fn next_round(&self, new: &Generation) -> u32 {
        self.logs_with(&Key::first_file(new))
            .map(|log| log.generation.id.round + 1)
            .max()
            .unwrap_or(0)
    }

    /// The unidentified files that are recorded as copies of a log, and rarely others.
    pub(super) fn copies_of(&self, slot: Slot) -> Vec<Inode> {
        self.unidentified
            .with_hash(Key::CopyOf(slot).hashed())
            .collect()
    }

    /// The logs that have a key, and rarely others.
    pub(super) fn logs_with(&self, key: &Key<'_>) -> impl Iterator<Item = &Log<F>> {
        self.logs
            .with_hash(key.hashed())
            .filter_map(|slot| self.logs.get(&slot))
    }

    /// The unidentified files that have a key, and rarely others.
    pub(super) fn unidentified_with(
        &self,
        key: &Key<'_>,
    ) -> impl Iterator<Item = &UnidentifiedFile<F>> {
        self.unidentified
            .with_hash(key.hashed())
            .filter_map(|inode| self.unidentified.get(&inode))
    }
}

/// The hashed keys of the logs that begin with at least `length_min` of these bytes.
fn first_bytes_keys(stream: &str, first_bytes: &[u8], length_min: usize) -> Vec<u64> {
    (length_min..=first_bytes.len())
        .map(|length| {
            Key::FirstBytes(stream, LookupHash::new(&first_bytes[..length]).hash).hashed()
        })
        .collect()
}

// === impl Key ===

impl<'k> Key<'k> {
    /// The key of all logs that began in the same file as this one.
    pub(super) fn first_file(generation: &'k Generation) -> Self {
        let id = generation.id;
        Self::FirstFile(&generation.stream, id.file, id.born_at)
    }

    pub(super) fn hashed(&self) -> u64 {
        hashed(self)
    }
}

// === impl Log ===

impl<F> Log<F> {
    /// Adds the keys by which the log is found, and notes the lengths of its names.
    pub(super) fn add_keys(&self, name_lengths: &mut BTreeSet<usize>, entries: &mut Vec<Entry>) {
        let generation = &self.generation;
        let mut add = |key: Key<'_>| entries.push((List::Keys, key.hashed()));
        add(Key::first_file(generation));
        if *self.stream() != generation.stream {
            add(Key::FirstFile(
                self.stream(),
                generation.id.file,
                generation.id.born_at,
            ));
        }
        add(Key::Path(&generation.path));

        let has_lost_file = matches!(self.state, State::Missing(_) | State::Replaced(_));
        if has_lost_file {
            add(Key::LostPath(
                generation.path.as_os_str().as_encoded_bytes(),
            ));
            add(Key::LostInode(generation.inode.number));
        }

        let name = file_name(&generation.path);
        let first_name = self.is_renamed().then(|| unescaped(&generation.name));
        let is_empty = self.end() == 0 && generation.signature.end == 0 && !self.is_unseen();
        let streams = [Some(&**self.stream()), has_lost_file.then_some(LOST_LOGS)];
        for stream in streams.into_iter().flatten() {
            for name in [Some(name), first_name.as_deref()].into_iter().flatten() {
                name_lengths.insert(name.len());
                add(Key::Name(stream, name));
            }
            if !is_empty {
                add(Key::FirstBytes(stream, self.lookup_hash.hash));
            }
        }
        if generation.objects == 0 {
            add(Key::Name(&dir_of(&generation.path).to_string_lossy(), name));
        }
        if self.is_barely_known() {
            add(Key::BarelyKnown(self.stream()));
        }
    }
}

// === impl UnidentifiedFile ===

impl<F> UnidentifiedFile<F> {
    /// Adds the keys by which the file is found, and notes the length of its name.
    pub(super) fn add_keys(&self, name_lengths: &mut BTreeSet<usize>, entries: &mut Vec<Entry>) {
        let stream = &self.found.stream;
        let mut add = |key: Key<'_>| entries.push((List::Keys, key.hashed()));
        if self.sequence.is_some() {
            let name = file_name(&self.found.path);
            name_lengths.insert(name.len());
            add(Key::Name(stream, name));
            add(Key::Name(&dir_of(&self.found.path).to_string_lossy(), name));
        }
        if self.unsaved() > 0 {
            add(Key::Unsaved(stream));
            let path = &self.found.path;
            for original in archived_paths(path)
                .into_iter()
                .chain(unnumbered_paths(path))
            {
                add(Key::Path(&original));
            }
        }
        if let Some((slot, _)) = self.copy_of {
            add(Key::CopyOf(slot));
        }
    }
}
