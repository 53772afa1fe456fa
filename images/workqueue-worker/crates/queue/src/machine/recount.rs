//! Counts anew for which items each `join` and `reduce` waits, when the queue opens with a pipeline of another shape.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;

use super::gather::{Departure, GroupId};
use super::report::{following, whole};
use super::{Item, Run, State, Transaction, key, read, write};
use crate::id::ItemId;
use crate::item::{Group, ShapeId};
use crate::pipeline::{Kind, OnDead, StagePosition};
use crate::records::key_after;

/// Entries of the index that are read at once.
const PAGE_ENTRIES: usize = 1000;

/// The items from which a group still lacks parts.
#[derive(Default)]
struct Tally {
    pending: u64,
    dead: u64,
    /// The group, and the dead-lettered item from which its result inherits.
    last_dead: Option<Box<(GroupId, Item)>>,
}

impl Transaction<'_> {
    /// Adapts unfinished work to the shape of the pipeline.
    pub(super) fn adopt_shape(&mut self) -> Result<()> {
        let current = self.queue.shapes.current();
        let previous = self.queue.summary.replace_shape(current);
        if previous == Some(current) {
            return Ok(());
        }

        let kept: BTreeSet<StagePosition> = self
            .queue
            .stages
            .positions()
            .filter(|&at| {
                let name = self.stage_name(at);
                previous.is_some_and(|shape| self.queue.shapes.keeps(shape, name, |it| it.inflow))
            })
            .collect();
        self.recount_groups(&kept)?;
        for stage in self
            .queue
            .pipeline
            .positions()
            .filter(|at| !kept.contains(at))
        {
            self.cancel_orphaned_rounds(stage)?;
            let pipeline = &self.queue.pipeline;
            if pipeline[stage].collects_runs()
                && !pipeline.discards_unfinished
                && previous.is_some()
            {
                self.cancel_mixed_reduces(stage)?;
            }
        }

        if self.queue.pipeline.discards_unfinished {
            let mut ids = Vec::new();
            for stage in self
                .queue
                .stages
                .positions()
                .filter(|at| !kept.contains(at))
            {
                self.each_without_result(stage, |item| ids.push(item.id))?;
            }
            ids.iter().try_for_each(|id| self.discard(id))?;
        }
        Ok(())
    }

    /// Cancels the intermediate steps of a stage that has changed its kind. No group would take their results, and no
    /// rerun of an input would find them.
    fn cancel_orphaned_rounds(&mut self, stage: StagePosition) -> Result<()> {
        let mut orphans = Vec::new();
        self.each_without_result(stage, |item| {
            let is_own = |id: &GroupId| item.id.starts_with(&self.round_prefix(id));
            if item.partial && !self.groups(Some(stage), &item).iter().any(is_own) {
                orphans.push(item);
            }
        })?;
        for orphan in &orphans {
            self.discard(&orphan.id)?;
        }
        self.cancel_unfinished(orphans).map(drop)
    }

    /// Cancels an unfinished item, and everything that would lack its results.
    fn discard(&mut self, id: &ItemId) -> Result<()> {
        if let Some(item) = self.item(id)?.filter(|item| !item.state.is_final()) {
            self.supersede_run(&item.run)?;
            // An intermediate step of a `reduce` is not among the items of its `root`.
            self.supersede(&item.root)?;
            self.cancel_unfinished(vec![item])?;
        }
        Ok(())
    }

    /// `kept` has the stages that get the same files as before.
    fn recount_groups(&mut self, kept: &BTreeSet<StagePosition>) -> Result<()> {
        let mut complete = Vec::new();
        for (key, tally) in self.tally_groups()? {
            let mut group: Group = read(self.records, &key)?.unwrap_or_default();
            if group.pending == tally.pending && group.dead >= tally.dead {
                continue;
            }
            // `make` reruns its inputs after each edit, so only a server must report what is missing.
            let pipeline = self.queue.pipeline.clone();
            let stage = (pipeline.positions())
                .find(|&at| self.number(at) == key::stage_of_group(&key))
                .filter(|_| !pipeline.discards_unfinished);
            let is_reduce = stage.is_some_and(|at| pipeline[at].collects_runs());
            let scope = key::scope_of_group(&key);
            if !group.fired
                && group.pending == 0
                && tally.pending > 0
                && let Some(run) = self.run(&scope.as_str().into())?
            {
                // A new `reduce` would lack the results of the items that are done already.
                run.superseded |= run.done > 0;
                run.reduce_cancelled |= is_reduce && run.done > 0;
                // It may also lack inputs that were known then, so its result must not replace a later one.
                run.overtaken = true;
            }
            let stops_waiting = !group.fired && group.pending > 0 && tally.pending == 0;
            group.pending = tally.pending;
            group.dead = tally.dead;
            if stops_waiting {
                let last_dead = tally.last_dead.filter(|last| kept.contains(&last.0.stage));
                match last_dead.map(|last| *last).or(self.join_of(stage, &scope)?) {
                    Some(last) => {
                        // The group must wait for the results of earlier groups that are complete too.
                        group.pending = 1;
                        complete.push(last);
                    }
                    None => {
                        self.abandon(&scope)?;
                        if let Some(run) = self.run(&scope.into())? {
                            run.reduce_cancelled |= is_reduce;
                        }
                    }
                }
            }
            write(self.records, &key, &group)?;
        }

        complete.sort_by_key(|(id, _)| id.stage);
        for (id, last) in complete {
            self.leave_group(&id, &last, Departure::Normal)?;
        }
        Ok(())
    }

    /// The group of the input `scope`, if `stage` is a `join`, and the item from which its result inherits.
    fn join_of(
        &self,
        stage: Option<StagePosition>,
        scope: &str,
    ) -> Result<Option<(GroupId, Item)>> {
        let Some((stage, root)) = stage.zip(self.item(&scope.into())?) else {
            return Ok(None);
        };
        let group = self
            .groups_in(stage, &root)
            .into_iter()
            .find(|id| id.scope == scope);
        Ok(group.map(|id| (id, following(&root))))
    }

    /// The tallies of all groups that wait or should wait, by their keys.
    fn tally_groups(&self) -> Result<BTreeMap<Vec<u8>, Tally>> {
        let mut tallies: BTreeMap<Vec<u8>, Tally> = BTreeMap::new();
        self.each(b'g', |_, key, value| {
            if serde_json::from_slice::<Group>(value)?.pending > 0 {
                tallies.insert(key.to_vec(), Tally::default());
            }
            Ok(())
        })?;
        let mut stages = self.queue.pipeline.stages.iter();
        if !stages.any(|stage| matches!(stage.kind, Kind::Gather { .. })) {
            return Ok(tallies);
        }

        self.each(b'r', |_, key, value| {
            if serde_json::from_slice::<Run>(value)?.open {
                for id in self.groups(None, &whole(&key::run_name(key))) {
                    tallies.entry(id.key).or_default().pending += 1;
                }
            }
            Ok(())
        })?;
        for stage in self.queue.stages.positions() {
            self.each_without_result(stage, |item| {
                for id in self.groups(Some(stage), &item) {
                    let tally = tallies.entry(id.key.clone()).or_default();
                    if item.state == State::Dead && id.on_dead != OnDead::Wait {
                        tally.dead += 1;
                        tally.last_dead = Some(Box::new((id, following(&item))));
                    } else {
                        tally.pending += 1;
                    }
                }
            })?;
        }
        Ok(tallies)
    }

    /// Leaves a group without a result, because its parts were collected for another pipeline. The next rerun of the
    /// input or submission `scope` collects them again.
    fn abandon(&mut self, scope: &str) -> Result<()> {
        if let Some(run) = self.run(&scope.into())? {
            run.superseded = true;
        } else if let Some(mut root) = self.item(&scope.into())? {
            root.created_in = ShapeId::UNKNOWN;
            self.update(&root)?;
        }
        Ok(())
    }

    /// Calls `look` with each unfinished or dead-lettered item of a stage.
    fn each_without_result(&self, stage: StagePosition, mut look: impl FnMut(Item)) -> Result<()> {
        for state in State::CANCELLABLE {
            let [mut from, to] = key::all_items_in_state(self.number(stage), state);
            loop {
                let entries = self.records.scan(&from, &to, PAGE_ENTRIES)?;
                let Some((last, _)) = entries.last() else {
                    break;
                };
                from = key_after(last);
                for (_, id) in entries {
                    look(self.indexed_item(&id)?);
                }
            }
        }
        Ok(())
    }
}
