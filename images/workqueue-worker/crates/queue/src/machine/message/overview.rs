//! Replies that summarize the queue: its stages, dead-letter queue and submissions.

use std::collections::BTreeMap;

use anyhow::{Result, bail};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use timestamps::WallMs;

use super::{ScaleQuery, unknown_stage_message};
use crate::id::{StageName, SubmissionName};
use crate::item::{State, SubmissionStatus, is_default};

/// What a user can do about a `join` or `reduce` that waits for dead-lettered items.
pub const UNBLOCK: &str =
    "`requeue` or `cancel` the dead-lettered items, or add `on_dead: skip` to the waiting stage";

/// Dead-lettered items, grouped by cause.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema, PartialEq, Serialize)]
pub struct CauseList {
    /// The causes with the most items, at most 100.
    pub causes: Vec<Cause>,
    /// Number of dead-lettered items whose cause was read so far. If it is lower than `dead`, ask again.
    pub counted: u64,
    /// Number of all items that were dead-lettered.
    pub dead: u64,
}

/// Items of a stage that were dead-lettered for the same reason.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema, PartialEq, Serialize)]
pub struct Cause {
    /// Name of the stage.
    pub stage: StageName,
    /// Reason of the last failed attempt, with the last line that the command printed. `…` stands for
    /// parts that differ between items, such as file names.
    pub cause: String,
    /// Number of items.
    pub items: u64,
    /// When the first of these items was dead-lettered, in milliseconds since 1970.
    #[serde(rename = "first_ms")]
    #[schemars(with = "u64")]
    pub first_at: WallMs,
    /// When the last of these items was dead-lettered, in milliseconds since 1970.
    #[serde(rename = "last_ms")]
    #[schemars(with = "u64")]
    pub last_at: WallMs,
}

/// Submissions with their names.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema, PartialEq, Serialize)]
#[schemars(rename = "RunList")]
pub struct SubmissionList {
    /// The submissions.
    pub submissions: Vec<NamedSubmission>,
    /// If there are more submissions: the name after which the next request continues.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<SubmissionName>,
}

/// A submission with its name.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema, PartialEq, Serialize)]
#[schemars(rename = "NamedRun")]
pub struct NamedSubmission {
    /// Name of the submission.
    pub name: SubmissionName,
    /// Number of its items in each state.
    #[serde(flatten)]
    pub run: SubmissionStatus,
}

/// Number of items in each stage and state.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema, PartialEq, Serialize)]
pub struct Status {
    /// Name of the pipeline.
    pub pipeline: String,
    /// The stages, in the order in which files flow.
    pub stages: Vec<StageStatus>,
}

/// Status of a stage.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema, PartialEq, Serialize)]
pub struct StageStatus {
    /// Name of the stage.
    pub name: StageName,
    /// Why the stage is paused. Without a value, it is not.
    pub paused: Option<String>,
    /// Number of items in each state.
    pub items: BTreeMap<State, u64>,
    /// How long the next item has been ready and waiting for a worker, in milliseconds.
    pub waited_ms: u64,
    /// Last line of progress of running items, by their ids.
    pub progress: BTreeMap<String, String>,
    /// Number of files that no route of a `split` stage has taken.
    #[serde(default)]
    pub unrouted: u64,
    /// Number of done items that were made before the stage, or the way of its results, was changed.
    #[serde(default)]
    pub outdated: u64,
    /// Number of dead-lettered items of earlier stages for which this `join` or `reduce` waits.
    #[serde(default, skip_serializing_if = "is_default")]
    pub blocked_by: u64,
    /// Whether the stage was removed from the pipeline. It is listed while it has dead-lettered items.
    #[serde(default, skip_serializing_if = "is_default")]
    pub removed: bool,
    /// Up to 20 items that wait because a worker could not run them: the causes by the items' ids.
    #[serde(default, skip_serializing_if = "is_default")]
    pub postponed: BTreeMap<String, String>,
}

/// The number of workers that are needed, for programs that start and stop workers.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema, PartialEq, Serialize)]
pub struct Scale {
    /// Items that could start at once, if there were enough workers.
    pub backlog: u64,
    /// Items that workers are processing.
    pub inflight: u64,
    /// How many workers are needed for both.
    pub desired: u64,
}

impl StageStatus {
    /// One sentence for each item in `postponed`.
    pub fn postponements(&self) -> impl Iterator<Item = String> {
        self.postponed
            .iter()
            .map(|(id, cause)| format!("{id} is postponed in stage {}: {cause}", self.name))
    }

    /// Says that the stage waits for dead-lettered items, if it does.
    #[must_use]
    pub fn blockage(&self) -> Option<String> {
        match self.blocked_by {
            0 => None,
            1 => Some("waits for 1 dead-lettered item".to_owned()),
            count => Some(format!("waits for {count} dead-lettered items")),
        }
    }

    /// Number of the stage's items in a state.
    #[must_use]
    pub fn count(&self, state: State) -> u64 {
        self.items.get(&state).copied().unwrap_or(0)
    }
}

impl Status {
    /// Counts the workers that a stage needs, or all stages.
    ///
    /// # Errors
    /// There is no such stage. The error is a message for the user.
    pub fn scale(&self, query: &ScaleQuery) -> Result<Scale> {
        let name = query.stage.as_ref();
        if let Some(name) = name
            && !self.stages.iter().any(|stage| stage.name == *name)
        {
            let stages = self.stages.iter().map(|stage| stage.name.as_str());
            bail!(unknown_stage_message(name, stages));
        }

        let mut scale = Scale::default();
        for stage in &self.stages {
            if name.is_some_and(|name| *name != stage.name) {
                continue;
            }
            scale.inflight += stage.count(State::Leased);
            if stage.paused.is_none() {
                scale.backlog += stage.count(State::Ready);
            }
        }
        scale.desired = (scale.backlog + scale.inflight).div_ceil(query.slots.get());
        Ok(scale)
    }
}
