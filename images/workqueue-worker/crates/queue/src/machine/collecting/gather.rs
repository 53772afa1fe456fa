//! Counts items into and out of their groups, and passes a group on when it is complete.

use anyhow::Result;

use super::group::GroupId;
use super::mixed_routes::has_mixed_routes;
use crate::cause::JoinFailure;
use crate::id::{self, SubmissionName};
use crate::item::{Group, Item, Part, State};
use crate::list::List;
use crate::machine::Transaction;
use crate::machine::store::{key, write};
use crate::pipeline::{Kind, OnDead, StagePosition};

/// How an item leaves a group.
#[derive(Clone, Copy, Eq, PartialEq)]
pub(crate) enum Departure {
    Normal,
    /// The group counts the item as dead-lettered.
    Dead,
    /// The group lacks the parts of the item, and must not be passed on.
    Aborted,
}

impl Transaction<'_> {
    /// Makes the `reduce` stages of a submission wait until [`Self::release_reduces`].
    pub(crate) fn hold_reduces(&mut self, run: &SubmissionName) -> Result<()> {
        for id in GroupId::of_submission(self.layout, run) {
            id.enter(self.records)?;
        }
        Ok(())
    }

    /// Ends a hold on the submission of `last`. The results of groups that are complete now inherit from that item.
    pub(crate) fn release_reduces(&mut self, last: &Item) -> Result<()> {
        for id in GroupId::of_submission(self.layout, &last.run) {
            self.leave_group(&id, last, Departure::Normal)?;
        }
        Ok(())
    }

    /// Closes a submission that lacks inputs, without starting its `reduce` stages.
    pub(crate) fn abort_submission(&mut self, name: &SubmissionName) -> Result<()> {
        let Some(run) = self.submission(name)?.filter(|run| run.open) else {
            return Ok(());
        };
        run.open = false;
        run.aborted += 1;
        for id in GroupId::of_submission(self.layout, name) {
            self.leave_group(&id, &Item::for_submission(name), Departure::Aborted)?;
        }
        Ok(())
    }

    /// Makes the groups wait for an item.
    pub(crate) fn enter_groups(&mut self, stage: StagePosition, item: &Item) -> Result<()> {
        for id in GroupId::fed_by(self.layout, stage, item) {
            id.enter(self.records)?;
        }
        Ok(())
    }

    /// Records that no more parts come from an item that [`Transaction::enter_groups`] has announced.
    pub(crate) fn leave_entered(&mut self, stage: StagePosition, item: &Item) -> Result<()> {
        for id in GroupId::fed_by(self.layout, stage, item) {
            self.leave_group(&id, item, Departure::Normal)?;
        }
        Ok(())
    }

    /// Records that no more parts come from an item, in those groups for which `leaves` is true.
    pub(crate) fn leave_groups(
        &mut self,
        stage: StagePosition,
        item: &Item,
        leaves: impl Fn(OnDead) -> bool,
    ) -> Result<()> {
        let departure = match item.state {
            State::Dead => Departure::Dead,
            _ if item.aborted => Departure::Aborted,
            _ => Departure::Normal,
        };
        for id in GroupId::fed_by(self.layout, stage, item) {
            if leaves(id.on_dead) {
                self.leave_group(&id, item, departure)?;
            }
        }
        Ok(())
    }

    pub(super) fn leave_group(
        &mut self,
        id: &GroupId,
        item: &Item,
        departure: Departure,
    ) -> Result<()> {
        let mut group = id.load(self.records)?;
        group.pending = group.pending.saturating_sub(1);
        group.dead += u64::from(departure == Departure::Dead);
        group.aborted += u64::from(departure == Departure::Aborted);
        id.save(self.records, &group)?;

        if group.pending > 0 || group.aborted > 0 {
            return Ok(());
        }
        self.fire(id, item, group)
    }

    /// Adds the files of an item to its groups in a stage.
    pub(crate) fn gather(&mut self, at: StagePosition, item: Item) -> Result<()> {
        for id in GroupId::in_stage(self.layout, at, &item) {
            self.add_part(&id, &item)?;
        }
        Ok(())
    }

    fn add_part(&mut self, id: &GroupId, item: &Item) -> Result<()> {
        let mut group = id.load(self.records)?;
        if group.fired {
            // The group has not waited for the item, for example because its stage had other `needs`.
            if !item.shared_with.contains(&id.submission()) {
                self.routing.note_dropped_file();
            }
            return Ok(());
        }

        self.cache.forget_parts(&id.submission());
        let part = key::part(id.number, &id.scope, item);
        group.parts += u64::from(self.records.get(&part)?.is_none());
        write(self.records, &part, &item.files)?;
        self.start_rounds(id, &mut group, item)?;
        id.save(self.records, &group)
    }

    /// Starts an intermediate step whenever the number of waiting parts reaches the stage's `fan`.
    fn start_rounds(&mut self, id: &GroupId, group: &mut Group, last: &Item) -> Result<()> {
        let stage = &self.layout.pipeline[id.stage];
        let Kind::Gather { fan: Some(fan), .. } = stage.kind else {
            return Ok(());
        };
        while group.parts >= fan {
            group.rounds += 1;
            let taken = id.take_parts(self.records, stage.order, Some(fan))?;
            group.parts -= taken.parts.len() as u64;
            // The new item enters this group, so the record must be up to date.
            id.save(self.records, group)?;

            let item = Item {
                id: id.round_id(self.layout, group.rounds),
                place: place_of(&taken.parts),
                files: taken.files,
                parts: taken.parts,
                partial: true,
                ..id.new_item(self.layout, last)
            };
            self.insert(id.stage, item)?;
            if let Some(stored) = id.stored(self.records)? {
                *group = stored;
            }
        }
        Ok(())
    }

    /// Passes a group on, because nothing more can come.
    fn fire(&mut self, id: &GroupId, last: &Item, mut group: Group) -> Result<()> {
        if group.fired {
            return Ok(());
        }
        let pipeline = &self.layout.pipeline;
        let stage = &pipeline[id.stage];
        let is_mixed = has_mixed_routes(self.view(), id)?;
        if group.parts == 0 && group.dead == 0 && !is_mixed {
            // A later submission finds the parts of cancelled rounds through this record.
            if group.rounds == 0 {
                self.records.remove(&id.key)?;
            }
            return Ok(());
        }
        self.start_rounds(id, &mut group, last)?;
        if group.pending > 0 {
            return id.save(self.records, &group);
        }

        let taken = id.take_parts(self.records, stage.order, None)?;
        let is_result_of_rounds = group.parts == 1 && group.rounds > 0;
        let fails = is_mixed || (id.on_dead == OnDead::Fail && group.dead > 0);
        // Rounds publish nothing, so their result needs a last command that does.
        let run = stage.run.as_ref();
        let has_command = run.is_some_and(|run| !is_result_of_rounds || run.publish.is_some());
        group.fired = true;
        if !has_command && !fails {
            group.passed.clone_from(&taken.parts);
            group.passed_files.clone_from(&taken.files);
        }
        id.save(self.records, &group)?;

        let mut item = Item {
            id: id::below(&id.scope, &stage.name),
            place: place_of(&taken.parts),
            files: taken.files,
            ..id.new_item(self.layout, last)
        };
        if stage.is_reduce() {
            item.place.clear();
            item.root = item.id.clone();
            stage.name.as_str().clone_into(&mut item.name);
        }
        if stage.is_reduce()
            && self
                .submission(&id.submission())?
                .is_some_and(|run| run.superseded)
        {
            // The result would lack inputs, or overwrite a newer one.
            item.parts = taken.parts;
            return self.insert_ended(id.stage, item, State::Cancelled);
        }
        if fails {
            let failure = if is_mixed {
                JoinFailure::MixedRoutes
            } else {
                JoinFailure::DeadParts(group.dead)
            };
            item.attempts = vec![failure.into_failure(self.now)];
            item.parts = taken.parts;
            // Later groups count the result like any other dead-lettered item.
            for later in GroupId::fed_by(self.layout, id.stage, &item)
                .iter()
                .filter(|it| it.stage != id.stage)
            {
                match later.on_dead {
                    OnDead::Wait => later.enter(self.records)?,
                    OnDead::Skip | OnDead::Fail => {
                        later.change(self.records, |group| group.dead += 1)?
                    }
                }
            }
            return self.insert_ended(id.stage, item, State::Dead);
        }
        if has_command {
            item.parts = taken.parts;
            return self.insert(id.stage, item);
        }
        self.pass_on(id.stage, None, item)
    }
}

/// The place of an item that was collected from these parts: that of the first one.
fn place_of(parts: &List<Part>) -> String {
    parts.first().map_or("", |part| &part.place).to_owned()
}
