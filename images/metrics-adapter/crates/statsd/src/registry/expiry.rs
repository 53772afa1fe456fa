//! Removes series that had no value within their time to live.
//!
//! A series is checked when it would have expired without any value since the last check. So there is one check for
//! each series and time to live, and none without a time to live.

use super::cell::Cell;
use super::families::FamilyId;
use super::{MonotonicSecs, Registry, TtlSecs};

impl Registry {
    /// Removes expired series. Should be called about once a second.
    ///
    /// No series expires early, and each at most a second late.
    pub fn sweep(&mut self, now: MonotonicSecs) {
        let mut expired = Vec::new();
        while let Some(&(due, index)) = self.due.first()
            && due <= now
        {
            let slot = &self.slots[index as usize];
            if slot.ttl.is_limited() && slot.expires_at() <= now {
                self.due.pop_first();
                expired.push(index);
            } else {
                // Later than now, or not any more.
                self.watch(index);
            }
        }
        self.counters.expired += expired.len() as u64;
        self.remove_all(expired);
    }

    /// Removes series, and the families that become empty.
    pub(super) fn remove_all(&mut self, indexes: impl IntoIterator<Item = u32>) {
        let mut families = Vec::new();
        for index in indexes {
            families.push(self.slots[index as usize].family);
            self.remove(index);
        }
        families.sort_unstable();
        families.dedup();
        for family in families {
            self.prune_family(family);
        }
        self.update_full();
    }

    /// Schedules the next expiry check of a series.
    pub(super) fn watch(&mut self, index: u32) {
        let slot = &mut self.slots[index as usize];
        let goes = if slot.ttl.is_limited() {
            slot.expires_at()
        } else {
            MonotonicSecs::ZERO
        };
        let due = std::mem::replace(&mut slot.due, goes);
        self.due.remove(&(due, index));
        if goes > MonotonicSecs::ZERO {
            self.due.insert((goes, index));
        }
    }

    /// Changes the time to live of a series. If a check of the series is due before the new expiry,
    /// that check finds the change.
    #[cold]
    pub(super) fn set_ttl(&mut self, index: u32, ttl: TtlSecs) {
        let slot = &mut self.slots[index as usize];
        slot.ttl = ttl;
        self.has_ttl |= ttl.is_limited();
        if ttl.is_limited() && (slot.due == MonotonicSecs::ZERO || slot.expires_at() < slot.due) {
            self.watch(index);
        }
    }

    /// Drops removed series from the list of a family, and the family itself if it becomes empty.
    pub(super) fn prune_family(&mut self, id: FamilyId) {
        let family = self.families.get_mut(id);
        let is_live = |member: u32| !matches!(self.slots[member as usize].cell, Cell::Free);
        family.members.retain(is_live);
        if family.members.as_slice().is_empty() {
            self.name_bytes -= family.bytes as usize;
            self.families.remove(id);
        }
    }
}

// === impl Slot ===

impl super::Slot {
    /// The second in which the series expires, unless it is updated before.
    pub(super) fn expires_at(&self) -> MonotonicSecs {
        self.touched.after_ttl(self.ttl)
    }
}
