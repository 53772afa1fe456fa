//! Lets an unfinished item belong to several submissions, whose `reduce` stages all wait for it.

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
        self.change_submissions(&item, |run| run.overtaken = true)?;
        let earlier = std::mem::replace(&mut item.run, name.to_owned());
        item.shared_with.push(earlier);
        self.update(&item)?;

        if let Some(run) = self.submission(name)? {
            *run.count(item.state) += 1;
            run.unrouted += item.unrouted.len() as u64;
        }
        for id in reduces_that_lack(self.layout, &item, name) {
            if id.awaits(&item) {
                id.enter(self.records)?;
            } else {
                id.change(self.records, |group| group.dead += 1)?;
            }
        }
        Ok(item)
    }

    /// Takes an item out of the chosen submissions, unless no other one would remain. They count it as done, or else
    /// as cancelled.
    pub(crate) fn leave_submissions(
        &mut self,
        item: Item,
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
            if let Some(run) = self.submission(&name)? {
                *run.count(item.state) = run.count(item.state).saturating_sub(1);
                run.cancelled += 1;
            }
            for id in reduces_that_lack(self.layout, &item, &name) {
                if id.awaits(&item) {
                    self.leave_group(&id, &item, Departure::Normal)?;
                }
            }
        }
        Ok(())
    }
}

/// The groups of a submission's `reduce` stages that have not received the results of an item yet.
fn reduces_that_lack(layout: &Layout, item: &Item, run: &SubmissionName) -> Vec<GroupId> {
    if item.has_ended() {
        return Vec::new();
    }
    let Some(stage) = layout.position_of(item) else {
        return Vec::new();
    };
    let mut groups = GroupId::fed_by(layout, stage, item);
    groups.retain(|id| id.scope == run.as_str() && layout.pipeline[id.stage].is_reduce());
    groups
}
