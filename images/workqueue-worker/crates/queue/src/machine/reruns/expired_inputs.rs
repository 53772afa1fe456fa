//! Sums up the items of an input as they expire, so that a later call can tell whether the results still count.

use std::slice;

use anyhow::Result;
use timestamps::WallMs;

use crate::id::ItemId;
use crate::item::{Item, State};
use crate::machine::Transaction;
use crate::machine::publications::overwrites::is_overwritten;
use crate::machine::store::key;
use crate::machine::store::remembered::{self, Results};

/// Adds an item that is about to expire to the record of its input, if that input is to be remembered.
pub(crate) fn note_expiry(transaction: &mut Transaction<'_>, item: &Item) -> Result<()> {
    let view = transaction.view();
    let layout = view.layout;
    let is_root = item.id == item.root;
    let earlier = remembered::results(view.records, &item.root)?;
    let is_wanted = match is_root {
        true => item.remember,
        false => earlier.is_some() || view.item(&item.root)?.is_some_and(|it| it.remember),
    };
    // An intermediate step of a `reduce` has the root of one of its parts, but is no result of that input.
    if !is_wanted || item.partial {
        return Ok(());
    }

    let pipeline = layout.checksum();
    let mut results = earlier.unwrap_or(Results {
        pipeline: Some(pipeline),
        ..Results::default()
    });
    let is_outdated =
        layout.is_outdated(item) || !layout.rewired_stages(slice::from_ref(item)).is_empty();
    if is_root {
        results.fingerprint.clone_from(&item.fingerprint);
    }
    results
        .pipeline
        .take_if(|it| is_outdated || *it != pipeline);
    results.is_lost |= item.state == State::Cancelled || is_overwritten(view, item)?;
    if layout.publish_directory(item).is_some() && !item.worker.is_empty() {
        item.worker
            .file_system()
            .clone_into(&mut results.file_system);
    }

    transaction.publications().keep_outputs(item)?;
    remembered::remember(transaction.records, transaction.now, &item.root, &results)
}

/// Forgets the expired items of an input that enters the pipeline anew. Returns whether it was remembered.
pub(crate) fn start_over(transaction: &mut Transaction<'_>, id: &ItemId) -> Result<bool> {
    if !remembered::is_remembered(transaction.records, id)? {
        return Ok(false);
    }
    remembered::forget(transaction.records, id)?;
    transaction.publications().release_outputs(id)?;
    Ok(true)
}

/// Forgets the `count_max` oldest inputs that were last seen by this time. Returns their number.
pub(crate) fn forget_oldest(
    transaction: &mut Transaction<'_>,
    seen_by: WallMs,
    count_max: usize,
) -> Result<u64> {
    let ids = remembered::oldest(transaction.records, seen_by, count_max)?;
    for id in &ids {
        remembered::forget(transaction.records, id)?;
        if transaction.records.get(&key::item(id))?.is_none() {
            transaction.publications().forget_outputs(id)?;
        }
    }
    Ok(ids.len() as u64)
}
