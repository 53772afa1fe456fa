//! Stores the state of a replica, so that it survives a restart.
//!
//! Both stores check each write before anything is written: a gap in the log would be a bug of the
//! caller.

mod disk;
mod memory;
#[cfg(test)]
mod tests;

use anyhow::ensure;
use raft::eraftpb::{Entry, HardState, Snapshot};

use crate::bootstrap::Identity;
pub use disk::DiskStore;
pub use memory::MemoryStore;

/// State that a store returns after a restart.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SavedState {
    /// Term, vote and commit index.
    pub hard_state: HardState,
    /// The newest snapshot. Its metadata has the members at that index.
    pub snapshot: Snapshot,
    /// The log entries after the snapshot, without gaps.
    pub entries: Vec<Entry>,
}

/// A change of the stored state, in one transaction.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Write {
    /// Replaces the last snapshot. The entries that it covers are dropped. Later entries are dropped
    /// too, unless the log has the last entry of the snapshot.
    pub snapshot: Option<Snapshot>,
    /// New entries. They replace all entries from the first new index on.
    pub entries: Vec<Entry>,
    /// Replaces the last hard state.
    pub hard_state: Option<HardState>,
    /// Entries before this index are dropped, at most those that the snapshot covers. 0 drops none.
    pub first_index: u64,
    /// Whether the change must be on the disk when the call returns.
    pub sync: bool,
}

impl Write {
    /// Whether there is nothing to write.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.snapshot.is_none() && self.entries.is_empty() && self.hard_state.is_none()
    }
}

/// A store. Only one process can open it at a time.
pub trait Store: Send {
    /// The identity of this member, or `None` for an empty store.
    ///
    /// # Errors
    /// The store cannot be read.
    fn identity(&self) -> anyhow::Result<Option<Identity>>;

    /// Saves the identity of this member on the disk.
    ///
    /// # Errors
    /// The store cannot be written.
    fn set_identity(&mut self, identity: &Identity) -> anyhow::Result<()>;

    /// Reads the whole state. An empty store returns the default.
    ///
    /// # Errors
    /// The store cannot be read, or has the format of another version.
    fn load(&self) -> anyhow::Result<SavedState>;

    /// Saves a change completely or not at all.
    ///
    /// # Errors
    /// The store cannot be written. The process must exit, because it does not know what is on the disk.
    fn save(&mut self, write: &Write) -> anyhow::Result<()>;

    /// Deletes everything. The store is empty for the next process.
    ///
    /// # Errors
    /// The store cannot be written.
    fn clear(&mut self) -> anyhow::Result<()>;
}

/// The part of the log that a store has: the entries from `first` to before `next`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Extent {
    /// The last index that the snapshot covers.
    snapshot_index: u64,
    first: u64,
    next: u64,
}

// === impl Extent ===

impl Extent {
    fn of(saved_state: &SavedState) -> Self {
        let snapshot_index = saved_state.snapshot.get_metadata().index;
        let first = saved_state
            .entries
            .first()
            .map_or(snapshot_index + 1, |entry| entry.index);
        Self {
            snapshot_index,
            first,
            next: first + saved_state.entries.len() as u64,
        }
    }

    /// The part of the log after a write. `term` returns the term of an existing entry.
    fn after(
        self,
        write: &Write,
        term: impl FnOnce(u64) -> anyhow::Result<Option<u64>>,
    ) -> anyhow::Result<Self> {
        let mut after = self;
        if let Some(snapshot) = &write.snapshot {
            let metadata = snapshot.get_metadata();
            ensure!(
                metadata.index >= self.snapshot_index,
                "internal error: cannot save a snapshot of Raft entry {}: a newer one of entry {} is saved already",
                metadata.index,
                self.snapshot_index
            );
            let is_in_log = (self.first..self.next).contains(&metadata.index);
            let matches_log = is_in_log && term(metadata.index)? == Some(metadata.term);
            let is_same_snapshot = metadata.index == self.snapshot_index;
            after.snapshot_index = metadata.index;
            after.first = metadata.index + 1;
            after.next = if matches_log || is_same_snapshot {
                self.next
            } else {
                after.first
            };
        }
        ensure!(
            write.first_index <= after.snapshot_index + 1,
            "internal error: cannot begin the Raft log at entry {}: the snapshot ends at entry {}, and those between them \
             would be missing",
            write.first_index,
            after.snapshot_index
        );
        if let Some(first) = write.entries.first() {
            ensure!(
                (after.first..=after.next).contains(&first.index),
                "internal error: cannot append entry {} to the Raft log: expected an index from {} to {}",
                first.index,
                after.first,
                after.next
            );
            for (entry, index) in write.entries.iter().zip(first.index..) {
                ensure!(
                    entry.index == index,
                    "internal error: cannot append entry {} to the Raft log: expected the index {index}",
                    entry.index
                );
            }
            after.next = first.index + write.entries.len() as u64;
        }
        Ok(after)
    }
}
