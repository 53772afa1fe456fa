//! Adds a known input to a later submission, so that the `reduce` stages of that submission cover it.
//!
//! Parts that the input has contributed are copied from the earlier submission. An unfinished input belongs to both
//! submissions, and delivers its remaining parts to both. A finished one moves to the later submission.

use std::collections::BTreeSet;
use std::collections::btree_map::Entry;

use anyhow::Result;

use super::cache::{Contribution, PartCache, PartsByRoot};
use super::gather::{Departure, GroupId, Passed};
use super::report::{below, following, whole};
use super::{Item, State, Transaction, read};
use crate::id::{ItemId, RunName};
use crate::item::Group;
use crate::pipeline::OnDead;

impl Transaction<'_> {
    /// Adds `root` and its results to the submission of `like`. Returns `false`, and changes nothing, if the
    /// results have expired.
    pub(super) fn adopt_family(
        &mut self,
        root: &Item,
        like: &Item,
        cache: &mut PartCache,
    ) -> Result<bool> {
        let parts = match cache.by_run.entry(root.run.clone()) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(self.parts_of_run(&root.run)?),
        };
        let Some(parts) = parts else {
            return Ok(false);
        };

        let family = self.family(&root.id)?;
        let is_finished = family.iter().all(has_ended);
        for item in family {
            let item = self.enter_run(item, &like.run)?;
            if is_finished {
                self.leave_runs(item, |name| *name != like.run)?;
            }
        }
        for Contribution { stage, part, files } in parts.take(&root.id)? {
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
    pub(super) fn remove_family(&mut self, root: &ItemId, run: &RunName) -> Result<()> {
        let family = self.family(root)?;
        // The move settles the accounts of the earlier submission.
        self.move_items(&family, run)?;
        self.remove_items(root, &family)
    }

    /// Makes `run` the only submission of these items.
    pub(super) fn move_items(&mut self, family: &[Item], run: &RunName) -> Result<()> {
        for item in family {
            let item = self.enter_run(item.clone(), run)?;
            // A `reduce` that still waits for the item would lack its results.
            for name in item.runs().filter(|name| *name != run && !has_ended(&item)) {
                self.supersede_run(name)?;
            }
            self.leave_runs(item, |name| name != run)?;
        }
        Ok(())
    }

    /// Removes the items of the input `root`, and its groups in all stages that the queue has ever had.
    pub(super) fn remove_items(&mut self, root: &ItemId, family: &[Item]) -> Result<()> {
        for item in family.iter().rev() {
            self.remove(&item.id)?;
        }
        if !family.is_empty() {
            for number in self.queue.summary.stage_numbers() {
                self.remove_group(number, root)?;
            }
        }
        Ok(())
    }

    /// Counts an item in a further submission, whose `reduce` stages wait for it. Returns the changed item.
    pub(super) fn enter_run(&mut self, mut item: Item, name: &RunName) -> Result<Item> {
        if item.belongs_to(name) {
            return Ok(item);
        }
        self.change_runs(&item, |run| run.overtaken = true)?;
        let earlier = std::mem::replace(&mut item.run, name.to_owned());
        item.shared_with.push(earlier);
        self.update(&item)?;

        if let Some(run) = self.run(name)? {
            *run.count(item.state) += 1;
            run.unrouted += item.unrouted.len() as u64;
        }
        for id in self.reduces_that_lack(&item, name) {
            if is_awaited(&item, &id) {
                self.enter_group(&id)?;
            } else {
                self.change_group(&id, |group| group.dead += 1)?;
            }
        }
        Ok(item)
    }

    /// Takes an item out of the chosen submissions, unless no other one would remain. They count it as done, or else
    /// as cancelled.
    pub(super) fn leave_runs(
        &mut self,
        item: Item,
        leaves: impl Fn(&RunName) -> bool,
    ) -> Result<()> {
        let (left, mut shared_with): (Vec<RunName>, Vec<RunName>) =
            item.runs().cloned().partition(|name| leaves(name));
        let Some(run) = shared_with.pop() else {
            return Ok(());
        };
        self.update(&Item {
            run,
            shared_with,
            ..item.clone()
        })?;
        if has_ended(&item) {
            return Ok(());
        }

        for name in left {
            if let Some(run) = self.run(&name)? {
                *run.count(item.state) = run.count(item.state).saturating_sub(1);
                run.cancelled += 1;
            }
            for id in self.reduces_that_lack(&item, &name) {
                if is_awaited(&item, &id) {
                    self.leave_group(&id, &item, Departure::Normal)?;
                }
            }
        }
        Ok(())
    }

    /// The groups of a submission's `reduce` stages that have not received the results of an item yet.
    fn reduces_that_lack(&self, item: &Item, run: &RunName) -> Vec<GroupId> {
        let Some(stage) = self.position_of(item).filter(|_| !has_ended(item)) else {
            return Vec::new();
        };
        let mut groups = self.groups(Some(stage), item);
        groups
            .retain(|id| id.scope == run.as_str() && self.queue.pipeline[id.stage].collects_runs());
        groups
    }

    fn parts_of_run(&mut self, run: &RunName) -> Result<Option<PartsByRoot>> {
        if self.run(run)?.is_none() {
            return Ok(None);
        }
        self.parts_by_root(&self.groups(None, &whole(run)))
    }

    /// The parts of these groups, without the results of intermediate steps. `None` if some have expired.
    pub(super) fn parts_by_root(&self, groups: &[GroupId]) -> Result<Option<PartsByRoot>> {
        let mut by_root = PartsByRoot::default();
        for group_id in groups {
            let round_prefix = self.round_prefix(group_id);
            let is_complete = self.each_part_of_group(group_id, |contribution| {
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

    pub(super) fn round_prefix(&self, id: &GroupId) -> String {
        below(&id.scope, &format!("{}:", self.stage_name(id.stage))).to_string()
    }

    /// All parts that a group has received: those that wait, those of its rounds, and those of its result.
    pub(super) fn parts_of_group(&self, id: &GroupId) -> Result<Option<Vec<Contribution>>> {
        let mut contributions = Vec::new();
        let is_complete = self.each_part_of_group(id, |contribution| {
            contributions.push(contribution);
            Ok(())
        })?;
        Ok(is_complete.then_some(contributions))
    }

    /// Calls `look` with each part that a group has received. Returns `false` if some have expired.
    fn each_part_of_group(
        &self,
        id: &GroupId,
        mut look: impl FnMut(Contribution) -> Result<()>,
    ) -> Result<bool> {
        let stage = id.stage;
        let group: Group = read(self.records, &id.key)?.unwrap_or_default();
        let mut lists = Vec::new();
        if group.fired {
            let Some(passed) = self.passed(id, &group)? else {
                return Ok(false);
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
        lists.push(self.read_parts(id, &self.waiting_parts(id)?)?);

        let round_prefix = self.round_prefix(id);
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

/// Whether no further results can come from an item. A dead-lettered one may be retried.
pub(super) fn has_ended(item: &Item) -> bool {
    matches!(item.state, State::Done | State::Cancelled)
}

/// Whether a group waits for an item that has not ended.
fn is_awaited(item: &Item, group: &GroupId) -> bool {
    item.state != State::Dead || group.on_dead == OnDead::Wait
}
