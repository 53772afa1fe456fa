//! Adds a known input to a later submission, so that the `reduce` stages of that submission cover it.
//!
//! Parts that the input has contributed are copied from the earlier submission. An unfinished input belongs to both
//! submissions, and delivers its remaining parts to both. A finished one moves to the later submission.

use std::collections::btree_map::Entry;

use anyhow::Result;

use super::expired_inputs::start_over;
use crate::id::{ItemId, SubmissionName};
use crate::item::{Item, State};
use crate::machine::Transaction;
use crate::machine::collecting::gather::Departure;
use crate::machine::collecting::group::{GroupId, remove_group};
use crate::machine::collecting::parts::{Contribution, PartCache, PartsByRoot};
use crate::machine::store::key;
use crate::pipeline::Kind;

/// Adds `root` and its results to the submission of `like`. Returns `false`, and changes nothing, if the
/// results have expired.
pub(super) fn adopt_family(
    transaction: &mut Transaction<'_>,
    root: &Item,
    like: &Item,
    cache: &mut PartCache,
) -> Result<bool> {
    let parts = match cache.by_submission.entry(root.run.clone()) {
        Entry::Occupied(entry) => entry.into_mut(),
        Entry::Vacant(entry) => entry.insert(parts_of_submission(transaction, &root.run)?),
    };
    let Some(parts) = parts else {
        return Ok(false);
    };

    let family = transaction.view().family(&root.id)?;
    let is_finished = family.iter().all(Item::has_ended);
    for item in family {
        let item = transaction.enter_submission(item, &like.run)?;
        if is_finished {
            transaction.leave_submissions(item, Departure::Normal, |name| *name != like.run)?;
        }
    }
    for Contribution { stage, part, files } in parts.take(&root.id)? {
        let item = Item {
            id: part.id,
            place: part.place,
            files,
            ..like.follower()
        };
        transaction.gather(stage, item)?;
    }
    Ok(true)
}

/// Removes all items of an input, which starts from scratch in the open submission `run`.
pub(super) fn remove_family(
    transaction: &mut Transaction<'_>,
    root: &ItemId,
    run: &SubmissionName,
) -> Result<()> {
    let family = transaction.view().family(root)?;
    // The move settles the accounts of the earlier submission.
    move_items(transaction, &family, run)?;
    remove_items(transaction, root, &family)
}

/// Makes `run` the only submission of these items.
pub(super) fn move_items(
    transaction: &mut Transaction<'_>,
    family: &[Item],
    run: &SubmissionName,
) -> Result<()> {
    for item in family {
        let item = transaction.enter_submission(item.clone(), run)?;
        // A `reduce` that still waits for the item would lack its results.
        for name in item
            .submissions()
            .filter(|name| *name != run && !item.has_ended())
        {
            transaction.supersede_submission(name)?;
        }
        transaction.leave_submissions(item, Departure::Normal, |name| name != run)?;
    }
    Ok(())
}

/// Removes the items of the input `root`, and its groups in all stages that the queue has ever had.
pub(super) fn remove_items(
    transaction: &mut Transaction<'_>,
    root: &ItemId,
    family: &[Item],
) -> Result<()> {
    for item in family.iter().rev() {
        transaction.remove(&item.id)?;
    }
    if family.is_empty() {
        return Ok(());
    }

    start_over(transaction, root)?;
    for number in transaction.summary.stage_numbers() {
        remove_group(transaction.records, number, root)?;
    }
    await_steps_again(transaction, root)
}

/// An intermediate step of a `reduce` inherits the root of its last part, so the later `join` stages of that input wait
/// for the step. Makes the groups of a removed input count those steps again.
fn await_steps_again(transaction: &mut Transaction<'_>, root: &ItemId) -> Result<()> {
    let layout = transaction.layout;
    for (at, stage) in layout.pipeline.iter() {
        let has_steps =
            stage.is_reduce() && matches!(stage.kind, Kind::Gather { fan: Some(_), .. });
        let mut later = layout.stages.gathers(at).iter();
        if !has_steps || later.all(|it| layout.pipeline[*it].is_reduce()) {
            continue;
        }
        for state in State::CANCELLABLE {
            let [from, to] = key::all_items_in_state(layout.number(at), state);
            for (_, id) in transaction.records.scan(&from, &to, usize::MAX)? {
                let step = transaction.view().indexed_item(&id)?;
                for group in GroupId::fed_by(layout, at, &step) {
                    if group.scope == root.as_str() && group.awaits(&step) {
                        group.enter(transaction.records)?;
                    }
                }
            }
        }
    }
    Ok(())
}

fn parts_of_submission(
    transaction: &mut Transaction<'_>,
    run: &SubmissionName,
) -> Result<Option<PartsByRoot>> {
    if transaction.submission(run)?.is_none() {
        return Ok(None);
    }
    PartsByRoot::read(
        transaction.view(),
        &GroupId::of_submission(transaction.layout, run),
    )
}
