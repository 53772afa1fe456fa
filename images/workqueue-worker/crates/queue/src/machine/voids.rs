//! Keeps the results of an old program from coming back with an earlier version of an input.
//!
//! `--again` and `--from` rerun only the inputs of their call. They also leave a mark with their time, and an item that
//! returns later reruns the stages that it has passed before that time. Until then, its results stay readable.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use serde::{Deserialize, Serialize};
use timestamps::WallMs;

use super::versions::Call;
use super::{State, Transaction, Version, key, read, write};
use crate::id::{ItemId, RunName, StageName};
use crate::pipeline::StagePosition;

/// The last call that has voided the results of a stage and its successors.
#[derive(Deserialize, Serialize)]
struct Mark {
    #[serde(rename = "at_ms")]
    at: WallMs,
    run: RunName,
    /// An item that this call has rerun itself.
    item: ItemId,
}

type Marks = BTreeMap<StageName, Mark>;

impl Transaction<'_> {
    pub(super) fn has_voids(&self) -> Result<bool> {
        let [from, to] = key::all(key::VOIDED);
        Ok(!self.records.scan(&from, &to, 1)?.is_empty())
    }

    pub(super) fn record_voids(
        &mut self,
        call: &Call,
        id: &ItemId,
        version: &Version,
    ) -> Result<()> {
        if version.voids.is_empty() {
            return Ok(());
        }
        let at = self.now;
        for key in keys(version) {
            let mut marks: Marks = read(self.records, &key)?.unwrap_or_default();
            let is_marked = |stage| marks.get(stage).is_some_and(|mark| mark.run == call.run);
            if version.voids.iter().all(is_marked) {
                continue;
            }
            for stage in &version.voids {
                marks.insert(
                    stage.clone(),
                    Mark {
                        at,
                        run: call.run.clone(),
                        item: id.clone(),
                    },
                );
            }
            write(self.records, &key, &marks)?;
        }
        Ok(())
    }

    /// The stages that the submitted item `id` must run again because of an earlier call.
    pub(super) fn voided_stages(
        &mut self,
        call: &Call,
        id: &ItemId,
        version: &Version,
    ) -> Result<BTreeSet<StagePosition>> {
        let mut voided = BTreeSet::new();
        if !call.has_voids {
            return Ok(voided);
        }
        let pipeline = self.queue.pipeline.clone();
        let mut limits = Vec::new();
        for key in keys(version) {
            for (name, mark) in read::<Marks>(self.records, &key)?.unwrap_or_default() {
                // A call that voids results reruns its own items anyway.
                let is_rerun = mark.item == *id || version.voids.contains(&name);
                if let Some(stage) = pipeline.position(&name).filter(|_| !is_rerun) {
                    limits.push((pipeline.stages_from(stage), mark.at));
                }
            }
        }
        if limits.is_empty() {
            return Ok(voided);
        }

        let mut items = self.family(id)?;
        if let Some(run) = items.first().map(|item| item.run.clone()) {
            items.extend(self.brief_results_of_run(&run)?);
        }
        for item in items
            .iter()
            .filter(|it| it.state == State::Done && !it.worker.is_empty())
        {
            if let Some(stage) = self.stage_of(item)
                && limits
                    .iter()
                    .any(|(stages, at)| item.started_at < *at && stages.contains(&stage))
            {
                voided.extend(pipeline.stages_from(stage));
            }
        }
        Ok(voided)
    }

    pub(super) fn forget_old_voids(&mut self, before: WallMs) -> Result<()> {
        self.remove_each(key::VOIDED, |_, value| {
            Ok(serde_json::from_slice::<Marks>(value)?
                .values()
                .all(|mark| mark.at < before))
        })
    }
}

/// The series covers inputs that were absent during the call, and the input covers calls with other arguments.
fn keys(version: &Version) -> Vec<Vec<u8>> {
    if version.input.is_empty() {
        return Vec::new();
    }
    let mut keys = vec![key::voided_input(&version.input)];
    if !version.series.is_empty() {
        keys.push(key::voided_series(&version.series));
    }
    keys
}
