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
            let own = self.progress_of(&self.family_of(item.clone())?)?;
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
            known.count(item.state);
            known.outdated += u64::from(self.is_outdated(item));
            known.replaced += u64::from(self.is_replaced(item)?);
        }
        Ok(known)
    }

    /// Whether the pipeline has a first stage that a submitted item has not passed.
    fn lacks_entry(&self, root: &Item) -> Result<bool> {
        let pipeline = &self.queue.pipeline;
        for stage in pipeline.entries().skip(1) {
            let id = below(&root.id, &pipeline.stages[stage].name);
            if self.records.get(&key::item(&id))?.is_none() {
                return Ok(root.id == root.root);
            }
        }
        Ok(root.id == root.root && self.stage_of(root) != pipeline.entries().next())
    }

    /// A submitted item and all its followers, in the order of their stages. Followers can outlive the item.
    pub(super) fn family(&self, root: &str) -> Result<Vec<Item>> {
        if let Some(item) = self.item(root)? {
            return self.family_of(item);
        }
        let mut family = self.family_of(Item {
            id: root.to_owned(),
            root: root.to_owned(),
            ..Item::default()
        })?;
        family.retain(|item| item.id != root);
        Ok(family)
    }

    fn family_of(&self, item: Item) -> Result<Vec<Item>> {
        let mut family = self.followers_of(&item)?;
        family.push(item);
        family.sort_by_key(|item| (self.stage_of(item), item.number));
        Ok(family)
    }

    /// All items that came from another one without a `join` or `reduce` between them.
    pub(super) fn followers_of(&self, item: &Item) -> Result<Vec<Item>> {
        let mut followers = Vec::new();
        let mut origins = vec![item.id.clone()];
        while let Some(origin) = origins.pop() {
            let [from, to] = key::items_below(&below(&origin, ""));
            for (_, record) in self.records.scan(&from, &to, usize::MAX)? {
                let follower: Item = serde_json::from_slice(&record)?;
                // Users may submit an item whose id looks like that of a follower.
                if follower.root != item.root {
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

// === impl KnownItem ===

impl KnownItem {
    fn count(&mut self, state: State) {
        *match state {
            State::Done => &mut self.done,
            State::Dead => &mut self.dead,
            State::Cancelled => &mut self.cancelled,
            _ => &mut self.left,
        } += 1;
    }
}
