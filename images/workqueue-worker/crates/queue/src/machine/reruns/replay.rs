//! The one rule for every edit of the pipeline: an input is taken out of the queue, and enters the current pipeline anew.
//!
//! Commands have side effects and may be expensive. So an item that gets the same files as before, in a stage with the
//! same command, takes over its earlier result instead of running. [`super::reuse`] collects these results.

use std::collections::BTreeSet;

use anyhow::Result;

use super::adoption::{move_items, remove_items};
use super::reuse::{Outputs, Reusable};
use super::submitting::{Rerun, Submitting};
use super::withdraw::Withdrawn;
use crate::id::{ItemId, SubmissionName};
use crate::item::{Item, State};
use crate::machine::Transaction;
use crate::machine::collecting::group::GroupId;
use crate::machine::layout::Layout;
use crate::pipeline::{Kind, StagePosition};

impl Submitting {
    /// Replays the input `id`, unless all its items fit the pipeline.
    pub(crate) fn replay(
        &mut self,
        transaction: &mut Transaction<'_>,
        id: &ItemId,
        rerun: &Rerun,
    ) -> Result<()> {
        let layout = transaction.layout;
        let Some(root) = transaction.view().item(id)?.filter(|item| item.root == *id) else {
            return Ok(());
        };
        let family = transaction.view().family_of(id, Some(root.clone()))?;
        let rewired = layout.stages_to_feed(&root, &family);
        let may_move = self.is_open && !root.belongs_to(&self.run);
        let moves = may_move
            && (rerun.joins
                || layout.has_lost_reduces(&root)
                || transaction.submission(&root.run)?.is_none());
        let is_stale = |item: &Item| {
            layout.is_outdated(item) || ((moves || rerun.repeats) && layout.has_other_shape(item))
        };
        if rewired.is_empty()
            && !family.iter().any(is_stale)
            && !is_forced(layout, &family, &rerun.forced)
        {
            if moves {
                self.inheritance.add(&root, &family, &rerun.forced);
            }
            return Ok(());
        }

        let reusable = Reusable::of_input(
            transaction,
            &root,
            &family,
            &rerun.forced,
            rerun.restores_published,
            &mut self.parts,
        )?;
        let changed = changed_stages(layout, &family, &reusable, rewired.clone(), &rerun.forced);
        if moves {
            self.inheritance.add(&root, &family, &changed);
            join_call(transaction, id, &family, &self.run, &rewired)?;
        }
        let root = transaction.view().indexed_item(id.as_bytes())?;
        let changed = with_rerouting_reduces(layout, changed, &reusable, &rewired);
        self.withdraw_from_reduces(transaction, &root, &family, &changed)?;
        let leases: Vec<_> = (reusable.iter())
            .map(|it| transaction.leases.remove(&it.item.id))
            .collect();
        remove_items(transaction, id, &family)?;

        transaction.enter_all(&root.for_replay())?;
        for (earlier, lease) in reusable.into_iter().zip(leases) {
            earlier.restore(transaction, lease)?;
        }
        Ok(())
    }

    /// Takes the parts of an input out of the `reduce` stages of its submissions, which then wait until the request ends.
    fn withdraw_from_reduces(
        &mut self,
        transaction: &mut Transaction<'_>,
        root: &Item,
        family: &[Item],
        changed: &BTreeSet<StagePosition>,
    ) -> Result<()> {
        for name in root.submissions() {
            let submission = Item {
                run: name.clone(),
                root: name.as_str().into(),
                shared_with: Vec::new(),
                ..root.follower()
            };
            if self.held.insert(name.clone(), submission).is_none() {
                transaction.hold_reduces(name)?;
            }

            let mut withdrawn = Withdrawn::default();
            for item in family {
                withdrawn.add(item);
            }
            for id in GroupId::of_submission(transaction.layout, name) {
                let group = id.load(transaction.records)?;
                // A group that has its result ignores the parts that are delivered again.
                let keeps_result = group.fired && !changed.contains(&id.stage);
                if !keeps_result && id.can_reopen(transaction.view(), &group, root)? {
                    withdrawn.reopen(transaction, &id, &group, root)?;
                }
            }
        }
        Ok(())
    }
}

/// Whether an input has items in one of these stages, or may be part of their intermediate steps.
fn is_forced(layout: &Layout, family: &[Item], forced: &[StagePosition]) -> bool {
    forced.iter().map(|&at| &layout.pipeline[at]).any(|stage| {
        matches!(stage.kind, Kind::Gather { fan: Some(_), .. })
            || (!stage.is_reduce() && family.iter().any(|item| item.stage == stage.name))
    })
}

/// Adds an input to the submission `name`. Earlier submissions keep it while their `reduce` can use its results.
fn join_call(
    transaction: &mut Transaction<'_>,
    id: &ItemId,
    family: &[Item],
    name: &SubmissionName,
    rewired: &BTreeSet<StagePosition>,
) -> Result<()> {
    if let Some(run) = transaction.submission(name)? {
        run.add_input(id);
    }
    let pipeline = &transaction.layout.pipeline;
    if family.iter().all(Item::has_ended) || rewired.iter().any(|&at| pipeline[at].is_reduce()) {
        return move_items(transaction, family, name);
    }
    for item in family {
        transaction.enter_submission(item.clone(), name)?;
    }
    Ok(())
}

/// The stages whose results may differ after the replay.
fn changed_stages(
    layout: &Layout,
    family: &[Item],
    reusable: &[Reusable],
    mut changed: BTreeSet<StagePosition>,
    forced: &[StagePosition],
) -> BTreeSet<StagePosition> {
    let kept: BTreeSet<&ItemId> = reusable.iter().map(|it| &it.item.id).collect();
    for item in family.iter().filter(|item| !kept.contains(&item.id)) {
        let has_only_passed = item.state == State::Done && item.worker.is_empty();
        if !has_only_passed {
            changed.extend(layout.position_of(item));
        }
    }
    changed.extend(forced);
    changed
        .iter()
        .flat_map(|&at| layout.stages.gathers(at))
        .chain(&changed)
        .copied()
        .collect()
}

/// Adds to `changed` the `reduce` stages that get the same files as before, but must collect them again.
fn with_rerouting_reduces(
    layout: &Layout,
    mut changed: BTreeSet<StagePosition>,
    reusable: &[Reusable],
    rewired: &BTreeSet<StagePosition>,
) -> BTreeSet<StagePosition> {
    // The items after a `reduce` belong to no input, and only its next result routes them anew.
    let pipeline = &layout.pipeline;
    for at in pipeline.positions().filter(|&at| pipeline[at].is_reduce()) {
        if pipeline
            .stages_from(at)
            .iter()
            .any(|later| rewired.contains(later))
        {
            changed.insert(at);
            changed.extend(layout.stages.gathers(at));
        }
    }
    // Other routes give the parts other places.
    for rerouted in reusable
        .iter()
        .filter(|it| matches!(it.outputs, Outputs::Recovered(_)))
    {
        changed.extend(layout.stages.gathers(rerouted.stage));
    }
    changed
}
