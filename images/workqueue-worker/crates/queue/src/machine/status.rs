//! Counts the items of each stage and state.

use std::collections::BTreeMap;

use anyhow::Result;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Item, ScaleQuery, State, Transaction, key};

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
    pub name: String,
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

impl Status {
    /// Counts the workers that a stage needs, or all stages.
    ///
    /// # Errors
    /// There is no such stage. The text says so to the user.
    pub fn scale(&self, query: &ScaleQuery) -> Result<Scale, String> {
        let name = query.stage.as_deref();
        if let Some(name) = name
            && !self.stages.iter().any(|stage| stage.name == name)
        {
            return Err(format!("there is no stage {name}"));
        }

        let mut scale = Scale::default();
        for stage in &self.stages {
            if name.is_some_and(|name| name != stage.name) {
                continue;
            }
            let count = |state| stage.items.get(&state).copied().unwrap_or_default();
            scale.inflight += count(State::Leased);
            if stage.paused.is_none() {
                scale.backlog += count(State::Ready);
            }
        }
        scale.desired = (scale.backlog + scale.inflight).div_ceil(query.slots.get());
        Ok(scale)
    }
}

impl Transaction<'_> {
    /// Describes all stages. This happens after every change, so it reads one item of each stage at most.
    pub(super) fn status(&self) -> Result<Status> {
        let mut stages = Vec::new();
        for stage in 0..self.queue.pipeline.stages.len() {
            stages.push(self.stage_status(stage)?);
        }
        Ok(Status {
            pipeline: self.queue.pipeline.name.clone(),
            stages,
        })
    }

    fn stage_status(&self, stage: usize) -> Result<StageStatus> {
        let stage_record = &self.queue.summary.stages[usize::from(self.number(stage))];
        let next_item = match stage_record.counts[State::Ready as usize] {
            0 => None,
            _ => self.next_ready(stage)?,
        };

        let mut progress = BTreeMap::new();
        for (id, lease) in &self.queue.leases.by_id {
            if lease.stage == stage && !lease.progress.is_empty() {
                progress.insert(id.clone(), lease.progress.clone());
            }
        }
        Ok(StageStatus {
            name: self.queue.pipeline.stages[stage].name.clone(),
            paused: stage_record.paused.clone(),
            items: State::ALL
                .map(|state| (state, stage_record.counts[state as usize]))
                .into(),
            waited_ms: next_item.map_or(0, |item| self.now.saturating_sub(item.changed_ms)),
            progress,
            unrouted: stage_record.unrouted,
            outdated: stage_record.outdated(&self.queue.versions[stage]),
        })
    }

    /// The item of a stage that starts next. `None` also if its record is damaged: one item must not keep
    /// the status of all others from being known.
    fn next_ready(&self, stage: usize) -> Result<Option<Item>> {
        let [from, to] = key::items_in_state(self.number(stage), State::Ready, "");
        let entry = self.records.scan(&from, &to, 1)?.pop();
        let id = entry.and_then(|(_, id)| String::from_utf8(id).ok());
        Ok(id.and_then(|id| self.item(&id).ok()?))
    }
}
