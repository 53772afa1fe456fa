//! Removes the results that later calls have replaced, for a queue whose current results never expire.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::Result;
use serde::Deserialize;

use super::cache::ReduceCache;
use crate::id::{self, ItemId, SubmissionName};
use crate::item::{Item, Origin, SubmissionStatus};
use crate::machine::Transaction;
use crate::machine::collecting::group::remove_group;
use crate::machine::message::{Changed, Reply};
use crate::machine::store::{each, key};
use crate::name::hash;
use crate::records::Records;

/// An item without its lists, which are long in a `reduce`.
#[derive(Deserialize)]
struct Header {
    id: ItemId,
    root: ItemId,
    run: SubmissionName,
    #[serde(default)]
    shared_with: Vec<SubmissionName>,
    origin: Option<Origin>,
}

/// The submissions, by name.
type Runs = BTreeMap<SubmissionName, SubmissionStatus>;

/// Removes replaced results of the submissions that ended longer than `retention` ago.
pub(crate) fn forget_replaced(
    transaction: &mut Transaction<'_>,
    retention: Duration,
) -> Result<Reply> {
    let runs = all_submissions(transaction)?;
    let mut old_submissions = runs.clone();
    old_submissions.retain(|_, run| {
        let age = transaction.now.since(run.changed_at);
        !run.open && run.left + run.dead == 0 && age > retention
    });

    let mut changed = 0;
    if !old_submissions.is_empty() {
        *transaction.cache = ReduceCache::default();
        for root in replaced_inputs(transaction.records, &runs, &old_submissions)? {
            changed += forget_scope(transaction, &root, &transaction.view().family(&root)?)?;
        }
        changed += forget_reduces_without_inputs(transaction, &old_submissions)?;
    }
    Ok(Reply::Changed(Changed {
        changed,
        next: None,
    }))
}

/// Removes these inputs, and the results of the submissions that have no other input.
pub(crate) fn forget_inputs(transaction: &mut Transaction<'_>, ids: &[ItemId]) -> Result<Reply> {
    *transaction.cache = ReduceCache::default();
    let mut changed = 0;
    for root in ids {
        changed += forget_scope(transaction, root, &transaction.view().family(root)?)?;
    }
    let mut runs = all_submissions(transaction)?;
    runs.retain(|_, run| !run.open && run.left + run.dead == 0);
    changed += forget_reduces_without_inputs(transaction, &runs)?;
    Ok(Reply::Changed(Changed {
        changed,
        next: None,
    }))
}

fn all_submissions(transaction: &mut Transaction<'_>) -> Result<Runs> {
    // Some changes of this transaction are only in memory.
    transaction.flush()?;
    let mut runs = Runs::new();
    each(transaction.records, key::SUBMISSION, |key, value| {
        let name = key::submission_name(key);
        runs.insert(name, serde_json::from_slice(value)?);
        Ok(())
    })?;
    Ok(runs)
}

fn forget_reduces_without_inputs(transaction: &mut Transaction<'_>, runs: &Runs) -> Result<u64> {
    let mut changed = 0;
    for (run, ids) in reduces_without_inputs(transaction.records, runs)? {
        let items = ids
            .iter()
            .map(|id| transaction.view().indexed_item(id.as_bytes()))
            .collect::<Result<Vec<_>>>()?;
        changed += forget_scope(transaction, &run, &items)?;
    }
    Ok(changed)
}

/// The ids of the inputs in `old_submissions` of which a call with the same arguments has submitted another version since.
fn replaced_inputs(
    records: &dyn Records,
    runs: &Runs,
    old_submissions: &Runs,
) -> Result<Vec<ItemId>> {
    let mut latest: BTreeMap<u64, u64> = BTreeMap::new();
    each_header(records, |item| {
        if let Some((input, sequence)) = item.version(runs) {
            let known = latest.entry(input).or_default();
            *known = sequence.max(*known);
        }
    })?;

    let mut replaced = Vec::new();
    each_header(records, |item| {
        if let Some((input, sequence)) = item.version(old_submissions)
            && sequence < latest[&input]
        {
            replaced.push(item.id);
        }
    })?;
    Ok(replaced)
}

/// For each of `old_submissions` that has no input left: the ids of its `reduce` items and their followers.
fn reduces_without_inputs(
    records: &dyn Records,
    old_submissions: &Runs,
) -> Result<BTreeMap<SubmissionName, Vec<ItemId>>> {
    let mut reduces: BTreeMap<SubmissionName, Vec<ItemId>> = BTreeMap::new();
    // The groups of these submissions have parts, but no item.
    for (name, _) in old_submissions.iter().filter(|(_, run)| run.aborted > 0) {
        reduces.insert(name.clone(), Vec::new());
    }
    let mut with_inputs = BTreeSet::new();
    each_header(records, |item| {
        if item.is_of_reduce() {
            reduces.entry(item.run).or_default().push(item.id);
        } else {
            with_inputs.insert(item.run);
            with_inputs.extend(item.shared_with);
        }
    })?;
    reduces.retain(|run, _| old_submissions.contains_key(run) && !with_inputs.contains(run));
    Ok(reduces)
}

/// Removes the items and groups of an input or a submission, if all have ended. Returns the number of items.
fn forget_scope(transaction: &mut Transaction<'_>, scope: &str, items: &[Item]) -> Result<u64> {
    if !items.iter().all(Item::has_ended) {
        return Ok(0);
    }
    for item in items {
        if let Some(stage) = transaction.layout.position_of(item) {
            transaction.forget(stage, item)?;
        }
    }
    for number in transaction.summary.stage_numbers() {
        remove_group(transaction.records, number, scope)?;
    }
    Ok(items.len() as u64)
}

fn each_header(records: &dyn Records, mut look: impl FnMut(Header)) -> Result<()> {
    each(records, key::ITEM, |_, value| {
        look(serde_json::from_slice(value)?);
        Ok(())
    })
}

// === impl Header ===

impl Header {
    fn is_of_reduce(&self) -> bool {
        id::is_below(&self.root, &self.run) || id::is_below(&self.id, &self.run)
    }

    /// For a submitted item in one of `runs`: a hash that all its versions share, and its rank among them.
    fn version(&self, runs: &Runs) -> Option<(u64, u64)> {
        if self.id != self.root || self.is_of_reduce() {
            return None;
        }
        let origin = self.origin.as_ref()?;
        let series = &runs.get(&self.run)?.series;
        let input = format!(
            "{series}\n{}\n{}",
            origin.source,
            id::name_before_hash(&self.id)
        );
        Some((hash(&input), origin.sequence))
    }
}
