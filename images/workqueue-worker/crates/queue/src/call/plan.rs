//! Decides which inputs a call sends, to which submission, and with which members.

use super::facts::{Facts, KnownInput, KnownSubmission};
use super::request::{Call, FrontEnd, Refusal, Repeat};
use crate::id::{StageName, SubmissionName, Variant};
use crate::machine::{Again, Submitted, Version};
use crate::pipeline::Stage;

/// All that a call sends.
#[derive(Debug)]
pub struct Plan {
    /// The first one has the new inputs. It is sent even if it is empty, so that the submission exists.
    pub batches: Vec<Batch>,
    /// The number of inputs that count as known.
    pub known: u64,
    /// If `--again` recomputes only outdated results: the number of inputs that it skips.
    pub skipped_by_again: Option<u64>,
}

/// Inputs that are sent in the same way.
#[derive(Debug)]
pub struct Batch {
    /// The submission that gets them. If empty, the queue chooses a name.
    pub submission: SubmissionName,
    /// Positions among the inputs of the call.
    pub inputs: Vec<usize>,
    /// Whether the queue needs their content.
    pub payload: Payload,
    /// Whether more inputs follow.
    pub stays_open: bool,
    /// Whether the queue is to store the fingerprints of the files.
    pub has_fingerprints: bool,
    remember: bool,
    again: Option<Again>,
    again_from: Option<StageName>,
    version: Option<VersionRule>,
}

/// The content that the items of a batch carry.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Payload {
    /// The content of each input.
    Content,
    /// No content, because the queue has it.
    Known,
}

/// The values by which the queue relates the versions of one input.
pub struct InputKeys {
    /// Hash of the file, object or table. `None` if the front end cancels the other versions itself.
    pub source: Option<u64>,
    /// Hash that exactly the versions of this input share.
    pub identity: u64,
    /// The variant of a row, whose metadata has its columns too.
    pub variant: Option<Variant>,
}

/// The [`Version`] of a batch's items.
#[derive(Debug)]
struct VersionRule {
    /// The members that all items share.
    common: Version,
    has_variant: bool,
    has_identity: bool,
}

/// Restarts the inputs that have failed because their blobs were missing.
pub(super) fn repair(call: &Call, known: &KnownSubmission) -> Option<Batch> {
    let inputs = positions(known.inputs.iter().filter(|it| it.needs_repair()));
    (!inputs.is_empty()).then(|| Batch {
        stays_open: known.status.open,
        // The intermediate results were probably lost together with the input.
        again: Some(Again::All),
        again_from: call.first_repeated_stage().cloned(),
        ..Batch::new(&known.name, inputs, Payload::Known)
    })
}

/// The submission to which new inputs go: one that was interrupted, or else a new one.
pub(super) fn choose_submission(
    call: &Call,
    before: &[KnownSubmission],
) -> Result<SubmissionName, Refusal> {
    let interrupted = before
        .iter()
        .filter(|known| known.status.open && call.continues(known))
        .max_by_key(|known| known.inputs.len());
    match (&call.request.chosen_name, interrupted) {
        (Some(name), Some(other)) if other.name != *name => Err(Refusal::OtherSubmission {
            interrupted: other.name.clone(),
            inputs: other.inputs.len(),
        }),
        (Some(name), _) => Ok(name.clone()),
        (None, Some(other)) => Ok(other.name.clone()),
        (None, None) => Ok(call.request.unique_name.clone()),
    }
}

/// Whether the call continues a submission unasked, whose `reduce` would get inputs that the call does not name.
pub(super) fn may_mix_versions(
    call: &Call,
    before: &[KnownSubmission],
    submission: &SubmissionName,
) -> bool {
    let has_other_inputs = |known: &KnownSubmission| {
        known.name == *submission && known.status.submitted > known.inputs.len() as u64
    };
    call.request.chosen_name.is_none()
        && call.has_stage(Stage::is_reduce)
        && before.iter().any(has_other_inputs)
}

// === impl Plan ===

