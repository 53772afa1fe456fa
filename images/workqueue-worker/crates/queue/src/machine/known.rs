//! Reports the progress of submitted items, including all items that came from them.

use std::collections::BTreeMap;

use anyhow::Result;

use super::report::below;
use super::{Item, Known, KnownItem, Reply, State, Transaction, key};

/// Most ids in one request. Workers wait while it is handled.
pub const IDS_MAX: usize = 1000;

impl Transaction<'_> {
    pub(super) fn known(&mut self, ids: &[String]) -> Result<Reply> {
        if ids.len() > IDS_MAX {
            return Ok(Reply::Refused(format!(
                "expected at most {IDS_MAX} ids, not {}",
                ids.len()
            )));
        }
        let mut submitted = Vec::new();
        let mut run_results: BTreeMap<String, KnownItem> = BTreeMap::new();
        for id in ids {
            let Some(item) = self.item(id)? else {
                submitted.extend(self.remembered(id)?);
                continue;
            };
            if !run_results.contains_key(&item.run) {
                let results = self.progress_of(&self.results_of_run(&item.run)?)?;
                run_results.insert(item.run.clone(), results);
            }
            let results = &run_results[&item.run];
            let own = self.progress_of(&self.family_of(id, Some(item.clone()))?)?;
            submitted.push(KnownItem {
                outdated: own.outdated + results.outdated + u64::from(self.lacks_entry(&item)?),
                replaced: own.replaced + results.replaced,
                id: item.id,
                run: item.run,
                ..own
            });
        }
        Ok(Reply::Known(Known {
            submitted,
            tracks_versions: true,
        }))
    }

    fn progress_of(&self, items: &[Item]) -> Result<KnownItem> {
        let mut known = KnownItem::default();
        for item in items {
            match item.state {
                State::Done => known.done += 1,
                State::Dead => known.dead += 1,
                State::Cancelled => known.cancelled += 1,
                _ => known.left += 1,
            }
            known.outdated += u64::from(self.is_outdated(item));
            known.replaced += u64::from(self.is_replaced(item)?);
        }
        Ok(known)
    }

    /// Whether the pipeline has a first stage that a submitted item has not passed.
    fn lacks_entry(&self, root: &Item) -> Result<bool> {
        for (_, id) in self.entry_ids(&root.id).into_iter().skip(1) {
            if self.records.get(&key::item(&id))?.is_none() {
                return Ok(root.id == root.root);
            }
        }
        Ok(root.id == root.root && self.stage_of(root) != self.queue.pipeline.entries().next())
    }

    /// A submitted item and all its followers, in the order of their stages. Followers can outlive the item.
    pub(super) fn family(&self, root: &str) -> Result<Vec<Item>> {
        self.family_of(root, self.item(root)?)
    }

    /// Does the same as [`Transaction::family`] if the record with this id was read already.
    fn family_of(&self, id: &str, item: Option<Item>) -> Result<Vec<Item>> {
        let root = item.as_ref().map_or(id, |item| &item.root);
        let mut family = self.followers_of(id, root)?;
        family.extend(item);
        family.sort_by_key(|item| (self.stage_of(item), item.number));
        Ok(family)
    }

    /// All items that came from another one without a `join` or `reduce` between them.
    pub(super) fn followers_of(&self, id: &str, root: &str) -> Result<Vec<Item>> {
        let mut followers = Vec::new();
        let mut origins = vec![id.to_owned()];
        while let Some(origin) = origins.pop() {
            let [from, to] = key::items_below(&below(&origin, ""));
            for (_, record) in self.records.scan(&from, &to, usize::MAX)? {
                let follower: Item = serde_json::from_slice(&record)?;
                // Users may submit an item whose id looks like that of a follower.
                if follower.root != root {
                    continue;
                }
                let has_long_id = below(&follower.id, "") != format!("{}>", follower.id);
                if has_long_id {
                    // The ids of its own followers begin with a hash.
                    origins.push(follower.id.clone());
                }
                followers.push(follower);
            }
        }
        Ok(followers)
    }

    /// Whether the last attempt of an item began before its stage was changed.
    pub(super) fn is_outdated(&self, item: &Item) -> bool {
        let stage = self.stage_of(item);
        matches!(item.state, State::Done | State::Dead | State::Leased)
            && !item.made_by.is_empty()
            && self.collector_of(item).is_none()
            && stage.is_some_and(|stage| item.made_by != self.queue.versions[stage])
    }
}
