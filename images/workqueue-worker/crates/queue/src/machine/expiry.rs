//! Removes finished items and submissions after some time, and finds the blobs that are still needed.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::Result;
use timestamps::WallMs;

use super::Transaction;
use super::collecting::group::{GroupId, remove_group};
use super::message::{Changed, Reply};
use super::publications::old_items::OldItems;
use super::reruns::cache::ReduceCache;
use super::reruns::versions::Versions;
use super::reruns::{expired_inputs, expired_sources, superseded};
use super::store::{each, key, remove_each};
use super::view::View;
use crate::id::{ItemId, SubmissionName};
use crate::item::{Content, File, Group, Item, State, SubmissionStatus};
use crate::pipeline::{Stage, StagePosition};
use crate::records::{Records, key_after};

/// Number of items that one request removes, so that workers need not wait for long. A request that has removed this
/// many must be repeated.
pub const FORGOTTEN_MAX: usize = 1_000;

/// Removes items and submissions that ended longer than `retention` ago. Items that were dead-lettered stay
/// until a user retries or cancels them.
pub(super) fn forget_old(transaction: &mut Transaction<'_>, retention: Duration) -> Result<Reply> {
    *transaction.cache = ReduceCache::default();

    let before = transaction.now - retention;
    let mut removed = 0;
    for stage in transaction.layout.stages.positions() {
        for state in [State::Done, State::Cancelled] {
            removed +=
                forget_old_items(transaction, stage, state, before, FORGOTTEN_MAX - removed)?;
        }
    }
    if removed > 0 {
        transaction.summary.note_expiry(before);
    }

    // These steps read all records of their kinds, so only the last request takes them.
    if removed < FORGOTTEN_MAX {
        let seen_by = transaction.now - transaction.layout.pipeline.input_retention();
        expired_inputs::forget_oldest(transaction, seen_by, usize::MAX)?;
        superseded::forget_unknown(transaction.records)?;
        forget_old_submissions(transaction, before)?;
        forget_orphaned_groups(transaction)?;
        forget_turns(transaction)?;
        forget_rerun_records(transaction, before)?;
    }
    Ok(Reply::Changed(Changed {
        changed: removed as u64,
        next: None,
    }))
}

/// Removes the records of publications and versions from before this time that no remaining item or submission can
/// depend on.
fn forget_rerun_records(transaction: &mut Transaction<'_>, before: WallMs) -> Result<()> {
    let mut unused_before = before;
    let mut latest_submissions = BTreeSet::new();
    each(transaction.records, key::SUBMISSION, |key, value| {
        let run: SubmissionStatus = serde_json::from_slice(value)?;
        // An old submission can get new items, such as its `reduce`, which must yield to all later publications.
        if run.overtaken || !is_idle_since(&run, before) {
            unused_before = unused_before.min(run.created_at);
        }
        if !run.overtaken {
            latest_submissions.insert(key::submission_name(key));
        }
        Ok(())
    })?;
    expired_sources::keep_only(transaction.records, &latest_submissions)?;

    let view = transaction.view();
    for stage in view.layout.pipeline.positions() {
        for state in State::ALL.into_iter().filter(|it| *it != State::Cancelled) {
            let [from, to] = key::all_items_in_state(view.layout.number(stage), state);
            if let Some((_, id)) = view.records.scan(&from, &to, 1)?.pop()
                && let Some(oldest) = view.item(&key::read_id(&id)?)?
            {
                unused_before = unused_before.min(oldest.created_at);
            }
        }
    }

    let old = OldItems::read(view, before, unused_before)?;
    transaction.publications().forget_old(&old)?;
    transaction.publications().forget_old_own_outputs(before)?;
    transaction.publications().forget_old_paths(before)?;
    Versions::new(transaction.records).forget_old(&old, |records, id| {
        let view = View {
            layout: transaction.layout,
            records,
            summary: transaction.summary,
            now: transaction.now,
        };
        Ok(view.family(id)?.is_empty())
    })
}

/// Removes up to `count_max` items of a stage that have been in a final state since this time. Returns their number.
fn forget_old_items(
    transaction: &mut Transaction<'_>,
    stage: StagePosition,
    state: State,
    before: WallMs,
    count_max: usize,
) -> Result<usize> {
    let [mut from, _] = key::items_in_state(transaction.layout.number(stage), state, "");
    let to = [from.as_slice(), &before.ticks().to_be_bytes()].concat();
    let mut removed = 0;
    // An item stays while its `join` waits, so any number of items may precede the next removable one.
    while removed < count_max {
        let entries = transaction.records.scan(&from, &to, count_max - removed)?;
        let Some((last, _)) = entries.last() else {
            break;
        };
        from = key_after(last);
        for (_, id) in entries {
            let item = transaction.view().indexed_item(&id)?;
            let mut joins = GroupId::fed_by(transaction.layout, stage, &item);
            joins.retain(|join| join.scope == item.id.as_str());
            if forget_groups(transaction.records, &joins)? {
                remember_source(transaction, &item, before)?;
                expired_inputs::note_expiry(transaction, &item)?;
                transaction.forget(stage, &item)?;
                removed += 1;
            }
        }
    }
    Ok(removed)
}

