//! Lists the items that a user has chosen, and pauses stages.

use anyhow::Result;

use super::causes::cause_of;
use crate::id::SubmissionName;
use crate::item::{Content, File, Item, State};
use crate::machine::Transaction;
use crate::machine::message::{
    Changed, Choice, NamedSubmission, Page, Pause, Reply, SubmissionList,
};
use crate::machine::store::key;
use crate::pipeline::StagePosition;
use crate::records::key_after;

/// Records looked at for one request, so that workers need not wait for long.
const LOOKED_AT_MAX: usize = 5_000;
/// The same for a request with a `limit`. Pages in a browser send many of these.
const LOOKED_AT_WITH_LIMIT_MAX: usize = 200;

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
    /// Returns the chosen items in any of these states, and where the next request continues.
    pub(crate) fn choose(
        &mut self,
        choice: &Choice,
        states: &[State],
    ) -> Result<(Vec<Item>, Option<String>)> {
        let mut found = Vec::new();
        if !choice.ids.is_empty() {
            for id in &choice.ids {
                let item = self.view().item(id)?;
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
        let mut stages: Vec<StagePosition> = self.layout.stages.positions().collect();
        stages.sort_by_key(|stage| self.layout.number(*stage));

        for stage in stages {
            let name = self.layout.stage_name(stage);
            if choice.stage.as_ref().is_some_and(|wanted| wanted != name) {
                continue;
            }
            for &state in states {
                if choice.state.is_some_and(|wanted| wanted != state) {
                    continue;
                }
                let [from, to] = key::all_items_in_state(self.layout.number(stage), state);
                let from = from.max(after.clone());
                let (entries, unread) = match &choice.cause {
                    None => (self.records.scan(&from, &to, to_look_at)?, None),
                    Some(_) if state != State::Dead || from >= to => continue,
                    Some(cause) => self
                        .causes()
                        .failed_with_cause(stage, cause, &from, to_look_at)?,
                };
                for (key, id) in entries {
                    to_look_at -= 1;
                    let item = self.view().indexed_item(&id)?;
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
    pub(crate) fn list(&mut self, choice: &Choice) -> Result<Reply> {
        let (mut items, next) = self.choose(choice, &State::ALL)?;
        if choice.brief == Some(true) {
            items.iter_mut().for_each(shorten);
        }
        Ok(Reply::Items(Page { items, next }))
    }

    /// Lists submissions in the order of their names.
    pub(crate) fn list_submissions(
        &mut self,
        after: Option<&SubmissionName>,
    ) -> Result<SubmissionList> {
        // Submissions that this transaction has changed are only in memory.
        self.flush()?;
        let [first, end] = key::all(key::SUBMISSION);
        let from = after.map_or(first, |name| key_after(&key::submission(name)));
        let records = self.records.scan(&from, &end, LOOKED_AT_MAX)?;

        let mut list = SubmissionList::default();
        for (key, value) in &records {
            list.submissions.push(NamedSubmission {
                name: key::submission_name(key),
                run: serde_json::from_slice(value)?,
            });
        }
        if records.len() == LOOKED_AT_MAX {
            list.next = list.submissions.last().map(|last| last.name.clone());
        }
        Ok(list)
    }

    /// Pauses a stage or all stages. Without a reason, they start items again.
    pub(crate) fn pause(&mut self, pause: &Pause) -> Reply {
        let pipeline = &self.layout.pipeline;
        let mut changed = 0;
        for (at, stage) in pipeline.iter() {
            if pause.stage.as_ref().is_none_or(|name| *name == stage.name) {
                self.stage_record(at).paused.clone_from(&pause.reason);
                changed += 1;
            }
        }
        match &pause.stage {
            Some(stage) if changed == 0 => Reply::Refused(self.layout.unknown_stage(stage)),
            _ => Reply::Changed(Changed {
                changed,
                next: None,
            }),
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
