//! Counts the items of each stage and state.

use std::collections::BTreeMap;

use anyhow::Result;

use super::{Item, StageStatus, State, Status, Transaction, key};
use crate::pipeline::{Stage, StagePosition};

impl Transaction<'_> {
    /// Describes all stages. This happens after every change, so it reads one item of each stage at most.
    pub(super) fn status(&self) -> Result<Status> {
        let pipeline = &self.queue.pipeline;
        let is_listed = |&at: &StagePosition| pipeline.get(at).is_some() || self.dead_items(at) > 0;
        let stages = self
            .queue
            .stages
            .positions()
            .filter(is_listed)
            .map(|stage| self.stage_status(stage));
        Ok(Status {
            pipeline: pipeline.name.clone(),
            stages: stages.collect::<Result<_>>()?,
        })
    }

    fn dead_items(&self, stage: StagePosition) -> u64 {
        self.queue.record(stage).count(State::Dead)
    }

    fn stage_status(&self, stage: StagePosition) -> Result<StageStatus> {
        let stage_record = self.queue.record(stage);
        let next_item = match stage_record.count(State::Ready) {
            0 => None,
            _ => self.next_ready(stage)?,
        };

        let mut progress = BTreeMap::new();
        for lease in self.queue.leases.iter() {
            if lease.stage == stage && !lease.progress.is_empty() {
                progress.insert(lease.item.id.to_string(), lease.progress.clone());
            }
        }
        let settings = self.queue.pipeline.get(stage);
        let mut blocked_by = 0;
        if settings.is_some_and(Stage::waits_for_dead) {
            let earlier = self
                .queue
                .stages
                .positions()
                .filter(|&at| self.queue.stages.gathers(at).contains(&stage));
            blocked_by = earlier.map(|at| self.dead_items(at)).sum();
        }
        let postponed = (self.queue.fleet.postponed(&stage_record.name))
            .filter(|(id, _)| self.queue.leases.get(id).is_none())
            .map(|(id, cause)| (id.to_string(), cause.clone()))
            .collect();
        Ok(StageStatus {
            postponed,
            name: stage_record.name.clone(),
            paused: stage_record.paused.clone(),
            items: State::ALL
                .map(|state| (state, stage_record.count(state)))
                .into(),
            waited_ms: next_item
                .map_or(0, |item| self.now.since(item.changed_at).as_millis() as u64),
            progress,
            unrouted: stage_record.unrouted,
            outdated: settings.map_or(0, |_| {
                stage_record.outdated(self.queue.stages.version(stage))
            }),
            blocked_by,
            removed: settings.is_none(),
        })
    }

    /// The item of a stage that starts next. `None` also if its record is damaged: one item must not keep
    /// the status of all others from being known.
    fn next_ready(&self, stage: StagePosition) -> Result<Option<Item>> {
        let [from, to] = key::items_in_state(self.number(stage), State::Ready, "");
        let id = self
            .records
            .scan(&from, &to, 1)?
            .pop()
            .and_then(|(_, id)| key::read_id(&id).ok());
        Ok(id.and_then(|id| self.item(&id).ok()?))
    }
}
