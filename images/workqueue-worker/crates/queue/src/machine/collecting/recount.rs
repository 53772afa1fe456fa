//! Counts anew for which items each `join` and `reduce` waits, when the queue opens with a pipeline of another shape.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;

use super::gather::Departure;
use super::group::GroupId;
use super::mixed_routes::cancel_mixed_reduces;
use crate::id::ItemId;
use crate::item::{Group, Item, ShapeId, State, SubmissionStatus};
use crate::machine::Transaction;
use crate::machine::store::{each, key, read, write};
use crate::machine::view::View;
use crate::pipeline::{Kind, OnDead, StagePosition};

/// The items from which a group still lacks parts.
#[derive(Default)]
struct Tally {
    pending: u64,
    dead: u64,
    /// The group, and the dead-lettered item from which its result inherits.
    last_dead: Option<Box<(GroupId, Item)>>,
}

/// Adapts unfinished work to the shape of the pipeline.
pub(crate) fn adopt_shape(transaction: &mut Transaction<'_>) -> Result<()> {
    let layout = transaction.layout;
    let current = layout.shapes.current();
    let previous = transaction.summary.replace_shape(current);
    if previous == Some(current) {
        return Ok(());
    }

    let kept: BTreeSet<StagePosition> = layout
        .stages
        .positions()
        .filter(|&at| {
            let name = layout.stage_name(at);
            previous.is_some_and(|shape| layout.shapes.keeps(shape, name, |it| it.input_routes))
        })
        .collect();
    recount_groups(transaction, &kept)?;
    for stage in layout.pipeline.positions().filter(|at| !kept.contains(at)) {
        cancel_orphaned_rounds(transaction, stage)?;
        let pipeline = &layout.pipeline;
        if pipeline[stage].is_reduce() && !pipeline.discards_unfinished && previous.is_some() {
            cancel_mixed_reduces(transaction, stage)?;
        }
    }

    if layout.pipeline.discards_unfinished {
        let mut ids = Vec::new();
        for stage in layout.stages.positions().filter(|at| !kept.contains(at)) {
            transaction
                .view()
                .each_without_result(stage, |item| ids.push(item.id))?;
        }
        ids.iter().try_for_each(|id| discard(transaction, id))?;
    }
    Ok(())
}

/// Cancels the intermediate steps of a stage that has changed its kind. No group would take their results, and no
/// rerun of an input would find them.
fn cancel_orphaned_rounds(transaction: &mut Transaction<'_>, stage: StagePosition) -> Result<()> {
    let mut orphans = Vec::new();
    transaction.view().each_without_result(stage, |item| {
        let is_own = |id: &GroupId| item.id.starts_with(&id.round_prefix(transaction.layout));
        if item.partial
            && !GroupId::fed_by(transaction.layout, stage, &item)
                .iter()
                .any(is_own)
        {
            orphans.push(item);
        }
    })?;
    for orphan in &orphans {
        discard(transaction, &orphan.id)?;
    }
    transaction.cancel_unfinished(orphans).map(drop)
}

/// Cancels an unfinished item, and everything that would lack its results.
fn discard(transaction: &mut Transaction<'_>, id: &ItemId) -> Result<()> {
    if let Some(item) = transaction
        .view()
        .item(id)?
        .filter(|item| !item.state.is_final())
    {
        transaction.supersede_submission(&item.run)?;
        // An intermediate step of a `reduce` is not among the items of its `root`.
        transaction.supersede(&item.root)?;
        transaction.cancel_unfinished(vec![item])?;
    }
    Ok(())
}

