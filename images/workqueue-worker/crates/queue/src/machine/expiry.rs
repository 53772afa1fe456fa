//! Removes finished items and submissions after some time, and finds the blobs that are still needed.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::Result;
use timestamps::WallMs;

use super::cache::ReduceCache;
use super::report::{below, whole};
use super::{Changed, Content, File, Item, Reply, Run, State, Transaction, key, read};
use crate::id::{ItemId, RunName};
use crate::item::Group;
use crate::pipeline::StagePosition;

/// Items of a stage and state that one request removes, so that workers need not wait for long.
const ITEMS_REMOVED_MAX: usize = 5_000;

impl Transaction<'_> {
    /// Removes items and submissions that ended longer than `retention` ago. Items that were dead-lettered stay
    /// until a user retries or cancels them.
    pub(super) fn forget_old(&mut self, retention: Duration) -> Result<Reply> {
        self.forget_unused()?;
        self.queue.cache = ReduceCache::default();

        let before = self.now - retention;
        let mut changed = 0;
        for stage in self.queue.stages.positions() {
            for state in [State::Done, State::Cancelled] {
                changed += self.forget_old_items(stage, state, before)?;
            }
        }
        if changed > 0 {
            self.queue.summary.note_expiry(before);
        }
        self.forget_old_submissions(before)?;
        self.forget_orphaned_groups()?;
        self.forget_old_publications(before)?;
        self.forget_old_slots()?;
        self.forget_old_paths(before)?;
        Ok(Reply::Changed(Changed {
            changed,
            next: None,
        }))
    }

    /// Removes items of a stage that have been in a final state since this time. Returns their number.
    fn forget_old_items(
        &mut self,
        stage: StagePosition,
        state: State,
        before: WallMs,
    ) -> Result<u64> {
        let [from, _] = key::items_in_state(self.number(stage), state, "");
        let to = [from.as_slice(), &before.ticks().to_be_bytes()].concat();
        let mut removed = 0;
        for (_, id) in self.records.scan(&from, &to, ITEMS_REMOVED_MAX)? {
            let item = self.indexed_item(&id)?;
            if self.forget_groups(Some(stage), &item)? {
                self.forget(stage, &item)?;
                removed += 1;
            }
        }
        Ok(removed)
    }

    fn forget_old_submissions(&mut self, before: WallMs) -> Result<()> {
        // Some changes of this transaction are only in memory.
        self.queue.save(self.records)?;
        let mut old = Vec::new();
        self.each(b'r', |_, key, value| {
            let run: Run = serde_json::from_slice(value)?;
            if !run.open && run.left + run.dead == 0 && run.changed_at < before {
                old.push(key.to_vec());
            }
            Ok(())
        })?;

        for key in old {
            let submission = whole(&key::run_name(&key));
            if self.forget_groups(None, &submission)? {
                self.records.remove(&key)?;
            }
        }
        Ok(())
    }

    /// Removes the groups that an earlier pipeline has left, once their input or submission has expired.
    fn forget_orphaned_groups(&mut self) -> Result<()> {
        let mut orphans = Vec::new();
        self.each(b'g', |_, key, value| {
            let scope = key::scope_of_group(key);
            let root = ItemId::from(scope.as_str());
            let run = RunName::from(scope.as_str());
            if self.records.get(&key::item(&root))?.is_none()
                && self.records.get(&key::run(&run))?.is_none()
                && serde_json::from_slice::<Group>(value)?.pending == 0
                && self.family(&root)?.is_empty()
            {
                orphans.push((key::stage_of_group(key), scope));
            }
            Ok(())
        })?;
        orphans
            .iter()
            .try_for_each(|(number, scope)| self.remove_group(*number, scope))
    }

    /// Removes the joins of a submitted item, or of a whole submission. Returns false, and removes
    /// nothing, if more items may come to one of them.
    fn forget_groups(&mut self, stage: Option<StagePosition>, item: &Item) -> Result<bool> {
        let mut own_groups = self.groups(stage, item);
        own_groups.retain(|id| stage.is_none() || id.scope == item.id.as_str());

        for id in &own_groups {
            let group: Option<Group> = read(self.records, &id.key)?;
            if group.is_some_and(|group| group.pending > 0) {
                return Ok(false);
            }
        }
        for id in &own_groups {
            self.remove_group(self.number(id.stage), &id.scope)?;
        }
        Ok(true)
    }

    /// The `reduce` stages whose results have expired and are missing in `results`. Replayed inputs can outlive them.
    pub(super) fn expired_reduces(
        &mut self,
        run: &RunName,
        results: &[Item],
    ) -> Result<Vec<StagePosition>> {
        let expired_before = self.queue.summary.expired_before();
        let mut stages = Vec::new();
        if self
            .run(run)?
            .is_some_and(|it| it.created_at < expired_before)
        {
            for id in self.groups(None, &whole(run)) {
                let group: Group = read(self.records, &id.key)?.unwrap_or_default();
                let result = below(run, self.stage_name(id.stage));
                let is_result =
                    |it: &Item| it.id == result || (it.root == result && !group.passed.is_empty());
                if group.fired && !results.iter().any(is_result) {
                    stages.push(id.stage);
                }
            }
        }
        Ok(stages)
    }

    /// Returns the keys of all blobs that items and joins need.
    pub(super) fn blobs(&self) -> Result<BTreeSet<String>> {
        let mut keys = BTreeSet::new();
        self.each(b'i', |_, _, value| {
            let item: Item = serde_json::from_slice(value)?;
            keys.extend(blob_keys(item.files.values()));
            keys.extend(blob_keys(item.outputs));
            keys.extend(item.logs);
            Ok(())
        })?;
        self.each(b'p', |_, _, value| {
            keys.extend(blob_keys(serde_json::from_slice::<Vec<File>>(value)?));
            Ok(())
        })?;
        // A rerun returns these files to their join, also after their own items have expired.
        self.each(b'g', |_, _, value| {
            let group: Group = serde_json::from_slice(value)?;
            keys.extend(blob_keys(group.passed_files.values()));
            Ok(())
        })?;
        Ok(keys)
    }
}

fn blob_keys(files: impl IntoIterator<Item = File>) -> impl Iterator<Item = String> {
    files.into_iter().filter_map(|file| match file.content {
        Content::Blob(key) => Some(key),
        _ => None,
    })
}
