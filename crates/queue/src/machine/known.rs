//! Reports the progress of submitted items, including all items that came from them.

use std::collections::BTreeMap;

use anyhow::Result;

use super::report::below;
use super::{Item, Known, KnownItem, Reply, State, Transaction, key};

/// Most ids in one request. Workers wait while it is answered.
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
        let mut outdated_runs: BTreeMap<String, u64> = BTreeMap::new();
        for id in ids {
            let Some(item) = self.item(id)? else {
                submitted.extend(self.remembered(id)?);
                continue;
            };
            if !outdated_runs.contains_key(&item.run) {
                let results = self.results_of_run(&item.run)?;
                let outdated = results.iter().filter(|item| self.is_outdated(item)).count();
                outdated_runs.insert(item.run.clone(), outdated as u64);
            }
            let mut known = self.with_followers(item)?;
            known.outdated += outdated_runs.get(&known.run).copied().unwrap_or_default();
            submitted.push(known);
        }
        Ok(Reply::Known(Known { submitted }))
    }

    fn with_followers(&self, item: Item) -> Result<KnownItem> {
        let mut known = KnownItem {
            id: item.id.clone(),
            run: item.run.clone(),
            ..KnownItem::default()
        };
        let followers = self.followers_of(&item)?;
        for one in followers.iter().chain([&item]) {
            known.count(one.state);
            known.outdated += u64::from(self.is_outdated(one));
        }
        Ok(known)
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

    /// Whether a finished item was made before its stage was changed.
    pub(super) fn is_outdated(&self, item: &Item) -> bool {
        let stage = self.stage_of(item);
        item.state == State::Done
            && !item.made_by.is_empty()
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
