//! Remembers what the earlier versions of the stages stood for.
//!
//! A version covers both a command and the stages that take its outputs. If only those stages differ, the outputs are
//! still right.

use std::collections::BTreeMap;

use anyhow::Result;
use serde::{Deserialize, Serialize};

use super::{Changed, Reply, Transaction, key, read, write};
use crate::id::StageName;
use crate::pipeline::shape::Shape;
use crate::pipeline::{DepDigests, Pipeline};
use crate::records::Records;

/// The version of a command that ran while its `deps` changed. No stage ever has it.
const MIXED_VERSION: &str = "mixed";

#[derive(Default, Deserialize, Serialize)]
pub(super) struct History {
    /// For each version of a stage: the hash of its command.
    commands: BTreeMap<String, u64>,
    /// For each `outflow` of a stage: who takes its outputs.
    takers: BTreeMap<String, Vec<Taker>>,
    /// The content of the `deps`, as it was last read.
    deps: DepDigests,
    #[serde(skip)]
    has_changed: bool,
}

/// A stage that needs the outputs of another one.
#[derive(Deserialize, Serialize)]
pub(super) struct Taker {
    pub(super) stage: StageName,
    pub(super) port: Option<String>,
    /// Whether the stage stores all outputs of this port, and none of another port.
    pub(super) mirrors_port: bool,
}

impl History {
    /// Reads the history, and adds `pipeline`. `previous` is the shape that was last in use.
    pub(super) fn read(
        records: &dyn Records,
        pipeline: &Pipeline,
        previous: Option<&Shape>,
    ) -> Result<Self> {
        let mut history: Self = read(records, key::HISTORY)?.unwrap_or_default();
        if let Some(shape) = previous.filter(|_| history.commands.is_empty()) {
            // A release without a history has served the queue. If stages were only added since, this was its pipeline.
            // Otherwise no item has these versions.
            let mut earlier = pipeline.clone();
            earlier
                .stages
                .retain(|stage| shape.contains_key(&stage.name));
            history.add(&earlier);
        }
        history.add(pipeline);
        Ok(history)
    }

    fn set_deps(&mut self, pipeline: &Pipeline, deps: DepDigests) {
        if self.deps != deps {
            self.deps = deps;
            self.has_changed = true;
            self.add(pipeline);
        }
    }

    /// The current version of each stage.
    pub(super) fn versions(&self, pipeline: &Pipeline) -> Vec<String> {
        pipeline.stage_versions_with(&self.deps)
    }

    fn add(&mut self, pipeline: &Pipeline) {
        let entries = self.commands.len() + self.takers.len();
        let versions = self.versions(pipeline);
        self.commands.extend(
            versions
                .into_iter()
                .zip(pipeline.command_versions(&self.deps)),
        );
        for (name, shape) in pipeline.shape() {
            self.takers
                .entry(shape.outflow)
                .or_insert_with(|| takers_of(pipeline, &name));
        }
        self.has_changed |= self.commands.len() + self.takers.len() > entries;
    }

    pub(super) fn save(&mut self, records: &mut dyn Records) -> Result<()> {
        if std::mem::take(&mut self.has_changed) {
            write(records, key::HISTORY, self)?;
        }
        Ok(())
    }

    /// Whether two versions of a stage are known to have the same command.
    pub(super) fn have_same_command(&self, one: &str, other: &str) -> bool {
        self.commands
            .get(one)
            .is_some_and(|command| self.commands.get(other) == Some(command))
    }

    pub(super) fn takers(&self, outflow: &str) -> Option<&[Taker]> {
        self.takers.get(outflow).map(Vec::as_slice)
    }
}

impl Transaction<'_> {
    pub(super) fn set_deps(&mut self, digests: DepDigests) -> Result<Reply> {
        let queue = &mut *self.queue;
        // A running command may have read either content, so its result is outdated even if the edit is undone.
        let has_changed = |stage| queue.history.deps.get(stage) != digests.get(stage);
        let running = queue.leases.iter().map(|lease| &lease.item);
        let affected: Vec<_> = running
            .filter(|item| has_changed(&item.stage))
            .cloned()
            .collect();

        queue.history.set_deps(&queue.pipeline, digests);
        queue
            .stages
            .set_versions(queue.history.versions(&queue.pipeline));
        for mut item in affected {
            MIXED_VERSION.clone_into(&mut item.made_by);
            self.update(&item)?;
        }
        Ok(Reply::Changed(Changed::default()))
    }
}

fn takers_of(pipeline: &Pipeline, name: &StageName) -> Vec<Taker> {
    let mut takers = Vec::new();
    for stage in &pipeline.stages {
        let needs: Vec<_> = stage
            .needs
            .iter()
            .filter(|need| need.stage == *name)
            .collect();
        takers.extend(needs.iter().map(|need| Taker {
            stage: stage.name.clone(),
            port: need.port.clone(),
            mirrors_port: stage.stores_inputs() && needs.len() == 1,
        }));
    }
    takers
}
