//! Cancels items, because a user has chosen them or a later version has superseded them.

use std::collections::BTreeSet;

use anyhow::Result;

use crate::id::{ItemId, SubmissionName};
use crate::item::{Item, State};
use crate::machine::Transaction;
use crate::machine::collecting::gather::Departure;
use crate::machine::message::{Changed, Choice, Reply};
use crate::pipeline::{OnDead, Stage, StagePosition};

impl Transaction<'_> {
    /// Cancels the chosen items, unless they are done. If a submission is chosen, its shared inputs go on for the others.
    ///
    /// A `join` or `reduce` goes on without a dead-lettered item, which the user has given up. It does not run without
    /// an unfinished one.
    pub(crate) fn cancel(&mut self, choice: &Choice) -> Result<Reply> {
        let (items, next) = self.choose(choice, &State::CANCELLABLE)?;
        let changed = items.len() as u64;
        let mut shared_roots = BTreeSet::new();
        for item in items {
            if choice.run.is_some() && !item.shared_with.is_empty() {
                shared_roots.insert(item.root);
            } else if let Some(stage) = self.layout.position_of(&item) {
                let aborted = item.state != State::Dead;
                self.cancel_item(stage, Item { aborted, ..item })?;
            }
        }
        if let Some(run) = &choice.run {
            for root in shared_roots {
                for item in self.view().family(&root)? {
                    let departure = match item.state {
                        State::Dead => Departure::Normal,
                        _ => Departure::Aborted,
                    };
                    self.leave_submissions(item, departure, |name| name == run)?;
                }
            }
        }
        if let (Some(run), None) = (&choice.run, &next) {
            self.abort_submission(run)?;
        }
        Ok(Reply::Changed(Changed { changed, next }))
    }

    fn cancel_item(&mut self, stage: StagePosition, mut item: Item) -> Result<()> {
        // A worker that has the item learns this from its next heartbeat, and cannot finish the item.
        self.leases.remove(&item.id);
        item.epoch = item.epoch.next();
        if item.state != State::Dead {
            return self.finish(stage, item, State::Cancelled);
        }

        let now = self.now;
        self.change_submissions(&item, |run| {
            run.changed_at = now;
            run.dead = run.dead.saturating_sub(1);
            run.cancelled += 1;
        })?;
        self.set_state(stage, &mut item, State::Cancelled, self.now.ticks())?;
        // Other joins have continued without the item when it was dead-lettered.
        self.leave_groups(stage, &item, |on_dead| on_dead == OnDead::Wait)
    }

    /// Cancels all that remains to be done for an old version.
    pub(crate) fn supersede(&mut self, root: &ItemId) -> Result<()> {
        if let Some(item) = self.view().family(root)?.pop() {
            for run in item.submissions() {
                self.supersede_submission(run)?;
            }
        }
        // To cancel the last part of a join creates the item of that join.
        while self.cancel_unfinished(self.view().family(root)?)? {}
        Ok(())
    }

    /// Cancels the `reduce` stages of a submission.
    pub(crate) fn supersede_submission(&mut self, name: &SubmissionName) -> Result<()> {
        let collects = self.layout.pipeline.stages.iter().any(Stage::is_reduce);
        if let Some(run) = self
            .submission(name)?
            .filter(|run| collects && !run.superseded)
        {
            run.superseded = true;
            while self.cancel_unfinished(self.view().results_of_submission(name)?)? {}
        }
        Ok(())
    }

    /// Returns whether an item was cancelled. An item that is being published cannot be stopped.
    pub(crate) fn cancel_unfinished(&mut self, items: Vec<Item>) -> Result<bool> {
        let mut has_cancelled = false;
        for item in items {
            // The end of one item can release another, so the record is read again.
            let Some((item, stage)) = self
                .view()
                .item(&item.id)?
                .zip(self.layout.position_of(&item))
            else {
                continue;
            };
            if !item.has_ended() && !self.leases.is_publishing(&item.id) {
                self.cancel_item(stage, item)?;
                has_cancelled = true;
            }
        }
        Ok(has_cancelled)
    }
}
