//! Decides how a call of `submit` relates to earlier calls.

use anyhow::Result;
use queue::name::hash;
use queue::pipeline::Stage;
use queue::{KnownItem, Run, Version, ask};

use super::QueueCommand;
use super::inputs::Input;
use crate::protocol::reply::unless_refused;

/// A submission that has some of the files of this call.
pub(super) struct KnownRun {
    /// Empty for files that the queue only remembers.
    pub(super) name: String,
    pub(super) run: Run,
    /// The files of this call that the submission has.
    pub(super) files: Vec<KnownItem>,
}

/// The rules for a pipeline in which the results of one call depend on other calls.
#[derive(Clone, Copy)]
pub(super) struct Versioning {
    /// Whether a stage overwrites published files.
    pub(super) replaces: bool,
    /// Whether known inputs move to this submission, because it has a `reduce` stage.
    pub(super) joins: bool,
    /// Whether results from before a change of the pipeline are computed again.
    pub(super) renews: bool,
}

impl KnownRun {
    /// Whether this call names every input of the submission.
    pub(super) fn is_part_of_call(&self) -> bool {
        self.files.len() as u64 == self.run.submitted && !self.run.superseded
    }

    /// Whether most files of the submission are among those of the call, so that it is the same
    /// submission. Some may have changed or gone since then.
    pub(super) fn is_covered(&self) -> bool {
        self.files.len() as u64 * 2 > self.run.submitted
    }
}

impl QueueCommand<'_> {
    /// `None` if calls are independent of each other, or the queue is too old to track versions.
    pub(super) async fn versioning(&self) -> Result<Option<Versioning>> {
        let known = unless_refused(self.ask_with_retries(&ask::Known(Vec::new())).await)?;
        if !known.is_some_and(|known| known.tracks_versions) {
            return Ok(None);
        }

        let pipeline = self.ask_with_retries(&ask::Pipeline).await?;
        let replaces = pipeline.stages.iter().any(Stage::replaces);
        // Each submission of `--watch` has only the files that were found together.
        let is_watching = self.matches.get_flag("watch");
        let joins = pipeline.stages.iter().any(Stage::collects_runs) && !is_watching;
        Ok((replaces || joins).then(|| Versioning {
            replaces,
            joins,
            renews: replaces && self.matches.get_flag("wait"),
        }))
    }
}

impl Versioning {
    pub(super) fn version_of(self, input: &Input) -> Version {
        Version {
            source: format!("{:016x}", hash(&input.source)),
            // Only the command knows its output paths, so the queue orders the versions when they are published.
            slot: String::new(),
            joins: self.joins,
            renews: self.renews,
        }
    }

    /// Whether an earlier submission has exactly these files, and its `reduce` results still count.
    pub(super) fn is_repetition(self, known: &[KnownRun], files: usize) -> bool {
        let [only] = known else { return false };
        let has_same_files = only.files.len() == files && only.is_part_of_call();
        has_same_files
            && !only.run.open
            && only.run.cancelled == 0
            && !only.files.iter().any(|it| self.is_stale(it))
    }

    /// Whether the queue computes results of this file again.
    pub(super) fn is_stale(self, file: &KnownItem) -> bool {
        file.replaced + file.cancelled > 0 || (self.renews && file.outdated > 0)
    }
}
