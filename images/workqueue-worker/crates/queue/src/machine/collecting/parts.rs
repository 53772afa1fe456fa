//! Reads the parts of a group, whether they still wait or were passed on.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use serde::{Deserialize, Serialize};

use super::group::GroupId;
use super::order::{byte_place, sort_by_name};
use crate::id::{self, ItemId, SubmissionName};
use crate::item::{File, Group, Item, Part};
use crate::list::List;
use crate::machine::store::key::{self, PartKey};
use crate::machine::store::{each_between, read};
use crate::machine::view::View;
use crate::pipeline::{Order, StagePosition};
use crate::records::Records;

/// Parts of a group that were passed on, with their files.
#[derive(Default)]
pub(crate) struct Passed {
    pub(crate) parts: List<Part>,
    pub(crate) files: List<File>,
}

/// Files that a stage has received.
#[derive(Deserialize, Serialize)]
pub(crate) struct Contribution {
    pub(crate) stage: StagePosition,
    pub(crate) part: Part,
    pub(crate) files: List<File>,
}

/// The parts of a submission's `reduce` stages, by the id of their submitted item.
///
/// A submission may have very many inputs, so the contributions of each are kept as JSON.
#[derive(Default)]
pub(crate) struct PartsByRoot(BTreeMap<ItemId, Vec<u8>>);

/// The parts of earlier submissions, for all their stages or for one. `None` if some have expired.
#[derive(Default)]
pub(crate) struct PartCache {
    pub(crate) by_submission: BTreeMap<SubmissionName, Option<PartsByRoot>>,
    pub(crate) by_stage: BTreeMap<(StagePosition, SubmissionName), Option<PartsByRoot>>,
}

// === impl GroupId ===

impl GroupId {
    /// The keys of the parts that wait in a group, in their order.
    fn waiting_parts(&self, records: &dyn Records) -> Result<Vec<PartKey>> {
        let mut found = Vec::new();
        each_between(records, key::parts(self.number, &self.scope), |key, _| {
            found.push(PartKey::read(key, &self.scope));
            Ok(())
        })?;
        Ok(found)
    }

    /// Reads waiting parts with their files.
    fn read_parts(&self, records: &dyn Records, keys: &[PartKey]) -> Result<Passed> {
        let mut passed = Passed::default();
        for key in keys {
            let files: Vec<File> = read(records, &key.in_stage(self.number))?.unwrap_or_default();
            passed.parts.push(key.to_part(files.len()));
            passed.files.extend(files);
        }
        Ok(passed)
    }

    /// Takes parts out of a group in their order, at most `limit` of them.
    pub(crate) fn take_parts(
        &self,
        records: &mut dyn Records,
        order: Order,
        limit: Option<u64>,
    ) -> Result<Passed> {
        let mut found = self.waiting_parts(records)?;
        // Parts with the same root are sorted by their place, and the roots by their names.
        found.sort_by(|one, other| one.fields().cmp(&other.fields()));
        match order {
            Order::Natural => sort_by_name(&mut found, |key| id::name_before_hash(key.root())),
            Order::Bytes => found.sort_by_cached_key(|key| {
                let [root, place, _] = key.fields();
                (
                    id::name_before_hash(root).to_owned(),
                    root.to_owned(),
                    byte_place(place),
                )
            }),
        }
        found.truncate(limit.map_or(usize::MAX, |limit| limit as usize));

        let taken = self.read_parts(records, &found)?;
        for key in found {
            records.remove(&key.in_stage(self.number))?;
        }
        Ok(taken)
    }

    /// Parts that a group has passed on as its result; none if the queue does not know them any more.
    pub(crate) fn passed(&self, view: View<'_>, group: &Group) -> Result<Option<Passed>> {
        // A group of only dead-lettered items has passed on nothing, and may have no item that says so.
        if !group.passed.is_empty() || group.parts == 0 {
            return Ok(Some(Passed {
                parts: group.passed.clone(),
                files: group.passed_files.clone(),
            }));
        }
        let result = view.item(&id::below(&self.scope, view.layout.stage_name(self.stage)))?;
        Ok(result
            .filter(|result| !result.parts.is_empty() || result.files.is_empty())
            .map(Passed::from))
    }

