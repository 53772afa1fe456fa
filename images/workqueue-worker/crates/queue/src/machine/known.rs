//! Reports the progress of submitted items, including all items that came from them.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;

use super::report::prefix_below;
use super::{Item, Known, KnownItem, Reply, StaleResult, Staleness, State, Transaction, key};
use crate::id::{ItemId, RunName};
use crate::name::decoded_path;
use crate::pipeline::StagePosition;

/// Most ids in one request. Workers wait while it is handled.
pub const IDS_MAX: usize = 1000;

impl Transaction<'_> {
    pub(super) fn known(&mut self, ids: &[ItemId]) -> Result<Reply> {
        if ids.len() > IDS_MAX {
            return Ok(Reply::Refused(format!(
                "expected at most {IDS_MAX} ids, not {}",
                ids.len()
            )));
        }
        let mut submitted = Vec::new();
        let mut run_results: BTreeMap<RunName, KnownItem> = BTreeMap::new();
        for id in ids {
            let Some(item) = self.item(id)? else {
                submitted.extend(self.remembered(id)?);
                continue;
            };
            if !run_results.contains_key(&item.run) {
                let items = self.brief_results_of_run(&item.run)?;
                let mut missing = self.rewired_stages(&items);
                missing.extend(self.expired_reduces(&item.run, &items)?);
                let results = self.progress_of(&items, &missing)?;
                run_results.insert(item.run.clone(), results);
            }
            let results = run_results.entry(item.run.clone()).or_default();
            let family = self.family_of(id, Some(item.clone()))?;
            let mut own = self.progress_of(&family, &self.stages_to_feed(&item, &family))?;
            own.without_outputs.append(&mut results.without_outputs);
            own.overwrite = own.overwrite.or_else(|| results.overwrite.take());
            own.stale.extend_from_slice(&results.stale);
            own.stale
                .sort_by_key(|it| (self.queue.pipeline.position(&it.stage), it.reason));
            own.stale.dedup_by(|one, other| one.stage == other.stage);
            submitted.push(KnownItem {
                outdated: own.outdated + results.outdated,
                replaced: own.replaced + results.replaced,
                id: item.id,
                run: item.run,
                fingerprint: item.fingerprint,
                ..own
            });
        }
        if let Some(first) = submitted.first_mut() {
            first.warnings = self.warnings();
        }
        Ok(Reply::Known(Known {
            submitted,
            tracks_versions: true,
            tracks_outputs: true,
            tracks_files: true,
            reads_deps: false,
            unused_edit: None,
        }))
    }

    fn progress_of(&self, items: &[Item], rewired: &BTreeSet<StagePosition>) -> Result<KnownItem> {
        let mut known = KnownItem::default();
        for item in items {
            match item.state {
                State::Done => known.done += 1,
                State::Dead => known.dead += 1,
                State::Cancelled => known.cancelled += 1,
                _ => known.left += 1,
            }
            let is_outdated = self.is_outdated(item);
            let is_replaced = self.is_replaced(item)?;
            known.outdated += u64::from(is_outdated);
            known.replaced += u64::from(is_replaced);
            if is_replaced && known.overwrite.is_none() {
                known.overwrite = self.overwrite_of(item)?;
            }
            if item.wrote_nothing {
                known.without_outputs.push(item.id.clone());
            }

            let reason = match item.state {
                _ if self.stage_of(item).is_none() => continue,
                _ if is_outdated => Staleness::StageChanged,
                State::Done if is_replaced => Staleness::Overwritten,
                State::Done => continue,
                State::Dead => Staleness::Failed,
                State::Cancelled => Staleness::Cancelled,
                _ => Staleness::Unfinished,
            };
            let stage = item.stage.clone();
            known.stale.push(StaleResult { stage, reason });
        }

        known.outdated = known.outdated.max(u64::from(!rewired.is_empty()));
        for &at in rewired {
            let stage = self.stage_name(at).clone();
            let knows_stage =
                |item: &Item| self.queue.shapes.stage(item.created_in, &stage).is_some();
            let reason = if items.iter().any(knows_stage) {
                Staleness::StageChanged
            } else {
                Staleness::NewStage
            };
            known.stale.push(StaleResult { stage, reason });
        }
        Ok(known)
    }

    fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        for (at, stage) in self.queue.pipeline.iter() {
            let record = self.queue.record(at);
            if let Some(directory) = stage.run.as_ref().and_then(|run| run.publish.as_ref())
                && record.ephemeral_directory.as_ref() == Some(directory)
            {
                warnings.push(format!(
                    "stage {} publishes to {}, which is in the worker's container and is deleted with it; \
                     mount a volume there, or set `publish` to a mounted directory",
                    stage.name, decoded_path(directory).display()));
            }
        }
        warnings
    }

    /// A submitted item and all its followers, in the order of their stages. Followers can outlive the item.
    pub(super) fn family(&self, root: &ItemId) -> Result<Vec<Item>> {
        self.family_of(root, self.item(root)?)
    }

    /// Does the same as [`Transaction::family`] if the record with this id was read already.
    pub(super) fn family_of(&self, id: &ItemId, item: Option<Item>) -> Result<Vec<Item>> {
        let root = item.as_ref().map_or(id, |item| &item.root);
        let mut family = self.followers_of(id, root)?;
        family.extend(item);
        family.sort_by_key(|item| (self.stage_of(item), item.number));
        Ok(family)
    }

    /// All items that came from another one without a `join` or `reduce` between them.
    pub(super) fn followers_of(&self, id: &ItemId, root: &ItemId) -> Result<Vec<Item>> {
        let mut followers = Vec::new();
        let mut origins = vec![id.to_owned()];
        while let Some(origin) = origins.pop() {
            let [from, to] = key::items_below(&prefix_below(&origin));
            for (_, record) in self.records.scan(&from, &to, usize::MAX)? {
                let follower: Item = serde_json::from_slice(&record)?;
                // Users may submit an item whose id looks like that of a follower.
                if follower.root != *root {
                    continue;
                }
                let has_long_id = prefix_below(&follower.id) != format!("{}>", follower.id);
                if has_long_id {
                    // The ids of its own followers begin with a hash.
                    origins.push(follower.id.clone());
                }
                followers.push(follower);
            }
        }
        Ok(followers)
    }

    /// Whether the last attempt of an item began before its stage was changed, or has failed in a stage that was removed.
    pub(super) fn is_outdated(&self, item: &Item) -> bool {
        let Some(stage) = self.stage_of(item) else {
            return matches!(item.state, State::Dead | State::Cancelled);
        };
        // The ids of `run --each` cover its command, so its version changes only when the output directory is moved.
        let run = self.queue.pipeline[stage].run.as_ref();
        matches!(item.state, State::Done | State::Dead | State::Leased)
            && run.is_none_or(|run| run.inputs.is_none())
            && !item.made_by.is_empty()
            && self.collector_of(item).is_none()
            && item.made_by != self.queue.stages.version(stage)
    }
}
