//! The user's request, the queue's pipeline, and the rules that follow from both.

use super::facts::{KnownInput, KnownSubmission};
use crate::id::{Series, StageName, SubmissionName};
use crate::machine::Staleness;
use crate::pipeline::{Pipeline, Stage};

/// The parts of a call that do not change while it runs.
#[derive(Clone, Debug)]
pub struct Call {
    /// The user's request.
    pub request: CallRequest,
    /// The queue when the call began.
    pub queue: QueueSetup,
}

/// The flags of a call, and all that differs between the front ends.
#[derive(Clone, Debug, Default)]
pub struct CallRequest {
    /// The number of inputs.
    pub inputs: usize,
    /// Whether inputs are missing, because they could not be read.
    pub is_incomplete: bool,
    /// Whether these inputs are only some of the user's, such as the files that one scan of a watcher has found.
    pub is_partial: bool,
    /// Whether the call waits for its items. It then answers for their results, and so retries and renews them.
    pub waits: bool,
    /// Whether the queue has no other user, so that the call cancels what earlier calls have left.
    pub owns_queue: bool,
    /// Whether the queue is to remember the inputs after their items have expired.
    pub remembers: bool,
    /// The properties that the ids of the inputs cover.
    pub ids: Ids,
    /// The name that the user has chosen for the submission.
    pub chosen_name: Option<SubmissionName>,
    /// A name that no other submission has.
    pub unique_name: SubmissionName,
    /// Identifies the calls that repeat each other.
    pub series: Series,
    /// Which current results are computed again.
    pub repeat: Repeat,
    /// Whether obsolete outputs are deleted.
    pub prunes: bool,
}

/// The properties that distinguish the versions of an input.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum Ids {
    /// Size and time. A fingerprint tells files apart that agree in both.
    #[default]
    Status,
    /// The content, which needs no fingerprint.
    Content,
    /// Size, time and the command. No result is ever outdated, so the front end need not ask before it submits.
    StatusAndCommand,
}

/// Which current results a call computes again.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub enum Repeat {
    /// None.
    #[default]
    Nothing,
    /// `--again`.
    Again,
    /// `--from`: those of this stage and the later ones.
    From(StageName),
}

/// The pipeline that a queue runs, and the state of its configuration.
#[derive(Clone, Debug, Default)]
pub struct QueueSetup {
    /// The pipeline in use.
    pub pipeline: Pipeline,
    /// Whether the configuration file has another pipeline, which the queue has rejected or not loaded.
    pub has_unused_edit: bool,
    /// Whether the queue accepts `absent_columns`.
    pub tracks_columns: bool,
}

/// Why a call submits nothing.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    /// No stage records which files it has written.
    #[error("nothing was submitted: --prune needs a stage with `publish` and `replace: true`")]
    NothingToPrune,
    /// `--from` names no stage.
    #[error("invalid --from {:?}: there is no such stage; choose from {}", name.as_str(), stages.join(", "))]
    UnknownStage {
        /// The value of the flag.
        name: StageName,
        /// The stages of the pipeline.
        stages: Vec<String>,
    },
    /// The call names a new submission, although it continues an interrupted one.
    #[error(
        "nothing was submitted: {inputs} of these files belong to submission {interrupted}, which was interrupted and \
         is not complete; continue it with `--run {interrupted}`"
    )]
    OtherSubmission {
        /// The submission that is still open.
        interrupted: SubmissionName,
        /// How many inputs of the call it has.
        inputs: usize,
    },
    /// Each call of a watcher would replace the result of a `reduce`.
    #[error(
        "with --watch, the `reduce` stage {0} gets only the files that appear together, so each new file would replace \
         a complete report with a report of that file; run `submit --wait` regularly instead, or give each report a \
         name of its own and remove `replace: true`"
    )]
    PartialReduce(StageName),
}

// === impl Call ===

impl Call {
    /// Whether a later version of an input overwrites the outputs of an earlier one.
    pub(super) fn replaces(&self) -> bool {
        self.request.owns_queue || self.has_stage(Stage::replaces)
    }

    /// Whether known inputs move to the submission of this call, so that its `reduce` gets them.
    pub(super) fn joins(&self) -> bool {
        !self.request.is_partial && self.has_stage(Stage::is_reduce)
    }

    /// Whether the results of this call depend on other calls, so that its items need versions.
    pub(super) fn has_versions(&self) -> bool {
        self.request.waits || self.replaces() || self.joins()
    }

