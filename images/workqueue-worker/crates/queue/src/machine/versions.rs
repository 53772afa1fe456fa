//! Makes a submitted item the current version of its input, so that a rerun equals a run from scratch.
//!
//! A known item counts as done only while its results are complete, current and not overwritten. The rest is computed
//! again. [`super::publications`] knows what was overwritten, and [`super::adoption`] feeds the `reduce` stages.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::Result;

use super::cache::PartCache;
use super::inheritance::Inheritance;
use super::{Again, Item, State, Transaction, Version, key};
use crate::id::{ItemId, RunName};
use crate::item::Origin;
use crate::pipeline::Stage;

/// The state of one request that submits items.
#[derive(Default)]
pub(super) struct Call {
    pub(super) run: RunName,
    pub(super) is_open: bool,
    sequence: Option<u64>,
    pub(super) parts: PartCache,
    /// Whether any call has voided results.
    pub(super) has_voids: bool,
    pub(super) inheritance: Inheritance,
    /// The submissions whose `reduce` results were checked.
    pub(super) refreshed_runs: BTreeSet<RunName>,
    /// The submissions whose `reduce` results were restarted for `again_from`.
    pub(super) repeated_runs: BTreeSet<RunName>,
    /// The submissions whose `reduce` stages wait until all inputs of the request are replayed, each with the item from
    /// which their results inherit.
    pub(super) held: BTreeMap<RunName, Item>,
}

impl Call {
    pub(super) fn new(run: &RunName, is_open: bool) -> Call {
        Call {
            run: run.to_owned(),
            is_open,
            ..Call::default()
        }
    }
}

