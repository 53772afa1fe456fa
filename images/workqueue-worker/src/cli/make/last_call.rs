//! Remembers a successful call of `make`, so that the next one need not submit every input again.

use std::collections::HashSet;
use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use queue::pipeline::{DepDigests, Pipeline};
use queue::{ItemId, StageStatus, SubmissionName};
use serde::{Deserialize, Serialize};

use crate::cli::inputs::Input;
use crate::cli::wait::Tally;
use crate::inputs::named_files::{NamedFiles, Rules};
use crate::side_files;

/// The file that describes the last call. It has content only while no later call has changed the queue.
pub(super) struct LastCall {
    path: PathBuf,
    /// Hash of the pipeline and its `deps`. If another build computes hashes differently, that costs only time.
    key: u64,
    inputs: Vec<InputVersion>,
}

/// The id of an input, and a hash of all else that decides its results.
#[derive(Clone, Deserialize, Eq, Hash, PartialEq, Serialize)]
pub(super) struct InputVersion(ItemId, u64);

#[derive(Deserialize, Serialize)]
pub(super) struct Success {
    key: u64,
    inputs: Vec<InputVersion>,
    /// The submissions that have the results.
    pub(super) runs: Vec<SubmissionName>,
    /// The status of the queue, which shows whether it has lost items since.
    pub(super) stages: Vec<StageStatus>,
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
        let mut hasher = DefaultHasher::new();
        pipeline.version.hash(&mut hasher);
        deps.hash(&mut hasher);
        let named_files = NamedFiles::new(pipeline, Rules::default());
        let version = |input: &Input| {
            let mut hasher = DefaultHasher::new();
            for stamp in named_files.stamps(&input.meta) {
                stamp.hash(&mut hasher);
            }
            input.identity.hash(&mut hasher);
            InputVersion(input.id.clone(), hasher.finish())
        };
        Self {
            path: state.join(side_files::LAST_CALL),
            key: hasher.finish(),
            inputs: files.iter().map(version).collect(),
        }
    }

    /// The result of the last call, if it had the same pipeline.
    pub(super) fn success(&self) -> Option<Success> {
        let success: Success = serde_json::from_slice(&fs::read(&self.path).ok()?).ok()?;
        (success.key == self.key).then_some(success)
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

    /// Must be called before the queue is changed.
    pub(super) fn forget(&self) -> Result<()> {
        fs::File::create(&self.path)
            .and_then(|file| file.sync_all())
            .with_context(|| format!("writing {} failed", self.path.display()))
    }

    pub(super) fn remember(
        &self,
        runs: &[SubmissionName],
        tally: &Tally,
        stages: Vec<StageStatus>,
        gaps: Vec<String>,
    ) -> Result<()> {
        let success = Success {
            key: self.key,
            inputs: self.inputs.clone(),
            runs: runs.to_vec(),
            stages,
            gaps,
            done: tally.items.done,
            unrouted: tally.unrouted,
        };
        fs::write(&self.path, serde_json::to_vec(&success)?)
            .with_context(|| format!("writing {} failed", self.path.display()))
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
