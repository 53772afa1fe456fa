//! Handles a submission: new items enter the first stages, and known items go to [`super::reruns`].

use std::time::Duration;

use anyhow::Result;
use timestamps::WallMs;

use super::Transaction;
use super::message::{Again, Receipt, Reply, Submission, Submitted};
use super::reruns::expired_inputs::start_over;
use super::reruns::inheritance::Inheritance;
use super::reruns::requeue::{make_again, why_not_renewable};
use super::reruns::submitting::Submitting;
use super::reruns::versions::Versions;
use super::store::key;
use super::store::remembered;
use super::view::View;
use crate::id::{ID_BYTES_MAX, SubmissionName};
use crate::item::{Content, File, Item};
use crate::name::is_inside;

pub(super) fn submit(transaction: &mut Transaction<'_>, submission: Submission) -> Result<Reply> {
    if let Some(item) = submission.items.iter().find(|item| !is_valid(item)) {
        let id = item.id.escape_debug();
        return Ok(Reply::Refused(format!(
            "invalid item \"{id}\": expected an id of 1 to {ID_BYTES_MAX} bytes without \
             control characters, at least one file, relative file names without `..`, and a \
             priority from 0 to 9"
        )));
    }
    let name = match submission.run.as_str() {
        "" => format!("run-{}", transaction.summary.last_sequence() + 1).into(),
        _ => submission.run,
    };
    let is_open = transaction.submission(&name)?.map(|run| run.open);
    for submitted in &submission.items {
        if let Some(reason) =
            why_refused(transaction.view(), submitted, &name, is_open == Some(false))?
        {
            return Ok(Reply::Refused(reason));
        }
    }
    if is_open.is_none() {
        transaction.open_submission(&name)?;
    }

    let mut call = Submitting::new(&name, is_open != Some(false));
    (call.parts, call.inheritance) = transaction.cache.take_parts(&name);
    call.has_invalidations = submission.items.iter().any(|it| it.version.is_some())
        && Versions::new(transaction.records).has_invalidations()?;
    let mut receipt = Receipt {
        run: name.clone(),
        new: 0,
        known: 0,
    };
    // A `reduce` inherits from the item that ends last, which may be the submission itself.
    let mut last = Item::for_submission(&name);
    let may_inherit = submission.items.iter().all(allows_inheritance);
    for mut submitted in submission.items {
        if transaction
            .records
            .get(&key::item(&submitted.id))?
            .is_none()
        {
            let retention = transaction.layout.pipeline.input_retention();
            if submitted.remember
                && remembered::renew(
                    transaction.records,
                    transaction.now,
                    retention,
                    &submitted.id,
                )?
            {
                receipt.known += 1;
                remembered::set_fingerprint(
                    transaction.records,
                    &submitted.id,
                    submitted.fingerprint,
                )?;
                continue;
            }
            submitted.remember |= start_over(transaction, &submitted.id)?;
        }

        let rerun = call.rerun_for(transaction, &submitted)?;
        let version = submitted.version.take();
        let mut item = fresh(submitted, &name, transaction.now);
        update_columns(transaction, &item)?;
        if rerun.joins || rerun.repeats || version.as_ref().is_some_and(|it| it.renews) {
            call.replay(transaction, &item.id, &rerun)?;
        }
        if let Some(version) = &version {
            call.make_current(transaction, &mut item, version)?;
            last = Item {
                root: name.as_str().into(),
                ..item.follower()
            };
        }

        if transaction.records.get(&key::item(&item.id))?.is_some() {
            receipt.known += 1;
            update_known(transaction, &item)?;
            if let Some(again) = rerun.again {
                make_again(transaction, &item.id, again)?;
            }
            if !rerun.forced.is_empty() {
                call.repeat_results_of_submission(transaction, &item.id, &rerun.forced)?;
            }
        } else {
            receipt.new += 1;
            if let Some(run) = transaction.submission(&name)? {
                run.add_input(&item.id);
            }
            transaction.enter_all(&item)?;
        }
    }
    for held in call.held.values() {
        transaction.release_reduces(held)?;
    }
    if !may_inherit {
        call.inheritance = Inheritance::default();
    }
    if submission.more {
        for changed in call.held.keys().chain(&call.refreshed_submissions) {
            call.parts.forget(changed);
        }
        transaction
            .cache
            .keep_parts(name, call.parts, call.inheritance);
    } else {
        transaction.close_submission(&last)?;
        call.inheritance.apply(transaction, &name)?;
    }
    Ok(Reply::Submitted(receipt))
}