    /// Whether the queue knows all files that a group has passed on.
    pub(crate) fn can_reopen(&self, view: View<'_>, group: &Group, item: &Item) -> Result<bool> {
        if self.scope == item.id.as_str() {
            // All files of the group come from this item, and are made again.
            return Ok(true);
        }
        if group.fired && self.passed(view, group)?.is_none() {
            return Ok(false);
        }
        for round in 1..=group.rounds {
            let step = view.item(&self.round_id(view.layout, round))?;
            if step.is_some_and(|step| step.parts.is_empty()) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// All parts that a group has received: those that wait, those of its rounds, and those of its result.
    pub(crate) fn all_parts(&self, view: View<'_>) -> Result<Option<Vec<Contribution>>> {
        let mut contributions = Vec::new();
        let is_complete = self.each_part(view, |contribution| {
            contributions.push(contribution);
            Ok(())
        })?;
        Ok(is_complete.then_some(contributions))
    }

    /// Calls `look` with each part that a group has received. Returns `false` if some have expired.
    fn each_part(
        &self,
        view: View<'_>,
        mut look: impl FnMut(Contribution) -> Result<()>,
    ) -> Result<bool> {
        let stage = self.stage;
        let group = self.load(view.records)?;
        let mut lists = Vec::new();
        if group.fired {
            let Some(passed) = self.passed(view, &group)? else {
                return Ok(false);
            };
            lists.push(passed);
        }
        let mut rounds = BTreeSet::new();
        for round in 1..=group.rounds {
            let step = view.item(&self.round_id(view.layout, round))?;
            if let Some(step) = step.filter(|step| !step.parts.is_empty()) {
                rounds.insert(step.id.clone());
                lists.push(Passed::from(step));
            }
        }
        lists.push(self.read_parts(view.records, &self.waiting_parts(view.records)?)?);

        let round_prefix = self.round_prefix(view.layout);
        for list in lists {
            for (part, files) in list.iter() {
                let round = part
                    .id
                    .strip_prefix(&round_prefix)
                    .and_then(|it| it.parse().ok());
                if round.is_some_and(|it| (1..=group.rounds).contains(&it))
                    && !rounds.contains(&part.id)
                {
                    return Ok(false);
                }
                look(Contribution {
                    stage,
                    part,
                    files: files.into(),
                })?;
            }
        }
        Ok(true)
    }
}

// === impl Passed ===

impl Passed {
    /// Each part with its own files.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (Part, Vec<File>)> {
        let mut files = self.files.values();
        self.parts.values().map(move |part| {
            let own = files.by_ref().take(part.files).collect();
            (part, own)
        })
    }
}

impl From<Item> for Passed {
    fn from(Item { parts, files, .. }: Item) -> Self {
        Self { parts, files }
    }
}

// === impl PartsByRoot ===

impl PartsByRoot {
    /// The parts of these groups, without the results of intermediate steps. `None` if some have expired.
    pub(crate) fn read(view: View<'_>, groups: &[GroupId]) -> Result<Option<PartsByRoot>> {
        let mut by_root = PartsByRoot::default();
        for group_id in groups {
            let round_prefix = group_id.round_prefix(view.layout);
            let is_complete = group_id.each_part(view, |contribution| {
                if contribution.part.id.starts_with(&round_prefix) {
                    return Ok(());
                }
                by_root.add(contribution)
            })?;
            if !is_complete {
                return Ok(None);
            }
        }
        Ok(Some(by_root))
    }

    pub(crate) fn add(&mut self, mut contribution: Contribution) -> Result<()> {
        let root = std::mem::take(&mut contribution.part.root);
        let json = serde_json::to_vec(&contribution)?;
        self.0.entry(root).or_default().extend(json);
        Ok(())
    }

    pub(crate) fn get(&self, root: &ItemId) -> Result<Vec<Contribution>> {
        let json = self.0.get(root).map_or(&[][..], Vec::as_slice);
        let mut contributions = Vec::new();
        for contribution in serde_json::Deserializer::from_slice(json).into_iter() {
            let mut contribution: Contribution = contribution?;
            contribution.part.root = root.clone();
            contributions.push(contribution);
        }
        Ok(contributions)
    }

    pub(crate) fn take(&mut self, root: &ItemId) -> Result<Vec<Contribution>> {
        let contributions = self.get(root)?;
        self.0.remove(root);
        Ok(contributions)
    }
}

// === impl PartCache ===

impl PartCache {
    pub(crate) fn forget(&mut self, run: &SubmissionName) {
        self.by_submission.remove(run);
        self.by_stage.retain(|(_, name), _| name != run);
    }
}
