//! Routes submitted files through the stages. Stages without a command pass them on
//! at once.

use anyhow::Result;

use crate::id::{self, SubmissionName};
use crate::item::{Item, State, SubmissionStatus};
use crate::machine::Transaction;
use crate::machine::collecting::order::place_below;
use crate::name::hash;
use crate::pipeline::{Kind, StagePosition};

impl Transaction<'_> {
    /// Begins a submission. The `reduce` stages wait until it is closed.
    pub(crate) fn open_submission(&mut self, name: &SubmissionName) -> Result<()> {
        let run = SubmissionStatus {
            open: true,
            created_at: self.now,
            changed_at: self.now,
            ..SubmissionStatus::default()
        };
        self.runs.add(name.to_owned(), run);
        self.summary.next_sequence();
        self.hold_reduces(name)
    }

    /// Closes a submission: no more items come to it.
    pub(crate) fn close_submission(&mut self, submission: &Item) -> Result<()> {
        let Some(run) = self.submission(&submission.run)?.filter(|run| run.open) else {
            return Ok(());
        };
        run.open = false;
        self.release_reduces(submission)
    }

    /// Gives a submitted item to all stages without `needs`.
    pub(crate) fn enter_all(&mut self, item: &Item) -> Result<()> {
        let entries = self.layout.entry_ids(item);
        if let [(stage, _)] = entries[..] {
            return self.enter(stage, item.clone());
        }

        // A stage without a command must not complete a `join` that the other first stages feed too.
        for (stage, _) in &entries {
            self.enter_groups(*stage, item)?;
        }
        for (position, (stage, id)) in entries.iter().cloned().enumerate() {
            let place = place_below("", position);
            self.enter(
                stage,
                Item {
                    id,
                    place,
                    ..item.clone()
                },
            )?;
        }
        for (stage, _) in entries {
            self.leave_entered(stage, item)?;
        }
        Ok(())
    }

    /// Gives a submitted item to a stage without `needs`.
    pub(crate) fn enter(&mut self, stage: StagePosition, mut item: Item) -> Result<()> {
        // A stage without a command passes the item on at once. Its groups must wait until all items
        // that follow have entered them.
        self.enter_groups(stage, &item)?;
        self.deliver(stage, item.clone())?;

        let settings = &self.layout.pipeline[stage];
        // In all but the first of these stages, the command of a `join` runs under the id of this item.
        let is_joined = settings.run.is_some() && !settings.is_reduce() && item.id != item.root;
        if settings.kind != Kind::Run && !is_joined {
            // The record makes the item known when it is submitted again.
            item.unrouted = self.routing.take_unrouted();
            self.insert_ended(stage, item.clone(), State::Done)?;
        }
        self.leave_entered(stage, &item)
    }

    /// Gives an item to a stage.
    pub(crate) fn deliver(&mut self, stage: StagePosition, item: Item) -> Result<()> {
        let settings = &self.layout.pipeline[stage];
        if !settings.stores_inputs()
            && let Some(failure) = settings.missing_key(&item)
        {
            // The `join` and `reduce` stages must treat this like any other failure.
            return match self.count_in(stage, item)? {
                Some(item) => self.failed(stage, item, failure),
                None => Ok(()),
            };
        }
        match &settings.kind {
            Kind::Run => self.insert(stage, item),
            Kind::Filter(when) if when.holds(settings, &item) => self.pass_on(stage, None, item),
            Kind::Filter(_) => Ok(()),
            Kind::Split(ports) => {
                match ports.iter().find(|(_, when)| when.holds(settings, &item)) {
                    Some((port, _)) => self.pass_on(stage, Some(port), item),
                    None => self.count_unrouted(stage, &item),
                }
            }
            Kind::Shard { by, ports } => {
                let port = hash(&settings.value_of(by, &item)) % ports;
                self.pass_on(stage, Some(&port.to_string()), item)
            }
            Kind::Gather { .. } => self.gather(stage, item),
        }
    }

    /// Counts a file that no route of a `split` stage takes.
    pub(crate) fn count_unrouted(&mut self, stage: StagePosition, item: &Item) -> Result<()> {
        self.stage_record(stage).unrouted += 1;
        self.change_submissions(item, |run| run.unrouted += 1)?;
        let name = self.layout.pipeline[stage].name.clone();
        self.routing.note_unrouted(name);
        Ok(())
    }

    /// Gives an item of a stage to all stages that need it.
    pub(crate) fn pass_on(
        &mut self,
        stage: StagePosition,
        port: Option<&str>,
        item: Item,
    ) -> Result<()> {
        let pipeline = &self.layout.pipeline;
        let successors: Vec<StagePosition> = pipeline.successors(stage, port).collect();
        if successors.is_empty() {
            let outputs = item.files.values().collect();
            return self.insert_ended(stage, Item { outputs, ..item }, State::Done);
        }
        for (position, &successor) in successors.iter().enumerate() {
            let mut next = item.clone();
            next.id = id::passed_to(&item.id, &pipeline[successor].name);
            if successors.len() > 1 {
                next.place = place_below(&item.place, position);
            }
            self.deliver(successor, next)?;
        }
        Ok(())
    }

    /// Adds an item for the command of a stage.
    pub(crate) fn insert(&mut self, stage: StagePosition, item: Item) -> Result<()> {
        let Some(mut item) = self.count_in(stage, item)? else {
            return Ok(());
        };
        item.turn = self.next_turn(stage, &item)?;
        self.enqueue(stage, item)
    }

    /// Does the same as [`Self::admit`], and makes the item's groups and submissions wait for it.
    fn count_in(&mut self, stage: StagePosition, item: Item) -> Result<Option<Item>> {
        let Some(item) = self.admit(stage, item)? else {
            return Ok(None);
        };
        self.enter_groups(stage, &item)?;
        self.change_submissions(&item, |run| run.left += 1)?;
        Ok(Some(item))
    }

    /// Adds an item that needs no command.
    pub(crate) fn insert_ended(
        &mut self,
        stage: StagePosition,
        item: Item,
        state: State,
    ) -> Result<()> {
        let Some(mut item) = self.admit(stage, item)? else {
            return Ok(());
        };
        self.change_submissions(&item, |run| *run.count(state) += 1)?;
        self.set_state(stage, &mut item, state, self.now.ticks())
    }

    /// Gives a new item its number and its stage. Returns nothing if the queue has the item already.
    fn admit(&mut self, stage: StagePosition, mut item: Item) -> Result<Option<Item>> {
        if let Some(other) = self.view().item(&item.id)? {
            if self.layout.has_other_shape(&other) {
                self.routing.note_dropped_file();
            }
            return Ok(None);
        }
        item.number = self.summary.next_sequence();
        let at = &self.layout.pipeline[stage];
        item.stage.clone_from(&at.name);
        item.created_at = self.now;
        item.created_in = self.layout.shapes.current();
        item.routed_in = self.layout.shapes.current();
        item.epoch = self.summary.epoch_min();
        item.key = at
            .key
            .as_ref()
            .map_or_default(|key| at.value_of(key, &item));
        Ok(Some(item))
    }
}
