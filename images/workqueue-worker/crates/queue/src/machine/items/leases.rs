//! The leases that workers hold. They are kept in memory only.

use std::collections::{BTreeMap, BTreeSet};

use timestamps::WallMs;

use crate::id::ItemId;
use crate::item::{Epoch, Item};
use crate::pipeline::{Pipeline, StagePosition};

/// The leases of all workers. Each is listed once by its item, and once by the time when it expires.
#[derive(Debug, Default)]
pub(crate) struct Leases {
    by_id: BTreeMap<ItemId, (WallMs, Lease)>,
    by_time: BTreeSet<(WallMs, ItemId)>,
}

#[derive(Debug)]
pub(crate) struct Lease {
    pub(crate) stage: StagePosition,
    /// The record of the item.
    pub(crate) item: Item,
    pub(crate) progress: String,
    /// Whether the worker was allowed to publish.
    pub(crate) is_publishing: bool,
}

// === impl Lease ===

impl Lease {
    pub(crate) fn new(stage: StagePosition, item: Item) -> Self {
        Self {
            stage,
            item,
            progress: String::new(),
            is_publishing: false,
        }
    }
}

// === impl Leases ===

impl Leases {
    /// Adds a lease that is new or was taken out. The lease ends after the time of its stage.
    pub(crate) fn renew(&mut self, lease: Lease, pipeline: &Pipeline, now: WallMs) {
        let until = now + pipeline[lease.stage].lease();
        let id = lease.item.id.clone();
        self.by_time.insert((until, id.clone()));
        self.by_id.insert(id, (until, lease));
    }

    pub(crate) fn get(&self, id: &ItemId) -> Option<&Lease> {
        self.by_id.get(id).map(|(_, lease)| lease)
    }

    pub(crate) fn get_mut(&mut self, id: &ItemId) -> Option<&mut Lease> {
        self.by_id.get_mut(id).map(|(_, lease)| lease)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Lease> {
        self.by_id.values().map(|(_, lease)| lease)
    }

    /// The item with this id, if a worker has it with this epoch.
    pub(crate) fn item(&self, id: &ItemId, epoch: Epoch) -> Option<&Item> {
        let item = &self.get(id)?.item;
        (item.epoch == epoch).then_some(item)
    }

    /// Notes that the worker may write the files of the publication with this number.
    pub(super) fn allow_publishing(&mut self, id: &ItemId, sequence: u64) {
        if let Some(lease) = self.get_mut(id) {
            lease.is_publishing = true;
            lease.item.publication = sequence;
        }
    }

    /// Whether a worker may be writing the outputs of an item at this moment.
    pub(super) fn is_publishing(&self, id: &ItemId) -> bool {
        self.get(id).is_some_and(|lease| lease.is_publishing)
    }

    /// When the next lease expires.
    pub(crate) fn next_end(&self) -> Option<WallMs> {
        self.by_time.first().map(|(until, _)| *until)
    }

    pub(crate) fn remove(&mut self, id: &ItemId) -> Option<Lease> {
        let (until, lease) = self.by_id.remove(id)?;
        self.by_time.remove(&(until, id.to_owned()));
        Some(lease)
    }

    /// Removes the lease with this epoch. A worker with an older epoch has lost the item.
    pub(crate) fn take(&mut self, id: &ItemId, epoch: Epoch) -> Option<Lease> {
        if self.get(id)?.item.epoch != epoch {
            return None;
        }
        self.remove(id)
    }

    /// Removes the lease that has expired first.
    pub(crate) fn take_expired(&mut self, now: WallMs) -> Option<Lease> {
        let (_, id) = self
            .by_time
            .first()
            .filter(|(until, _)| *until <= now)?
            .clone();
        self.remove(&id)
    }

    pub(crate) fn take_all(&mut self) -> impl Iterator<Item = Lease> + use<> {
        std::mem::take(self)
            .by_id
            .into_values()
            .map(|(_, lease)| lease)
    }
}
