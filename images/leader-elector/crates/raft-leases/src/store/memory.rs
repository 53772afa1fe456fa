//! A store in memory, for members without a disk, for tests and for the simulation. In the
//! simulation, a crash loses the writes that were not synced.

use raft::eraftpb::Entry;

use super::{Extent, SavedState, Store, Write};
use crate::bootstrap::Identity;

/// A store that is lost when the process exits. Its member comes back as a new one.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct MemoryStore {
    identity: Option<Identity>,
    /// State that survives a crash.
    synced: SavedState,
    /// Writes that a crash loses, oldest first.
    unsynced: Vec<Write>,
    /// Part of the log with all writes, to check the next one.
    extent: Option<Extent>,
}

// === impl MemoryStore ===

impl MemoryStore {
    /// Simulates a power failure: all writes since the last synced one are lost.
    pub fn crash(&mut self) {
        self.unsynced.clear();
        self.extent = None;
    }

    /// Number of writes that a crash would lose.
    #[must_use]
    pub fn unsynced(&self) -> usize {
        self.unsynced.len()
    }

    fn term(&self, index: u64) -> Option<u64> {
        self.unsynced
            .iter()
            .rev()
            .find_map(|write| term_in(&write.entries, index))
            .or_else(|| term_in(&self.synced.entries, index))
    }
}

impl Store for MemoryStore {
    fn identity(&self) -> anyhow::Result<Option<Identity>> {
        Ok(self.identity.clone())
    }

    fn set_identity(&mut self, identity: &Identity) -> anyhow::Result<()> {
        self.identity = Some(identity.clone());
        Ok(())
    }

    fn load(&self) -> anyhow::Result<SavedState> {
        let mut saved_state = self.synced.clone();
        let mut extent = Extent::of(&saved_state);
        for write in &self.unsynced {
            extent = apply(&mut saved_state, extent, write)?;
        }
        Ok(saved_state)
    }

    fn clear(&mut self) -> anyhow::Result<()> {
        *self = Self::default();
        Ok(())
    }

    fn save(&mut self, write: &Write) -> anyhow::Result<()> {
        let extent = match self.extent {
            Some(extent) => extent,
            None => Extent::of(&self.load()?),
        };
        self.extent = Some(extent.after(write, |index| Ok(self.term(index)))?);
        if !write.sync {
            self.unsynced.push(write.clone());
            return Ok(());
        }
        let mut extent = Extent::of(&self.synced);
        for write in std::mem::take(&mut self.unsynced).iter().chain([write]) {
            extent = apply(&mut self.synced, extent, write)?;
        }
        Ok(())
    }
}

/// Term of the entry with this index, if the list has it.
fn term_in(entries: &[Entry], index: u64) -> Option<u64> {
    let first = entries.first()?.index;
    let position = usize::try_from(index.checked_sub(first)?).ok()?;
    entries.get(position).map(|entry| entry.term)
}

/// Changes a saved state. Returns the part of the log that the state then has.
fn apply(saved_state: &mut SavedState, extent: Extent, write: &Write) -> anyhow::Result<Extent> {
    let term_of = |index| {
        let entry = saved_state
            .entries
            .iter()
            .find(|entry| entry.index == index);
        Ok(entry.map(|entry| entry.term))
    };
    let after = extent.after(write, term_of)?;
    let first_replaced = write
        .entries
        .first()
        .map_or(after.next, |first| first.index);
    saved_state
        .entries
        .retain(|entry| (after.first..first_replaced).contains(&entry.index));
    saved_state.entries.extend_from_slice(&write.entries);
    if let Some(snapshot) = &write.snapshot {
        saved_state.snapshot = snapshot.clone();
    }
    if let Some(state) = &write.hard_state {
        saved_state.hard_state = state.clone();
    }
    Ok(after)
}
