//! The write-ahead log: a transaction is safe when its changes are in this file.
//!
//! Entries follow each other from the start of the file. Each belongs to a generation, which ends when its
//! changes were committed to the database. Later entries overwrite it, because a file that does not grow
//! can be synced faster.
//!
//! An entry has the number of its generation (8 bytes), the length of its changes and their checksum
//! (4 bytes each), and the changes. A change has the lengths of key and value (4 bytes each), the key and
//! the value. All numbers are big-endian. Each generation begins with an entry without changes. It shows
//! whether the log is missing, or belongs to another database.

use std::io;

use anyhow::{Result, ensure};
use flate2::Crc;
use redb::StorageBackend;
use tracing::warn;

const LOG_TARGET: &str = "workqueue_worker::store::wal";
const HEADER_BYTES: usize = 16;
/// Stands in place of the length of the value if the record was removed.
const REMOVED: u32 = u32::MAX;

/// The open log.
pub(crate) struct Wal {
    /// Errors of the file are converted to `io::Error`, because a `BackendError` would name its cause twice.
    file: Box<dyn StorageBackend>,
    /// Largest size of the file.
    bytes_max: usize,
    pub(crate) generation: u64,
    /// Position of the next entry.
    end: usize,
}

/// The changes of an entry.
pub(crate) struct Changes(Vec<u8>);

// === impl Changes ===

impl Changes {
    pub(crate) fn new() -> Self {
        Self(vec![0; HEADER_BYTES])
    }

    /// Adds a record with its new value, or without a value if the record was removed.
    ///
    /// # Errors
    /// The key or the value is larger than 4 GiB.
    pub(crate) fn push(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<()> {
        let length = value.map_or(Ok(REMOVED), |value| u32::try_from(value.len()))?;
        self.0.extend(u32::try_from(key.len())?.to_be_bytes());
        self.0.extend(length.to_be_bytes());
        self.0.extend(key);
        self.0.extend(value.unwrap_or_default());
        Ok(())
    }

    /// Size of the entry in the log.
    pub(crate) fn bytes(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.len() == HEADER_BYTES
    }
}

// === impl Wal ===

impl Wal {
    pub(crate) fn new(file: impl StorageBackend, bytes_max: usize, generation: u64) -> Self {
        Self {
            file: Box::new(file),
            bytes_max,
            generation,
            end: 0,
        }
    }

    /// Begins a new generation. The changes of the last one must be in the database before the next entry.
    pub(crate) fn advance(&mut self) -> Result<()> {
        // A random number, so that the log cannot fit a database that was restored from a backup.
        self.generation = getrandom::u64()?;
        self.write(Changes::new())?;
        self.end = 0;
        Ok(())
    }

    /// Whether the file has no entries, because it is new or the first start was interrupted.
    pub(crate) fn is_new(&self) -> Result<bool> {
        Ok(self.file_bytes()? <= HEADER_BYTES as u64)
    }

    /// Calls `change` for all changes of the generation, in their order. Returns false if the file does not
    /// have this generation. The last entry may be incomplete. Its requests were not acknowledged.
    pub(crate) fn replay(
        &mut self,
        mut change: impl FnMut(&[u8], Option<&[u8]>) -> Result<()>,
    ) -> Result<bool> {
        let mut bytes = vec![0; usize::try_from(self.file_bytes()?)?];
        self.file.read(0, &mut bytes).map_err(io::Error::from)?;
        let mut rest = bytes.as_slice();
        while let Some(mut changes) = next_entry(&mut rest, self.generation) {
            while let Some((key, value)) = next_change(&mut changes) {
                change(key, value)?;
            }
            self.end = bytes.len() - rest.len();
        }
        let number = self.generation.to_be_bytes();
        let places = bytes
            .windows(number.len())
            .enumerate()
            .filter(|(_, window)| *window == number);
        let mut is_known = false;
        for (at, _) in places {
            is_known = true;
            let more = next_entry(&mut &bytes[at..], self.generation);
            if at == self.end && more.is_none() {
                warn!(
                    target: LOG_TARGET,
                    "the last entry of queue.wal is incomplete and is ignored; after a crash this \
                     is normal, and no confirmed change is lost"
                );
            }
            ensure!(
                at < self.end || more.is_none_or(<[u8]>::is_empty),
                "queue.wal is damaged at byte {}, and confirmed changes follow; restore the state \
                 directory from a backup, or delete queue.wal to continue without these changes",
                self.end
            );
        }
        Ok(is_known)
    }

    /// Largest size of the file.
    pub(crate) fn bytes_max(&self) -> usize {
        self.bytes_max
    }

    /// Writes changes, and waits until they are on the disk. Returns false if the log is full.
    pub(crate) fn append(&mut self, changes: Changes) -> Result<bool> {
        let fits = self.end + changes.bytes() <= self.bytes_max;
        if fits {
            self.write(changes)?;
        }
        Ok(fits)
    }

    fn file_bytes(&self) -> io::Result<u64> {
        Ok(self.file.len()?)
    }

    fn write(&mut self, Changes(mut entry): Changes) -> Result<()> {
        let (header, changes) = entry.split_at_mut(HEADER_BYTES);
        header[..8].copy_from_slice(&self.generation.to_be_bytes());
        header[8..12].copy_from_slice(&u32::try_from(changes.len())?.to_be_bytes());
        header[12..].copy_from_slice(&checksum(changes).to_be_bytes());
        self.file
            .write(self.end as u64, &entry)
            .map_err(io::Error::from)?;
        self.file.sync_data().map_err(io::Error::from)?;
        self.end += entry.len();
        Ok(())
    }
}

/// The changes of the next entry, if the entry is complete and belongs to this generation.
fn next_entry<'b>(rest: &mut &'b [u8], generation: u64) -> Option<&'b [u8]> {
    let found = u64::from_be_bytes(*take(rest)?);
    let [length, sum] = [number(rest)?, number(rest)?];
    let changes = rest.split_off(..length as usize)?;
    (found == generation && checksum(changes) == sum).then_some(changes)
}

fn next_change<'b>(rest: &mut &'b [u8]) -> Option<(&'b [u8], Option<&'b [u8]>)> {
    let [key, value] = [number(rest)?, number(rest)?];
    let key = rest.split_off(..key as usize)?;
    if value == REMOVED {
        return Some((key, None));
    }
    let value = rest.split_off(..value as usize)?;
    Some((key, Some(value)))
}

fn number(rest: &mut &[u8]) -> Option<u32> {
    take(rest).map(|bytes| u32::from_be_bytes(*bytes))
}

fn take<'b, const N: usize>(rest: &mut &'b [u8]) -> Option<&'b [u8; N]> {
    let (bytes, more) = rest.split_first_chunk()?;
    *rest = more;
    Some(bytes)
}

fn checksum(bytes: &[u8]) -> u32 {
    let mut crc = Crc::new();
    crc.update(bytes);
    crc.sum()
}
