//! Routes submitted files through the stages. Stages without a command pass them on
//! at once.

use std::time::Duration;

use anyhow::Result;
use timestamps::WallMs;

use super::inheritance::Inheritance;
use super::order::place_below;
use super::replay::Rerun;
use super::report::{below, following, whole};
use super::versions::Call;
use super::{Again, Content, File, Item, Receipt, Reply, Run, State, Submission, Transaction, key};
use crate::id::{ItemId, RunName};
use crate::machine::{ID_BYTES_MAX, Submitted};
use crate::name::{hash, is_inside};
use crate::pipeline::{Kind, StagePosition};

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

fn fresh(submitted: Submitted, run: &RunName, now: WallMs) -> Item {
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
        priority: submitted.priority,
        due_at: in_ms(submitted.delay_ms),
        expires_at: in_ms(submitted.ttl_ms),
        remember: submitted.remember,
        fingerprint: submitted.fingerprint,
        ..Item::default()
    }
}

impl Transaction<'_> {
    pub(super) fn submit(&mut self, submission: Submission) -> Result<Reply> {
        if let Some(item) = submission.items.iter().find(|item| !is_valid(item)) {
            let id = item.id.escape_debug();
            return Ok(Reply::Refused(format!(
                "invalid item \"{id}\": expected an id of 1 to {ID_BYTES_MAX} bytes without \
                 control characters, at least one file, relative file names without `..`, and a \
                 priority from 0 to 9"
            )));
        }
        let name = match submission.run.as_str() {
            "" => format!("run-{}", self.queue.summary.last_sequence() + 1).into(),
            _ => submission.run,
        };
        let is_open = self.run(&name)?.map(|run| run.open);
        for submitted in &submission.items {
            if let Some(reason) = self.why_refused(submitted, &name, is_open == Some(false))? {
                return Ok(Reply::Refused(reason));
            }
        }
        if is_open.is_none() {
            self.open(&name)?;
        }

        let mut call = Call::new(&name, is_open != Some(false));
        (call.parts, call.inheritance) = self.queue.cache.take_parts(&name);
        call.has_voids =
            submission.items.iter().any(|it| it.version.is_some()) && self.has_voids()?;
        let mut receipt = Receipt {
            run: name.clone(),
            new: 0,
            known: 0,
        };
        // A `reduce` inherits from the item that ends last, which may be the submission itself.
        let mut last = whole(&name);
        let may_inherit = submission.items.iter().all(allows_inheritance);
        for mut submitted in submission.items {
            let again = submitted.again;
            let rerun = self.rerun_for(&call, &submitted)?;
            let version = submitted.version.take();
            let mut item = fresh(submitted, &name, self.now);
            if rerun.joins || rerun.repeats || version.as_ref().is_some_and(|it| it.renews) {
                self.replay(&mut call, &item.id, &rerun)?;
            }
            if let Some(version) = &version {
                self.record_voids(&call, &item.id, version)?;
                self.make_current(&mut call, &mut item, version)?;
                last = Item {
                    root: name.as_str().into(),
                    ..following(&item)
                };
            }

            if self.records.get(&key::item(&item.id))?.is_some() {
                receipt.known += 1;
                self.update_fingerprint(&item)?;
                if let Some(again) = again {
                    self.make_again(&item.id, again)?;
                }
                if !rerun.forced.is_empty() {
                    self.repeat_results_of_run(&mut call, &item.id, &rerun.forced)?;
                }
            } else if item.remember && self.is_remembered(&item.id)? {
                receipt.known += 1;
            } else {
                receipt.new += 1;
                self.enter_all(&item)?;
            }
        }
        if let Some(run) = self.run(&name)? {
            run.submitted += receipt.new;
        }
        for held in call.held.values() {
            self.leave_entered(None, held)?;
        }
        if !may_inherit {
            call.inheritance = Inheritance::default();
        }
        if submission.more {
            for changed in call.held.keys().chain(&call.refreshed_runs) {
                call.parts.forget(changed);
            }
            self.queue
                .cache
                .keep_parts(name, call.parts, call.inheritance);
        } else {
            self.close(&last)?;
            self.inherit_results(&name, &call.inheritance)?;
        }
        Ok(Reply::Submitted(receipt))
    }

    fn rerun_for(&mut self, call: &Call, submitted: &Submitted) -> Result<Rerun> {
        let pipeline = &self.queue.pipeline;
        let from = submitted
            .again_from
            .as_ref()
            .and_then(|it| pipeline.position(it));
        let mut forced = from.map(|at| pipeline.stages_from(at)).unwrap_or_default();
        let version = submitted.version.as_ref();
        if let Some(version) = version {
            forced.extend(self.voided_stages(call, &submitted.id, version)?);
        }
        Ok(Rerun {
            joins: version.is_some_and(|it| it.joins),
            repeats: submitted.again.is_some() || !forced.is_empty(),
            restores_published: version.is_some_and(|it| it.renews),
            forced,
        })
    }

    fn update_fingerprint(&mut self, submitted: &Item) -> Result<()> {
        if !submitted.fingerprint.is_empty()
            && let Some(mut known) = self.item(&submitted.id)?
            && known.fingerprint != submitted.fingerprint
        {
            known.fingerprint.clone_from(&submitted.fingerprint);
            self.update(&known)?;
        }
        Ok(())
    }

    /// Returns why the submission `run` cannot take an item. A closed one accepts repeated requests, whose responses
    /// may have been lost.
    fn why_refused(
        &self,
        submitted: &Submitted,
        run: &RunName,
        is_closed: bool,
    ) -> Result<Option<String>> {
        if let Some(stage) = &submitted.again_from
            && self.queue.pipeline.position(stage).is_none()
        {
            return Ok(Some(self.unknown_stage(stage)));
        }
        let joins = submitted.version.as_ref().is_some_and(|it| it.joins);
        let item = self.item(&submitted.id)?;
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
        let repeats = submitted.again.is_some() || submitted.again_from.is_some();
        let may_be_known = submitted.version.is_some() || repeats;
        match item {
            Some(item) if repeats && !is_added => self.why_not_renewable(&item),
            None if may_be_known && submitted.files.iter().any(lacks_content) => Ok(Some(format!(
                "item {} has just expired from the queue; repeat the command",
                submitted.id
            ))),
            _ => Ok(None),
        }
    }

    fn open(&mut self, name: &RunName) -> Result<()> {
        let run = Run {
            open: true,
            created_at: self.now,
            changed_at: self.now,
            ..Run::default()
        };
        self.queue.runs.add(name.to_owned(), run);
        self.next_sequence();
        self.enter_groups(None, &whole(name))
    }

    /// The stages without `needs`, each with the id that the submitted item `root` has there.
    ///
    /// The stage that has the item itself keeps it, so that the order of the stages changes no id and reruns nothing.
    pub(super) fn entry_ids(&self, root: &Item) -> Vec<(StagePosition, ItemId)> {
        let pipeline = &self.queue.pipeline;
        let holder = pipeline
            .entries()
            .find(|&stage| pipeline[stage].name == root.stage)
            .or_else(|| pipeline.entries().next());
        let id_in = |stage| {
            if Some(stage) == holder {
                return root.id.clone();
            }
            below(&root.id, &pipeline[stage].name)
        };
        pipeline
            .entries()
            .map(|stage| (stage, id_in(stage)))
            .collect()
    }

    /// Gives a submitted item to all stages without `needs`.
    pub(super) fn enter_all(&mut self, item: &Item) -> Result<()> {
        let entries = self.entry_ids(item);
        if let [(stage, _)] = entries[..] {
            return self.enter(stage, item.clone());
        }

        // A stage without a command must not complete a `join` that the other first stages feed too.
        for (stage, _) in &entries {
            self.enter_groups(Some(*stage), item)?;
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
            self.leave_entered(Some(stage), item)?;
        }
        Ok(())
    }

    /// Gives a submitted item to a stage without `needs`.
    pub(super) fn enter(&mut self, stage: StagePosition, mut item: Item) -> Result<()> {
        // A stage without a command passes the item on at once. Its groups must wait until all items
        // that follow have entered them.
        self.enter_groups(Some(stage), &item)?;
        self.deliver(stage, item.clone())?;

        let settings = &self.queue.pipeline[stage];
        // In all but the first of these stages, the command of a `join` runs under the id of this item.
        let is_joined = settings.run.is_some() && !settings.collects_runs() && item.id != item.root;
        if settings.kind != Kind::Run && !is_joined {
            // The record makes the item known when it is submitted again.
            item.unrouted = self.queue.routing.take_unrouted();
            self.insert_ended(stage, item.clone(), State::Done)?;
        }
        self.leave_entered(Some(stage), &item)
    }

    /// Closes a submission: no more items come to it.
    pub(super) fn close(&mut self, submission: &Item) -> Result<()> {
        let Some(run) = self.run(&submission.run)?.filter(|run| run.open) else {
            return Ok(());
        };
        run.open = false;
        self.leave_entered(None, submission)
    }

    /// Gives an item to a stage.
    pub(super) fn deliver(&mut self, stage: StagePosition, item: Item) -> Result<()> {
        let pipeline = self.queue.pipeline.clone();
        match &pipeline[stage].kind {
            Kind::Run => self.insert(stage, item),
            Kind::Filter(when) if when.holds(&item) => self.pass_on(stage, None, item),
            Kind::Filter(_) => Ok(()),
            Kind::Split(ports) => match ports.iter().find(|(_, when)| when.holds(&item)) {
                Some((port, _)) => self.pass_on(stage, Some(port), item),
                None => self.count_unrouted(stage, &item),
            },
            Kind::Shard { by, ports } => {
                let port = hash(&by.of(&item)) % ports;
                self.pass_on(stage, Some(&port.to_string()), item)
            }
            Kind::Gather { .. } => self.gather(stage, item),
        }
    }

    /// Counts a file that no route of a `split` stage takes.
    pub(super) fn count_unrouted(&mut self, stage: StagePosition, item: &Item) -> Result<()> {
        self.stage_record(stage).unrouted += 1;
        self.change_runs(item, |run| run.unrouted += 1)?;
        let name = self.queue.pipeline[stage].name.clone();
        self.queue.routing.note_unrouted(name);
        Ok(())
    }

    /// Gives an item of a stage to all stages that need it.
    pub(super) fn pass_on(
        &mut self,
        stage: StagePosition,
        port: Option<&str>,
        item: Item,
    ) -> Result<()> {
        let pipeline = self.queue.pipeline.clone();
        let takers: Vec<StagePosition> = pipeline.takers(stage, port).collect();
        if takers.is_empty() {
            let outputs = item.files.values().collect();
            return self.insert_ended(stage, Item { outputs, ..item }, State::Done);
        }
        for (position, &taker) in takers.iter().enumerate() {
            let mut next = item.clone();
            // Not shortened: the ids of all followers must begin with that of an item with a record.
            next.id = format!("{}>{}", item.id, pipeline[taker].name).into();
            if takers.len() > 1 {
                next.place = place_below(&item.place, position);
            }
            self.deliver(taker, next)?;
        }
        Ok(())
    }

    /// Adds an item for the command of a stage.
    pub(super) fn insert(&mut self, stage: StagePosition, item: Item) -> Result<()> {
        let Some(mut item) = self.admit(stage, item)? else {
            return Ok(());
        };
        self.enter_groups(Some(stage), &item)?;
        item.turn = self.next_turn(stage, &item)?;
        self.change_runs(&item, |run| run.left += 1)?;
        self.enqueue(stage, item)
    }

    /// Adds an item that needs no command.
    pub(super) fn insert_ended(
        &mut self,
        stage: StagePosition,
        item: Item,
        state: State,
    ) -> Result<()> {
        let Some(mut item) = self.admit(stage, item)? else {
            return Ok(());
        };
        self.change_runs(&item, |run| *run.count(state) += 1)?;
        self.set_state(stage, &mut item, state, self.now.ticks())
    }

    /// Gives a new item its number and its stage. Returns nothing if the queue has the item already.
    fn admit(&mut self, stage: StagePosition, mut item: Item) -> Result<Option<Item>> {
        if let Some(other) = self.item(&item.id)? {
            if self.has_other_shape(&other) {
                self.queue.routing.note_dropped_file();
            }
            return Ok(None);
        }
        item.number = self.next_sequence();
        let at = &self.queue.pipeline[stage];
        item.stage.clone_from(&at.name);
        item.created_at = self.now;
        item.created_in = self.queue.shapes.current();
        item.routed_in = self.queue.shapes.current();
        item.epoch = self.queue.summary.epoch_min();
        item.key = at.key.as_ref().map(|key| key.of(&item)).unwrap_or_default();
        Ok(Some(item))
    }
}
