//! `requeue`: tries items again, and makes everything again that was made from them.
//!
//! The results of a finished item have gone on to other items, joins and reduces. All of these are taken
//! back first, as if the item had never been done. Its new results then go the same way.

use std::collections::BTreeSet;

use anyhow::Result;

use super::submitting::{Rerun, Submitting};
use super::withdraw::withdraw_results;
use crate::id::ItemId;
use crate::item::{Group, Item, State};
use crate::machine::Transaction;
use crate::machine::collecting::group::{GroupId, remove_group};
use crate::machine::collecting::mixed_routes::cancel_mixed_reduces;
use crate::machine::collecting::order::place_below;
use crate::machine::message::{Again, Changed, Choice, Reply};
use crate::machine::view::View;
use crate::pipeline::{Kind, OnDead, StagePosition};

/// Retries dead-lettered items. Items that are named are retried even if they are done
/// or cancelled.
pub(crate) fn requeue(transaction: &mut Transaction<'_>, choice: &Choice) -> Result<Reply> {
    let named = [State::Dead, State::Done, State::Cancelled];
    let states = if choice.ids.is_empty() {
        &named[..1]
    } else {
        &named
    };
    let (items, next) = transaction.choose(choice, states)?;
    let (items, removed): (Vec<_>, Vec<_>) = items
        .into_iter()
        .partition(|item| transaction.layout.stage_of(item).is_some());
    let is_whole_choice = next.is_none() && choice.after.is_none();
    if items.is_empty()
        && is_whole_choice
        && let Some(Item { id, stage, .. }) = removed.first()
    {
        return Ok(Reply::Refused(format!(
            "item {id} was not requeued, because stage {stage} was removed from the pipeline; \
             submit its file with --again, or use `cancel --stage {stage}`"
        )));
    }
    for item in &items {
        if item.is_mixed_join() && transaction.view().item(&item.root)?.is_none() {
            return Ok(Reply::Refused(format!(
                "nothing was requeued, because item {} lacks parts and its input has expired; `cancel` that \
                 item, then `touch` the file and submit it again",
                item.id
            )));
        }
        if let Some(reason) = why_not_renewable(transaction.view(), item)?
            && !can_start_over(transaction.view(), &item.root)?
        {
            return Ok(Reply::Refused(reason));
        }
    }

    let changed = items.len() as u64;
    for item in items {
        if why_not_renewable(transaction.view(), &item)?.is_some() {
            // The queue does not know the other parts of a join. All of them are made again.
            make_again(transaction, &item.root, Again::All)?;
        } else {
            try_again(transaction, &item.id)?;
        }
    }
    Ok(Reply::Changed(Changed { changed, next }))
}

/// Starts a finished item again, as if it were new.
pub(super) fn try_again(transaction: &mut Transaction<'_>, id: &ItemId) -> Result<()> {
    // An item that was tried again before may have taken this one back, and makes it again.
    let Some(item) = transaction
        .view()
        .item(id)?
        .filter(|item| item.state.is_final())
    else {
        return Ok(());
    };
    let Some(stage) = transaction.layout.stage_of(&item) else {
        return Ok(());
    };
    // The stage of a `reduce`'s own result, or of an item that a worker has had, was of another kind when that failed.
    let was_not_routed = item.state == State::Dead
        && item.worker.is_empty()
        && !(item.is_of_reduce() && item.id == item.root)
        && !transaction.layout.pipeline[stage].stores_inputs();
    if item.is_mixed_join() || was_not_routed {
        return reroute_input(transaction, &item.root);
    }

    // These are removed like followers. Their groups must wait until they are back.
    let siblings = other_entries(transaction.view(), &item)?;
    for (at, sibling) in &siblings {
        transaction.enter_groups(*at, sibling)?;
        withdraw_results(transaction, *at, sibling)?;
    }
    restart(transaction, stage, item.clone())?;
    if !siblings.is_empty() {
        complete_entries(transaction, &item, &siblings)?;
    }
    for (at, sibling) in &siblings {
        transaction.leave_entered(*at, sibling)?;
    }
    Ok(())
}

