//! Decides which items that have ended run again.
//!
//! The queue itself recomputes results that are outdated or overwritten. Only the front end sees that a published file
//! was deleted.

use super::facts::KnownSubmission;
use super::request::{Call, Ids, Repeat};
use super::waiting::Awaited;
use crate::id::SubmissionName;
use crate::item::{Item, State};
use crate::machine::Choice;
use crate::pipeline::Stage;

/// The items that a front end examines.
#[derive(Debug)]
pub struct Restart {
    /// The positions of the inputs whose items are examined.
    pub inputs: Vec<usize>,
    /// The submissions whose `reduce` results are examined too.
    pub submissions: Vec<SubmissionName>,
    /// The submissions that have these items. `None` if the call is the only user of its queue.
    holders: Option<Vec<SubmissionName>>,
    retries: bool,
    repeats_all: bool,
}

/// Why an item that has ended runs again.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Reason {
    /// The item was dead-lettered.
    Failed,
    /// A published file is missing.
    OutputDeleted,
    /// The user has asked for it.
    Again,
}

impl Restart {
    pub(super) fn of_all_inputs(call: &Call, after: &[KnownSubmission], awaited: &Awaited) -> Self {
        let with_items = after.iter().filter(|it| !it.has_expired());
        let request = &call.request;
        Self {
            inputs: (0..request.inputs).collect(),
            submissions: awaited.submissions.clone(),
            holders: (!request.owns_queue).then(|| with_items.map(|it| it.name.clone()).collect()),
            retries: true,
            // Only a call that has asked for its inputs can tell the queue which ones to repeat.
            repeats_all: request.repeat == Repeat::Again && request.ids == Ids::StatusAndCommand,
        }
    }

    /// `None` if no version has returned whose items the queue still has.
    pub(super) fn of_returned_versions(call: &Call, before: &[KnownSubmission]) -> Option<Self> {
        let mut inputs = Vec::new();
        let mut holders = Vec::new();
        for known in before.iter().filter(|it| !it.has_expired()) {
            let returned = known.inputs.iter().filter(|it| call.has_returned(it));
            if returned.clone().next().is_some() {
                inputs.extend(returned.map(|it| it.index));
                holders.push(known.name.clone());
            }
        }
        (!inputs.is_empty()).then_some(Self {
            inputs,
            submissions: Vec::new(),
            holders: Some(holders),
            retries: false,
            repeats_all: false,
        })
    }

    /// The lists in which a stage can have items to restart. `has_directory` says whether the stage restores files in a
    /// directory.
    #[must_use]
    pub fn lists(&self, stage: &Stage, has_directory: bool) -> Vec<Choice> {
        let submissions = match &self.holders {
            Some(names) => names.iter().cloned().map(Some).collect(),
            None => vec![None],
        };
        let states = [(State::Dead, self.retries), (State::Done, has_directory)];
        let mut lists = Vec::new();
        for (state, _) in states.into_iter().filter(|(_, is_examined)| *is_examined) {
            lists.extend(submissions.iter().map(|run| Choice {
                stage: Some(stage.name.clone()),
                state: Some(state),
                run: run.clone(),
                ..Choice::default()
            }));
        }
        lists
    }

    /// Why an item of these lists runs again. `lacks_output` looks at the files of an item that is done.
    pub fn reason(&self, item: &Item, lacks_output: impl FnOnce() -> bool) -> Option<Reason> {
        match item.state {
            State::Dead => Some(Reason::Failed),
            State::Done if self.repeats_all => Some(Reason::Again),
            State::Done if lacks_output() => Some(Reason::OutputDeleted),
            _ => None,
        }
    }
}
