//! Counts the items of each stage and state.

use std::collections::BTreeMap;

use anyhow::Result;

use super::Transaction;
use super::message::{StageStatus, Status};
use super::store::key;
use super::view::View;
use crate::item::{Item, State};
use crate::pipeline::{Stage, StagePosition};

impl Transaction<'_> {
    /// Describes all stages. This happens after every change, so it reads one item of each stage at most.
    pub(super) fn status(&self) -> Result<Status> {
        let pipeline = &self.layout.pipeline;
        let is_listed =
            |&at: &StagePosition| pipeline.get(at).is_some() || dead_items(self.view(), at) > 0;
        let stages = self
            .layout
            .stages
            .positions()
            .filter(is_listed)
            .map(|stage| self.stage_status(stage));
        Ok(Status {
            pipeline: pipeline.name.clone(),
            stages: stages.collect::<Result<_>>()?,
        })
    }

    fn stage_status(&self, stage: StagePosition) -> Result<StageStatus> {
        let stage_record = self.view().stage_record(stage);
        let next_item = match stage_record.count(State::Ready) {
            0 => None,
            _ => next_ready(self.view(), stage)?,
        };

        let mut progress = BTreeMap::new();
        for lease in self.leases.iter() {
            if lease.stage == stage && !lease.progress.is_empty() {
                progress.insert(lease.item.id.to_string(), lease.progress.clone());
            }
        }
        let settings = self.layout.pipeline.get(stage);
        let mut blocked_by = 0;
        if settings.is_some_and(Stage::waits_for_dead) {
            let earlier = self
                .layout
                .stages
                .positions()
                .filter(|&at| self.layout.stages.gathers(at).contains(&stage));
            blocked_by = earlier.map(|at| dead_items(self.view(), at)).sum();
        }
        let postponed = (self.fleet.postponed(&stage_record.name))
            .filter(|(id, _)| self.leases.get(id).is_none())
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
                stage_record.outdated(self.layout.stages.version(stage))
            }),
            blocked_by,
            removed: settings.is_none(),
        })
    }
}

fn dead_items(view: View<'_>, stage: StagePosition) -> u64 {
    view.stage_record(stage).count(State::Dead)
}

/// The item of a stage that starts next. `None` also if its record is damaged: one item must not keep
/// the status of all others from being known.
fn next_ready(view: View<'_>, stage: StagePosition) -> Result<Option<Item>> {
    let [from, to] = key::items_in_state(view.layout.number(stage), State::Ready, "");
    let id = view
        .records
        .scan(&from, &to, 1)?
        .pop()
        .and_then(|(_, id)| key::read_id(&id).ok());
    Ok(id.and_then(|id| view.item(&id).ok()?))
}
