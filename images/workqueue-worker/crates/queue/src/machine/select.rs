//! Lists and cancels the items that a user has chosen, and pauses stages.

use std::collections::BTreeSet;

use anyhow::Result;

use super::causes::cause_of;
use super::message::unknown_stage_message;
use super::report::whole;
use super::{
    Changed, Choice, Content, File, Item, NamedRun, Page, Pause, Reply, RunList, State,
    Transaction, key,
};
use crate::id::{ItemId, RunName, StageName};
use crate::pipeline::{OnDead, StagePosition};
use crate::records::key_after;

/// Records looked at for one request, so that workers need not wait for long.
const LOOKED_AT_MAX: usize = 5_000;
/// The same for a request with a `limit`. Pages in a browser send many of these.
const LOOKED_AT_WITH_LIMIT_MAX: usize = 200;
/// Records that are in memory at once while a range of keys is read.
const PAGE_RECORDS: usize = 500;

// === impl Choice ===

impl Choice {
    /// Whether an item fulfils all conditions.
    fn includes(&self, item: &Item) -> bool {
        let error = self.error.as_deref();
        self.state.is_none_or(|state| state == item.state)
            && self.stage.as_ref().is_none_or(|stage| *stage == item.stage)
            && self.run.as_ref().is_none_or(|run| item.belongs_to(run))
            && error.is_none_or(|text| has_error(item, text))
            && self.name.as_deref().is_none_or(|text| has_name(item, text))
    }
}

/// Whether the last failed attempt has a text in its reason or output.
fn has_error(item: &Item, text: &str) -> bool {
    item.attempts
        .last()
        .is_some_and(|failure| failure.cause.contains(text) || failure.log.contains(text))
}

/// Whether the id or the name of a file has a text.
fn has_name(item: &Item, text: &str) -> bool {
    let text = text.to_lowercase();
    let has_text = |name: &str| name.to_lowercase().contains(&text);
    has_text(&item.id) || has_text(&item.name) || item.files.iter().any(|it| has_text(&it.name))
}

