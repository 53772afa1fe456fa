//! Decides which inputs a call sends, to which submission, and with which members.

use super::facts::{KnownInput, KnownSubmission};
use super::request::{Call, CallError, Ids, Repeat};
use crate::id::{StageName, SubmissionName, Variant};
use crate::machine::{Again, Submitted, Version};

/// All that a call sends.
#[derive(Debug)]
pub struct Plan {
    /// The one with the new inputs is sent even if it is empty, so that the submission exists.
    pub batches: Vec<Batch>,
    /// The number of inputs that count as known.
    pub known: u64,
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

// === impl Plan ===

impl Plan {
    /// Sends the new inputs, then the expired ones that start over, and then the known ones whose results the queue has
    /// to check. The inputs that the plan repairs are marked as unfinished in `before`.
    pub(super) fn new(call: &Call, before: &mut [KnownSubmission]) -> Result<Self, CallError> {
        let request = &call.request;
        let submission = choose_submission(call, before)?;
        let mut batches: Vec<Batch> = before
            .iter_mut()
            .filter_map(|it| repair(call, it))
            .collect();

        let inputs_if_expired = |has_expired: bool| {
            let known = before
                .iter()
                .filter(move |it| it.has_expired() == has_expired);
            known.flat_map(|it| &it.inputs)
        };
        let with_items = inputs_if_expired(false);
        let expired = inputs_if_expired(true);
        let known = with_items.clone().chain(expired.clone());
        let renews = call.renews(before);
        let starts_over = |input: &KnownInput| call.starts_over(input, renews);
        let starting_over = positions(expired.clone().filter(|it| starts_over(it)));
        let known_count = known.clone().count() - starting_over.len();
        let checks_all =
            !request.is_partial && (call.has_versions() || request.repeat != Repeat::Nothing);
        let is_repeated = |input: &KnownInput| request.repeat == Repeat::Again || input.has_changed;
        let is_checked =
            |input: &KnownInput| checks_all || call.has_returned(input) || is_repeated(input);
        let checked = with_items.clone().filter(|it| is_checked(it));

        let joins = call.joins() && needs_own_reduce(call, before, renews);
        let batch = |inputs, payload, renews| Batch {
            stays_open: true,
            has_fingerprints: request.ids != Ids::Content,
            remember: request.remembers,
            version: VersionRule::of(call, joins, renews),
            ..Batch::new(&submission, inputs, payload)
        };
        batches.push(batch(others(call, known), Payload::Content, renews));
        // A version that has returned is sent as `submit --wait` would send it.
        let renews = renews || request.is_partial;
        let later = [
            Batch {
                // With this, the queue would skip them.
                remember: false,
                ..batch(starting_over, Payload::Content, renews)
            },
            Batch {
                again_from: call.first_repeated_stage().cloned(),
                ..batch(
                    positions(checked.clone().filter(|it| !is_repeated(it))),
                    Payload::Known,
                    renews,
                )
            },
            Batch {
                again: Some(Again::All),
                ..batch(
                    positions(checked.filter(|it| is_repeated(it))),
                    Payload::Known,
                    renews,
                )
            },
        ];
        batches.extend(later.into_iter().filter(|it| !it.inputs.is_empty()));
        if let Some(last) = batches.last_mut() {
            last.stays_open = request.is_incomplete;
        }

        // An input that another client has sent without `remember` would be processed again after the retention.
        let unsent = with_items.filter(|it| !is_checked(it));
        let unsent = unsent.chain(expired.filter(|it| request.remembers && !starts_over(it)));
        let updated = positions(
            unsent.filter(|it| it.has_new_fingerprint || (request.remembers && !it.is_remembered)),
        );
        if !updated.is_empty() {
            batches.push(Batch::update(call, &submission, updated, Payload::Known));
        }
        Ok(Self {
            batches,
            known: known_count as u64,
        })
    }
}

/// The submission to which new inputs go: one that was interrupted, or else a new one.
fn choose_submission(call: &Call, before: &[KnownSubmission]) -> Result<SubmissionName, CallError> {
    // Another version of an input must not reach the same `reduce`, or the same output.
    let may_continue = |known: &KnownSubmission| match call.replaces() || call.joins() {
        true => known.is_part_of_call(),
        false => known.is_mostly_part_of_call(),
    };
    let interrupted = before
        .iter()
        .filter(|known| known.status.open && may_continue(known))
        .max_by_key(|known| known.inputs.len());
    match (&call.request.chosen_name, interrupted) {
        (Some(name), Some(other)) if other.name != *name => Err(CallError::OtherSubmission {
            interrupted: other.name.clone(),
            inputs: other.inputs.len(),
        }),
        (Some(name), _) => Ok(name.clone()),
        (None, Some(other)) => Ok(other.name.clone()),
        (None, None) => Ok(call.request.unique_name.clone()),
    }
}

/// Restarts the inputs that have failed because their blobs were missing.
fn repair(call: &Call, known: &mut KnownSubmission) -> Option<Batch> {
    let mut inputs = Vec::new();
    for input in known
        .inputs
        .iter_mut()
        .filter(|it| it.has_failed && it.is_restored)
    {
        input.has_failed = false;
        input.has_ended = false;
        inputs.push(input.index);
    }
    inputs.sort_unstable();
    (!inputs.is_empty()).then(|| Batch {
        stays_open: known.status.open,
        // The intermediate results were probably lost together with the input.
        again: Some(Again::All),
        again_from: call.first_repeated_stage().cloned(),
        ..Batch::new(&known.name, inputs, Payload::Known)
    })
}

/// Whether the call needs a `reduce` of its own, or can use that of an earlier submission with exactly its inputs.
fn needs_own_reduce(call: &Call, before: &[KnownSubmission], renews: bool) -> bool {
    let request = &call.request;
    if request.is_incomplete || (call.replaces() && request.chosen_name.is_some()) {
        return true;
    }
    let [only] = before else {
        return true;
    };
    let has_same_inputs = only.inputs.len() == request.inputs && only.is_part_of_call();
    !has_same_inputs
        || only.status.open
        || only.status.cancelled + only.status.aborted > 0
        || only
            .inputs
            .iter()
            .any(|it| it.is_lost || (renews && it.is_outdated))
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
fn others<'a>(call: &Call, known: impl Iterator<Item = &'a KnownInput>) -> Vec<usize> {
    let mut is_known = vec![false; call.request.inputs];
    for input in known {
        is_known[input.index] = true;
    }
    (0..call.request.inputs)
        .filter(|at| !is_known[*at])
        .collect()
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

    /// Changes only the fingerprints of known inputs, and makes the queue remember these.
    pub(super) fn update(
        call: &Call,
        submission: &SubmissionName,
        inputs: Vec<usize>,
        payload: Payload,
    ) -> Self {
        Self {
            stays_open: call.request.is_incomplete,
            remember: call.request.remembers,
            ..Self::new(submission, inputs, payload)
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
    fn of(call: &Call, joins: bool, renews: bool) -> Option<Self> {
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
        if !request.is_partial {
            rule.common.series = request.series.clone();
        }

        if request.waits || call.replaces() {
            // A command can depend on the name that `--run` gives.
            rule.common.inherits = request.chosen_name.is_none();
            let invalidates = &mut rule.common.invalidates;
            invalidates.extend(call.first_repeated_stage().cloned());
            if request.repeat == Repeat::Again {
                invalidates.extend(first_stages(call));
            }
            rule.has_variant = true;
            rule.has_identity = request.waits || renews || !invalidates.is_empty();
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
