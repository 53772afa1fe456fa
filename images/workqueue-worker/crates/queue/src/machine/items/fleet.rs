//! Remembers the workers that were seen lately, and the items for which they had no room.
//!
//! All of this is in memory only. After a restart, the next claims and failures bring it back.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use timestamps::WallMs;

use crate::id::{ItemId, StageName, WorkerName};
use crate::item::{Failure, Item, Verdict};
use crate::machine::message::Claim;

/// A worker is forgotten after this time without a claim or heartbeat.
const GONE_AFTER: Duration = Duration::from_mins(1);
/// A command that has filled this many disks is taken to fill all, even if new workers keep coming.
const FILLED_DISKS_MAX: usize = 20;
/// Maximum number of postponed items that the status names per stage.
const NAMED_MAX: usize = 20;

/// The host, stages and latest activity of a worker.
#[derive(Clone, Debug, Default)]
pub struct WorkerProfile {
    /// Host name, if the worker has sent one.
    pub host: Option<String>,
    /// The stages that the worker takes; empty for all. `None` before its first claim.
    pub stages: Option<Vec<StageName>>,
    seen_at: WallMs,
    /// When the worker last asked for an item or renewed a lease.
    active_at: Option<WallMs>,
    postponed_at: WallMs,
}

#[derive(Default)]
pub(crate) struct Fleet {
    workers: BTreeMap<WorkerName, WorkerProfile>,
    pruned_at: WallMs,
    /// For each unfinished item: the workers whose disks were full after its command.
    filled: BTreeMap<ItemId, BTreeSet<WorkerName>>,
    /// Some postponed items of each stage, with their causes.
    postponed: BTreeMap<StageName, BTreeMap<ItemId, String>>,
}

impl Fleet {
    pub(crate) fn workers(&self) -> &BTreeMap<WorkerName, WorkerProfile> {
        &self.workers
    }

    /// Notes that a worker is alive.
    fn see(&mut self, name: &WorkerName, now: WallMs) -> &mut WorkerProfile {
        if now.since(self.pruned_at) > GONE_AFTER {
            self.pruned_at = now;
            self.workers
                .retain(|_, it| now.since(it.seen_at) <= GONE_AFTER);
        }
        let worker = self.workers.entry(name.clone()).or_default();
        worker.seen_at = now;
        worker
    }

    pub(crate) fn note_beat(&mut self, name: &WorkerName, now: WallMs) {
        self.see(name, now).active_at = Some(now);
    }

    /// Returns when the worker has last postponed an item.
    pub(crate) fn note_claim(&mut self, claim: &Claim, now: WallMs) -> WallMs {
        let worker = self.see(&claim.worker, now);
        worker.host.clone_from(&claim.host);
        if worker.stages.as_ref() != Some(&claim.stages) {
            worker.stages = Some(claim.stages.clone());
        }
        if claim.max > 0 {
            worker.active_at = Some(now);
        }
        worker.postponed_at
    }

    /// Notes that an item has filled its worker's disk. Returns whether another worker has yet to try it.
    pub(crate) fn may_fit_elsewhere(&mut self, item: &Item, now: WallMs) -> bool {
        let filled = self.filled.entry(item.id.clone()).or_default();
        filled.insert(item.worker.clone());
        filled.len() < FILLED_DISKS_MAX
            && self
                .workers
                .iter()
                .any(|(name, worker)| !filled.contains(name) && worker.takes(&item.stage, now))
    }

    pub(crate) fn note_failure(&mut self, item: &Item, failure: &Failure, now: WallMs) {
        let is_postponed = failure.verdict == Verdict::Postponed;
        self.set_postponement(item, is_postponed.then(|| failure.cause.clone()));
        if is_postponed {
            self.see(&item.worker, now).postponed_at = now;
        }
    }

    /// Replaces the cause for which an item waits.
    pub(crate) fn set_postponement(&mut self, item: &Item, cause: Option<String>) {
        let named = self.postponed.entry(item.stage.clone()).or_default();
        named.remove(&item.id);
        if let Some(cause) = cause
            && named.len() < NAMED_MAX
        {
            named.insert(item.id.clone(), cause);
        }
    }

    pub(crate) fn postponed(&self, stage: &StageName) -> impl Iterator<Item = (&ItemId, &String)> {
        self.postponed.get(stage).into_iter().flatten()
    }

    /// Forgets an item that has ended or was removed.
    pub(crate) fn forget_item(&mut self, item: &Item) {
        self.filled.remove(&item.id);
        if let Some(named) = self.postponed.get_mut(&item.stage) {
            named.remove(&item.id);
        }
    }
}

// === impl WorkerProfile ===

impl WorkerProfile {
    fn takes(&self, stage: &StageName, now: WallMs) -> bool {
        let stages = self.stages.as_deref().unwrap_or_default();
        self.active_at.is_some_and(|at| now.since(at) <= GONE_AFTER)
            && (stages.is_empty() || stages.contains(stage))
    }
}
