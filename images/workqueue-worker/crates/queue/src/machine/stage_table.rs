//! Holds each stage's stored number, version and gathers, which the queue derives from the pipeline when it opens.

use anyhow::Result;

use super::key::StageNumber;
use crate::id::StageName;
use crate::pipeline::{Pipeline, StagePosition};

/// Has the stages of the pipeline at their positions, and after them the removed stages that still have items.
pub(super) struct StageTable(Vec<Row>);

struct Row {
    number: StageNumber,
    gathers: Vec<StagePosition>,
    version: String,
}

impl StageTable {
    pub(super) fn new(
        pipeline: &Pipeline,
        versions: Vec<String>,
        mut number_of: impl FnMut(&StageName) -> Result<StageNumber>,
    ) -> Result<Self> {
        let derived = std::iter::zip(pipeline.gathers_after(), versions);
        let mut rows = Vec::new();
        for (stage, (gathers, version)) in pipeline.stages.iter().zip(derived) {
            rows.push(Row {
                number: number_of(&stage.name)?,
                gathers,
                version,
            });
        }
        Ok(Self(rows))
    }

    /// Gives the next position to a stage that was removed from the pipeline.
    pub(super) fn add_removed(&mut self, number: StageNumber, gathers: Vec<StagePosition>) {
        self.0.push(Row {
            number,
            gathers,
            version: String::new(),
        });
    }

    pub(super) fn set_versions(&mut self, versions: Vec<String>) {
        for (row, version) in self.0.iter_mut().zip(versions) {
            row.version = version;
        }
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn positions(&self) -> impl Iterator<Item = StagePosition> + use<> {
        StagePosition::up_to(self.len())
    }

    pub(super) fn contains(&self, number: StageNumber) -> bool {
        self.0.iter().any(|row| row.number == number)
    }

    /// The number of a stage in the records.
    pub(super) fn number(&self, stage: StagePosition) -> StageNumber {
        self.0[stage.index()].number
    }

    /// The `join` and `reduce` stages after a stage.
    pub(super) fn gathers(&self, stage: StagePosition) -> &[StagePosition] {
        &self.0[stage.index()].gathers
    }

    /// The version with which the results of a stage are marked.
    pub(super) fn version(&self, stage: StagePosition) -> &str {
        &self.0[stage.index()].version
    }
}
