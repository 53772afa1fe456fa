//! Records which log each file belongs to.

use std::collections::BTreeMap;

use super::Slot;
use crate::disk::Inode;

/// The owner of each file. A log remembers its inode after another log has claimed that file, so only the current
/// owner can release a file or pass it on.
#[derive(Default)]
pub(super) struct Owners {
    slots: BTreeMap<Inode, Slot>,
}

impl Owners {
    pub(super) fn file_count(&self) -> usize {
        self.slots.len()
    }

    pub(super) fn of(&self, inode: Inode) -> Option<Slot> {
        self.slots.get(&inode).copied()
    }

    pub(super) fn is_owned(&self, inode: Inode) -> bool {
        self.slots.contains_key(&inode)
    }

    /// Gives a file to a log, even if another log has it.
    pub(super) fn claim(&mut self, inode: Inode, slot: Slot) {
        self.slots.insert(inode, slot);
    }

    /// Gives a file to the successor of a log, unless it belongs to another log already.
    pub(super) fn pass_on(&mut self, inode: Inode, slot: Slot, successor: Slot) {
        if self.of(inode) == Some(slot) {
            self.claim(inode, successor);
        }
    }

    /// Leaves a file without an owner, unless it belongs to another log already.
    pub(super) fn release(&mut self, inode: Inode, slot: Slot) {
        if self.of(inode) == Some(slot) {
            self.slots.remove(&inode);
        }
    }
}