/// Tells the items of a known row which columns its table has now.
fn update_columns(transaction: &mut Transaction<'_>, submitted: &Item) -> Result<()> {
    let columns = &submitted.absent_columns;
    if columns.is_none()
        || transaction
            .view()
            .item(&submitted.id)?
            .is_none_or(|it| it.absent_columns == *columns)
    {
        return Ok(());
    }
    for mut item in transaction.view().family(&submitted.id)? {
        item.absent_columns.clone_from(columns);
        transaction.update(&item)?;
    }
    Ok(())
}

/// Gives a known item the fingerprint and the `remember` with which it was submitted again.
fn update_known(transaction: &mut Transaction<'_>, submitted: &Item) -> Result<()> {
    let has_fingerprint = !submitted.fingerprint.is_empty();
    if !has_fingerprint && !submitted.remember {
        return Ok(());
    }
    let Some(mut known) = transaction.view().item(&submitted.id)? else {
        return Ok(());
    };
    let has_new_fingerprint = has_fingerprint && known.fingerprint != submitted.fingerprint;
    if has_new_fingerprint {
        known.fingerprint.clone_from(&submitted.fingerprint);
    }
    if has_new_fingerprint || submitted.remember && !known.remember {
        known.remember |= submitted.remember;
        transaction.update(&known)?;
    }
    Ok(())
}

/// Returns why the submission `run` cannot take an item. A closed one accepts repeated requests, whose responses
/// may have been lost.
fn why_refused(
    view: View<'_>,
    submitted: &Submitted,
    run: &SubmissionName,
    is_closed: bool,
) -> Result<Option<String>> {
    if let Some(stage) = &submitted.again_from
        && view.layout.pipeline.position(stage).is_none()
    {
        return Ok(Some(view.layout.unknown_stage(stage)));
    }
    let joins = submitted.version.as_ref().is_some_and(|it| it.joins);
    let repeats = submitted.again.is_some() || submitted.again_from.is_some();
    let item = view.item(&submitted.id)?;
    let is_only_marked = submitted.remember && submitted.version.is_none() && !repeats;
    if item.is_none() && is_only_marked && remembered::is_remembered(view.records, &submitted.id)? {
        return Ok(None);
    }
    let is_added = item
        .as_ref()
        .is_none_or(|item| joins && !item.belongs_to(run));
    if is_added && is_closed {
        return Ok(Some(format!(
            "submission {run} is complete and takes no new files; use another name"
        )));
    }

    // Clients leave out the content of the items that the queue knows.
    let lacks_content = |file: &File| file.size > 0 && file.content == Content::default();
    let may_be_known = submitted.version.is_some() || submitted.remember || repeats;
    match item {
        Some(item) if repeats && !is_added => why_not_renewable(view, &item),
        None if may_be_known && submitted.files.iter().any(lacks_content) => Ok(Some(format!(
            "item {} has just expired from the queue; repeat the command",
            submitted.id
        ))),
        _ => Ok(None),
    }
}

fn is_valid(item: &Submitted) -> bool {
    !item.id.is_empty()
        && item.id.len() <= ID_BYTES_MAX
        && !item.id.chars().any(char::is_control)
        && !item.files.is_empty()
        && item.files.iter().all(|file| is_inside(&file.name))
        && item.priority <= 9
}

fn allows_inheritance(item: &Submitted) -> bool {
    item.again != Some(Again::All)
        && item
            .version
            .as_ref()
            .is_some_and(|it| it.renews && it.inherits)
}

fn fresh(submitted: Submitted, run: &SubmissionName, now: WallMs) -> Item {
    let in_ms = |wait: u64| match wait {
        0 => WallMs::ZERO,
        _ => now + Duration::from_millis(wait),
    };
    let name = submitted.files.first().map(|file| file.name.clone());
    Item {
        id: submitted.id.clone(),
        run: run.to_owned(),
        root: submitted.id,
        name: name.unwrap_or_default(),
        files: submitted.files.into(),
        meta: submitted.meta,
        absent_columns: submitted.absent_columns,
        priority: submitted.priority,
        due_at: in_ms(submitted.delay_ms),
        expires_at: in_ms(submitted.ttl_ms),
        remember: submitted.remember,
        fingerprint: submitted.fingerprint,
        ..Item::default()
    }
}
