//! The leases that workers hold. They are kept in memory only.

use std::collections::{BTreeMap, BTreeSet};

use timestamps::WallMs;

use crate::id::ItemId;
use crate::item::{Epoch, Item};
use crate::pipeline::StagePosition;

/// The leases of all workers. Each is listed once by its item, and once by the time when it expires.
#[derive(Debug, Default)]
pub(super) struct Leases {
    by_id: BTreeMap<ItemId, (WallMs, Lease)>,
    by_time: BTreeSet<(WallMs, ItemId)>,
}

#[derive(Debug)]
pub(super) struct Lease {
    pub(super) stage: StagePosition,
    /// The record of the item.
    pub(super) item: Item,
    pub(super) progress: String,
    /// Whether the worker was allowed to publish.
    pub(super) is_publishing: bool,
}

impl Leases {
    /// Adds the lease of an item that has none.
    pub(super) fn insert(&mut self, lease: Lease, until: WallMs) {
        let id = lease.item.id.clone();
        self.by_time.insert((until, id.clone()));
        self.by_id.insert(id, (until, lease));
    }

    pub(super) fn get(&self, id: &ItemId) -> Option<&Lease> {
        self.by_id.get(id).map(|(_, lease)| lease)
    }

    pub(super) fn get_mut(&mut self, id: &ItemId) -> Option<&mut Lease> {
        self.by_id.get_mut(id).map(|(_, lease)| lease)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Lease> {
        self.by_id.values().map(|(_, lease)| lease)
    }

    /// When the next lease expires.
    pub(super) fn next_end(&self) -> Option<WallMs> {
        self.by_time.first().map(|(until, _)| *until)
    }

    pub(super) fn remove(&mut self, id: &ItemId) -> Option<Lease> {
        let (until, lease) = self.by_id.remove(id)?;
        self.by_time.remove(&(until, id.to_owned()));
        Some(lease)
    }

    /// Removes the lease with this epoch. A worker with an older epoch has lost the item.
    pub(super) fn take(&mut self, id: &ItemId, epoch: Epoch) -> Option<Lease> {
        if self.get(id)?.item.epoch != epoch {
            return None;
        }
        self.remove(id)
    }

    /// Removes the lease that has expired first.
    pub(super) fn take_expired(&mut self, now: WallMs) -> Option<Lease> {
        let (_, id) = self
            .by_time
            .first()
            .filter(|(until, _)| *until <= now)?
            .clone();
        self.remove(&id)
    }

    pub(super) fn take_all(&mut self) -> impl Iterator<Item = Lease> + use<> {
        std::mem::take(self)
            .by_id
            .into_values()
            .map(|(_, lease)| lease)
    }
}
