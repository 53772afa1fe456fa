//! The user's request, the queue's pipeline, and the rules that follow from both.

use super::facts::{KnownInput, KnownSubmission};
use crate::id::{Series, StageName, SubmissionName};
use crate::pipeline::{Pipeline, Stage};

/// The parts of a call that do not change while it runs.
#[derive(Clone, Debug)]
pub struct Call {
    /// The user's request.
    pub request: CallRequest,
    /// The queue when the call began.
    pub queue: QueueSetup,
}

/// The flags of a call.
#[derive(Clone, Debug)]
pub struct CallRequest {
    /// The command that makes the call.
    pub front_end: FrontEnd,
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

/// The commands that turn files into items.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum FrontEnd {
    /// `submit`.
    Submit,
    /// `submit --wait`.
    SubmitAndWait,
    /// `submit --watch`, which makes a call for the files that one scan has found.
    Watch,
    /// `make`, which is the only user of its queue.
    Make,
    /// `run --each`, which is the only user of a queue with one stage.
    Each,
}

/// Which current results a call computes again.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Repeat {
    /// None.
    Nothing,
    /// `--again`.
    Again,
    /// `--from`: those of this stage and the later ones.
    From(StageName),
}

/// The pipeline that a queue runs, and the state of its configuration.
#[derive(Clone, Debug)]
pub struct QueueSetup {
    /// The pipeline in use.
    pub pipeline: Pipeline,
    /// Whether the queue has rejected the last edit of its configuration file.
    pub has_rejected_edit: bool,
}

/// Why a call submits nothing.
#[derive(Debug, thiserror::Error)]
pub enum Refusal {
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
    /// A `reduce` would get two versions of one input.
    #[error(
        "nothing was submitted: submission {interrupted} was interrupted, and {input} has changed since then, so a \
         `reduce` stage would get both versions; to continue anyway, add `--run {interrupted}`"
    )]
    ChangedInput {
        /// The submission that is still open.
        interrupted: SubmissionName,
        /// The name of the input.
        input: String,
    },
}

// === impl Call ===

impl Call {
    /// Whether the call waits for its items.
    pub(super) fn waits(&self) -> bool {
        !matches!(self.request.front_end, FrontEnd::Submit | FrontEnd::Watch)
    }

    /// Whether a later version of an input overwrites the outputs of an earlier one.
    pub(super) fn replaces(&self) -> bool {
        self.request.front_end == FrontEnd::Make || self.has_stage(Stage::replaces)
    }

    /// Whether known inputs move to the submission of this call, so that its `reduce` gets them. The submissions of a
    /// watcher have only the files that were found together.
    pub(super) fn joins(&self) -> bool {
        self.request.front_end != FrontEnd::Watch && self.has_stage(Stage::is_reduce)
    }

    /// Whether results from before a change of the pipeline are computed again.
    pub(super) fn renews(&self) -> bool {
        self.replaces() && self.waits()
    }

    /// Whether the results of this call depend on other calls, so that its items need versions.
    pub(super) fn has_versions(&self) -> bool {
        self.replaces() || self.joins()
    }

    pub(super) fn has_stage(&self, is_meant: fn(&Stage) -> bool) -> bool {
        self.queue.pipeline.stages.iter().any(is_meant)
    }

    /// Whether the queue computes results of this input again when the call submits it.
    pub(super) fn is_stale(&self, input: &KnownInput) -> bool {
        self.has_versions() && (input.is_lost || (self.renews() && input.is_outdated))
    }

    /// Whether a watcher has found a version that another one has replaced in the queue.
    pub(super) fn has_returned(&self, input: &KnownInput) -> bool {
        self.request.front_end == FrontEnd::Watch && self.replaces() && input.is_superseded
    }

    /// Whether this call takes responsibility for all items of an earlier submission.
    pub(super) fn continues(&self, known: &KnownSubmission) -> bool {
        if self.has_versions() {
            known.is_part_of_call()
        } else {
            known.is_mostly_part_of_call()
        }
    }

    /// The submissions whose inputs count as known. A call that may need an input's results takes an expired input for
    /// a new one.
    pub(super) fn counted<'a>(
        &self,
        known: &'a [KnownSubmission],
    ) -> impl Iterator<Item = &'a KnownSubmission> + Clone + use<'a> {
        let needs_results = self.request.repeat != Repeat::Nothing || self.joins() || self.renews();
        known
            .iter()
            .filter(move |it| !needs_results || !it.has_expired())
    }

    /// The known inputs whose results the call leaves as they are, unless it restarts their items.
    pub fn skipped<'a>(&self, known: &'a [KnownSubmission]) -> Vec<&'a KnownInput> {
        if self.request.repeat != Repeat::Nothing {
            return Vec::new();
        }
        let inputs = self.counted(known).flat_map(|it| &it.inputs);
        let is_refreshed =
            |input: &KnownInput| self.is_stale(input) || (self.joins() && input.is_outdated);
        inputs.filter(|input| !is_refreshed(input)).collect()
    }

    /// The stage that `--from` names.
    pub(super) fn first_repeated_stage(&self) -> Option<&StageName> {
        match &self.request.repeat {
            Repeat::From(stage) => Some(stage),
            Repeat::Nothing | Repeat::Again => None,
        }
    }

    pub(super) fn ensure_supported(&self) -> Result<(), Refusal> {
        if self.request.prunes && !self.replaces() {
            return Err(Refusal::NothingToPrune);
        }

        let pipeline = &self.queue.pipeline;
        match self.first_repeated_stage() {
            Some(name) if pipeline.position(name).is_none() => Err(Refusal::UnknownStage {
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