impl Plan {
    /// Sends the new inputs, and then the known ones if the queue has to check their results.
    pub(super) fn for_all_inputs(
        call: &Call,
        facts: &Facts,
        before: &[KnownSubmission],
        submission: &SubmissionName,
    ) -> Self {
        let counted = call.counted(before);
        let known = counted.clone().flat_map(|it| &it.inputs);
        let (again, skipped_by_again) = meaning_of_again(call, known.clone());

        let mut checked = Vec::new();
        if call.has_versions() || call.request.repeat != Repeat::Nothing {
            let with_items = counted.filter(|it| !it.has_expired());
            checked = positions(with_items.flat_map(|it| &it.inputs));
        }
        let joins = call.joins() && needs_own_reduce(call, facts, before);
        let batch = |inputs, payload| Batch {
            stays_open: facts.is_incomplete,
            has_fingerprints: has_fingerprints(call),
            version: VersionRule::of(call, joins, call.renews(), again),
            ..Batch::new(submission, inputs, payload)
        };

        let mut new = batch(others(facts, known.clone()), Payload::Content);
        new.stays_open |= !checked.is_empty();
        let mut batches = vec![new];
        if !checked.is_empty() {
            batches.push(Batch {
                again,
                again_from: call.first_repeated_stage().cloned(),
                ..batch(checked, Payload::Known)
            });
        }
        Self {
            batches,
            known: known.count() as u64,
            skipped_by_again,
        }
    }

    /// Sends the new inputs, and makes the queue remember all inputs beyond its retention. A version that has returned
    /// is sent as `submit --wait` would send it.
    pub(super) fn for_watcher(
        call: &Call,
        facts: &Facts,
        before: &[KnownSubmission],
        submission: &SubmissionName,
    ) -> Self {
        let inputs_if_expired = |has_expired: bool| {
            let known = before
                .iter()
                .filter(move |it| it.has_expired() == has_expired);
            known.flat_map(|it| &it.inputs)
        };
        let with_items = inputs_if_expired(false);
        let expired = inputs_if_expired(true);
        let known = with_items.clone().chain(expired.clone());
        let returned_with_items = positions(with_items.clone().filter(|it| call.has_returned(it)));
        let returned_expired = expired.filter(|it| call.has_returned(it));
        let known_count = known.clone().count() - returned_expired.clone().count();

        let batch = |inputs, payload, renews| Batch {
            stays_open: true,
            has_fingerprints: has_fingerprints(call),
            version: VersionRule::of(call, false, renews, None),
            ..Batch::new(submission, inputs, payload)
        };
        let mut batches = vec![Batch {
            remember: true,
            ..batch(others(facts, known), Payload::Content, false)
        }];
        // With `remember`, the queue would skip an id that it remembers.
        let returned = [
            batch(positions(returned_expired.clone()), Payload::Content, true),
            batch(returned_with_items, Payload::Known, true),
        ];
        batches.extend(returned.into_iter().filter(|it| !it.inputs.is_empty()));
        if let Some(last) = batches.last_mut() {
            last.stays_open = false;
        }

        // An input that was sent without `remember` would be processed again after the retention.
        let unmarked = positions(with_items.chain(returned_expired));
        if !unmarked.is_empty() {
            batches.push(Batch {
                remember: true,
                ..Batch::new(submission, unmarked, Payload::Known)
            });
        }
        Self {
            batches,
            known: known_count as u64,
            skipped_by_again: None,
        }
    }

    pub(super) fn for_each(call: &Call, facts: &Facts) -> Self {
        let mut common = Version::default();
        if call.request.repeat == Repeat::Again {
            common.invalidates = first_stages(call).collect();
        }
        let batch = Batch {
            has_fingerprints: true,
            version: Some(VersionRule {
                common,
                has_variant: false,
                has_identity: true,
            }),
            ..Batch::new(
                &SubmissionName::default(),
                (0..facts.inputs).collect(),
                Payload::Content,
            )
        };
        Self {
            batches: vec![batch],
            known: 0,
            skipped_by_again: None,
        }
    }
}

