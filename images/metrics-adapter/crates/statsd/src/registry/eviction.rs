//! Makes room at a limit by removing series that are only kept in case their sender returns.

use std::time::Duration;

use super::families::FamilyId;
use super::{MonotonicSecs, Registry, SeriesId, TtlSecs};

/// In this last part of its time to live, a series may be evicted. A weekly job keeps its totals for that long.
pub const RETENTION: Duration = Duration::from_hours(8 * 24);

/// One search evicts this fraction of the series that it finds.
const SHARE: usize = 8;

impl Registry {
    /// Lets new series take the place of those in this series' family that have entered their [`RETENTION`].
    pub fn allow_eviction(&mut self, id: SeriesId) {
        if self.is_live(id) {
            let family = self.slots[id.index as usize].family;
            self.families.get_mut(family).is_evictable = true;
            self.has_evictable = true;
        }
    }

    /// Evicts the oldest series of one family, or of all. Returns whether there were any.
    pub(super) fn evict(&mut self, only: Option<FamilyId>, now: MonotonicSecs) -> bool {
        let may_find = only.map_or(self.has_evictable, |id| self.family(id).is_evictable);
        if !may_find || self.last_vain_eviction == Some((only, now)) {
            return false;
        }

        let retention_end = now.after_ttl(TtlSecs::rounded_up(RETENTION));
        let mut found = Vec::new();
        for (slot, index) in self.slots.iter().zip(0..) {
            if slot.ttl.is_limited()
                && slot.expires_at() < retention_end
                && only.is_none_or(|id| id == slot.family)
                && self.family(slot.family).is_evictable
            {
                found.push((slot.expires_at(), slot.serial, index));
            }
        }
        if found.is_empty() {
            self.last_vain_eviction = Some((only, now));
            return false;
        }

        found.sort_unstable();
        found.truncate(found.len().div_ceil(SHARE));
        self.counters.expired += found.len() as u64;
        self.remove_all(found.into_iter().map(|(_, _, index)| index));
        true
    }
}
