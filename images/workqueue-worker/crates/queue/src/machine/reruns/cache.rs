//! Keeps what was read about a `reduce` between requests.
//!
//! The item of a `reduce` lists all its inputs, and a call sends these inputs in many requests. If each request read that
//! item, a rerun would take quadratic time.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use serde_json::value::RawValue;

use super::inheritance::Inheritance;
use crate::id::{self, ItemId, SubmissionName};
use crate::item::Item;
use crate::machine::Transaction;
use crate::machine::collecting::group::GroupId;
use crate::machine::collecting::parts::PartCache;
use crate::machine::store::key;

/// Size from which the record of a `reduce` is cached. It is small in tests, so that they reach it.
const LARGE_BYTES: usize = if cfg!(test) { 1024 } else { 256 * 1024 };

/// Losing the cache only costs time. Each `gc` empties it.
#[derive(Default)]
pub(crate) struct ReduceCache {
    /// Large items by their ids, with only their first file and part.
    briefs: BTreeMap<ItemId, Item>,
    /// The name of an open submission, and the parts and results that it takes over from earlier ones.
    parts: Option<(SubmissionName, PartCache, Inheritance)>,
    /// Keys of the groups whose intermediate steps have all run with the current command of their stage.
    with_current_steps: BTreeSet<Vec<u8>>,
}

// === impl ReduceCache ===

impl ReduceCache {
    pub(crate) fn is_brief(&self, id: &ItemId) -> bool {
        self.briefs.contains_key(id)
    }

    pub(crate) fn forget_item(&mut self, id: &ItemId) {
        self.briefs.remove(id);
    }

    /// Must be called when the `deps` of a stage change. A new pipeline gets a new cache.
    pub(crate) fn forget_steps(&mut self) {
        self.with_current_steps.clear();
    }

    pub(crate) fn take_parts(&mut self, call: &SubmissionName) -> (PartCache, Inheritance) {
        self.parts
            .take_if(|(name, ..)| name == call)
            .map_or_default(|(_, parts, inheritance)| (parts, inheritance))
    }

    pub(crate) fn keep_parts(
        &mut self,
        call: SubmissionName,
        parts: PartCache,
        inheritance: Inheritance,
    ) {
        self.parts = Some((call, parts, inheritance));
    }

    pub(crate) fn forget_parts(&mut self, run: &SubmissionName) {
        if let Some((_, parts, _)) = &mut self.parts {
            parts.forget(run);
        }
    }
}

/// Does the same as `View::results_of_submission`, but shortens large items. Those must not be written back.
pub(super) fn brief_results_of_submission(
    transaction: &mut Transaction<'_>,
    run: &SubmissionName,
) -> Result<Vec<Item>> {
    let pipeline = &transaction.layout.pipeline;
    let mut results = Vec::new();
    for stage in pipeline.stages.iter().filter(|stage| stage.is_reduce()) {
        let id = id::below(run, &stage.name);
        let result = brief_item(transaction, &id)?;
        results.extend(transaction.view().family_of(&id, result)?);
    }
    Ok(results)
}

/// For each `reduce` of a submission: the first intermediate step that an earlier command has made, if there is one.
/// The result of the `reduce` depends on that step, whichever command makes the result itself.
pub(super) fn outdated_steps(
    transaction: &mut Transaction<'_>,
    submission: &SubmissionName,
) -> Result<Vec<Item>> {
    let mut steps = Vec::new();
    for id in GroupId::of_submission(transaction.layout, submission) {
        steps.extend(first_outdated_step(transaction, id)?);
    }
    Ok(steps)
}

fn first_outdated_step(transaction: &mut Transaction<'_>, id: GroupId) -> Result<Option<Item>> {
    if transaction.cache.with_current_steps.contains(&id.key) {
        return Ok(None);
    }
    let layout = transaction.layout;
    let rounds = id.load(transaction.records)?.rounds;
    for round in 1..=rounds {
        if let Some(step) = transaction.view().item(&id.round_id(layout, round))?
            && layout.is_outdated(&step)
        {
            return Ok(Some(step));
        }
    }
    if rounds > 0 {
        transaction.cache.with_current_steps.insert(id.key);
    }
    Ok(None)
}

fn brief_item(transaction: &mut Transaction<'_>, id: &ItemId) -> Result<Option<Item>> {
    if let Some(item) = transaction.cache.briefs.get(id) {
        return Ok(Some(item.clone()));
    }
    let record = transaction.records.get(&key::item(id))?;
    let Some(record) = record.filter(|record| record.len() >= LARGE_BYTES) else {
        return transaction.view().item(id);
    };

    // The long lists are skipped as text, because their decoded form takes several times the memory.
    let mut members = BTreeMap::new();
    for (name, value) in serde_json::from_slice::<BTreeMap<&str, &RawValue>>(&record)? {
        let value = if matches!(name, "files" | "parts") {
            let elements: Vec<&RawValue> = serde_json::from_str(value.get())?;
            serde_json::value::to_raw_value(&Vec::from_iter(elements.first()))?
        } else {
            value.to_owned()
        };
        members.insert(name, value);
    }
    let item: Item = serde_json::from_slice(&serde_json::to_vec(&members)?)?;
    transaction.cache.briefs.insert(id.to_owned(), item.clone());
    Ok(Some(item))
}