impl Transaction<'_> {
    /// Returns the first id for which the queue has no item.
    pub(super) fn unknown_item<'a>(&self, ids: &'a [ItemId]) -> Result<Option<&'a ItemId>> {
        for id in ids {
            if self.records.get(&key::item(id))?.is_none() {
                return Ok(Some(id));
            }
        }
        Ok(None)
    }

    /// Whether a stage is in the pipeline, or was removed from it and still has stored items.
    pub(super) fn knows_stage(&self, name: &StageName) -> bool {
        self.queue.pipeline.position(name).is_some()
            || self
                .queue
                .summary
                .stages()
                .any(|(_, record)| record.name == *name && record.has_items())
    }

    /// The error message for an unknown stage.
    pub(super) fn unknown_stage(&self, name: &StageName) -> String {
        let stages = self.queue.pipeline.stages.iter();
        unknown_stage_message(name, stages.map(|stage| stage.name.as_str()))
    }

    /// Returns the chosen items in any of these states, and where the next request continues.
    pub(super) fn choose(
        &mut self,
        choice: &Choice,
        states: &[State],
    ) -> Result<(Vec<Item>, Option<String>)> {
        let mut found = Vec::new();
        if !choice.ids.is_empty() {
            for id in &choice.ids {
                let item = self.item(id)?;
                let is_chosen = |item: &Item| {
                    let cause = choice.cause.as_ref();
                    let has_cause = cause.is_none_or(|cause| *cause == cause_of(item));
                    states.contains(&item.state) && has_cause && choice.includes(item)
                };
                found.extend(item.filter(is_chosen));
            }
            return Ok((found, None));
        }

        let limit = choice
            .limit
            .map_or(usize::MAX, |limit| limit.max(1) as usize);
        let mut to_look_at = match choice.limit {
            Some(_) => LOOKED_AT_WITH_LIMIT_MAX,
            None => LOOKED_AT_MAX,
        };
        let after = choice.after.as_deref().unwrap_or_default();
        let after = hex::decode(after).unwrap_or_default();
        // A list that is read in several requests continues at a key, so the stages are in the order of their keys.
        let mut stages: Vec<StagePosition> = self.queue.stages.positions().collect();
        stages.sort_by_key(|stage| self.number(*stage));

        for stage in stages {
            let name = self.stage_name(stage);
            if choice.stage.as_ref().is_some_and(|wanted| wanted != name) {
                continue;
            }
            for &state in states {
                if choice.state.is_some_and(|wanted| wanted != state) {
                    continue;
                }
                let [from, to] = key::all_items_in_state(self.number(stage), state);
                let from = from.max(after.clone());
                let (entries, unread) = match &choice.cause {
                    None => (self.records.scan(&from, &to, to_look_at)?, None),
                    Some(_) if state != State::Dead || from >= to => continue,
                    Some(cause) => self.failed_with_cause(stage, cause, &from, to_look_at)?,
                };
                for (key, id) in entries {
                    to_look_at -= 1;
                    let item = self.indexed_item(&id)?;
                    found.extend(Some(item).filter(|item| choice.includes(item)));
                    if to_look_at == 0 || found.len() >= limit {
                        return Ok((found, Some(hex::encode(key_after(&key)))));
                    }
                }
                if let Some(next) = unread {
                    return Ok((found, Some(hex::encode(next))));
                }
            }
        }
        Ok((found, None))
    }

    /// Lists the chosen items.
    pub(super) fn list(&mut self, choice: &Choice) -> Result<Reply> {
        let (mut items, next) = self.choose(choice, &State::ALL)?;
        if choice.brief == Some(true) {
            items.iter_mut().for_each(shorten);
        }
        Ok(Reply::Items(Page { items, next }))
    }

    /// Lists submissions in the order of their names.
    pub(super) fn runs(&mut self, after: Option<&RunName>) -> Result<RunList> {
        // Submissions that this transaction has changed are only in memory.
        self.queue.save(self.records)?;
        let [first, end] = key::all(b'r');
        let from = after.map_or(first, |name| key_after(&key::run(name)));
        let records = self.records.scan(&from, &end, LOOKED_AT_MAX)?;

        let mut list = RunList::default();
        for (key, value) in &records {
            list.submissions.push(NamedRun {
                name: key::run_name(key),
                run: serde_json::from_slice(value)?,
            });
        }
        if records.len() == LOOKED_AT_MAX {
            list.next = list.submissions.last().map(|last| last.name.clone());
        }
        Ok(list)
    }

    /// Cancels the chosen items, unless they are done. If a submission is chosen, its shared inputs go on for the others.
    pub(super) fn cancel(&mut self, choice: &Choice) -> Result<Reply> {
        let (items, next) = self.choose(choice, &State::CANCELLABLE)?;
        let changed = items.len() as u64;
        let mut shared_roots = BTreeSet::new();
        for item in items {
            if choice.run.is_some() && !item.shared_with.is_empty() {
                shared_roots.insert(item.root);
            } else if let Some(stage) = self.position_of(&item) {
                self.cancel_item(stage, item)?;
            }
        }
        if let Some(run) = &choice.run {
            for root in shared_roots {
                for item in self.family(&root)? {
                    self.leave_runs(item, |name| name == run)?;
                }
            }
        }
        if let (Some(run), None) = (&choice.run, &next) {
            self.close(&whole(run))?;
        }
        Ok(Reply::Changed(Changed { changed, next }))
    }

    pub(super) fn cancel_item(&mut self, stage: StagePosition, mut item: Item) -> Result<()> {
        // A worker that has the item learns this from its next heartbeat, and cannot finish the item.
        self.queue.leases.remove(&item.id);
        item.epoch = item.epoch.next();
        if item.state != State::Dead {
            return self.finish(stage, item, State::Cancelled);
        }

        self.change_runs(&item, |run| {
            run.dead = run.dead.saturating_sub(1);
            run.cancelled += 1;
        })?;
        self.set_state(stage, &mut item, State::Cancelled, self.now.ticks())?;
        // Other joins have continued without the item when it was dead-lettered.
        self.leave_groups(stage, &item, |on_dead| on_dead == OnDead::Wait)
    }

    /// Pauses a stage or all stages. Without a reason, they start items again.
    pub(super) fn pause(&mut self, pause: &Pause) -> Reply {
        let pipeline = self.queue.pipeline.clone();
        let mut changed = 0;
        for (at, stage) in pipeline.iter() {
            if pause.stage.as_ref().is_none_or(|name| *name == stage.name) {
                self.stage_record(at).paused.clone_from(&pause.reason);
                changed += 1;
            }
        }
        match &pause.stage {
            Some(stage) if changed == 0 => Reply::Refused(self.unknown_stage(stage)),
            _ => Reply::Changed(Changed {
                changed,
                next: None,
            }),
        }
    }

    /// Removes the records of a kind whose values are obsolete.
    pub(super) fn remove_each(
        &mut self,
        kind: u8,
        is_obsolete: impl Fn(&Self, &[u8]) -> Result<bool>,
    ) -> Result<()> {
        let mut obsolete = Vec::new();
        self.each(kind, |transaction, key, value| {
            if is_obsolete(transaction, value)? {
                obsolete.push(key.to_vec());
            }
            Ok(())
        })?;
        obsolete.iter().try_for_each(|key| self.records.remove(key))
    }

    /// Calls `look` with the key and the value of each record of a kind.
    pub(super) fn each(
        &self,
        kind: u8,
        mut look: impl FnMut(&Self, &[u8], &[u8]) -> Result<()>,
    ) -> Result<()> {
        self.each_between(key::all(kind), |key, value| look(self, key, value))
    }

    /// Calls `look` with the key and the value of each record in a range of keys.
    pub(super) fn each_between(
        &self,
        [mut from, to]: [Vec<u8>; 2],
        mut look: impl FnMut(&[u8], &[u8]) -> Result<()>,
    ) -> Result<()> {
        loop {
            let some = self.records.scan(&from, &to, PAGE_RECORDS)?;
            let Some((last, _)) = some.last() else {
                return Ok(());
            };
            from = key_after(last);
            for (key, value) in &some {
                look(key, value)?;
            }
        }
    }
}

/// Leaves out the output of commands and the content of files.
fn shorten(item: &mut Item) {
    for attempt in &mut item.attempts {
        attempt.log.clear();
    }
    item.files = item.files.values().map(without_text).collect();
    item.outputs = item.outputs.drain(..).map(without_text).collect();
}

fn without_text(mut file: File) -> File {
    if let Content::Text(text) = &mut file.content {
        text.clear();
    }
    file
}
