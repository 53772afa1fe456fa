//! Remembers a successful call of `make`, so that the same call need not submit every input again.

use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use queue::pipeline::{DepDigests, Pipeline};
use queue::{StageStatus, SubmissionName};
use serde::{Deserialize, Serialize};

use crate::cli::inputs::Input;
use crate::cli::wait::Tally;
use crate::inputs::named_files::{NamedFiles, Rules};
use crate::side_files;

/// The file that describes the last call. It has content only while no later call has changed the queue.
pub(super) struct LastCall {
    path: PathBuf,
    /// Hash of the pipeline and the inputs of this call. If another build computes it differently, that costs only time.
    key: u64,
}

#[derive(Deserialize, Serialize)]
pub(super) struct Success {
    key: u64,
    /// The submissions that have the results.
    pub(super) runs: Vec<SubmissionName>,
    /// The status of the queue, which shows whether it has lost items since.
    pub(super) stages: Vec<StageStatus>,
    /// The warnings about missing results.
    pub(super) gaps: Vec<String>,
    done: u64,
    unrouted: u64,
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
        for input in files {
            for stamp in named_files.stamps(&input.meta) {
                stamp.hash(&mut hasher);
            }
            input.id.hash(&mut hasher);
            input.identity.hash(&mut hasher);
        }
        Self {
            path: state.join(side_files::LAST_CALL),
            key: hasher.finish(),
        }
    }

    /// The result of the last call, if it had the same pipeline and inputs.
    pub(super) fn success_if_same(&self) -> Option<Success> {
        let success: Success = serde_json::from_slice(&fs::read(&self.path).ok()?).ok()?;
        (success.key == self.key).then_some(success)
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
