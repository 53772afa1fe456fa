//! A file that belongs to no log yet.

use std::sync::Arc;

use timestamps::MonotonicMs;

use super::scans::ScanCount;
use super::tickets::Ticket;
use super::{Now, Slot};
use crate::disk::{File, Found, Stat, Window, Writers};

/// A file that belongs to no log yet.
pub(super) struct UnidentifiedFile<F> {
    pub(super) found: Found,
    /// `None` while the file is closed for lack of descriptors.
    pub(super) file: Option<Arc<F>>,
    /// The place of a closed file among those that wait for a descriptor.
    pub(super) ticket: Option<Ticket>,
    /// The file's sequence number in its stream, if the file existed at startup.
    pub(super) sequence: Option<u32>,
    /// Size and times of the file at the last check.
    pub(super) stat: Stat,
    /// Since when the file has had its current size.
    pub(super) since: MonotonicMs,
    pub(super) found_at: MonotonicMs,
    pub(super) polled_at: MonotonicMs,
    /// The slot of the log that contains all of this file, and the file size at which that was verified.
    pub(super) copy_of: Option<(Slot, u64)>,
    /// Whether more than its bytes shows that the file is a copy; see `identify::copies`.
    pub(super) is_proven_copy: bool,
    /// The signature at the last check, if no log seemed to have the content. It shows when those lines are erased.
    pub(super) unclaimed_signature: Option<Window>,
    /// Whether the file is forgotten unless the next search finds it; see `wiped`.
    pub(super) awaits_match: bool,
    /// The size of the random bytes that have replaced a known log; see `wiped`.
    pub(super) wiped_bytes: Option<u64>,
    /// When the file was opened after it had been missing, if another file may have got its inode number meanwhile.
    pub(super) reappeared_at: Option<ScanCount>,
}

impl<F> UnidentifiedFile<F> {
    pub(super) fn new(found: Found, sequence: Option<u32>, now: Now) -> Self {
        Self {
            found,
            file: None,
            ticket: None,
            sequence,
            stat: Stat::default(),
            since: now.monotonic,
            found_at: now.monotonic,
            polled_at: MonotonicMs::ZERO,
            copy_of: None,
            is_proven_copy: false,
            unclaimed_signature: None,
            awaits_match: false,
            wiped_bytes: None,
            reappeared_at: None,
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

    /// Whether the open file has become longer since the last check, which may be seconds ago for a quiet file.
    pub(super) fn has_grown(&self) -> bool
    where
        F: File,
    {
        let stat = self.file.as_deref().and_then(|file| file.stat().ok());
        stat.is_some_and(|stat| stat.size > self.stat.size)
    }

    /// Whether programs have the file open.
    pub(super) fn writers(&self) -> Writers
    where
        F: File,
    {
        self.file.as_deref().map_or_default(F::writers)
    }
}
