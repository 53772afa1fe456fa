//! Decides which items a call waits for.

use super::facts::KnownSubmission;
use super::request::Call;
use crate::id::SubmissionName;

/// The items that a call waits for: those of all its inputs, whichever call has submitted them.
#[derive(Debug, Default)]
pub struct Awaited {
    /// All items of these submissions are awaited. The first one is the call's own.
    pub submissions: Vec<SubmissionName>,
    /// The positions of inputs that were submitted among other ones.
    pub inputs: Vec<usize>,
    /// Whether the call's submission stays open. Only the inputs that it has are awaited then.
    pub is_incomplete: bool,
}

impl Awaited {
    pub(super) fn of(call: &Call, own: &SubmissionName, after: &[KnownSubmission]) -> Self {
        let mut awaited = Self {
            submissions: vec![own.clone()],
            inputs: Vec::new(),
            is_incomplete: call.request.is_incomplete,
        };
        for known in after {
            if known.name == *own {
                continue;
            }
            if known.has_expired() {
                // Later stages can outlast the submitted item.
                let unfinished = known.inputs.iter().filter(|it| !it.has_ended);
                awaited.inputs.extend(unfinished.map(|it| it.index));
            } else if known.is_part_of_call() && !known.status.open {
                awaited.submissions.push(known.name.clone());
            } else {
                awaited
                    .inputs
                    .extend(known.inputs.iter().map(|it| it.index));
            }
        }
        awaited
    }
}