impl Transaction<'_> {
    /// Supersedes the previous version of `item`, and refreshes the results that the queue has for this one.
    pub(super) fn make_current(
        &mut self,
        call: &mut Call,
        item: &mut Item,
        version: &Version,
    ) -> Result<()> {
        let sequence = *call.sequence.get_or_insert_with(|| self.next_sequence());
        if let Some(run) = self.run(&call.run)? {
            run.sequence = sequence;
            run.series.clone_from(&version.series);
        }
        if !version.source.is_empty() {
            item.origin = Some(Origin {
                source: version.source.clone(),
                sequence,
                variant: version.variant.clone(),
            });
            self.overtake_source(&version.source, item)?;
        }
        self.take_slot(&version.slot, &item.id)?;

        let Some(mut root) = self.item(&item.id)? else {
            if self.queue.stages.len() > 1 && !item.remember {
                // Followers expire later than their submitted item, and would be taken for the new ones.
                self.remove_family(&item.id, &call.run)?;
            }
            return Ok(());
        };

        let renews = version.renews || version.joins;
        if call.is_open && !root.belongs_to(&call.run) && version.joins {
            if let Some(run) = self.run(&call.run)? {
                run.submitted += 1;
            }
            if !self.adopt_family(&root, item, &mut call.parts)? {
                call.inheritance = Inheritance::default();
                self.remove_family(&root.id, &call.run)?;
                return self.enter_all(&Item {
                    files: root.files,
                    fingerprint: root.fingerprint,
                    ..item.clone()
                });
            }
            root = self.indexed_item(root.id.as_bytes())?;
        }

        let mut items = self.family_of(&root.id, Some(root.clone()))?;
        let name = if root.belongs_to(&call.run) {
            &call.run
        } else {
            &root.run
        };
        let is_superseded = self.run(name)?.is_some_and(|run| run.superseded);
        if call.refreshed_runs.insert(name.clone()) && !is_superseded {
            if let Some(run) = self.run(name)? {
                run.sequence = sequence;
            }
            items.extend(self.brief_results_of_run(name)?);
        }
        self.refresh(call, items, item.origin.as_ref(), renews)
    }

    /// Starts the items again whose results do not count, and ranks all of them as the latest version.
    fn refresh(
        &mut self,
        call: &mut Call,
        mut items: Vec<Item>,
        origin: Option<&Origin>,
        renews: bool,
    ) -> Result<()> {
        let mut stale = Vec::new();
        for item in &mut items {
            if let Some(origin) = origin {
                // The result of a large `reduce` is not written again. It ranks by the record of its submission.
                if !self.queue.cache.is_brief(&item.id) {
                    item.origin = Some(origin.clone());
                    self.update(item)?;
                }
                self.protect_outputs(item, origin)?;
            }
            let is_outdated = renews && self.is_outdated(item);
            if is_outdated || item.state == State::Cancelled || self.is_replaced(item)? {
                stale.push(&*item);
            }
        }

        for item in stale {
            call.inheritance = Inheritance::default();
            if item.state == State::Leased {
                self.revoke(&item.id, Duration::ZERO)?;
            } else if self.why_not_renewable(item)?.is_some() {
                // The other parts of a join are unknown.
                self.make_again(&item.root, Again::All)?;
            } else {
                self.try_again(&item.id)?;
            }
        }
        Ok(())
    }

    /// Marks the submission that has the previous item from the source of `item`.
    fn overtake_source(&mut self, source: &str, item: &Item) -> Result<()> {
        let stages = &self.queue.pipeline.stages;
        if !stages.iter().any(Stage::collects_runs) || !stages.iter().any(Stage::replaces) {
            return Ok(());
        }
        let key = key::source(source);
        if let Some(id) = self.records.get(&key)?
            && id != item.id.as_bytes()
            && let Some(previous) = self.family(&key::read_id(&id)?)?.pop()
            && previous.run != item.run
        {
            self.change_runs(&previous, |run| run.overtaken = true)?;
        }
        self.records.put(&key, item.id.as_bytes())
    }

    fn take_slot(&mut self, slot: &str, id: &ItemId) -> Result<()> {
        if slot.is_empty() {
            return Ok(());
        }
        let key = key::slot(slot);
        match self.records.get(&key)? {
            Some(previous) if previous == id.as_bytes() => return Ok(()),
            Some(previous) => self.supersede(&key::read_id(&previous)?)?,
            None => {}
        }
        self.records.put(&key, id.as_bytes())
    }

    pub(super) fn forget_old_slots(&mut self) -> Result<()> {
        self.remove_each(key::SLOT, |transaction, id| {
            Ok(transaction.family(&key::read_id(id)?)?.is_empty())
        })
    }

    /// Cancels all that remains to be done for an old version.
    pub(super) fn supersede(&mut self, root: &ItemId) -> Result<()> {
        if let Some(item) = self.family(root)?.pop() {
            for run in item.runs() {
                self.supersede_run(run)?;
            }
        }
        // To cancel the last part of a join creates the item of that join.
        while self.cancel_unfinished(self.family(root)?)? {}
        Ok(())
    }

    /// Cancels the `reduce` stages of a submission.
    pub(super) fn supersede_run(&mut self, name: &RunName) -> Result<()> {
        let collects = self.queue.pipeline.stages.iter().any(Stage::collects_runs);
        if let Some(run) = self.run(name)?.filter(|run| collects && !run.superseded) {
            run.superseded = true;
            while self.cancel_unfinished(self.results_of_run(name)?)? {}
        }
        Ok(())
    }

    /// Returns whether an item was cancelled. An item that is being published cannot be stopped.
    pub(super) fn cancel_unfinished(&mut self, items: Vec<Item>) -> Result<bool> {
        let mut has_cancelled = false;
        for item in items {
            // The end of one item can release another, so the record is read again.
            let Some((item, stage)) = self.item(&item.id)?.zip(self.position_of(&item)) else {
                continue;
            };
            if !matches!(item.state, State::Done | State::Cancelled)
                && !self.is_publishing(&item.id)
            {
                self.cancel_item(stage, item)?;
                has_cancelled = true;
            }
        }
        Ok(has_cancelled)
    }
}
