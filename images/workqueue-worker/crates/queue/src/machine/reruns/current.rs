//! Makes a submitted item the current version of its input, so that a rerun equals a run from scratch.
//!
//! A known item counts as done only while its results are complete, current and not overwritten. The rest is computed
//! again. [`crate::machine::publications`] knows what was overwritten, and [`super::adoption`] feeds the `reduce` stages.

use std::time::Duration;

use anyhow::Result;
use timestamps::WallMs;

use super::adoption::{adopt_family, remove_family};
use super::cache::brief_results_of_submission;
use super::expired_sources;
use super::inheritance::Inheritance;
use super::requeue::{make_again, try_again, why_not_renewable};
use super::submitting::Submitting;
use super::superseded::make_latest;
use super::versions::Versions;
use crate::id::ItemId;
use crate::item::{Item, Origin, State};
use crate::machine::Transaction;
use crate::machine::message::{Again, Version};
use crate::machine::publications::overwrites::is_overwritten;
use crate::pipeline::{Stage, StagePosition};

impl Submitting {
    /// Supersedes the previous version of `item`, and refreshes the results that the queue has for this one.
    pub(crate) fn make_current(
        &mut self,
        transaction: &mut Transaction<'_>,
        item: &mut Item,
        version: &Version,
    ) -> Result<()> {
        let now = transaction.now;
        Versions::new(transaction.records).invalidate(&self.run, &item.id, version, now)?;

        let sequence = *self
            .sequence
            .get_or_insert_with(|| transaction.summary.next_sequence());
        if let Some(run) = transaction.submission(&self.run)? {
            run.sequence = sequence;
            run.series.clone_from(&version.series);
        }
        if !version.source.is_empty() {
            item.origin = Some(Origin {
                source: version.source.clone(),
                sequence,
                variant: version.variant.clone(),
            });
            overtake_source(transaction, &version.source, item)?;
            // The queue of `make` has no watcher, and would never remove these records.
            let pipeline = &transaction.layout.pipeline;
            if pipeline.stages.iter().any(Stage::replaces) && !pipeline.discards_unfinished {
                make_latest(transaction.records, item, version)?;
            }
        }
        if let Some(previous) =
            Versions::new(transaction.records).take_slot(&version.slot, &item.id)?
        {
            transaction.supersede(&previous)?;
        }

        let Some(mut root) = transaction.view().item(&item.id)? else {
            if transaction.layout.stages.len() > 1 {
                // Followers expire later than their submitted item, and would be taken for the new ones.
                remove_family(transaction, &item.id, &self.run)?;
            }
            return Ok(());
        };

        let renews = version.renews || version.joins;
        if self.is_open && !root.belongs_to(&self.run) && version.joins {
            if let Some(run) = transaction.submission(&self.run)? {
                run.add_input(&root.id);
            }
            if !adopt_family(transaction, &root, item, &mut self.parts)? {
                self.inheritance = Inheritance::default();
                remove_family(transaction, &root.id, &self.run)?;
                return transaction.enter_all(&Item {
                    files: root.files,
                    fingerprint: root.fingerprint,
                    ..item.clone()
                });
            }
            root = transaction.view().indexed_item(root.id.as_bytes())?;
        }

        let mut items = transaction.view().family_of(&root.id, Some(root.clone()))?;
        let name = if root.belongs_to(&self.run) {
            &self.run
        } else {
            &root.run
        };
        let is_superseded = transaction
            .submission(name)?
            .is_some_and(|run| run.superseded);
        if self.refreshed_submissions.insert(name.clone()) && !is_superseded {
            if let Some(run) = transaction.submission(name)? {
                run.sequence = sequence;
            }
            items.extend(brief_results_of_submission(transaction, name)?);
        }
        self.refresh(transaction, items, item.origin.as_ref(), renews)
    }

    /// Starts the items again whose results do not count, and ranks all of them as the latest version.
    fn refresh(
        &mut self,
        transaction: &mut Transaction<'_>,
        mut items: Vec<Item>,
        origin: Option<&Origin>,
        renews: bool,
    ) -> Result<()> {
        let mut stale = Vec::new();
        for item in &mut items {
            if let Some(origin) = origin {
                // The result of a large `reduce` is not written again. It ranks by the record of its submission.
                if !transaction.cache.is_brief(&item.id) {
                    item.origin = Some(origin.clone());
                    transaction.update(item)?;
                }
                transaction.publications().protect(item, origin)?;
            }
            let is_outdated = renews && transaction.layout.is_outdated(item);
            if is_outdated
                || item.state == State::Cancelled
                || is_overwritten(transaction.view(), item)?
            {
                stale.push(&*item);
            }
        }

        for item in stale {
            self.inheritance = Inheritance::default();
            if item.state == State::Leased {
                transaction.revoke(&item.id, Duration::ZERO)?;
            } else if why_not_renewable(transaction.view(), item)?.is_some() {
                // The other parts of a join are unknown.
                make_again(transaction, &item.root, Again::All)?;
            } else {
                try_again(transaction, &item.id)?;
            }
        }
        Ok(())
    }

    /// Restarts the items in these stages that follow from the `reduce` of the input `id`, once for each call.
    pub(crate) fn repeat_results_of_submission(
        &mut self,
        transaction: &mut Transaction<'_>,
        id: &ItemId,
        stages: &[StagePosition],
    ) -> Result<()> {
        let run = transaction.view().indexed_item(id.as_bytes())?.run;
        if !self.repeated_submissions.insert(run.clone()) {
            return Ok(());
        }
        let call_began_at = transaction
            .submission(&self.run)?
            .map_or(WallMs::ZERO, |it| it.created_at);
        for item in brief_results_of_submission(transaction, &run)? {
            let is_chosen = transaction
                .layout
                .stage_of(&item)
                .is_some_and(|at| stages.contains(&at));
            let is_earlier = run == self.run || item.started_at < call_began_at;
            if is_chosen && is_earlier && !item.worker.is_empty() {
                transaction.revoke(&item.id, Duration::ZERO)?;
                try_again(transaction, &item.id)?;
            }
        }
        Ok(())
    }
}

/// Marks the submissions that have an earlier item from the source of `item`.
fn overtake_source(transaction: &mut Transaction<'_>, source: &str, item: &Item) -> Result<()> {
    let stages = &transaction.layout.pipeline.stages;
    if !stages.iter().any(Stage::is_reduce) {
        return Ok(());
    }
    for name in expired_sources::submissions_of(transaction.records, source)? {
        if name != item.run
            && let Some(run) = transaction.submission(&name)?
        {
            run.overtaken = true;
        }
    }
    if stages.iter().any(Stage::replaces)
        && let Some(id) = Versions::new(transaction.records).take_source(source, &item.id)?
        && let Some(previous) = transaction.view().family(&id)?.pop()
        && previous.run != item.run
    {
        transaction.change_submissions(&previous, |run| run.overtaken = true)?;
    }
    Ok(())
}
