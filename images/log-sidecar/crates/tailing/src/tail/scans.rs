//! Records the progress of the scans for files.

use std::collections::BTreeSet;

use crate::disk::Inode;

/// A number of finished scans, from which later ones are counted.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(super) struct ScanCount(u64);

/// How many scans have run, what they could settle, and whether another one is needed.
pub(super) struct Scans {
    count: ScanCount,
    is_requested: bool,
    is_incomplete: bool,
    is_current: bool,
    /// Closed files that the running scan has found under another name, and has yet to check.
    renamed: BTreeSet<Inode>,
}

/// Whether a scan was requested before [`Scans::begin_identifying`].
#[derive(Clone, Copy)]
#[must_use]
pub(super) struct EarlierRequest(bool);

// === impl ScanCount ===

impl ScanCount {
    #[cfg(test)]
    pub(super) fn new(count: u64) -> Self {
        Self(count)
    }
}

// === impl Scans ===

impl Scans {
    pub(super) fn new() -> Self {
        Self {
            count: ScanCount::default(),
            is_requested: true,
            is_incomplete: false,
            is_current: false,
            renamed: BTreeSet::new(),
        }
    }

    pub(super) fn count(&self) -> ScanCount {
        self.count
    }

    /// Number of scans that have finished after `earlier`.
    pub(super) fn since(&self, earlier: ScanCount) -> u64 {
        self.count.0 - earlier.0
    }

    /// Whether every file that may continue a log has been checked after `earlier`.
    pub(super) fn has_searched_since(&self, earlier: ScanCount) -> bool {
        self.since(earlier) > 0 && !self.is_incomplete
    }

    /// Notes that files have changed in a way that only a scan can explain.
    pub(super) fn request(&mut self) {
        self.is_requested = true;
    }

    pub(super) fn is_requested(&self) -> bool {
        self.is_requested
    }

    /// Notes that a rotated copy may still turn out to have further lines of a log.
    pub(super) fn note_incomplete(&mut self) {
        self.is_incomplete = true;
    }

    pub(super) fn is_incomplete(&self) -> bool {
        self.is_incomplete
    }

    /// Whether all files that have changed or vanished were just checked. Only then may a file count as a new log.
    pub(super) fn is_current(&self) -> bool {
        self.is_current
    }

    /// Returns the previous value, which the caller restores.
    pub(super) fn replace_current(&mut self, is_current: bool) -> bool {
        std::mem::replace(&mut self.is_current, is_current)
    }

    pub(super) fn note_renamed(&mut self, inode: Inode) {
        self.renamed.insert(inode);
    }

    pub(super) fn note_checked(&mut self, inode: Inode) {
        self.renamed.remove(&inode);
    }

    /// Whether the running scan has yet to check this renamed file.
    pub(super) fn will_check(&self, inode: Inode) -> bool {
        self.renamed.contains(&inode)
    }

    pub(super) fn begin(&mut self) {
        self.is_requested = false;
    }

    /// Begins to identify new files. A request from the earlier steps of the scan is set aside meanwhile.
    pub(super) fn begin_identifying(&mut self) -> EarlierRequest {
        self.is_current = true;
        EarlierRequest(std::mem::take(&mut self.is_requested))
    }

    /// Returns whether files have moved since [`Scans::begin_identifying`].
    pub(super) fn end_identifying(&mut self, earlier: EarlierRequest) -> bool {
        self.is_current = false;
        self.is_incomplete = false;
        self.renamed.clear();
        std::mem::replace(&mut self.is_requested, earlier.0)
    }

    pub(super) fn finish(&mut self) {
        self.count.0 += 1;
    }
}
