//! Compares the inputs of `make` with those of its last successful call.

use std::collections::HashSet;
use std::path::Path;

use anyhow::Result;
use queue::pipeline::{DepDigests, Pipeline};
use queue::{ItemId, StageStatus, SubmissionName};
use serde::{Deserialize, Serialize};

use crate::cli::inputs::Input;
use crate::cli::wait::Tally;
use crate::inputs::named_files::{NamedFiles, Rules};
use crate::rerun::call_record::{CallRecord, hash_of};

pub(super) struct LastCall {
    pub(super) record: CallRecord,
    /// The inputs of this call.
    inputs: Vec<InputVersion>,
}

/// The id of an input, and a hash of all else that decides its results.
#[derive(Clone, Deserialize, Eq, Hash, PartialEq, Serialize)]
pub(super) struct InputVersion(ItemId, u64);

#[derive(Deserialize, Serialize)]
pub(super) struct Success {
    inputs: Vec<InputVersion>,
    /// The submissions that have the results.
    pub(super) runs: Vec<SubmissionName>,
    /// The warnings about missing results.
    pub(super) gaps: Vec<String>,
    pub(super) done: u64,
    pub(super) unrouted: u64,
}

/// How the inputs of this call differ from those of the last one.
pub(super) struct Difference {
    /// Positions of the inputs that are new or have changed.
    pub(super) added: Vec<usize>,
    pub(super) removed: Vec<ItemId>,
}

impl LastCall {
    pub(super) fn new(
        state: &Path,
        pipeline: &Pipeline,
        deps: &DepDigests,
        files: &[Input],
    ) -> Self {
        let named_files = NamedFiles::new(pipeline, Rules::default());
        let version = |input: &Input| {
            let stamps = Vec::from_iter(named_files.stamps(&input.meta));
            InputVersion(input.id.clone(), hash_of((stamps, input.identity)))
        };
        Self {
            record: CallRecord::new(state, (&pipeline.version, deps)),
            inputs: files.iter().map(version).collect(),
        }
    }

    pub(super) fn has_inputs_of(&self, success: &Success) -> bool {
        self.inputs == success.inputs
    }

    /// Returns `None` if ids do not tell the inputs apart, as for equal files of one name in two directories.
    pub(super) fn difference_from(&self, success: &Success) -> Option<Difference> {
        let mut earlier: HashSet<&InputVersion> = success.inputs.iter().collect();
        let mut ids: HashSet<&ItemId> = success.inputs.iter().map(|it| &it.0).collect();
        if ids.len() < success.inputs.len() {
            return None;
        }
        let mut added = Vec::new();
        for (position, input) in self.inputs.iter().enumerate() {
            if earlier.remove(input) {
                continue;
            }
            if !ids.insert(&input.0) {
                return None;
            }
            added.push(position);
        }
        let removed = earlier.into_iter().map(|it| it.0.clone()).collect();
        Some(Difference { added, removed })
    }

    pub(super) fn remember(
        &self,
        runs: &[SubmissionName],
        tally: &Tally,
        stages: Vec<StageStatus>,
        gaps: Vec<String>,
    ) -> Result<()> {
        let success = Success {
            inputs: self.inputs.clone(),
            runs: runs.to_vec(),
            gaps,
            done: tally.items.done,
            unrouted: tally.unrouted,
        };
        self.record.remember(stages, success)
    }
}

impl Success {
    pub(super) fn tally(&self) -> Tally {
        let mut tally = Tally::default();
        tally.items.done = self.done;
        tally.unrouted = self.unrouted;
        tally
    }
}