/// Records the source of an expiring input for the submissions that outlive it.
fn remember_source(transaction: &mut Transaction<'_>, item: &Item, before: WallMs) -> Result<()> {
    let has_reduce = transaction
        .layout
        .pipeline
        .stages
        .iter()
        .any(Stage::is_reduce);
    let is_input = item.id == item.root && !item.is_of_reduce();
    let Some(origin) = item.origin.as_ref().filter(|_| has_reduce && is_input) else {
        return Ok(());
    };
    for name in item.submissions() {
        if transaction
            .submission(name)?
            .is_some_and(|run| !run.overtaken && !has_expired(run, before))
        {
            expired_sources::add(transaction.records, &origin.source, name)?;
        }
    }
    Ok(())
}

/// Whether all items of a submission have ended before this time.
fn is_idle_since(run: &SubmissionStatus, time: WallMs) -> bool {
    run.left + run.dead == 0 && run.changed_at < time
}

fn has_expired(run: &SubmissionStatus, before: WallMs) -> bool {
    !run.open && is_idle_since(run, before)
}

fn forget_old_submissions(transaction: &mut Transaction<'_>, before: WallMs) -> Result<()> {
    // Some changes of this transaction are only in memory.
    transaction.flush()?;
    let mut old = Vec::new();
    each(transaction.records, key::SUBMISSION, |key, value| {
        let run: SubmissionStatus = serde_json::from_slice(value)?;
        if has_expired(&run, before) {
            old.push(key.to_vec());
        }
        Ok(())
    })?;

    for key in old {
        let reduces = GroupId::of_submission(transaction.layout, &key::submission_name(&key));
        if forget_groups(transaction.records, &reduces)? {
            transaction.records.remove(&key)?;
        }
    }
    Ok(())
}

/// In an idle queue, removes the turns that cancelled items have left.
fn forget_turns(transaction: &mut Transaction<'_>) -> Result<()> {
    if transaction
        .summary
        .stages()
        .any(|(_, stage)| stage.unfinished() > 0)
    {
        return Ok(());
    }
    remove_each(transaction.records, key::FLOW, |_, _, _| Ok(true))
}

/// Removes the groups that an earlier pipeline has left, once their input or submission has expired.
fn forget_orphaned_groups(transaction: &mut Transaction<'_>) -> Result<()> {
    let mut orphans = Vec::new();
    each(transaction.records, key::GROUP, |key, value| {
        let scope = key::scope_of_group(key);
        let root = ItemId::from(scope.as_str());
        let run = SubmissionName::from(scope.as_str());
        if transaction.records.get(&key::item(&root))?.is_none()
            && transaction.records.get(&key::submission(&run))?.is_none()
            && serde_json::from_slice::<Group>(value)?.pending == 0
            && transaction.view().family(&root)?.is_empty()
        {
            orphans.push((key::stage_of_group(key), scope));
        }
        Ok(())
    })?;
    orphans
        .iter()
        .try_for_each(|(number, scope)| remove_group(transaction.records, *number, scope))
}

/// Removes the joins of a submitted item, or of a whole submission. Returns false, and removes
/// nothing, if more items may come to one of them.
fn forget_groups(records: &mut dyn Records, groups: &[GroupId]) -> Result<bool> {
    for id in groups {
        if id.load(records)?.pending > 0 {
            return Ok(false);
        }
    }
    for id in groups {
        remove_group(records, id.number, &id.scope)?;
    }
    Ok(true)
}

/// Returns the keys of all blobs that items and joins need.
pub(super) fn blobs(records: &dyn Records) -> Result<BTreeSet<String>> {
    let mut keys = BTreeSet::new();
    each(records, key::ITEM, |_, value| {
        let item: Item = serde_json::from_slice(value)?;
        keys.extend(blob_keys(item.files.values()));
        keys.extend(blob_keys(item.outputs));
        keys.extend(item.logs);
        Ok(())
    })?;
    each(records, key::PART, |_, value| {
        keys.extend(blob_keys(serde_json::from_slice::<Vec<File>>(value)?));
        Ok(())
    })?;
    // A rerun returns these files to their join, also after their own items have expired.
    each(records, key::GROUP, |_, value| {
        let group: Group = serde_json::from_slice(value)?;
        keys.extend(blob_keys(group.passed_files.values()));
        Ok(())
    })?;
    Ok(keys)
}

fn blob_keys(files: impl IntoIterator<Item = File>) -> impl Iterator<Item = String> {
    files.into_iter().filter_map(|file| match file.content {
        Content::Blob(key) => Some(key),
        _ => None,
    })
}
