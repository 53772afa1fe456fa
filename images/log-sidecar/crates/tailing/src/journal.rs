//! The journal: a file that records which content is saved.
//!
//! Each line has the whole state of one generation and a checksum. If a generation has several lines, the last one
//! counts. If a crash has damaged a line, the state of that generation is read from the store. If the whole journal
//! is lost, `recovery` restores it from the store.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use flate2::Crc;
use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};
use timestamps::WallNs;

use crate::generation::{Cause, Generation, GenerationId};
use crate::store::Fencing;

/// Space that is reserved on the disk, so that lines can be added when logs have filled the disk.
pub const RESERVED_BYTES: u64 = 1024 * 1024;

/// Format of the lines that this version writes. A journal in a newer format is refused, because this version would
/// overlook some of its content. The first format had no number.
pub const FORMAT: u32 = 2;

/// One line of the journal.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Entry {
    /// Number of the format of all lines.
    Format(u32),
    /// The state of a generation.
    Generation(Box<Generation>),
    /// The directory of a generation that is not needed any longer.
    Forgotten(String),
    /// Bytes that were lost until this entry was written.
    Lost {
        /// The cause of the loss.
        cause: Cause,
        /// Number of bytes that were lost for this cause since the first start.
        bytes: u64,
    },
    /// Whether a store refuses a second object of the same name.
    Store {
        /// URL of the store.
        url: String,
        /// Result of the store's test for conditional writes.
        fencing: Fencing,
    },
}

/// The content of a journal.
#[derive(Debug, Default)]
pub struct JournalState {
    /// Generations by their directories in the store.
    pub generations: BTreeMap<String, Generation>,
    /// Lost bytes by cause.
    pub lost: BTreeMap<Cause, u64>,
    /// Whether stores refuse a second object of the same name, by their URLs.
    pub stores: BTreeMap<String, Fencing>,
    /// Number of the last generation in each stream, unless `generations` has it.
    pub sequences: BTreeMap<String, u32>,
    /// The last round in the store of files that have many, by their streams and the ids of their first rounds.
    pub last_rounds: BTreeMap<(Arc<str>, GenerationId), u32>,
    /// Number of damaged lines.
    pub damaged_lines: usize,
    /// Format of the lines; 0 for the first format.
    pub format: u32,
    /// Time of the last write to the journal, if it is known.
    pub written_at: Option<WallNs>,
}

/// The storage to which journal lines are written. The simulation has its own implementation.
pub trait Medium: Send + Sync {
    /// Adds lines at the end.
    ///
    /// # Errors
    /// The disk reports an error.
    fn append(&self, lines: &[u8]) -> io::Result<()>;

    /// Returns when all lines are safe from a crash.
    ///
    /// # Errors
    /// The disk reports an error.
    fn sync(&self) -> io::Result<()>;

    /// Replaces all lines at once. There may be too many to keep them in memory.
    ///
    /// # Errors
    /// The disk reports an error. The old lines are kept.
    fn replace(&self, lines: &mut dyn Iterator<Item = Vec<u8>>) -> io::Result<()>;

    /// Receives the result of each journal write, to report failures to the user. `None` means success.
    fn report(&self, _error: Option<&str>) {}
}

/// Journal lines of the generations that are being uploaded, by their directories.
pub type UploadLines = BTreeMap<String, Vec<u8>>;

/// The mutex that orders the writes of a journal. The caller may supply one that measures how long threads wait.
pub trait WriteLock: Send + Sync {
    /// Waits for the lock.
    fn acquire(&self) -> MutexGuard<'_, UploadLines>;
}

/// The journal of a running process.
pub struct Journal {
    medium: Box<dyn Medium>,
    /// Size in bytes after the last [`Journal::compact`].
    compact_size: AtomicU64,
    /// Current size in bytes.
    size: AtomicU64,
    /// [`Journal::compact`] adds these lines, because its caller may not know of the uploads yet.
    sent: Box<dyn WriteLock>,
    /// The error of the last write, if it failed.
    last_error: Mutex<Option<String>>,
}

/// Keeps no lines. Used if the journal cannot be written; the offsets are then recovered from the store at each start.
pub struct NullMedium;

// === impl JournalState ===

impl JournalState {
    /// Parses lines, and leaves out damaged ones.
    #[must_use]
    pub fn parse(lines: &[u8]) -> Self {
        let mut recorded = Self::default();
        lines
            .split(|byte| *byte == b'\n')
            .for_each(|line| recorded.add(line));
        recorded
    }

    /// Applies one line, which is given without its line end. A damaged line is only counted.
    pub fn add(&mut self, line: &[u8]) {
        match parse(line) {
            None if line.is_empty() => {}
            None => self.damaged_lines += 1,
            Some(Entry::Format(format)) => self.format = self.format.max(format),
            Some(Entry::Generation(generation)) => {
                drop(self.generations.insert(generation.dir(), *generation))
            }
            Some(Entry::Forgotten(dir)) => drop(self.generations.remove(&dir)),
            Some(Entry::Lost { cause, bytes }) => drop(self.lost.insert(cause, bytes)),
            Some(Entry::Store { url, fencing }) => drop(self.stores.insert(url, fencing)),
        }
    }

    /// Whether the journal belongs to another store than the one with this URL.
    #[must_use]
    pub fn is_of_another(&self, url: &str) -> bool {
        !self.stores.is_empty() && !self.stores.contains_key(url)
    }

