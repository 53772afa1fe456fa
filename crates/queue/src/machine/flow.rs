//! The way of files through the stages, from their submission on. Stages without a command pass them on
//! at once.

use anyhow::Result;

use super::order::place_below;
use super::report::below;
use super::{Item, Receipt, Reply, Run, State, Submission, Transaction, key};
use crate::machine::{ID_BYTES_MAX, Submitted};
use crate::name::{hash, is_inside};
use crate::pipeline::Kind;

fn is_valid(item: &Submitted) -> bool {
    !item.id.is_empty()
        && item.id.len() <= ID_BYTES_MAX
        && !item.id.chars().any(char::is_control)
        && !item.files.is_empty()
        && item.files.iter().all(|file| is_inside(&file.name))
        && item.priority <= 9
}

fn fresh(submitted: Submitted, run: &str, now: u64) -> Item {
    let in_ms = |wait: u64| {
        if wait > 0 {
            now.saturating_add(wait)
        } else {
            0
        }
    };
    Item {
        id: submitted.id.clone(),
        run: run.to_owned(),
        root: submitted.id,
        name: submitted
            .files
            .first()
            .map(|it| it.name.clone())
            .unwrap_or_default(),
        files: submitted.files,
        meta: submitted.meta,
        priority: submitted.priority,
        due_ms: in_ms(submitted.delay_ms),
        expires_ms: in_ms(submitted.ttl_ms),
        remember: submitted.remember,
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
            "" => format!("run-{}", self.queue.summary.next + 1),
            name => name.to_owned(),
        };
        for submitted in submission.items.iter().filter(|it| it.again.is_some()) {
            let item = self.item(&submitted.id)?;
            let reason = item.map(|item| self.why_not_renewable(&item)).transpose()?;
            if let Some(reason) = reason.flatten() {
                return Ok(Reply::Refused(reason));
            }
        }
        let now = self.now;
        let mut new = 0;
        let mut known = 0;
        let closed = self.run(&name)?.map(|run| !run.open);
        if closed == Some(true) {
            for item in &submission.items {
                if self.records.get(&key::item(&item.id))?.is_none() {
                    return Ok(Reply::Refused(format!(
                        "submission {name} is complete and takes no new files; use another name"
                    )));
                }
                known += 1;
            }
            for submitted in submission.items {
                if let Some(again) = submitted.again {
                    self.make_again(&submitted.id, again)?;
                }
            }
            // The client repeats its request if the answer was lost.
            return Ok(Reply::Submitted(Receipt {
                run: name,
                new,
                known,
            }));
        }
        if closed.is_none() {
            let run = Run {
                open: true,
                created_ms: now,
                changed_ms: now,
                ..Run::default()
            };
            self.queue.runs.insert(name.clone(), run);
            self.queue.summary.next += 1;
            self.enter_groups(None, &whole(&name))?;
        }
        let pipeline = self.queue.pipeline.clone();
        for submitted in submission.items {
            let again = submitted.again;
            let item = fresh(submitted, &name, now);
            if self.records.get(&key::item(&item.id))?.is_some() {
                known += 1;
                if let Some(again) = again {
                    self.make_again(&item.id, again)?;
                }
                continue;
            }
            if item.remember && self.is_remembered(&item.id)? {
                known += 1;
                continue;
            }
            new += 1;
            let entries: Vec<usize> = pipeline.entries().collect();
            for (position, &stage) in entries.iter().enumerate() {
                let mut item = item.clone();
                if position > 0 {
                    item.id = below(&item.id, &pipeline.stages[stage].name);
                }
                if entries.len() > 1 {
                    item.place = place_below("", position);
                }
                self.enter(stage, item)?;
            }
        }
        if let Some(run) = self.run(&name)? {
            run.submitted += new;
        }
        if !submission.more {
            self.close(&name)?;
        }
        Ok(Reply::Submitted(Receipt {
            run: name,
            new,
            known,
        }))
    }

    /// Gives a submitted item to a stage without `needs`.
    pub(super) fn enter(&mut self, stage: usize, mut item: Item) -> Result<()> {
        // A stage without a command passes the item on at once. Its groups must wait until all items
        // that follow have entered them.
        self.enter_groups(Some(stage), &item)?;
        self.deliver(stage, item.clone())?;

        let has_command = self.queue.pipeline.stages[stage].kind == Kind::Run;
        if !has_command {
            // The record makes the item known when it is submitted again.
            item.unrouted = std::mem::take(&mut self.queue.unrouted);
            self.insert_ended(stage, item.clone(), State::Done)?;
        }
        self.leave_entered(Some(stage), &item)
    }

    /// Closes a submission: no more items come to it.
    pub(super) fn close(&mut self, name: &str) -> Result<()> {
        let Some(run) = self.run(name)?.filter(|run| run.open) else {
            return Ok(());
        };
        run.open = false;
        self.leave_entered(None, &whole(name))
    }

    /// Gives an item to a stage.
    pub(super) fn deliver(&mut self, stage: usize, item: Item) -> Result<()> {
        let pipeline = self.queue.pipeline.clone();
        match &pipeline.stages[stage].kind {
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
    fn count_unrouted(&mut self, stage: usize, item: &Item) -> Result<()> {
        self.stage_record(stage).unrouted += 1;
        if let Some(run) = self.run(&item.run)? {
            run.unrouted += 1;
        }
        let name = self.queue.pipeline.stages[stage].name.clone();
        self.queue.unrouted.push(name);
        Ok(())
    }

    /// Gives an item of a stage to all stages that need it.
    pub(super) fn pass_on(&mut self, stage: usize, port: Option<&str>, item: Item) -> Result<()> {
        let pipeline = self.queue.pipeline.clone();
        let takers: Vec<usize> = pipeline.takers(stage, port).collect();
        if takers.is_empty() {
            let outputs = item.files.clone();
            return self.insert_ended(stage, Item { outputs, ..item }, State::Done);
        }
        for (position, &taker) in takers.iter().enumerate() {
            let mut next = item.clone();
            // Not shortened: the ids of all followers must begin with that of an item with a record.
            next.id = format!("{}>{}", item.id, pipeline.stages[taker].name);
            if takers.len() > 1 {
                next.place = place_below(&item.place, position);
            }
            self.deliver(taker, next)?;
        }
        Ok(())
    }

    /// Adds an item for the command of a stage.
    pub(super) fn insert(&mut self, stage: usize, item: Item) -> Result<()> {
        let Some(mut item) = self.admit(stage, item)? else {
            return Ok(());
        };
        self.enter_groups(Some(stage), &item)?;
        item.turn = self.next_turn(stage, &item)?;
        if let Some(run) = self.run(&item.run)? {
            run.left += 1;
        }
        self.enqueue(stage, item)
    }

    /// Adds an item that needs no command.
    pub(super) fn insert_ended(&mut self, stage: usize, item: Item, state: State) -> Result<()> {
        let Some(mut item) = self.admit(stage, item)? else {
            return Ok(());
        };
        if let Some(run) = self.run(&item.run)? {
            *run.ended(state) += 1;
        }
        let now = self.now;
        self.set_state(stage, &mut item, state, now)
    }

    /// Gives a new item its number and its stage. Returns nothing if the queue has the item already.
    fn admit(&mut self, stage: usize, mut item: Item) -> Result<Option<Item>> {
        if self.records.get(&key::item(&item.id))?.is_some() {
            return Ok(None);
        }
        let pipeline = self.queue.pipeline.clone();
        let at = &pipeline.stages[stage];
        self.queue.summary.next += 1;
        item.number = self.queue.summary.next;
        item.stage.clone_from(&at.name);
        item.created_ms = self.now;
        item.epoch = self.queue.summary.epoch_min;
        item.key = at.key.as_ref().map(|key| key.of(&item)).unwrap_or_default();
        Ok(Some(item))
    }
}

/// Stands for a whole submission among those who may send more to a group.
fn whole(run: &str) -> Item {
    Item {
        run: run.to_owned(),
        root: run.to_owned(),
        ..Item::default()
    }
}
