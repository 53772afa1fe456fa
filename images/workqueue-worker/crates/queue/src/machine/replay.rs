//! The one rule for every edit of the pipeline: an input is taken out of the queue, and enters the current pipeline anew.
//!
//! Commands have side effects and may be expensive. So an item that gets the same files as before, in a stage with the
//! same command, takes over its earlier result instead of running. [`super::reuse`] collects these results.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::Result;
use timestamps::WallMs;

use super::adoption::has_ended;
use super::report::{following, whole};
use super::requeue::Withdrawn;
use super::reuse::{Outputs, Reusable};
use super::versions::Call;
use super::{Item, Lease, State, Transaction, read};
use crate::id::{ItemId, RunName};
use crate::item::Group;
use crate::pipeline::{Kind, StagePosition};

/// What a call asks for a known input.
pub(super) struct Rerun {
    /// Whether the input moves to the submission of the call.
    pub(super) joins: bool,
    /// Whether results are computed again although they are current.
    pub(super) repeats: bool,
    /// Whether the caller restarts items whose published files were deleted.
    pub(super) restores_published: bool,
    /// The stages whose results are not reused.
    pub(super) forced: Vec<StagePosition>,
}

impl Transaction<'_> {
    /// Replays the input `id`, unless all its items fit the pipeline.
    pub(super) fn replay(&mut self, call: &mut Call, id: &ItemId, rerun: &Rerun) -> Result<()> {
        let Some(root) = self.item(id)?.filter(|item| item.root == *id) else {
            return Ok(());
        };
        let family = self.family_of(id, Some(root.clone()))?;
        let rewired = self.stages_to_feed(&root, &family);
        let may_move = call.is_open && !root.belongs_to(&call.run);
        let moves = may_move
            && (rerun.joins || self.has_lost_reduces(&root) || self.run(&root.run)?.is_none());
        let is_stale = |item: &Item| {
            self.is_outdated(item) || ((moves || rerun.repeats) && self.has_other_shape(item))
        };
        if rewired.is_empty()
            && !family.iter().any(is_stale)
            && !self.is_forced(&family, &rerun.forced)
        {
            if moves {
                call.inheritance.add(&root, &family, &rerun.forced);
            }
            return Ok(());
        }

        let reusable = self.reusable(
            &root,
            &family,
            &rerun.forced,
            rerun.restores_published,
            &mut call.parts,
        )?;
        let changed = self.changed_stages(&family, &reusable, rewired.clone(), &rerun.forced);
        if moves {
            call.inheritance.add(&root, &family, &changed);
            self.join_call(&family, &call.run, &rewired)?;
        }
        let root = self.indexed_item(id.as_bytes())?;
        let changed = self.with_rerouting_reduces(changed, &reusable, &rewired);
        self.withdraw_from_reduces(call, &root, &family, &changed)?;
        let leases: Vec<_> = (reusable.iter())
            .map(|it| self.queue.leases.remove(&it.item.id))
            .collect();
        self.remove_items(id, &family)?;

        self.enter_all(&Item {
            id: root.id.clone(),
            stage: root.stage.clone(),
            files: root.files.clone(),
            place: String::new(),
            remember: root.remember,
            fingerprint: root.fingerprint.clone(),
            due_at: root.due_at,
            ..following(&root)
        })?;
        for (earlier, lease) in reusable.into_iter().zip(leases) {
            self.reuse(earlier, lease)?;
        }
        Ok(())
    }

    /// Whether an input has items in one of these stages, or may be part of their intermediate steps.
    fn is_forced(&self, family: &[Item], forced: &[StagePosition]) -> bool {
        forced
            .iter()
            .map(|&at| &self.queue.pipeline[at])
            .any(|stage| {
                matches!(stage.kind, Kind::Gather { fan: Some(_), .. })
                    || (!stage.collects_runs()
                        && family.iter().any(|item| item.stage == stage.name))
            })
    }

    /// Adds an input to the submission `name`. Earlier submissions keep it while their `reduce` can use its results.
    fn join_call(
        &mut self,
        family: &[Item],
        name: &RunName,
        rewired: &BTreeSet<StagePosition>,
    ) -> Result<()> {
        if let Some(run) = self.run(name)? {
            run.submitted += 1;
        }
        let pipeline = &self.queue.pipeline;
        if family.iter().all(has_ended) || rewired.iter().any(|&at| pipeline[at].collects_runs()) {
            return self.move_items(family, name);
        }
        for item in family {
            self.enter_run(item.clone(), name)?;
        }
        Ok(())
    }

    /// The stages whose results may differ after the replay.
    fn changed_stages(
        &self,
        family: &[Item],
        reusable: &[Reusable],
        mut changed: BTreeSet<StagePosition>,
        forced: &[StagePosition],
    ) -> BTreeSet<StagePosition> {
        let kept: BTreeSet<&ItemId> = reusable.iter().map(|it| &it.item.id).collect();
        for item in family.iter().filter(|item| !kept.contains(&item.id)) {
            let has_only_passed = item.state == State::Done && item.worker.is_empty();
            changed.extend(self.position_of(item).filter(|_| !has_only_passed));
        }
        changed.extend(forced);
        changed
            .iter()
            .flat_map(|&at| self.queue.stages.gathers(at))
            .chain(&changed)
            .copied()
            .collect()
    }

    /// Adds to `changed` the `reduce` stages that get the same files as before, but must collect them again.
    fn with_rerouting_reduces(
        &self,
        mut changed: BTreeSet<StagePosition>,
        reusable: &[Reusable],
        rewired: &BTreeSet<StagePosition>,
    ) -> BTreeSet<StagePosition> {
        // The items after a `reduce` belong to no input, and only its next result routes them anew.
        let pipeline = &self.queue.pipeline;
        for at in pipeline
            .positions()
            .filter(|&at| pipeline[at].collects_runs())
        {
            if pipeline
                .stages_from(at)
                .iter()
                .any(|later| rewired.contains(later))
            {
                changed.insert(at);
                changed.extend(self.queue.stages.gathers(at));
            }
        }
        // Other routes give the parts other places.
        for rerouted in reusable
            .iter()
            .filter(|it| matches!(it.outputs, Outputs::Recovered(_)))
        {
            changed.extend(self.queue.stages.gathers(rerouted.stage));
        }
        changed
    }

    /// Takes the parts of an input out of the `reduce` stages of its submissions, which then wait until the request ends.
    fn withdraw_from_reduces(
        &mut self,
        call: &mut Call,
        root: &Item,
        family: &[Item],
        changed: &BTreeSet<StagePosition>,
    ) -> Result<()> {
        for name in root.runs() {
            let submission = Item {
                run: name.clone(),
                root: name.as_str().into(),
                shared_with: Vec::new(),
                ..following(root)
            };
            if call.held.insert(name.clone(), submission).is_none() {
                self.enter_groups(None, &whole(name))?;
            }

            let mut withdrawn = Withdrawn::default();
            for item in family {
                withdrawn.add(item);
            }
            for id in self.groups(None, &whole(name)) {
                let group: Group = read(self.records, &id.key)?.unwrap_or_default();
                // A group that has its result ignores the parts that are delivered again.
                let keeps_result = group.fired && !changed.contains(&id.stage);
                if !keeps_result && self.can_reopen(&id, &group, root)? {
                    self.reopen(&id, &group, root, &mut withdrawn)?;
                }
            }
        }
        Ok(())
    }

    /// Gives a new item the state and the results of the earlier one with its id, if both have the same files.
    pub(super) fn reuse(&mut self, earlier: Reusable, lease: Option<Lease>) -> Result<()> {
        let Reusable {
            stage,
            item: old,
            outputs,
        } = earlier;
        let is_same = |new: &Item| {
            !new.state.is_final()
                && new.stage == old.stage
                && new.files == old.files
                && new.parts.len() == old.parts.len()
        };
        let Some(new) = self.item(&old.id)?.filter(is_same) else {
            return Ok(());
        };
        let mut item = Item {
            epoch: old.epoch,
            due_at: old.due_at,
            expires_at: old.expires_at,
            failures: old.failures,
            crashes: old.crashes,
            worker: old.worker,
            created_at: old.created_at,
            started_at: old.started_at,
            took_ms: old.took_ms,
            usage: old.usage,
            made_by: old.made_by,
            outputs: old.outputs,
            publication: old.publication,
            published: old.published,
            routed: old.routed,
            wrote_nothing: old.wrote_nothing,
            logs: old.logs,
            attempts: old.attempts,
            ..new
        };
        if let Some(mut lease) = lease {
            self.set_state(stage, &mut item, State::Leased, self.now.ticks())?;
            item.publication = lease.item.publication;
            lease.item = item;
            self.queue.extend(lease, self.now);
            return Ok(());
        }
        if !old.state.is_final() {
            return self.enqueue(stage, item);
        }

        let deliveries = match outputs {
            Outputs::Delivered(deliveries) => deliveries,
            Outputs::Recovered(files) => {
                item.outputs.clear();
                if self.directory_of(&item).is_some() {
                    item.published = files.iter().map(|file| file.name.clone()).collect();
                }
                return self.route_outputs(stage, item, files);
            }
        };
        self.queue.routing.begin();
        for name in &old.unrouted {
            if let Some(split) = self.queue.pipeline.position(name) {
                self.count_unrouted(split, &item)?;
            }
        }
        for delivery in deliveries {
            let mut next = following(&item);
            next.id = delivery.part.id;
            next.place += delivery
                .part
                .place
                .strip_prefix(&old.place)
                .unwrap_or_default();
            next.meta
                .extend(delivery.files.iter().flat_map(|file| file.meta.clone()));
            next.files = delivery.files;
            self.deliver(delivery.stage, next)?;
        }
        item.unrouted = self.queue.routing.take_unrouted();
        self.finish(stage, item, old.state)
    }

    /// Restarts the items in these stages that follow from the `reduce` of the input `id`, once for each call.
    pub(super) fn repeat_results_of_run(
        &mut self,
        call: &mut Call,
        id: &ItemId,
        stages: &[StagePosition],
    ) -> Result<()> {
        let run = self.indexed_item(id.as_bytes())?.run;
        if !call.repeated_runs.insert(run.clone()) {
            return Ok(());
        }
        let call_began_at = self
            .run(&call.run)?
            .map_or(WallMs::ZERO, |it| it.created_at);
        for item in self.brief_results_of_run(&run)? {
            let is_chosen = self.stage_of(&item).is_some_and(|at| stages.contains(&at));
            let is_earlier = run == call.run || item.started_at < call_began_at;
            if is_chosen && is_earlier && !item.worker.is_empty() {
                self.revoke(&item.id, Duration::ZERO)?;
                self.try_again(&item.id)?;
            }
        }
        Ok(())
    }
}
