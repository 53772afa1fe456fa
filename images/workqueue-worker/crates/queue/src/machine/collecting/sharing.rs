//! Lets an unfinished item belong to several submissions, whose `reduce` stages all wait for it.
//!
//! If two calls of `submit` name the same file, its item runs once. [`Item::run`] is then the later submission, and
//! [`Item::shared_with`] has the earlier ones. Each of those submissions counts the item in its totals, and each has
//! its own *group* for every `reduce` stage: the record that counts the items whose results are still missing. The
//! functions here keep both counts right when an item enters or leaves a submission.

use anyhow::Result;

use super::gather::Departure;
use super::group::GroupId;
use crate::id::SubmissionName;
use crate::item::Item;
use crate::machine::Transaction;
use crate::machine::layout::Layout;

impl Transaction<'_> {
    /// Counts an item in a further submission, whose `reduce` stages wait for it. Returns the changed item.
    pub(crate) fn enter_submission(
        &mut self,
        mut item: Item,
        name: &SubmissionName,
    ) -> Result<Item> {
        if item.belongs_to(name) {
            return Ok(item);
        }

        // The `reduce` of an earlier submission must not overwrite the output of this later one.
        self.change_submissions(&item, |submission| submission.overtaken = true)?;
        let earlier = std::mem::replace(&mut item.run, name.to_owned());
        item.shared_with.push(earlier);
        self.update(&item)?;

        if let Some(submission) = self.submission(name)? {
            *submission.count(item.state) += 1;
            submission.aborted += u64::from(item.aborted);
            submission.unrouted += item.unrouted.len() as u64;
        }
        for id in reduces_that_lack(self.layout, &item, name) {
            if id.awaits(&item) {
                id.enter(self.records)?;
            } else if item.aborted {
                id.change(self.records, |group| group.aborted += 1)?;
            } else {
                // The item is dead-lettered, and this stage does not wait for a requeue.
                id.change(self.records, |group| group.dead += 1)?;
            }
        }
        Ok(item)
    }

    /// Takes an item out of the submissions for which `leaves` is true. Does nothing if no submission would remain.
    ///
    /// If the item is unfinished, those submissions count it as cancelled, and their `reduce` stages stop waiting for
    /// it. The item keeps running for the other submissions.
    pub(crate) fn leave_submissions(
        &mut self,
        item: Item,
        departure: Departure,
        leaves: impl Fn(&SubmissionName) -> bool,
    ) -> Result<()> {
        let (left, mut shared_with): (Vec<SubmissionName>, Vec<SubmissionName>) =
            item.submissions().cloned().partition(|name| leaves(name));
        let Some(run) = shared_with.pop() else {
            return Ok(());
        };
        self.update(&Item {
            run,
            shared_with,
            ..item.clone()
        })?;
        if item.has_ended() {
            return Ok(());
        }

        for name in left {
            if let Some(submission) = self.submission(&name)? {
                let count = submission.count(item.state);
                *count = count.saturating_sub(1);
                submission.cancelled += 1;
                submission.aborted += u64::from(departure == Departure::Aborted);
            }
            for id in reduces_that_lack(self.layout, &item, &name) {
                if id.awaits(&item) {
                    self.leave_group(&id, &item, departure)?;
                }
            }
        }
        Ok(())
    }
}

/// The groups of a submission's `reduce` stages that have not received the results of an item yet.
fn reduces_that_lack(layout: &Layout, item: &Item, submission: &SubmissionName) -> Vec<GroupId> {
    if item.has_ended() && !item.aborted {
        return Vec::new();
    }
    let Some(stage) = layout.position_of(item) else {
        return Vec::new();
    };
    let mut groups = GroupId::fed_by(layout, stage, item);
    groups.retain(|id| id.scope == submission.as_str() && layout.pipeline[id.stage].is_reduce());
    groups
}