    /// The entries from which an equal value can be parsed.
    pub fn entries(&self) -> impl Iterator<Item = Entry> {
        entries(self.generations.values(), &self.stores, &self.lost)
    }
}

/// The entries of a journal with this content.
pub fn entries<'m>(
    generations: impl Iterator<Item = &'m Generation>,
    stores: &'m BTreeMap<String, Fencing>,
    lost: &'m BTreeMap<Cause, u64>,
) -> impl Iterator<Item = Entry> {
    let generations = generations.map(|generation| Entry::Generation(Box::new(generation.clone())));
    let stores = stores.iter().map(|(url, fencing)| Entry::Store {
        url: url.clone(),
        fencing: *fencing,
    });
    let lost = lost.iter().map(|(cause, bytes)| Entry::Lost {
        cause: *cause,
        bytes: *bytes,
    });

    std::iter::once(Entry::Format(FORMAT))
        .chain(generations)
        .chain(stores)
        .chain(lost)
}

fn parse(line: &[u8]) -> Option<Entry> {
    let (sum, text) = line.split_at_checked(9)?;
    let sum = u32::from_str_radix(std::str::from_utf8(sum).ok()?.strip_suffix(' ')?, 16).ok()?;
    (sum == checksum(text))
        .then(|| serde_json::from_slice(text).ok())
        .flatten()
}

fn line(entry: &Entry) -> Vec<u8> {
    // Converting this type to JSON cannot fail.
    let text = serde_json::to_vec(entry).unwrap_or_default();
    let mut line = format!("{:08x} ", checksum(&text)).into_bytes();
    line.extend(text);
    line.push(b'\n');
    line
}

fn checksum(text: &[u8]) -> u32 {
    let mut crc = Crc::new();
    crc.update(text);
    crc.sum()
}

// === impl Journal ===

impl Journal {
    /// Starts a journal with these entries, which replace all older lines.
    #[must_use]
    pub fn new(medium: Box<dyn Medium>, entries: impl Iterator<Item = Entry>) -> Self {
        Self::with_lock(medium, Box::new(Mutex::default()), entries)
    }

    /// Starts a journal as [`Journal::new`] does, with a mutex of the caller.
    #[must_use]
    pub fn with_lock(
        medium: Box<dyn Medium>,
        write_lock: Box<dyn WriteLock>,
        entries: impl Iterator<Item = Entry>,
    ) -> Self {
        let journal = Self {
            medium,
            compact_size: AtomicU64::default(),
            size: AtomicU64::default(),
            sent: write_lock,
            last_error: Mutex::default(),
        };
        journal.compact(entries);
        journal
    }

    /// Adds an entry. If the disk reports an error, the process continues, because the store has the same information.
    pub fn write(&self, entry: &Entry) {
        self.note(self.append(entry));
    }

    fn append(&self, entry: &Entry) -> io::Result<()> {
        let mut line = line(entry);
        // The last line may be incomplete. A line break keeps this one apart from it.
        if self.last_error().is_some() {
            line.insert(0, b'\n');
        }
        // The lock is held until the line is written. Otherwise `compact` could drop the line.
        let mut upload_lines = self.sent.acquire();
        if let Entry::Generation(generation) = entry {
            match generation.intent {
                Some(_) => upload_lines.insert(generation.dir(), line.clone()),
                None => upload_lines.remove(&generation.dir()),
            };
        }
        self.size.fetch_add(line.len() as u64, Ordering::Relaxed);
        self.medium.append(&line)
    }

    /// Adds an entry and syncs the journal, so that the entry survives a power failure.
    pub fn write_safely(&self, entry: &Entry) {
        self.note(self.append(entry).and_then(|()| self.medium.sync()));
    }

    /// Whether most lines are outdated, so that the journal should be compacted.
    #[must_use]
    pub(crate) fn is_long(&self) -> bool {
        let compact_size = self.compact_size.load(Ordering::Relaxed);
        self.size.load(Ordering::Relaxed) > 4 * compact_size + RESERVED_BYTES / 2
    }

    /// Replaces all lines by these entries.
    pub fn compact(&self, entries: impl Iterator<Item = Entry>) {
        let upload_lines = self.sent.acquire();
        let lines = entries
            .map(|entry| line(&entry))
            .chain(upload_lines.values().cloned());
        let mut size = 0;
        let mut lines = lines.inspect(|line| size += line.len() as u64);
        self.note(self.medium.replace(&mut lines));
        self.compact_size.store(size, Ordering::Relaxed);
        self.size.store(size, Ordering::Relaxed);
    }

    /// The error of the last write, if it failed.
    #[must_use]
    pub fn last_error(&self) -> Option<String> {
        self.last_error.lock().clone()
    }

    /// Keeps the result of a write, and passes it to the medium.
    fn note(&self, result: io::Result<()>) {
        let error = result.err().map(|error| error.to_string());
        self.medium.report(error.as_deref());
        *self.last_error.lock() = error;
    }
}

impl WriteLock for Mutex<UploadLines> {
    fn acquire(&self) -> MutexGuard<'_, UploadLines> {
        self.lock()
    }
}

impl Medium for NullMedium {
    fn append(&self, _: &[u8]) -> io::Result<()> {
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }

    fn replace(&self, _: &mut dyn Iterator<Item = Vec<u8>>) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests;
