//! Records the latest version of each input, and which results of earlier versions are invalid.
//!
//! `--again` and `--from` rerun only the inputs of their call. The results of the old program must not come back with
//! an earlier version of an input, so such a call leaves a mark with its time. An item that returns later reruns the
//! stages that it has passed before that time. Until then, its results stay readable.

use std::collections::BTreeMap;

use anyhow::Result;
use serde::{Deserialize, Serialize};
use timestamps::WallMs;

use crate::id::{ItemId, StageName, SubmissionName};
use crate::item::{Item, State};
use crate::machine::message::Version;
use crate::machine::publications::old_items::OldItems;
use crate::machine::store::{key, read, remove_each, write};
use crate::pipeline::{Pipeline, StagePosition};
use crate::records::Records;

/// Owns the records of slots, sources and invalidations. The caller cancels or restarts the affected items.
pub(crate) struct Versions<'a> {
    records: &'a mut dyn Records,
}

/// Results of these stages do not count if their commands began before a time.
pub(crate) struct Invalidation {
    stages: Vec<StagePosition>,
    before: WallMs,
}

/// The last call that has invalidated the results of a stage and its successors.
#[derive(Deserialize, Serialize)]
struct Mark {
    #[serde(rename = "at_ms")]
    at: WallMs,
    run: SubmissionName,
    /// An item that this call has rerun itself.
    item: ItemId,
}

type Marks = BTreeMap<StageName, Mark>;

// === impl Versions ===

impl<'a> Versions<'a> {
    pub(crate) fn new(records: &'a mut dyn Records) -> Self {
        Self { records }
    }

    /// Makes `id` the item of a slot. Returns the item that it supersedes there.
    pub(super) fn take_slot(&mut self, slot: &str, id: &ItemId) -> Result<Option<ItemId>> {
        if slot.is_empty() {
            return Ok(None);
        }
        let key = key::slot(slot);
        let previous = self.holder(&key)?;
        if previous.as_ref() == Some(id) {
            return Ok(None);
        }
        self.records.put(&key, id.as_bytes())?;
        Ok(previous)
    }

    /// Makes `id` the latest item from a source. Returns the previous one, if that is another item.
    pub(super) fn take_source(&mut self, source: &str, id: &ItemId) -> Result<Option<ItemId>> {
        let key = key::source(source);
        let previous = self.holder(&key)?;
        self.records.put(&key, id.as_bytes())?;
        Ok(previous.filter(|previous| previous != id))
    }

    fn holder(&self, key: &[u8]) -> Result<Option<ItemId>> {
        let record = self.records.get(key)?;
        Ok(record.map(|id| key::read_id(&id)).transpose()?)
    }

    /// Whether any call has invalidated results. Most queues have none, and save two reads per item.
    pub(crate) fn has_invalidations(&self) -> Result<bool> {
        let [from, to] = key::all(key::INVALIDATION);
        Ok(!self.records.scan(&from, &to, 1)?.is_empty())
    }

    /// Records the stages that the submission `run` invalidates with its item `id`.
    pub(crate) fn invalidate(
        &mut self,
        run: &SubmissionName,
        id: &ItemId,
        version: &Version,
        now: WallMs,
    ) -> Result<()> {
        if version.invalidates.is_empty() {
            return Ok(());
        }
        for key in mark_keys(version) {
            let mut marks: Marks = read(self.records, &key)?.unwrap_or_default();
            let is_marked = |stage| marks.get(stage).is_some_and(|mark| mark.run == *run);
            if version.invalidates.iter().all(is_marked) {
                continue;
            }
            for stage in &version.invalidates {
                let mark = Mark {
                    at: now,
                    run: run.clone(),
                    item: id.clone(),
                };
                marks.insert(stage.clone(), mark);
            }
            write(self.records, &key, &marks)?;
        }
        Ok(())
    }

    /// The invalidations of earlier calls that apply to the submitted item `id`.
    pub(super) fn invalidations(
        &self,
        pipeline: &Pipeline,
        id: &ItemId,
        version: &Version,
    ) -> Result<Vec<Invalidation>> {
        let mut invalidations = Vec::new();
        for key in mark_keys(version) {
            for (name, mark) in read::<Marks>(self.records, &key)?.unwrap_or_default() {
                // A call that invalidates results reruns its own items anyway.
                let is_rerun = mark.item == *id || version.invalidates.contains(&name);
                if !is_rerun && let Some(stage) = pipeline.position(&name) {
                    invalidations.push(Invalidation {
                        stages: pipeline.stages_from(stage),
                        before: mark.at,
                    });
                }
            }
        }
        Ok(invalidations)
    }

    /// Removes the invalidations that no item depends on, and the slots and sources for whose items `is_gone` holds.
    pub(crate) fn forget_old(
        &mut self,
        old: &OldItems,
        is_gone: impl Fn(&dyn Records, &ItemId) -> Result<bool>,
    ) -> Result<()> {
        remove_each(self.records, key::INVALIDATION, |_, key, value| {
            let marks: Marks = serde_json::from_slice(value)?;
            Ok(!marks
                .values()
                .any(|mark| old.keeps_invalidation(key, mark.at, &mark.item)))
        })?;
        remove_each(self.records, key::SLOT, |records, _, id| {
            is_gone(records, &key::read_id(id)?)
        })
    }
}

/// The series covers inputs that were absent during the call, and the input covers calls with other arguments.
fn mark_keys(version: &Version) -> Vec<Vec<u8>> {
    if version.input.is_empty() {
        return Vec::new();
    }
    let mut keys = vec![key::invalidated_input(&version.input)];
    if !version.series.is_empty() {
        keys.push(key::invalidated_series(&version.series));
    }
    keys
}

// === impl Invalidation ===

impl Invalidation {
    /// Whether an item of `stage` has a result that does not count.
    pub(super) fn covers(&self, stage: StagePosition, item: &Item) -> bool {
        let has_result = item.state == State::Done && !item.worker.is_empty();
        has_result && item.started_at < self.before && self.stages.contains(&stage)
    }
}

#[cfg(test)]
mod tests;
