//! Decides whether the disk has room for new items, besides a reserve for finishing and removing the others.
//!
//! The database hardly shrinks, so its unused pages count as room. Counting them reads the whole file, and is only done
//! when the file system alone has too little.

use std::os::unix::fs::MetadataExt;
use std::time::Instant;

use anyhow::Result;

use super::{Disk, LOG_BYTES_MAX};
use crate::file_names::DATABASE_FILE;

const MIB: u64 = 1024 * 1024;
/// The reserve is a tenth of the queue's space within these limits. The smallest one covers the log and two commits.
const RESERVE_BYTES_MIN: u64 = 24 * MIB;
const RESERVE_BYTES_MAX: u64 = 256 * MIB;
/// A record takes up to this many times its size in the database.
const OVERHEAD: u64 = 2;
/// The pause after a count of the pages is this many times as long as the count.
const PAUSE_FACTOR: u32 = 10;

/// The last count of the unused pages.
#[derive(Default)]
pub(super) struct Unused {
    bytes: u64,
    /// The size of all changes since then.
    pub(super) changed_bytes: u64,
    /// `None` before the first count.
    next_count_at: Option<Instant>,
}

impl Unused {
    fn estimate(&self) -> u64 {
        self.bytes.saturating_sub(OVERHEAD * self.changed_bytes)
    }

    fn is_due(&self) -> bool {
        self.next_count_at
            .is_none_or(|it| self.changed_bytes > 0 && it <= Instant::now())
    }
}

impl Disk {
    /// Whether records of `bytes` fit, if the file system has `free_bytes`.
    pub(crate) fn has_room(&mut self, bytes: u64, free_bytes: u64) -> Result<bool> {
        let reserve = free_bytes.saturating_add(self.file_bytes()?) / 10;
        let needed = reserve.clamp(RESERVE_BYTES_MIN, RESERVE_BYTES_MAX) + OVERHEAD * bytes;
        let Some(missing @ 1..) = needed.checked_sub(free_bytes) else {
            return Ok(true);
        };
        // The log cannot use the pages of the database.
        if free_bytes < LOG_BYTES_MAX as u64 {
            return Ok(false);
        }
        if self.unused.estimate() < missing && self.unused.is_due() {
            self.count_unused()?;
        }
        Ok(self.unused.estimate() >= missing)
    }

    /// The space that the database takes on the disk, without the holes of its file.
    fn file_bytes(&self) -> Result<u64> {
        let Some(dir) = self.dir() else { return Ok(0) };
        Ok(dir.join(DATABASE_FILE).metadata()?.blocks() * 512)
    }

    fn count_unused(&mut self) -> Result<()> {
        let Some(files) = self.open.take() else {
            return Ok(());
        };
        let started_at = Instant::now();
        // The pages that one commit frees can be used after the next one.
        let files = files.commit()?.commit()?;
        let stats = files.transaction.stats()?;
        self.open = Some(files);

        let used_bytes = stats.allocated_pages() * stats.page_size() as u64;
        self.unused = Unused {
            bytes: self.file_bytes()?.saturating_sub(used_bytes),
            changed_bytes: 0,
            next_count_at: Some(Instant::now() + PAUSE_FACTOR * started_at.elapsed()),
        };
        Ok(())
    }
}
