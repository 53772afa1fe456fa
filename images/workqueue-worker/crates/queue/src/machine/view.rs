//! Finds items in the records, without changing anything.

use anyhow::{Context, Result};
use timestamps::WallMs;

use super::layout::Layout;
use super::store::stage_record::StageRecord;
use super::store::summary::Summary;
use super::store::{key, read};
use crate::id::{self, ItemId, StageName, SubmissionName};
use crate::item::{Item, State};
use crate::pipeline::StagePosition;
use crate::records::{Records, key_after};

/// Error when an index names an item that has no record.
pub(super) const MISSING_ITEM: &str =
    "the data of the queue is damaged: an item has no record; `fsck` lists all damage";
/// Entries of the index that are read at once.
const PAGE_ENTRIES: usize = 1000;

/// Read-only access to the queue during a transaction.
#[derive(Clone, Copy)]
pub(super) struct View<'a> {
    pub(super) layout: &'a Layout,
    pub(super) records: &'a dyn Records,
    pub(super) summary: &'a Summary,
    pub(super) now: WallMs,
}

impl<'a> View<'a> {
    pub(super) fn stage_record(self, stage: StagePosition) -> &'a StageRecord {
        self.summary.stage(self.layout.number(stage))
    }

    /// Whether a stage is in the pipeline, or was removed from it and still has stored items.
    pub(super) fn knows_stage(self, name: &StageName) -> bool {
        self.layout.pipeline.position(name).is_some()
            || self
                .summary
                .stages()
                .any(|(_, record)| record.name == *name && record.has_items())
    }

    pub(super) fn item(self, id: &ItemId) -> Result<Option<Item>> {
        read(self.records, &key::item(id))
    }

    /// The item that an entry of the index names.
    pub(super) fn indexed_item(self, id: &[u8]) -> Result<Item> {
        self.item(&key::read_id(id)?)?.context(MISSING_ITEM)
    }

    /// Returns the first id for which the queue has no item.
    pub(super) fn unknown_item(self, ids: &[ItemId]) -> Result<Option<&ItemId>> {
        for id in ids {
            if self.records.get(&key::item(id))?.is_none() {
                return Ok(Some(id));
            }
        }
        Ok(None)
    }

    /// A submitted item and all its followers, in the order of their stages. Followers can outlive the item.
    pub(super) fn family(self, root: &ItemId) -> Result<Vec<Item>> {
        self.family_of(root, self.item(root)?)
    }

    /// Does the same as [`Self::family`] if the record with this id was read already.
    pub(super) fn family_of(self, id: &ItemId, item: Option<Item>) -> Result<Vec<Item>> {
        let root = item.as_ref().map_or(id, |item| &item.root);
        let mut family = self.followers_of(id, root)?;
        family.extend(item);
        family.sort_by_key(|item| (self.layout.stage_of(item), item.number));
        Ok(family)
    }

    /// All items that came from another one without a `join` or `reduce` between them.
    pub(super) fn followers_of(self, id: &ItemId, root: &ItemId) -> Result<Vec<Item>> {
        let mut followers = Vec::new();
        let mut origins = vec![id.to_owned()];
        while let Some(origin) = origins.pop() {
            let [from, to] = key::items_below(&id::prefix_below(&origin));
            for (_, record) in self.records.scan(&from, &to, usize::MAX)? {
                let follower: Item = serde_json::from_slice(&record)?;
                // Users may submit an item whose id looks like that of a follower.
                if follower.root != *root {
                    continue;
                }
                if id::is_hashed_in_followers(&follower.id) {
                    // The ids of its own followers begin with a hash.
                    origins.push(follower.id.clone());
                }
                followers.push(follower);
            }
        }
        Ok(followers)
    }

    /// The results of the `reduce` stages for a submission, with the items that follow from them.
    pub(super) fn results_of_submission(self, run: &SubmissionName) -> Result<Vec<Item>> {
        let mut results = Vec::new();
        for stage in &self.layout.pipeline.stages {
            if !stage.is_reduce() {
                continue;
            }
            // Without a command, only the items after the stage have records.
            let id = id::below(run, &stage.name);
            results.extend(self.family(&id)?);
        }
        Ok(results)
    }

    /// Calls `look` with each unfinished or dead-lettered item of a stage.
    pub(super) fn each_without_result(
        self,
        stage: StagePosition,
        mut look: impl FnMut(Item),
    ) -> Result<()> {
        for state in State::CANCELLABLE {
            let [mut from, to] = key::all_items_in_state(self.layout.number(stage), state);
            loop {
                let entries = self.records.scan(&from, &to, PAGE_ENTRIES)?;
                let Some((last, _)) = entries.last() else {
                    break;
                };
                from = key_after(last);
                for (_, id) in entries {
                    look(self.indexed_item(&id)?);
                }
            }
        }
        Ok(())
    }
}
