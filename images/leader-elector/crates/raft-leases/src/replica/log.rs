//! The Raft log in memory. The disk has the same entries.
//!
//! The log is short, so that the copy needs little memory: after a number of entries or bytes, a
//! snapshot replaces them. A few older entries are kept for members that lag behind.

use std::cell::Cell;
use std::collections::VecDeque;

use raft::eraftpb::{ConfState, Entry, HardState, Snapshot};
use raft::{Error, GetEntriesContext, RaftState, Storage, StorageError, util};

use crate::store::SavedState;

/// Number of entries before a snapshot that are kept for members that lag behind.
const TAIL_ENTRIES: u64 = 200;
/// Size of the entries that are kept before a snapshot.
const TAIL_BYTES: usize = 256 * 1024;

/// The log, and the snapshot from which it continues.
pub(super) struct Log {
    hard_state: HardState,
    conf_state: ConfState,
    snapshot: Snapshot,
    /// Index and term of the entry before the first one in memory.
    previous_entry: (u64, u64),
    entries: VecDeque<Entry>,
    /// Whether another member needs a newer snapshot than the one in memory.
    is_snapshot_requested: Cell<bool>,
}

// === impl Log ===

impl Log {
    pub(super) fn new(saved_state: SavedState) -> Self {
        let SavedState {
            mut hard_state,
            snapshot,
            entries,
        } = saved_state;
        let metadata = snapshot.get_metadata();
        let previous_entry = (metadata.index, metadata.term);
        // Writing the commit index alone is not worth a disk access, so the saved one may be older than the
        // snapshot.
        hard_state.commit = hard_state.commit.max(previous_entry.0);
        hard_state.term = hard_state.term.max(previous_entry.1);
        let conf_state = metadata.get_conf_state().clone();
        let entries = entries
            .into_iter()
            .filter(|entry| entry.index > previous_entry.0)
            .collect();
        Self {
            hard_state,
            conf_state,
            snapshot,
            previous_entry,
            entries,
            is_snapshot_requested: Cell::new(false),
        }
    }

    pub(super) fn set_hard_state(&mut self, hard_state: HardState) {
        self.hard_state = hard_state;
    }

    pub(super) fn len(&self) -> u64 {
        self.entries.len() as u64
    }

    /// Whether a newer snapshot was requested since the last call.
    pub(super) fn take_snapshot_request(&self) -> bool {
        self.is_snapshot_requested.take()
    }

    /// Appends entries. They replace all entries from the first new index on.
    pub(super) fn append(&mut self, entries: Vec<Entry>) {
        let Some(first) = entries.first().map(|entry| entry.index) else {
            return;
        };
        let keep = first.saturating_sub(self.previous_entry.0 + 1);
        self.entries
            .truncate(usize::try_from(keep).unwrap_or(usize::MAX));
        debug_assert_eq!(first, self.last().0 + 1, "entries follow each other");
        self.entries.extend(entries);
    }

    /// Replaces the whole log by a snapshot from the leader.
    pub(super) fn restore(&mut self, snapshot: Snapshot) {
        let metadata = snapshot.get_metadata();
        self.previous_entry = (metadata.index, metadata.term);
        self.conf_state = metadata.get_conf_state().clone();
        self.hard_state.commit = self.hard_state.commit.max(metadata.index);
        self.entries.clear();
        self.snapshot = snapshot;
    }

    /// Takes a snapshot of this member, and drops all but the newest entries before it.
    pub(super) fn compact(&mut self, snapshot: Snapshot) {
        let index = snapshot.get_metadata().index;
        self.snapshot = snapshot;
        let mut old_entries = index.saturating_sub(self.previous_entry.0);
        let mut bytes: usize = self
            .entries
            .iter()
            .take_while(|entry| entry.index <= index)
            .map(size)
            .sum();
        while old_entries > 0 && (old_entries > TAIL_ENTRIES || bytes > TAIL_BYTES) {
            let Some(entry) = self.entries.pop_front() else {
                break;
            };
            bytes -= size(&entry);
            old_entries -= 1;
            self.previous_entry = (entry.index, entry.term);
        }
        // Without this, the queue would always keep the memory of its largest size.
        if self.entries.capacity() > 4 * self.entries.len().max(256) {
            self.entries.shrink_to_fit();
        }
    }

    /// Index and term of the last entry.
    fn last(&self) -> (u64, u64) {
        self.entries
            .back()
            .map_or(self.previous_entry, |entry| (entry.index, entry.term))
    }

    fn get(&self, index: u64) -> Option<&Entry> {
        let position = index.checked_sub(self.previous_entry.0 + 1)?;
        self.entries.get(usize::try_from(position).ok()?)
    }
}

impl Storage for Log {
    fn initial_state(&self) -> raft::Result<RaftState> {
        Ok(RaftState::new(
            self.hard_state.clone(),
            self.conf_state.clone(),
        ))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        if low <= self.previous_entry.0 {
            return Err(Error::Store(StorageError::Compacted));
        }
        let mut entries: Vec<Entry> = (low..high)
            .map_while(|index| self.get(index))
            .cloned()
            .collect();
        util::limit_size(&mut entries, max_size.into());
        Ok(entries)
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        let metadata = self.snapshot.get_metadata();
        if index == self.previous_entry.0 {
            return Ok(self.previous_entry.1);
        }
        if index == metadata.index {
            return Ok(metadata.term);
        }
        if index < self.previous_entry.0 {
            return Err(Error::Store(StorageError::Compacted));
        }
        self.get(index)
            .map(|entry| entry.term)
            .ok_or(Error::Store(StorageError::Unavailable))
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.previous_entry.0 + 1)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.last().0)
    }

    fn snapshot(&self, request_index: u64, to: u64) -> raft::Result<Snapshot> {
        let metadata = self.snapshot.get_metadata();
        let conf = metadata.get_conf_state();
        // A member ignores a snapshot that does not name it.
        let names_receiver = conf.voters.contains(&to)
            || conf.learners.contains(&to)
            || conf.voters_outgoing.contains(&to);
        if metadata.index < request_index || !names_receiver {
            self.is_snapshot_requested.set(true);
            return Err(Error::Store(StorageError::SnapshotTemporarilyUnavailable));
        }
        Ok(self.snapshot.clone())
    }
}

/// Approximate memory of an entry.
pub(super) fn size(entry: &Entry) -> usize {
    entry.data.len() + entry.context.len() + size_of::<Entry>()
}
