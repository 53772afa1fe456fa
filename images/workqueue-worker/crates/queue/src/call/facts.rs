//! The facts that a front end gathers.

use std::collections::{BTreeMap, BTreeSet};

use crate::id::{ItemId, StageName, SubmissionName};
use crate::item::SubmissionStatus;
use crate::machine::{KnownItem, Overwrite, Staleness};

/// The state of the awaited items at the end of the wait.
#[derive(Debug, Default)]
pub struct Ending {
    /// Items that were dead-lettered.
    pub dead: u64,
    /// Items that are not finished, because the call was stopped.
    pub left: u64,
    /// Whether results are missing for a reason that the front end has named, such as cancelled work.
    pub lacks_results: bool,
    /// The awaited submissions that still exist.
    pub awaited: Vec<(SubmissionName, SubmissionStatus)>,
    /// The submissions that have the inputs.
    pub known: Vec<KnownSubmission>,
}

/// A submission that has some of the inputs of a call.
#[derive(Debug, Default)]
pub struct KnownSubmission {
    /// Empty for the inputs that have expired, and that the queue only remembers.
    pub name: SubmissionName,
    /// The progress of the whole submission.
    pub status: SubmissionStatus,
    /// The inputs of the present call that this submission contains.
    pub inputs: Vec<KnownInput>,
    /// The workers' reports about the outputs of these inputs.
    pub warnings: BTreeSet<String>,
    /// The items whose commands have written nothing.
    pub without_outputs: BTreeSet<ItemId>,
    /// The first outputs that other items have overwritten.
    pub overwrites: Vec<Overwrite>,
    /// For each stage with results that do not count: one of the reasons.
    pub stale_stages: BTreeMap<StageName, Staleness>,
    /// The stages that were changed after they had made a result.
    pub changed_stages: BTreeSet<StageName>,
    /// For expired inputs: the file systems of the workers that have published their outputs.
    pub file_systems: BTreeSet<String>,
}

/// The state of an input's results. A call keeps it for each input, so it is small.
#[derive(Debug)]
pub struct KnownInput {
    /// Position among the inputs of the call.
    pub index: usize,
    /// Whether all its items have ended.
    pub has_ended: bool,
    /// Whether one of them was dead-lettered.
    pub has_failed: bool,
    /// Whether a result is from before a change of the pipeline.
    pub is_outdated: bool,
    /// Whether a result was cancelled or overwritten.
    pub is_lost: bool,
    /// Whether another version of the input was submitted later.
    pub is_superseded: bool,
    /// Whether this call has uploaded the input again, because its blob was missing.
    pub is_restored: bool,
    /// Whether the queue will remember the input after its items have expired.
    pub is_remembered: bool,
    /// For an expired input: whether the queue knows nothing about its results, because an older binary has served it.
    pub is_unproven: bool,
    /// For an expired input: whether the front end has found that one of its outputs was deleted.
    pub lacks_output: bool,
    /// Whether the front end has found that a file which the input names has changed.
    pub has_changed: bool,
    /// Whether the queue's fingerprint of the input is out of date.
    pub has_new_fingerprint: bool,
    /// Why the first result does not count.
    pub staleness: Option<Staleness>,
    /// The key of the blob with the content.
    pub blob: Option<Box<str>>,
}

// === impl KnownSubmission ===

impl KnownSubmission {
    /// A call names no more overwritten outputs than this.
    const OVERWRITES_MAX: usize = 20;

    /// Adds the queue's reply for the input at this position.
    pub fn add(&mut self, index: usize, item: KnownItem) {
        self.inputs.push(KnownInput {
            index,
            has_ended: item.left == 0,
            has_failed: item.dead > 0,
            is_outdated: item.outdated > 0,
            is_lost: item.replaced + item.cancelled > 0,
            is_superseded: item.superseded,
            is_restored: false,
            is_remembered: item.remember,
            is_unproven: item.file_system.is_none(),
            lacks_output: false,
            has_changed: false,
            has_new_fingerprint: false,
            staleness: item.stale.first().map(|stale| stale.reason),
            blob: item.blob.map(Box::from),
        });
        self.warnings.extend(item.warnings);
        self.without_outputs.extend(item.without_outputs);
        if self.overwrites.len() < Self::OVERWRITES_MAX {
            self.overwrites.extend(item.overwrite);
        }
        self.file_systems.extend(item.file_system);
        let changed = item
            .stale
            .iter()
            .filter(|it| it.reason == Staleness::StageChanged);
        self.changed_stages
            .extend(changed.map(|it| it.stage.clone()));
        self.stale_stages
            .extend(item.stale.into_iter().map(|it| (it.stage, it.reason)));
    }

    /// Whether the queue has removed the items, and only remembers the inputs.
    #[must_use]
    pub fn has_expired(&self) -> bool {
        self.name.is_empty()
    }

    /// Whether the call names every input of the submission.
    pub(super) fn is_part_of_call(&self) -> bool {
        self.inputs.len() as u64 == self.status.submitted && !self.status.superseded
    }

    /// Whether the call names most inputs of the submission. The others may have changed or gone since.
    pub(super) fn is_mostly_part_of_call(&self) -> bool {
        self.inputs.len() as u64 * 2 > self.status.submitted
    }
}