/// Sends the input of a mixed `join`, or of a condition that has lacked its key, through the current pipeline. Results that still fit are kept.
fn reroute_input(transaction: &mut Transaction<'_>, root: &ItemId) -> Result<()> {
    let Some(root) = transaction.view().item(root)? else {
        return Ok(());
    };
    if root.is_of_reduce() {
        return try_again(transaction, &root.id);
    }
    let mut call = Submitting::new(&root.run, false);
    let rerun = Rerun {
        joins: false,
        repeats: true,
        again: None,
        restores_published: false,
        forced: Vec::new(),
    };
    // The input may reach a `reduce` that the other inputs of its submission have missed.
    let mut idle_reduces = BTreeSet::new();
    for id in root
        .submissions()
        .flat_map(|run| GroupId::of_submission(transaction.layout, run))
    {
        let group = id.load(transaction.records)?;
        if group.pending == 0 || group.fired {
            idle_reduces.insert(id.stage);
        }
    }
    call.replay(transaction, &root.id, &rerun)?;
    for reduce in idle_reduces {
        cancel_mixed_reduces(transaction, reduce)?;
    }
    call.held
        .values()
        .try_for_each(|held| transaction.release_reduces(held))
}

/// For a submitted item that may have results: its items in the other first stages.
fn other_entries(view: View<'_>, item: &Item) -> Result<Vec<(StagePosition, Item)>> {
    let mut others = Vec::new();
    if item.id == item.root && item.state != State::Dead {
        for (at, id) in view
            .layout
            .entry_ids(item)
            .into_iter()
            .filter(|(_, id)| *id != item.id)
        {
            others.extend(view.item(&id)?.map(|other| (at, other)));
        }
    }
    Ok(others)
}

fn restart(transaction: &mut Transaction<'_>, stage: StagePosition, mut item: Item) -> Result<()> {
    enter_groups_again(transaction, stage, &item)?;
    withdraw_results(transaction, stage, &item)?;
    if transaction.layout.pipeline[stage].run.is_none() {
        return pass_on_again(transaction, stage, item);
    }

    transaction.change_submissions(&item, |run| {
        run.left += 1;
        run.subtract(&item);
    })?;
    transaction.summary.forget_unrouted(&item);
    item.restart();
    item.turn = transaction.next_turn(stage, &item)?;
    transaction.enqueue(stage, item)
}

/// Passes on an item of a stage without a command, as if it had just come.
fn pass_on_again(
    transaction: &mut Transaction<'_>,
    stage: StagePosition,
    item: Item,
) -> Result<()> {
    if let Kind::Gather { .. } = transaction.layout.pipeline[stage].kind {
        // The files were collected from other items, and are still the same.
        return transaction.leave_groups(stage, &item, |_| true);
    }

    // A submitted item is removed with its joins, which must keep waiting for all that have entered them.
    let mut joins = Vec::new();
    for group_id in GroupId::fed_by(transaction.layout, stage, &item) {
        let group = group_id.stored(transaction.records)?;
        if let Some(group) = group
            && group_id.scope == item.id.as_str()
        {
            joins.push((group_id, group.pending));
        }
    }
    transaction.remove(&item.id)?;
    for (group_id, pending) in joins {
        let group = Group {
            pending,
            ..Group::default()
        };
        group_id.save(transaction.records, &group)?;
    }

    transaction.enter(stage, item.for_rerouting())?;
    transaction.leave_groups(stage, &item, |_| true)
}

/// Makes results of a submitted item again.
pub(crate) fn make_again(
    transaction: &mut Transaction<'_>,
    id: &ItemId,
    again: Again,
) -> Result<()> {
    let layout = transaction.layout;
    let Some(known) = transaction.view().item(id)? else {
        return Ok(());
    };
    let first_items = complete_entries(transaction, &known, &[])?;

    let mut chosen = Vec::new();
    if again == Again::Outdated {
        for item in &first_items {
            chosen.extend(transaction.view().followers_of(&item.id, &item.root)?);
        }
        chosen.extend(transaction.view().results_of_submission(&known.run)?);
        chosen.extend(first_items);
        let is_missing = |item: &Item| matches!(item.state, State::Dead | State::Cancelled);
        chosen.retain(|item| is_missing(item) || layout.is_outdated(item));
        // An item makes those after it again, so the first stages come first.
        chosen.sort_by_key(|item| layout.stage_of(item));
    } else {
        chosen = first_items;
    }
    for item in chosen {
        try_again(transaction, &layout.collector_of(&item).unwrap_or(item.id))?;
    }
    Ok(())
}

