//! Keeps what was read about a `reduce` between requests.
//!
//! The item of a `reduce` lists all its inputs, and a call sends these inputs in many requests. If each request read that
//! item, a rerun would take quadratic time.

use std::collections::BTreeMap;

use anyhow::Result;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::inheritance::Inheritance;
use super::report::below;
use super::{File, Item, Part, Transaction, key};
use crate::id::{ItemId, RunName};
use crate::list::List;
use crate::pipeline::StagePosition;

/// Size from which the record of a `reduce` is cached. It is small in tests, so that they reach it.
const LARGE_BYTES: usize = if cfg!(test) { 1024 } else { 256 * 1024 };

/// The parts of a submission's `reduce` stages, by the id of their submitted item.
///
/// A submission may have very many inputs, so the contributions of each are kept as JSON.
#[derive(Default)]
pub(super) struct PartsByRoot(BTreeMap<ItemId, Vec<u8>>);

/// Files that a stage has received.
#[derive(Deserialize, Serialize)]
pub(super) struct Contribution {
    pub(super) stage: StagePosition,
    pub(super) part: Part,
    pub(super) files: List<File>,
}

/// Losing the cache only costs time. Each `gc` empties it.
#[derive(Default)]
pub(super) struct ReduceCache {
    /// Large items by their ids, with only their first file and part.
    briefs: BTreeMap<ItemId, Item>,
    /// The name of an open submission, and the parts and results that it takes over from earlier ones.
    parts: Option<(RunName, PartCache, Inheritance)>,
}

/// The parts of earlier submissions, for all their stages or for one. `None` if some have expired.
#[derive(Default)]
pub(super) struct PartCache {
    pub(super) by_run: BTreeMap<RunName, Option<PartsByRoot>>,
    pub(super) by_stage: BTreeMap<(StagePosition, RunName), Option<PartsByRoot>>,
}

// === impl PartsByRoot ===

impl PartsByRoot {
    pub(super) fn add(&mut self, mut contribution: Contribution) -> Result<()> {
        let root = std::mem::take(&mut contribution.part.root);
        let json = serde_json::to_vec(&contribution)?;
        self.0.entry(root).or_default().extend(json);
        Ok(())
    }

    pub(super) fn get(&self, root: &ItemId) -> Result<Vec<Contribution>> {
        let json = self.0.get(root).map_or(&[][..], Vec::as_slice);
        let mut contributions = Vec::new();
        for contribution in serde_json::Deserializer::from_slice(json).into_iter() {
            let mut contribution: Contribution = contribution?;
            contribution.part.root = root.clone();
            contributions.push(contribution);
        }
        Ok(contributions)
    }

    pub(super) fn take(&mut self, root: &ItemId) -> Result<Vec<Contribution>> {
        let contributions = self.get(root)?;
        self.0.remove(root);
        Ok(contributions)
    }
}

// === impl ReduceCache ===

impl ReduceCache {
    pub(super) fn is_brief(&self, id: &ItemId) -> bool {
        self.briefs.contains_key(id)
    }

    pub(super) fn forget_item(&mut self, id: &ItemId) {
        self.briefs.remove(id);
    }

    pub(super) fn take_parts(&mut self, call: &RunName) -> (PartCache, Inheritance) {
        self.parts
            .take_if(|(name, ..)| name == call)
            .map(|(_, parts, inheritance)| (parts, inheritance))
            .unwrap_or_default()
    }

    pub(super) fn keep_parts(&mut self, call: RunName, parts: PartCache, inheritance: Inheritance) {
        self.parts = Some((call, parts, inheritance));
    }

    pub(super) fn forget_parts(&mut self, run: &RunName) {
        if let Some((_, parts, _)) = &mut self.parts {
            parts.forget(run);
        }
    }
}

// === impl PartCache ===

impl PartCache {
    pub(super) fn forget(&mut self, run: &RunName) {
        self.by_run.remove(run);
        self.by_stage.retain(|(_, name), _| name != run);
    }
}

// === impl Transaction ===

impl Transaction<'_> {
    /// Does the same as [`Transaction::results_of_run`], but shortens large items. Those must not be written back.
    pub(super) fn brief_results_of_run(&mut self, run: &RunName) -> Result<Vec<Item>> {
        let pipeline = self.queue.pipeline.clone();
        let mut results = Vec::new();
        for stage in pipeline.stages.iter().filter(|stage| stage.collects_runs()) {
            let id = below(run, &stage.name);
            let result = self.brief_item(&id)?;
            results.extend(self.family_of(&id, result)?);
        }
        Ok(results)
    }

    fn brief_item(&mut self, id: &ItemId) -> Result<Option<Item>> {
        if let Some(item) = self.queue.cache.briefs.get(id) {
            return Ok(Some(item.clone()));
        }
        let record = self.records.get(&key::item(id))?;
        let Some(record) = record.filter(|record| record.len() >= LARGE_BYTES) else {
            return self.item(id);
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
        self.queue.cache.briefs.insert(id.to_owned(), item.clone());
        Ok(Some(item))
    }
}
