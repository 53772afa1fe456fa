//! Moves a known input to a later submission, so that the `reduce` stages of that submission cover it.
//!
//! Parts that the input has contributed are copied from the earlier submission. Unfinished items deliver theirs to the
//! later one, so the earlier `reduce` would be incomplete, and is cancelled.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;

use super::gather::{GroupId, Passed};
use super::report::{below, following, whole};
use super::{File, Item, Part, State, Transaction, read};
use crate::item::Group;
use crate::pipeline::{OnDead, Stage};

/// The parts of a submission's `reduce` stages, by the id of their submitted item.
type PartsByRoot = BTreeMap<String, Vec<Contribution>>;

/// The parts of each submission that was read. `None` if some have expired.
#[derive(Default)]
pub(super) struct PartCache(BTreeMap<String, Option<PartsByRoot>>);

struct Contribution {
    stage: usize,
    part: Part,
    files: Vec<File>,
}

impl Transaction<'_> {
    /// Moves `root` and its results to the submission of `like`. Returns `false`, and changes nothing, if the
    /// results have expired.
    pub(super) fn adopt_family(
        &mut self,
        root: &Item,
        like: &Item,
        cache: &mut PartCache,
    ) -> Result<bool> {
        let parts = match cache.0.entry(root.run.clone()) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(self.parts_of_run(&root.run)?),
        };
        let Some(parts) = parts else {
            return Ok(false);
        };

        for item in self.family(&root.id)? {
            self.move_item(item, &like.run)?;
        }
        for Contribution { stage, part, files } in parts.remove(&root.id).unwrap_or_default() {
            let item = Item {
                id: part.id,
                place: part.place,
                files,
                ..following(like)
            };
            self.gather(stage, item)?;
        }
        Ok(true)
    }

    /// Removes all items of an input, which starts from scratch in the open submission `run`.
    pub(super) fn remove_family(&mut self, root: &str, run: &str) -> Result<()> {
        let family = self.family(root)?;
        // The move settles the accounts of the earlier submission.
        for item in &family {
            self.move_item(item.clone(), run)?;
        }
        for item in family.iter().rev() {
            self.remove(&item.id)?;
        }
        if !family.is_empty() {
            for stage in 0..self.queue.pipeline.stages.len() {
                self.remove_group(stage, root)?;
            }
        }
        Ok(())
    }

    fn move_item(&mut self, old: Item, run: &str) -> Result<()> {
        if old.run == run {
            return Ok(());
        }
        let pipeline = self.queue.pipeline.clone();
        let has_ended = matches!(old.state, State::Done | State::Cancelled);
        if !has_ended || pipeline.stages.iter().any(Stage::replaces) {
            self.supersede_run(&old.run)?;
        }
        let mut moved = old.clone();
        run.clone_into(&mut moved.run);
        self.update(&moved)?;
        self.move_counts(&old, run)?;

        let Some(stage) = self.stage_of(&old).filter(|_| !has_ended) else {
            return Ok(());
        };
        let old_groups = self.groups(Some(stage), &old);
        for (from, to) in old_groups.into_iter().zip(self.groups(Some(stage), &moved)) {
            if !pipeline.stages[from.stage].collects_runs() {
                continue;
            }
            if old.state == State::Dead && from.on_dead != OnDead::Wait {
                self.change_group(&to, |group| group.dead += 1)?;
            } else {
                self.enter_group(&to)?;
                self.leave_group(&from, &old, false)?;
            }
        }
        Ok(())
    }

    /// Counts an item in the submission `run`. Its earlier submission keeps it as done, or else as cancelled.
    fn move_counts(&mut self, item: &Item, run: &str) -> Result<()> {
        if let Some(new) = self.run(run)? {
            *new.count(item.state) += 1;
            new.unrouted += item.unrouted.len() as u64;
        }
        if let Some(old) = self.run(&item.run)?.filter(|_| item.state != State::Done) {
            *old.count(item.state) = old.count(item.state).saturating_sub(1);
            old.cancelled += 1;
        }
        Ok(())
    }

    fn parts_of_run(&mut self, run: &str) -> Result<Option<PartsByRoot>> {
        if self.run(run)?.is_none() {
            return Ok(None);
        }
        let mut by_root = PartsByRoot::new();
        for group_id in self.groups(None, &whole(run)) {
            let Some(contributions) = self.parts_of_group(&group_id)? else {
                return Ok(None);
            };
            for contribution in contributions {
                let root = contribution.part.root.clone();
                by_root.entry(root).or_default().push(contribution);
            }
        }
        Ok(Some(by_root))
    }

    /// All parts that a `reduce` has received: those that wait, those of its rounds, and those of its result.
    fn parts_of_group(&self, id: &GroupId) -> Result<Option<Vec<Contribution>>> {
        let stage = id.stage;
        let group: Group = read(self.records, &id.key)?.unwrap_or_default();
        let mut lists = Vec::new();
        if group.fired {
            let Some(passed) = self.passed(id, &group)? else {
                return Ok(None);
            };
            lists.push(passed);
        }
        let mut rounds = BTreeSet::new();
        for round in 1..=group.rounds {
            let step = self.item(&self.round_id(id, round))?;
            if let Some(step) = step.filter(|step| !step.parts.is_empty()) {
                rounds.insert(step.id.clone());
                lists.push(Passed::from(step));
            }
        }
        for (part, files, _) in self.waiting_parts(id)? {
            let parts = vec![part];
            lists.push(Passed { parts, files });
        }

        let stage_name = &self.queue.pipeline.stages[stage].name;
        let round_prefix = below(&id.scope, &format!("{stage_name}:"));
        let mut contributions = Vec::new();
        for list in lists {
            let mut files = list.files.into_iter();
            for part in list.parts {
                let files = files.by_ref().take(part.files).collect();
                if !part.id.starts_with(&round_prefix) {
                    contributions.push(Contribution { stage, part, files });
                } else if !rounds.contains(&part.id) {
                    return Ok(None);
                }
            }
        }
        Ok(Some(contributions))
    }
}
