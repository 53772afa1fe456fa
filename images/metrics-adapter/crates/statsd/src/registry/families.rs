//! Stores the families of a registry, and their order by name.
//!
//! Many applications send each series under a name of its own, so a family with one series needs little more memory
//! than its name.

use std::cmp::Ordering;
use std::slice;
use std::sync::Arc;

use super::cell::{CellKind, Options};

#[cfg(test)]
mod tests;

/// Maximum number of families in a block. Adding a family moves half a block on average, which is quick for so few
/// bytes.
const BLOCK_FAMILIES_MAX: usize = 256;

/// The series with one name.
#[derive(Debug)]
pub(super) struct Family {
    /// Distinguishes the family from an earlier one with the same name.
    pub(super) serial: u64,
    pub(super) name: Box<str>,
    pub(super) help: Arc<String>,
    /// Slots, in the order of their serials.
    pub(super) members: Members,
    /// Options of the last series, which the next one shares if they are the same.
    pub(super) options: Options,
    /// Bytes of its texts, as they were counted.
    pub(super) bytes: u32,
    pub(super) stored: CellKind,
    /// Whether the family comes from a saved state and has received no line since.
    pub(super) is_only_restored: bool,
    /// See [`super::Registry::allow_eviction`].
    pub(super) is_evictable: bool,
}

/// Slots of a family. A single one needs no memory on the heap.
#[derive(Debug)]
pub(super) enum Members {
    One(u32),
    Many(Vec<u32>),
}

/// Identifies a family until it is removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct FamilyId(u32);

/// All families, each with an id that stays the same.
#[derive(Debug, Default)]
pub(super) struct Families {
    places: Vec<Option<Family>>,
    free: Vec<FamilyId>,
    /// Ids in the order of names, in blocks. No block is empty.
    blocks: Vec<Vec<FamilyId>>,
}

// === impl Families ===

impl Families {
    /// Number of families.
    pub(super) fn len(&self) -> usize {
        self.places.len() - self.free.len()
    }

    /// Bytes for all families, without their texts.
    pub(super) fn bytes(&self) -> usize {
        self.places.capacity() * size_of::<Option<Family>>()
            + self.blocks.len() * BLOCK_FAMILIES_MAX * size_of::<FamilyId>()
    }

    pub(super) fn get(&self, id: FamilyId) -> &Family {
        self.places[id.0 as usize]
            .as_ref()
            .expect("a series keeps its family")
    }

    /// The name must not be changed.
    pub(super) fn get_mut(&mut self, id: FamilyId) -> &mut Family {
        self.places[id.0 as usize]
            .as_mut()
            .expect("a series keeps its family")
    }

    /// Returns the id of the family with a name.
    pub(super) fn find(&self, name: &str) -> Option<FamilyId> {
        let (block, position) = self.search(name).ok()?;
        Some(self.blocks[block][position])
    }

    /// Adds a family whose name no other one has, and returns its id.
    pub(super) fn insert(&mut self, family: Family) -> FamilyId {
        let place = self.search(&family.name);
        debug_assert!(place.is_err(), "{} is there already", family.name);
        let (Ok((block, position)) | Err((block, position))) = place;
        let id = match self.free.pop() {
            Some(id) => {
                self.places[id.0 as usize] = Some(family);
                id
            }
            None => {
                if self.places.len() == self.places.capacity() {
                    // Doubling would leave half of it empty.
                    self.places.reserve_exact((self.places.len() / 4).max(16));
                }
                self.places.push(Some(family));
                FamilyId(self.places.len() as u32 - 1)
            }
        };
        self.insert_at(block, position, id);
        id
    }

    /// Removes the family with an id, if there is one.
    pub(super) fn remove(&mut self, id: FamilyId) -> Option<Family> {
        let name = &self.places[id.0 as usize].as_ref()?.name;
        if let Ok((block, position)) = self.search(name) {
            self.blocks[block].remove(position);
            if self.blocks[block].is_empty() {
                self.blocks.remove(block);
            }
        }
        self.free.push(id);
        self.places[id.0 as usize].take()
    }

    /// Returns the families in the order of their names, beginning with the first one that is not below `name`.
    pub(super) fn from(&self, name: &str) -> impl Iterator<Item = &Family> {
        let (Ok((block, position)) | Err((block, position))) = self.search(name);
        self.blocks[block..]
            .iter()
            .flatten()
            .skip(position)
            .map(|&id| self.get(id))
    }

    /// Returns the block of a name and the position in it; as an error, if no family has the name.
    fn search(&self, name: &str) -> Result<(usize, usize), (usize, usize)> {
        let compare = |id: FamilyId| (*self.get(id).name).cmp(name);
        let following = self
            .blocks
            .partition_point(|block| compare(block[0]) != Ordering::Greater);
        // A name below all others belongs to the first block.
        let block = following.saturating_sub(1);
        let Some(ids) = self.blocks.get(block) else {
            return Err((0, 0));
        };
        match ids.binary_search_by(|&id| compare(id)) {
            Ok(position) => Ok((block, position)),
            Err(position) => Err((block, position)),
        }
    }

    fn insert_at(&mut self, block: usize, position: usize, id: FamilyId) {
        let new_block = || Vec::with_capacity(BLOCK_FAMILIES_MAX);
        let Some(ids) = self.blocks.get_mut(block) else {
            let mut ids = new_block();
            ids.push(id);
            self.blocks.push(ids);
            return;
        };
        if ids.len() < BLOCK_FAMILIES_MAX {
            ids.insert(position, id);
            return;
        }

        // Names that arrive in their order fill whole blocks; others fill blocks at least by half.
        let middle = if position == BLOCK_FAMILIES_MAX {
            position
        } else {
            BLOCK_FAMILIES_MAX / 2
        };
        let mut upper = new_block();
        upper.extend(ids.drain(middle..));
        if position < middle {
            ids.insert(position, id);
        } else {
            upper.insert(position - middle, id);
        }
        self.blocks.insert(block + 1, upper);
    }
}

// === impl Members ===

impl Default for Members {
    /// No slots.
    fn default() -> Self {
        Self::Many(Vec::new())
    }
}

impl Members {
    pub(super) fn as_slice(&self) -> &[u32] {
        match self {
            Self::One(slot) => slice::from_ref(slot),
            Self::Many(slots) => slots,
        }
    }

    /// Adds a slot at the end.
    pub(super) fn push(&mut self, slot: u32) {
        match self {
            Self::One(first) => *self = Self::Many(vec![*first, slot]),
            Self::Many(slots) if slots.is_empty() => *self = Self::One(slot),
            Self::Many(slots) => slots.push(slot),
        }
    }

    /// Keeps only the slots for which `is_kept` returns true.
    pub(super) fn retain(&mut self, is_kept: impl Fn(u32) -> bool) {
        match self {
            Self::One(slot) if is_kept(*slot) => {}
            Self::One(_) => *self = Self::default(),
            Self::Many(slots) => slots.retain(|&slot| is_kept(slot)),
        }
    }
}