/// `submit --again` means the outdated results after a change of the pipeline, and otherwise all results. Also returns
/// how many inputs the first meaning skips.
fn meaning_of_again<'a>(
    call: &Call,
    known: impl Iterator<Item = &'a KnownInput> + Clone,
) -> (Option<Again>, Option<u64>) {
    if call.request.repeat != Repeat::Again {
        return (None, None);
    }
    // Each call of `make` renews outdated results anyway.
    if call.request.front_end == FrontEnd::Make || !known.clone().any(|it| it.is_outdated) {
        return (Some(Again::All), None);
    }
    let skipped = known.filter(|it| !it.is_outdated && !it.has_failed && !it.is_lost);
    (Some(Again::Outdated), Some(skipped.count() as u64))
}

/// Whether the call needs a `reduce` of its own, or can use that of an earlier submission with exactly its inputs.
fn needs_own_reduce(call: &Call, facts: &Facts, before: &[KnownSubmission]) -> bool {
    if facts.is_incomplete || (call.replaces() && call.request.chosen_name.is_some()) {
        return true;
    }
    let [only] = Vec::from_iter(call.counted(before))[..] else {
        return true;
    };
    let has_same_inputs = only.inputs.len() == facts.inputs && only.is_part_of_call();
    !has_same_inputs
        || only.status.open
        || only.status.cancelled + only.status.aborted > 0
        || only.inputs.iter().any(|it| call.is_stale(it))
}

/// The ids of `make` cover the content, so they need no fingerprints.
fn has_fingerprints(call: &Call) -> bool {
    call.request.front_end != FrontEnd::Make
}

fn first_stages(call: &Call) -> impl Iterator<Item = StageName> {
    let pipeline = &call.queue.pipeline;
    pipeline.entries().map(|at| pipeline[at].name.clone())
}

/// The positions of these inputs, in the order of the call.
fn positions<'a>(inputs: impl Iterator<Item = &'a KnownInput>) -> Vec<usize> {
    let mut positions: Vec<usize> = inputs.map(|it| it.index).collect();
    positions.sort_unstable();
    positions
}

/// The positions of all inputs but these.
fn others<'a>(facts: &Facts, known: impl Iterator<Item = &'a KnownInput>) -> Vec<usize> {
    let mut is_known = vec![false; facts.inputs];
    for input in known {
        is_known[input.index] = true;
    }
    (0..facts.inputs).filter(|at| !is_known[*at]).collect()
}

// === impl Batch ===

impl Batch {
    fn new(submission: &SubmissionName, inputs: Vec<usize>, payload: Payload) -> Self {
        Self {
            submission: submission.clone(),
            inputs,
            payload,
            stays_open: false,
            has_fingerprints: false,
            remember: false,
            again: None,
            again_from: None,
            version: None,
        }
    }

    /// Completes an item that has the id, the file and the metadata of an input.
    #[must_use]
    pub fn complete(&self, item: Submitted, keys: InputKeys) -> Submitted {
        Submitted {
            remember: self.remember,
            again: self.again,
            again_from: self.again_from.clone(),
            version: self.version.as_ref().map(|rule| rule.version_of(keys)),
            ..item
        }
    }
}

// === impl VersionRule ===

impl VersionRule {
    fn of(call: &Call, joins: bool, renews: bool, again: Option<Again>) -> Option<Self> {
        if !call.has_versions() {
            return None;
        }
        let request = &call.request;
        let mut rule = Self {
            common: Version {
                joins,
                renews,
                ..Version::default()
            },
            has_variant: false,
            has_identity: false,
        };
        if request.front_end != FrontEnd::Watch {
            rule.common.series = request.series.clone();
        }

        if call.replaces() {
            // A command can depend on the name that `--run` gives.
            rule.common.inherits = request.chosen_name.is_none();
            let invalidates = &mut rule.common.invalidates;
            invalidates.extend(call.first_repeated_stage().cloned());
            if again == Some(Again::All) {
                invalidates.extend(first_stages(call));
            }
            rule.has_variant = true;
            rule.has_identity = renews || !invalidates.is_empty();
        }
        Some(rule)
    }

    fn version_of(&self, keys: InputKeys) -> Version {
        // `slot` stays empty. Only the command knows its output paths, so the queue orders versions when they publish.
        let mut version = self.common.clone();
        if let Some(source) = keys.source {
            version.source = format!("{source:016x}");
        }
        if self.has_variant {
            version.variant = keys.variant;
        }
        if self.has_identity {
            version.input = format!("{:016x}", keys.identity);
        }
        version
    }
}