/// Gives a submitted item to the first stages that are new, or whose items are among `withdrawn`. Returns its items in
/// the other first stages.
fn complete_entries(
    transaction: &mut Transaction<'_>,
    known: &Item,
    withdrawn: &[(StagePosition, Item)],
) -> Result<Vec<Item>> {
    let mut first_items = Vec::new();
    for (position, (stage, id)) in transaction.layout.entry_ids(known).into_iter().enumerate() {
        let mut item = Item {
            id,
            files: known.files.clone(),
            ..known.follower()
        };
        if let Some((_, earlier)) = withdrawn.iter().find(|(at, _)| *at == stage) {
            item.place.clone_from(&earlier.place);
            if transaction.layout.pipeline[stage].is_reduce() {
                // The `reduce` keeps the file as its part, perhaps in an intermediate step, and would count it twice.
                transaction.insert_ended(stage, item, State::Done)?;
                continue;
            }
        } else if position > 0 {
            item.place = place_below("", position);
        }
        match transaction.view().item(&item.id)? {
            Some(first) => first_items.push(first),
            // The stage is new in the pipeline, or its item was withdrawn.
            None => {
                remove_group(
                    transaction.records,
                    transaction.layout.number(stage),
                    &known.id,
                )?;
                transaction.enter(stage, item)?;
            }
        }
    }
    Ok(first_items)
}

/// Makes the groups wait for an item again. Those that wait for dead items still count it.
fn enter_groups_again(
    transaction: &mut Transaction<'_>,
    stage: StagePosition,
    item: &Item,
) -> Result<()> {
    let is_dead = item.state == State::Dead;
    for group_id in GroupId::fed_by(transaction.layout, stage, item) {
        if is_dead && group_id.on_dead == OnDead::Wait {
            continue;
        }
        group_id.enter(transaction.records)?;
        if is_dead || item.aborted {
            group_id.change(transaction.records, |group| {
                group.dead = group.dead.saturating_sub(u64::from(is_dead));
                group.aborted = group.aborted.saturating_sub(u64::from(item.aborted));
            })?;
        }
    }
    Ok(())
}

/// Returns why the results of an item cannot be made again, if they cannot.
pub(crate) fn why_not_renewable(view: View<'_>, item: &Item) -> Result<Option<String>> {
    let layout = view.layout;
    if item.state == State::Dead {
        return Ok(None);
    }
    let Some(stage) = layout.stage_of(item) else {
        return Ok(None);
    };
    for group_id in GroupId::fed_by(layout, stage, item) {
        let group = group_id.load(view.records)?;
        if !group_id.can_reopen(view, &group, item)? {
            let gather = &layout.pipeline[group_id.stage].name;
            return Ok(Some(format!(
                "item {} was not requeued, because stage {gather} has used its results, and the other \
                 inputs of {gather} have expired or were not stored by an older binary; `touch` the \
                 submitted files and submit them again",
                item.id
            )));
        }
    }
    Ok(None)
}

/// Whether everything that came from a submitted item can be made again from its beginning. This also
/// works for a `join` of an older binary, which has not stored the parts that it has joined.
fn can_start_over(view: View<'_>, root: &ItemId) -> Result<bool> {
    let Some(submitted) = view.item(root)? else {
        return Ok(false);
    };
    for (stage, id) in view.layout.entry_ids(&submitted) {
        let Some(first) = view.item(&id)? else {
            // The stage is new in the pipeline.
            continue;
        };
        if !first.state.is_final() {
            return Ok(false);
        }
        for group_id in GroupId::fed_by(view.layout, stage, &first) {
            let group = group_id.load(view.records)?;
            // All parts of such a group come from the submitted item.
            let is_made_again = group_id.scope == root.as_str() && group.rounds == 0;
            if !is_made_again && !group_id.can_reopen(view, &group, &first)? {
                return Ok(false);
            }
        }
    }
    Ok(true)
}