/// `kept` has the stages that get the same files as before.
fn recount_groups(transaction: &mut Transaction<'_>, kept: &BTreeSet<StagePosition>) -> Result<()> {
    let mut complete = Vec::new();
    for (key, tally) in tally_groups(transaction.view())? {
        let mut group: Group = read(transaction.records, &key)?.unwrap_or_default();
        if group.pending == tally.pending && group.dead >= tally.dead {
            continue;
        }
        // `make` reruns its inputs after each edit, so only a server must report what is missing.
        let pipeline = &transaction.layout.pipeline;
        let stage = if pipeline.discards_unfinished {
            None
        } else {
            pipeline
                .positions()
                .find(|&at| transaction.layout.number(at) == key::stage_of_group(&key))
        };
        let is_reduce = stage.is_some_and(|at| pipeline[at].is_reduce());
        let scope = key::scope_of_group(&key);
        if !group.fired
            && group.pending == 0
            && (tally.pending > 0 || tally.dead > group.dead)
            && let Some(run) = transaction.submission(&scope.as_str().into())?
        {
            // A new `reduce` would lack the results of the items that are done already.
            let lacks_results = tally.pending > 0 && run.done > 0;
            run.superseded |= lacks_results;
            run.reduce_cancelled |= is_reduce && lacks_results;
            // The submission may also lack inputs that were known then, so its result must not replace a later one.
            run.overtaken = true;
        }
        let stops_waiting = !group.fired && group.pending > 0 && tally.pending == 0;
        group.pending = tally.pending;
        group.dead = tally.dead;
        if stops_waiting {
            let last_dead = tally.last_dead.filter(|last| kept.contains(&last.0.stage));
            match last_dead
                .map(|last| *last)
                .or(join_of(transaction.view(), stage, &scope)?)
            {
                Some(last) => {
                    // The group must wait for the results of earlier groups that are complete too.
                    group.pending = 1;
                    complete.push(last);
                }
                None => {
                    abandon(transaction, &scope)?;
                    if let Some(run) = transaction.submission(&scope.into())? {
                        run.reduce_cancelled |= is_reduce;
                    }
                }
            }
        }
        write(transaction.records, &key, &group)?;
    }

    complete.sort_by_key(|(id, _)| id.stage);
    for (id, last) in complete {
        transaction.leave_group(&id, &last, Departure::Normal)?;
    }
    Ok(())
}

/// The group of the input `scope`, if `stage` is a `join`, and the item from which its result inherits.
fn join_of(
    view: View<'_>,
    stage: Option<StagePosition>,
    scope: &str,
) -> Result<Option<(GroupId, Item)>> {
    let Some((stage, root)) = stage.zip(view.item(&scope.into())?) else {
        return Ok(None);
    };
    let group = GroupId::in_stage(view.layout, stage, &root)
        .into_iter()
        .find(|id| id.scope == scope);
    Ok(group.map(|id| (id, root.follower())))
}

/// The tallies of all groups that wait or should wait, by their keys.
fn tally_groups(view: View<'_>) -> Result<BTreeMap<Vec<u8>, Tally>> {
    let layout = view.layout;
    let mut tallies: BTreeMap<Vec<u8>, Tally> = BTreeMap::new();
    each(view.records, key::GROUP, |key, value| {
        if serde_json::from_slice::<Group>(value)?.pending > 0 {
            tallies.insert(key.to_vec(), Tally::default());
        }
        Ok(())
    })?;
    let mut stages = layout.pipeline.stages.iter();
    if !stages.any(|stage| matches!(stage.kind, Kind::Gather { .. })) {
        return Ok(tallies);
    }

    each(view.records, key::SUBMISSION, |key, value| {
        if serde_json::from_slice::<SubmissionStatus>(value)?.open {
            for id in GroupId::of_submission(layout, &key::submission_name(key)) {
                tallies.entry(id.key).or_default().pending += 1;
            }
        }
        Ok(())
    })?;
    for stage in layout.stages.positions() {
        view.each_without_result(stage, |item| {
            for id in GroupId::fed_by(layout, stage, &item) {
                let tally = tallies.entry(id.key.clone()).or_default();
                if item.state == State::Dead && id.on_dead != OnDead::Wait {
                    tally.dead += 1;
                    tally.last_dead = Some(Box::new((id, item.follower())));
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
fn abandon(transaction: &mut Transaction<'_>, scope: &str) -> Result<()> {
    if let Some(run) = transaction.submission(&scope.into())? {
        run.superseded = true;
    } else if let Some(mut root) = transaction.view().item(&scope.into())? {
        root.created_in = ShapeId::UNKNOWN;
        transaction.update(&root)?;
    }
    Ok(())
}
