//! Holds each stage's stored number, version and gathers, which the queue derives from the pipeline when it opens.

use anyhow::Result;

use crate::id::StageName;
use crate::machine::store::key::StageNumber;
use crate::pipeline::{Pipeline, StagePosition};

/// Has the stages of the pipeline at their positions, and after them the removed stages that still have items.
pub(crate) struct StageTable(Vec<Row>);

struct Row {
    name: StageName,
    number: StageNumber,
    gathers: Vec<StagePosition>,
    version: String,
}

impl StageTable {
    pub(crate) fn new(
        pipeline: &Pipeline,
        versions: Vec<String>,
        mut number_of: impl FnMut(&StageName) -> Result<StageNumber>,
    ) -> Result<Self> {
        let derived = std::iter::zip(pipeline.gathers_after(), versions);
        let mut rows = Vec::new();
        for (stage, (gathers, version)) in pipeline.stages.iter().zip(derived) {
            rows.push(Row {
                name: stage.name.clone(),
                number: number_of(&stage.name)?,
                gathers,
                version,
            });
        }
        Ok(Self(rows))
    }

    /// Gives the next position to a stage that was removed from the pipeline.
    pub(crate) fn add_removed(
        &mut self,
        name: &StageName,
        number: StageNumber,
        gathers: Vec<StagePosition>,
    ) {
        self.0.push(Row {
            name: name.clone(),
            number,
            gathers,
            version: String::new(),
        });
    }

    pub(crate) fn set_versions(&mut self, versions: Vec<String>) {
        for (row, version) in self.0.iter_mut().zip(versions) {
            row.version = version;
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn positions(&self) -> impl Iterator<Item = StagePosition> + use<> {
        StagePosition::up_to(self.len())
    }

    pub(crate) fn contains(&self, number: StageNumber) -> bool {
        self.0.iter().any(|row| row.number == number)
    }

    pub(crate) fn name(&self, stage: StagePosition) -> &StageName {
        &self.0[stage.index()].name
    }

    /// The number of a stage in the records.
    pub(crate) fn number(&self, stage: StagePosition) -> StageNumber {
        self.0[stage.index()].number
    }

    /// The `join` and `reduce` stages after a stage.
    pub(crate) fn gathers(&self, stage: StagePosition) -> &[StagePosition] {
        &self.0[stage.index()].gathers
    }

    /// The version with which the results of a stage are marked.
    pub(crate) fn version(&self, stage: StagePosition) -> &str {
        &self.0[stage.index()].version
    }
}
