//! Remembers what the earlier versions of the stages stood for.
//!
//! A version covers both a command and the stages that take its outputs. If only those stages differ, the outputs are
//! still right.

use std::collections::BTreeMap;

use anyhow::Result;
use serde::{Deserialize, Serialize};

use crate::id::StageName;
use crate::machine::store::{key, read, write};
use crate::pipeline::shape::Shape;
use crate::pipeline::{DepDigests, Pipeline};
use crate::records::Records;

#[derive(Default, Deserialize, Serialize)]
pub(crate) struct History {
    /// For each version of a stage: the hash of its command.
    commands: BTreeMap<String, u64>,
    /// For each value of `output_routes` that a stage has had: the stages that got its outputs.
    #[serde(rename = "takers")]
    successors: BTreeMap<String, Vec<Successor>>,
    /// The content of the `deps`, as it was last read.
    deps: DepDigests,
    #[serde(skip)]
    has_changed: bool,
}

/// A stage that needs the outputs of another one.
#[derive(Deserialize, Serialize)]
pub(crate) struct Successor {
    pub(crate) stage: StageName,
    pub(crate) port: Option<String>,
    /// Whether the stage stores all outputs of this port, and none of another port.
    pub(crate) mirrors_port: bool,
}

impl History {
    /// Reads the history, and adds `pipeline`. `previous` is the shape that was last in use.
    pub(crate) fn read(
        records: &dyn Records,
        pipeline: &Pipeline,
        previous: Option<&Shape>,
    ) -> Result<Self> {
        let mut history: Self = read(records, key::HISTORY)?.unwrap_or_default();
        if history.commands.is_empty()
            && let Some(shape) = previous
        {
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

    pub(crate) fn deps(&self) -> &DepDigests {
        &self.deps
    }

    pub(crate) fn set_deps(&mut self, pipeline: &Pipeline, deps: DepDigests) {
        if self.deps != deps {
            self.deps = deps;
            self.has_changed = true;
            self.add(pipeline);
        }
    }

    /// The current version of each stage.
    pub(crate) fn versions(&self, pipeline: &Pipeline) -> Vec<String> {
        pipeline.stage_versions_with(&self.deps)
    }

    fn add(&mut self, pipeline: &Pipeline) {
        let entries = self.commands.len() + self.successors.len();
        let versions = self.versions(pipeline);
        self.commands.extend(
            versions
                .into_iter()
                .zip(pipeline.command_versions(&self.deps)),
        );
        for (name, shape) in pipeline.shape() {
            self.successors
                .entry(shape.output_routes)
                .or_insert_with(|| successors_of(pipeline, &name));
        }
        self.has_changed |= self.commands.len() + self.successors.len() > entries;
    }

    pub(crate) fn save(&mut self, records: &mut dyn Records) -> Result<()> {
        if std::mem::take(&mut self.has_changed) {
            write(records, key::HISTORY, self)?;
        }
        Ok(())
    }

    /// Whether two versions of a stage are known to have the same command.
    pub(crate) fn have_same_command(&self, one: &str, other: &str) -> bool {
        self.commands
            .get(one)
            .is_some_and(|command| self.commands.get(other) == Some(command))
    }

    pub(crate) fn successors(&self, output_routes: &str) -> Option<&[Successor]> {
        self.successors.get(output_routes).map(Vec::as_slice)
    }
}

fn successors_of(pipeline: &Pipeline, name: &StageName) -> Vec<Successor> {
    let mut successors = Vec::new();
    for stage in &pipeline.stages {
        let needs: Vec<_> = stage
            .needs
            .iter()
            .filter(|need| need.stage == *name)
            .collect();
        successors.extend(needs.iter().map(|need| Successor {
            stage: stage.name.clone(),
            port: need.port.clone(),
            mirrors_port: stage.stores_inputs() && needs.len() == 1,
        }));
    }
    successors
}
