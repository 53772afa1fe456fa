//! Decides how a call of `submit` relates to earlier calls.

use anyhow::Result;
use queue::name::hash;
use queue::pipeline::{Pipeline, Stage};
use queue::{KnownItem, Run, Version, ask};

use super::QueueCommand;
use super::inputs::Input;
use super::sources::flag_meta;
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
    /// A hash of `--meta`, if all versions with the same source, name and `--meta` have the same output path.
    slot_seed: Option<u64>,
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
        let has_slots = replaces && !is_watching && names_outputs_after_inputs(&pipeline);
        let meta = serde_json::to_string(&flag_meta(self.matches))?;
        Ok((replaces || joins).then(|| Versioning {
            replaces,
            joins,
            renews: replaces && self.matches.get_flag("wait"),
            slot_seed: has_slots.then(|| hash(&meta)),
        }))
    }
}

impl Versioning {
    pub(super) fn version_of(self, input: &Input) -> Version {
        let source = format!("{:016x}", hash(&input.source));
        let seed = self.slot_seed.filter(|_| !input.source.is_empty());
        Version {
            slot: seed.map_or_else(String::new, |seed| {
                format!("{source}{seed:016x}{}", input.name)
            }),
            source,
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

/// Whether no command seems to build an output path from the id of its item, or from metadata.
fn names_outputs_after_inputs(pipeline: &Pipeline) -> bool {
    let runs = pipeline.stages.iter().flat_map(|stage| &stage.run);
    let texts = runs.flat_map(|run| run.command.iter().chain(run.env.values()));
    !texts.flat_map(|text| text.split_whitespace()).any(|word| {
        let is_output = word.contains("{out") || word.contains("WQ_OUT");
        let is_unique = ["{id}", "WQ_ITEM_ID", "WQ_RUN"]
            .iter()
            .any(|it| word.contains(it));
        is_unique || (is_output && word.contains("{meta."))
    })
}
