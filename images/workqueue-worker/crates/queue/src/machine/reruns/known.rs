//! Reports the progress of submitted items, including all items that came from them.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;

use super::cache::{brief_results_of_submission, outdated_steps};
use super::superseded::is_superseded;
use crate::id::{self, ItemId, SubmissionName};
use crate::item::{Content, Item, State};
use crate::machine::Transaction;
use crate::machine::collecting::group::GroupId;
use crate::machine::message::{Known, KnownItem, Reply, StaleResult, Staleness};
use crate::machine::publications::overwrites::{is_overwritten, overwrite_of};
use crate::machine::store::remembered;
use crate::machine::view::View;
use crate::name::decoded_path;
use crate::pipeline::StagePosition;

/// Most ids in one request. Workers wait while it is handled.
pub const IDS_MAX: usize = 1000;

/// Answers a request for the progress of these submitted items.
pub(crate) fn known(transaction: &mut Transaction<'_>, ids: &[ItemId]) -> Result<Reply> {
    let layout = transaction.layout;
    if ids.len() > IDS_MAX {
        return Ok(Reply::Refused(format!(
            "expected at most {IDS_MAX} ids, not {}",
            ids.len()
        )));
    }
    let mut submitted = Vec::new();
    let mut submission_results: BTreeMap<SubmissionName, KnownItem> = BTreeMap::new();
    for id in ids {
        let Some(item) = transaction.view().item(id)? else {
            submitted.extend(expired_progress(transaction, id)?);
            continue;
        };
        if !submission_results.contains_key(&item.run) {
            let mut items = brief_results_of_submission(transaction, &item.run)?;
            let mut missing = layout.rewired_stages(&items);
            missing.extend(expired_reduces(transaction, &item.run, &items)?);
            items.extend(outdated_steps(transaction, &item.run)?);
            let results = progress_of(transaction.view(), &items, &missing)?;
            submission_results.insert(item.run.clone(), results);
        }
        let results = submission_results.entry(item.run.clone()).or_default();
        let family = transaction.view().family_of(id, Some(item.clone()))?;
        let mut own = progress_of(
            transaction.view(),
            &family,
            &layout.stages_to_feed(&item, &family),
        )?;
        own.without_outputs.append(&mut results.without_outputs);
        own.overwrite = own.overwrite.or_else(|| results.overwrite.take());
        own.stale.extend_from_slice(&results.stale);
        own.stale
            .sort_by_key(|it| (layout.pipeline.position(&it.stage), it.reason));
        own.stale.dedup_by(|one, other| one.stage == other.stage);
        if let Some(Content::Blob(key)) = item.files.only().map(|file| &file.content) {
            own.blob = Some(key.clone());
        }
        submitted.push(KnownItem {
            outdated: own.outdated + results.outdated,
            replaced: own.replaced + results.replaced,
            id: item.id,
            run: item.run,
            remember: item.remember,
            fingerprint: item.fingerprint,
            ..own
        });
    }
    for item in &mut submitted {
        item.superseded = is_superseded(transaction.records, &item.id)?;
    }
    if let Some(first) = submitted.first_mut() {
        first.warnings = warnings(transaction.view());
    }
    Ok(Reply::Known(Known {
        submitted,
        tracks_versions: true,
        tracks_outputs: true,
        tracks_files: true,
        tracks_columns: true,
        reads_deps: false,
        unused_edit: None,
    }))
}

/// The progress of an input whose submitted item has expired, if the queue remembers it.
fn expired_progress(transaction: &mut Transaction<'_>, id: &ItemId) -> Result<Option<KnownItem>> {
    let layout = transaction.layout;
    let retention = layout.pipeline.input_retention();
    if !remembered::renew(transaction.records, transaction.now, retention, id)? {
        return Ok(None);
    }

    let followers = transaction.view().followers_of(id, id)?;
    let mut known = progress_of(transaction.view(), &followers, &BTreeSet::new())?;
    known.id = id.clone();
    known.remember = true;
    known.done += 1;
    if let Some(results) = remembered::results(transaction.records, id)? {
        let is_lost = results.is_lost || transaction.publications().has_lost_output(id)?;
        known.replaced += u64::from(is_lost);
        known.outdated += u64::from(results.pipeline != Some(layout.checksum()));
        known.fingerprint = results.fingerprint;
        known.file_system = Some(results.file_system);
    }
    Ok(Some(known))
}

fn progress_of(
    view: View<'_>,
    items: &[Item],
    rewired: &BTreeSet<StagePosition>,
) -> Result<KnownItem> {
    let layout = view.layout;
    let mut known = KnownItem::default();
    for item in items {
        match item.state {
            State::Done => known.done += 1,
            State::Dead => known.dead += 1,
            State::Cancelled => known.cancelled += 1,
            _ => known.left += 1,
        }
        let is_outdated = layout.is_outdated(item);
        let is_replaced = is_overwritten(view, item)?;
        known.outdated += u64::from(is_outdated);
        known.replaced += u64::from(is_replaced);
        if is_replaced && known.overwrite.is_none() {
            known.overwrite = overwrite_of(view, item)?;
        }
        if item.wrote_nothing {
            known.without_outputs.push(item.id.clone());
        }

        let reason = match item.state {
            _ if layout.stage_of(item).is_none() => continue,
            _ if is_outdated => Staleness::StageChanged,
            State::Done if is_replaced => Staleness::Overwritten,
            State::Done => continue,
            State::Dead => Staleness::Failed,
            State::Cancelled => Staleness::Cancelled,
            _ => Staleness::Unfinished,
        };
        let stage = item.stage.clone();
        known.stale.push(StaleResult { stage, reason });
    }

    known.outdated = known.outdated.max(u64::from(!rewired.is_empty()));
    for &at in rewired {
        let stage = layout.stage_name(at).clone();
        let knows_stage = |item: &Item| layout.shapes.stage(item.created_in, &stage).is_some();
        let reason = if items.iter().any(knows_stage) {
            Staleness::StageChanged
        } else {
            Staleness::NewStage
        };
        known.stale.push(StaleResult { stage, reason });
    }
    Ok(known)
}

fn warnings(view: View<'_>) -> Vec<String> {
    let mut warnings = Vec::new();
    for (at, stage) in view.layout.pipeline.iter() {
        let record = view.stage_record(at);
        if let Some(directory) = stage.run.as_ref().and_then(|run| run.publish.as_ref())
            && record.ephemeral_directory.as_ref() == Some(directory)
        {
            warnings.push(format!(
                    "stage {} publishes to {}, which is in the worker's container and is deleted with it; \
                     mount a volume there, or set `publish` to a mounted directory",
                    stage.name, decoded_path(directory).display()));
        }
    }
    warnings
}

/// The `reduce` stages whose results have expired and are missing in `results`. Replayed inputs can outlive them.
pub(super) fn expired_reduces(
    transaction: &mut Transaction<'_>,
    run: &SubmissionName,
    results: &[Item],
) -> Result<Vec<StagePosition>> {
    let expired_before = transaction.summary.expired_before();
    let mut stages = Vec::new();
    if transaction
        .submission(run)?
        .is_some_and(|it| it.created_at < expired_before)
    {
        for id in GroupId::of_submission(transaction.layout, run) {
            let group = id.load(transaction.records)?;
            let result = id::below(run, transaction.layout.stage_name(id.stage));
            let is_result =
                |it: &Item| it.id == result || (it.root == result && !group.passed.is_empty());
            if group.fired && !results.iter().any(is_result) {
                stages.push(id.stage);
            }
        }
    }
    Ok(stages)
}
