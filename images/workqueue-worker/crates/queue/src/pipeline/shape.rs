//! The shape of a pipeline: how files flow through its stages, whatever their commands and limits are.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{Kind, OnDead, Pipeline, Run, Scope, Stage, StagePosition};
use crate::id::StageName;
use crate::name::hash;

/// The stages of a pipeline, by name.
pub(crate) type Shape = BTreeMap<StageName, StageShape>;

/// The place of a stage in its pipeline.
#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
pub(crate) struct StageShape {
    /// Hash of everything that decides which files the stage gets, in which groups and in which order.
    #[serde(rename = "inflow")]
    pub input_routes: u64,
    /// Hash of the routes on which its results reach the next commands.
    #[serde(rename = "outflow")]
    pub output_routes: String,
    /// What a `join` or `reduce` collects.
    pub scope: Option<Scope>,
    pub on_dead: Option<OnDead>,
    /// Names of the `join` and `reduce` stages after it.
    pub gathers: Vec<StageName>,
}

impl Pipeline {
    pub(crate) fn shape(&self) -> Shape {
        let mut without_commands = self.clone();
        for stage in &mut without_commands.stages {
            stage.run = stage.run.as_ref().map(|_| Run::default());
        }
        let output_routes = without_commands.stage_versions();
        let gathers = self.gathers_after();

        let mut shape = Shape::new();
        for (at, stage) in self.iter() {
            let (kind, scope, on_dead) = match &stage.kind {
                Kind::Gather { per, on_dead, fan } => {
                    (json!([per, fan, stage.order]), Some(*per), Some(*on_dead))
                }
                other => (json!(other), None, None),
            };
            let sources: BTreeSet<_> = (stage.needs.iter())
                .map(|need| (shape.get(&need.stage).map(|it| it.input_routes), &need.port))
                .collect();
            // The order of the first stages in the file is the order of their collected results.
            let entries: Vec<_> = self
                .entries()
                .filter(|&entry| gathers[entry.index()].contains(&at))
                .map(|entry| &self[entry].name)
                .collect();
            let input_routes = json!([stage.name, kind, stage.run.is_some(), sources, entries]);

            let later = gathers[at.index()].iter().map(|&it| self[it].name.clone());
            let stage_shape = StageShape {
                input_routes: hash(&input_routes.to_string()),
                output_routes: output_routes[at.index()].clone(),
                scope,
                on_dead,
                gathers: later.collect(),
            };
            shape.insert(stage.name.clone(), stage_shape);
        }
        shape
    }

    /// The positions of a stage and of all stages that depend on it, in their order.
    #[must_use]
    pub fn stages_from(&self, stage: StagePosition) -> Vec<StagePosition> {
        let mut found = vec![stage];
        for (at, later) in self.after(stage) {
            if found.iter().any(|&it| later.follows(&self[it])) {
                found.push(at);
            }
        }
        found
    }

    /// Names of the `join` and `reduce` stages that wait for a dead-lettered item of this stage.
    #[must_use]
    pub fn stages_waiting_for(&self, stage: &StageName) -> Vec<&StageName> {
        self.position(stage)
            .map(|at| self.stages_from(at))
            .into_iter()
            .flatten()
            .skip(1)
            .filter(|&at| self[at].waits_for_dead())
            .map(|at| &self[at].name)
            .collect()
    }
}

impl Stage {
    /// Whether this stage needs files of `other`, from any port.
    pub(crate) fn follows(&self, other: &Stage) -> bool {
        self.needs.iter().any(|need| need.stage == other.name)
    }

    pub(crate) fn waits_for_dead(&self) -> bool {
        matches!(self.kind, Kind::Gather { on_dead, .. } if on_dead == OnDead::Wait)
    }
}