    fn has_stage(&self, is_meant: fn(&Stage) -> bool) -> bool {
        self.queue.pipeline.stages.iter().any(is_meant)
    }

    /// Whether results from before a change of the pipeline are computed again.
    pub(super) fn renews(&self, known: &[KnownSubmission]) -> bool {
        self.request.waits
            && self.request.ids != Ids::StatusAndCommand
            && !self.keeps_outdated(known)
    }

    /// Whether renewing the outdated results would make a stage with `replace: false` publish a second time.
    pub(super) fn keeps_outdated(&self, known: &[KnownSubmission]) -> bool {
        let pipeline = &self.queue.pipeline;
        let would_publish_again = |known: &KnownSubmission| {
            if known.has_expired() {
                return known.inputs.iter().any(|it| it.is_outdated);
            }
            let changed = known
                .changed_stages
                .iter()
                .filter_map(|it| pipeline.position(it));
            let mut affected = changed
                .flat_map(|at| pipeline.stages_from(at))
                .map(|at| &pipeline[at]);
            affected.any(|it| {
                it.is_write_once() && known.stale_stages.get(&it.name) != Some(&Staleness::NewStage)
            })
        };
        self.request.repeat == Repeat::Nothing
            && self.has_stage(Stage::is_write_once)
            && known.iter().any(would_publish_again)
    }

    /// Whether a watcher has found a version that another one has replaced in the queue.
    pub(super) fn has_returned(&self, input: &KnownInput) -> bool {
        self.request.is_partial && self.replaces() && input.is_superseded
    }

    /// Whether the front end must look for deleted outputs of expired inputs.
    #[must_use]
    pub fn checks_expired_outputs(&self) -> bool {
        self.request.waits && !self.needs_all_results()
    }

    fn needs_all_results(&self) -> bool {
        self.request.repeat != Repeat::Nothing || self.joins()
    }

    /// Whether an input whose items have expired is processed anew. The queue has nothing left to reuse.
    pub(super) fn starts_over(&self, input: &KnownInput, renews: bool) -> bool {
        if self.request.is_partial {
            return self.has_returned(input);
        }
        let is_replaced =
            self.replaces() && (input.is_superseded || (self.request.waits && input.is_unproven));
        self.needs_all_results()
            || is_replaced
            || input.has_changed
            || (self.has_versions() && input.is_lost)
            || (self.request.waits && (input.has_failed || input.lacks_output))
            || (renews && input.is_outdated)
    }

    pub(super) fn skipped<'a>(&self, known: &'a [KnownSubmission]) -> Vec<&'a KnownInput> {
        if self.request.repeat != Repeat::Nothing {
            return Vec::new();
        }
        let renews = self.renews(known);
        let mut skipped = Vec::new();
        for submission in known {
            let runs_again = |input: &KnownInput| match submission.has_expired() {
                true => self.starts_over(input, renews),
                false => {
                    (self.has_versions() && input.is_lost)
                        || ((renews || self.joins()) && input.is_outdated)
                }
            };
            skipped.extend(
                submission
                    .inputs
                    .iter()
                    .filter(|it| !it.has_changed && !runs_again(it)),
            );
        }
        skipped
    }

    /// The stage that `--from` names.
    pub(super) fn first_repeated_stage(&self) -> Option<&StageName> {
        match &self.request.repeat {
            Repeat::From(stage) => Some(stage),
            Repeat::Nothing | Repeat::Again => None,
        }
    }

    /// Compares the request with the pipeline.
    ///
    /// # Errors
    /// The pipeline cannot do what the call asks for.
    pub fn ensure_supported(&self) -> Result<(), CallError> {
        if self.request.prunes && !self.replaces() {
            return Err(CallError::NothingToPrune);
        }

        let pipeline = &self.queue.pipeline;
        for (at, stage) in pipeline
            .iter()
            .filter(|(_, it)| it.is_reduce() && self.request.is_partial)
        {
            if pipeline
                .stages_from(at)
                .into_iter()
                .any(|later| pipeline[later].replaces())
            {
                return Err(CallError::PartialReduce(stage.name.clone()));
            }
        }
        match self.first_repeated_stage() {
            Some(name) if pipeline.position(name).is_none() => Err(CallError::UnknownStage {
                name: name.clone(),
                stages: pipeline
                    .stages
                    .iter()
                    .map(|it| it.name.to_string())
                    .collect(),
            }),
            _ => Ok(()),
        }
    }
}
