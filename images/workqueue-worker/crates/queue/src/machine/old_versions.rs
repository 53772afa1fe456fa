//! Removes the results that later calls have replaced, for a queue whose current results never expire.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::Result;
use serde::Deserialize;

use super::adoption::has_ended;
use super::cache::ReduceCache;
use super::gather::name_of_root;
use super::report::prefix_below;
use super::{Changed, Item, Reply, Run, Transaction, key};
use crate::id::{ItemId, RunName};
use crate::item::Origin;
use crate::name::hash;

/// An item without its lists, which are long in a `reduce`.
#[derive(Deserialize)]
struct Header {
    id: ItemId,
    root: ItemId,
    run: RunName,
    #[serde(default)]
    shared_with: Vec<RunName>,
    origin: Option<Origin>,
}

/// The submissions, by name.
type Runs = BTreeMap<RunName, Run>;

impl Transaction<'_> {
    /// Removes replaced results of the submissions that ended longer than `retention` ago.
    pub(super) fn forget_replaced(&mut self, retention: Duration) -> Result<Reply> {
        let runs = self.all_runs()?;
        let mut old_runs = runs.clone();
        old_runs.retain(|_, run| {
            let age = self.now.since(run.changed_at);
            !run.open && run.left + run.dead == 0 && age > retention
        });

        let mut changed = 0;
        if !old_runs.is_empty() {
            self.queue.cache = ReduceCache::default();
            for root in self.replaced_inputs(&runs, &old_runs)? {
                changed += self.forget_scope(&root, &self.family(&root)?)?;
            }
            changed += self.forget_reduces_without_inputs(&old_runs)?;
        }
        Ok(Reply::Changed(Changed {
            changed,
            next: None,
        }))
    }

    /// Removes these inputs, and the results of the submissions that have no other input.
    pub(super) fn forget_inputs(&mut self, ids: &[ItemId]) -> Result<Reply> {
        self.queue.cache = ReduceCache::default();
        let mut changed = 0;
        for root in ids {
            changed += self.forget_scope(root, &self.family(root)?)?;
        }
        let mut runs = self.all_runs()?;
        runs.retain(|_, run| !run.open && run.left + run.dead == 0);
        changed += self.forget_reduces_without_inputs(&runs)?;
        Ok(Reply::Changed(Changed {
            changed,
            next: None,
        }))
    }

    fn all_runs(&mut self) -> Result<Runs> {
        // Some changes of this transaction are only in memory.
        self.queue.save(self.records)?;
        let mut runs = Runs::new();
        self.each(b'r', |_, key, value| {
            let name = key::run_name(key);
            runs.insert(name, serde_json::from_slice(value)?);
            Ok(())
        })?;
        Ok(runs)
    }

    fn forget_reduces_without_inputs(&mut self, runs: &Runs) -> Result<u64> {
        let mut changed = 0;
        for (run, ids) in self.reduces_without_inputs(runs)? {
            let items = ids
                .iter()
                .map(|id| self.indexed_item(id.as_bytes()))
                .collect::<Result<Vec<_>>>()?;
            changed += self.forget_scope(&run, &items)?;
        }
        Ok(changed)
    }

    /// The ids of the inputs in `old_runs` of which a call with the same arguments has submitted another version since.
    fn replaced_inputs(&self, runs: &Runs, old_runs: &Runs) -> Result<Vec<ItemId>> {
        let mut latest: BTreeMap<u64, u64> = BTreeMap::new();
        self.each_header(|item| {
            if let Some((input, sequence)) = item.version(runs) {
                let known = latest.entry(input).or_default();
                *known = sequence.max(*known);
            }
        })?;

        let mut replaced = Vec::new();
        self.each_header(|item| {
            if let Some((input, sequence)) = item.version(old_runs)
                && sequence < latest[&input]
            {
                replaced.push(item.id);
            }
        })?;
        Ok(replaced)
    }

    /// For each of `old_runs` that has no input left: the ids of its `reduce` items and their followers.
    fn reduces_without_inputs(&self, old_runs: &Runs) -> Result<BTreeMap<RunName, Vec<ItemId>>> {
        let mut reduces: BTreeMap<RunName, Vec<ItemId>> = BTreeMap::new();
        let mut with_inputs = BTreeSet::new();
        self.each_header(|item| {
            if item.is_of_reduce() {
                reduces.entry(item.run).or_default().push(item.id);
            } else {
                with_inputs.insert(item.run);
                with_inputs.extend(item.shared_with);
            }
        })?;
        reduces.retain(|run, _| old_runs.contains_key(run) && !with_inputs.contains(run));
        Ok(reduces)
    }

    /// Removes the items and groups of an input or a submission, if all have ended. Returns the number of items.
    fn forget_scope(&mut self, scope: &str, items: &[Item]) -> Result<u64> {
        if !items.iter().all(has_ended) {
            return Ok(0);
        }
        for item in items {
            if let Some(stage) = self.position_of(item) {
                self.forget(stage, item)?;
            }
        }
        for number in self.queue.summary.stage_numbers() {
            self.remove_group(number, scope)?;
        }
        Ok(items.len() as u64)
    }

    fn each_header(&self, mut look: impl FnMut(Header)) -> Result<()> {
        self.each(b'i', |_, _, value| {
            look(serde_json::from_slice(value)?);
            Ok(())
        })
    }
}

// === impl Header ===

impl Header {
    fn is_of_reduce(&self) -> bool {
        let prefix = prefix_below(&self.run);
        self.root.starts_with(&prefix) || self.id.starts_with(&prefix)
    }

    /// For a submitted item in one of `runs`: a hash that all its versions share, and its rank among them.
    fn version(&self, runs: &Runs) -> Option<(u64, u64)> {
        if self.id != self.root || self.is_of_reduce() {
            return None;
        }
        let origin = self.origin.as_ref()?;
        let series = &runs.get(&self.run)?.series;
        let input = format!("{series}\n{}\n{}", origin.source, name_of_root(&self.id));
        Some((hash(&input), origin.sequence))
    }
}
