//! The position of a stage in its pipeline.

use std::ops::Index;

use serde::{Deserialize, Serialize};

use super::{Pipeline, Stage};
use crate::id::StageName;

/// Identifies a stage within one version of a pipeline. Files flow from lower positions to higher ones.
#[derive(Clone, Copy, Debug, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
pub struct StagePosition(usize);

// === impl StagePosition ===

impl StagePosition {
    /// The first `count` positions.
    pub(crate) fn up_to(count: usize) -> impl DoubleEndedIterator<Item = Self> {
        (0..count).map(Self)
    }

    /// The index in a list that has an entry for each stage.
    pub(crate) fn index(self) -> usize {
        self.0
    }
}

// === impl Pipeline ===

impl Pipeline {
    /// Position of the stage with this name.
    #[must_use]
    pub fn position(&self, name: &StageName) -> Option<StagePosition> {
        self.positions().find(|&at| self[at].name == *name)
    }

    /// The stage at a position. `None` for a stage that was removed.
    pub(crate) fn get(&self, at: StagePosition) -> Option<&Stage> {
        self.stages.get(at.0)
    }

    pub(crate) fn positions(&self) -> impl DoubleEndedIterator<Item = StagePosition> + use<> {
        StagePosition::up_to(self.stages.len())
    }

    /// All stages with their positions.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (StagePosition, &Stage)> {
        self.positions().map(|at| (at, &self[at]))
    }

    /// The stages after a position.
    pub(crate) fn after(&self, at: StagePosition) -> impl Iterator<Item = (StagePosition, &Stage)> {
        self.iter().skip(at.0 + 1)
    }
}

impl Index<StagePosition> for Pipeline {
    type Output = Stage;

    fn index(&self, at: StagePosition) -> &Stage {
        &self.stages[at.0]
    }
}
