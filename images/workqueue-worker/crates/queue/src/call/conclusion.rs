//! Decides the result of a call, and whether it may touch obsolete outputs.

use std::fmt;

use super::facts::{Ending, Facts};
use super::request::{Call, FrontEnd};
use crate::id::SubmissionName;

/// How a call ends.
#[derive(Debug)]
pub struct Conclusion {
    /// Decides the exit code.
    pub result: CallResult,
    /// Why the outputs differ from those of a call on an empty queue, apart from dead-lettered items.
    pub findings: Vec<Finding>,
    /// The handling of outputs that only earlier versions have written.
    pub pruning: Pruning,
}

/// The result of a call.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum CallResult {
    /// The call has done all that it was asked for.
    Success,
    /// Some results are missing or not current.
    Failure,
    /// The call was stopped, and the next one continues it.
    Unfinished,
}

/// A call's handling of obsolete outputs.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Pruning {
    /// The queue cannot prove that any output is obsolete.
    Skip,
    /// The call names them.
    Name,
    /// The call deletes them.
    Delete,
}

/// A reason for which a call fails although no command has failed.
#[derive(Debug, Eq, PartialEq)]
pub enum Finding {
    /// The `reduce` of this submission is not that of the call's inputs.
    OtherReduce(SubmissionName),
    /// Results of so many inputs do not count, and at least one was cancelled or overwritten.
    LostResults(u64),
    /// Results of so many inputs were outdated by a change during the call.
    OutdatedResults(u64),
    /// The queue does not run the pipeline of its file.
    RejectedEdit,
    /// This submission stays open, because some inputs cannot be read.
    Incomplete(SubmissionName),
}

pub(super) fn conclude(call: &Call, facts: &Facts) -> Conclusion {
    let mut conclusion = Conclusion {
        result: CallResult::Success,
        findings: Vec::new(),
        pruning: Pruning::Skip,
    };
    if let Some(ending) = &facts.ending {
        if ending.dead > 0 || ending.lacks_results {
            conclusion.result = CallResult::Failure;
        } else if call.request.front_end == FrontEnd::Each {
            if ending.cancelled > 0 {
                conclusion.result = CallResult::Failure;
            }
        } else {
            conclusion.findings.extend(shortfall(call, facts, ending));
        }

        if call.replaces() && call.queue.has_rejected_edit {
            conclusion.findings.push(Finding::RejectedEdit);
        } else if call.replaces() {
            conclusion.pruning = match call.request.prunes {
                true => Pruning::Delete,
                false => Pruning::Name,
            };
        }
    }

    if facts.is_incomplete
        && let Some(receipt) = &facts.receipt
    {
        conclusion
            .findings
            .push(Finding::Incomplete(receipt.run.clone()));
    }
    if facts.ending.as_ref().is_some_and(|it| it.left > 0) {
        conclusion.result = CallResult::Unfinished;
    } else if facts.is_incomplete || !conclusion.findings.is_empty() {
        conclusion.result = CallResult::Failure;
    }
    conclusion
}

/// Finds what other calls or edits have done to the results while this call waited.
fn shortfall(call: &Call, facts: &Facts, ending: &Ending) -> Option<Finding> {
    if call.joins() {
        for (name, status) in &ending.awaited {
            let is_cancelled = status.cancelled > 0 && (status.superseded || call.replaces());
            if is_cancelled || (call.replaces() && status.submitted > facts.inputs as u64) {
                return Some(Finding::OtherReduce(name.clone()));
            }
        }
    }

    let mut inputs = ending.known.iter().flat_map(|it| &it.inputs);
    let stale = inputs.clone().filter(|it| call.is_stale(it)).count() as u64;
    if !call.replaces() || stale == 0 {
        None
    } else if inputs.any(|it| it.is_lost) {
        Some(Finding::LostResults(stale))
    } else {
        Some(Finding::OutdatedResults(stale))
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let stale = |count: &u64| {
            let files = if *count == 1 { "file" } else { "files" };
            format!(
                "the results of {count} {files} were cancelled, overwritten or outdated during this call"
            )
        };
        match self {
            Self::OtherReduce(name) => write!(
                formatter,
                "the `reduce` of submission {name} was cancelled, or has other inputs than this call; repeat the \
                 command as a new submission"
            ),
            Self::LostResults(count) => write!(
                formatter,
                "{}; check that no two inputs have the same output, and repeat the command",
                stale(count)
            ),
            Self::OutdatedResults(count) => write!(
                formatter,
                "{}; the pipeline or a file in `deps` has changed, so repeat the command",
                stale(count)
            ),
            Self::RejectedEdit => formatter.write_str(
                "the outputs are those of the pipeline from before the rejected edit; correct the file, and repeat the \
                 command",
            ),
            Self::Incomplete(name) => write!(
                formatter,
                "submission {name} is not complete, because some files cannot be read (see above); the others are \
                 processed, but `reduce` stages wait. Correct this and repeat the command, or leave these files out \
                 with --exclude"
            ),
        }
    }
}
