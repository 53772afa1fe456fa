//! Decides the result of a call, and whether it may touch obsolete outputs.

use std::fmt;

use super::facts::Ending;
use super::request::Call;
use crate::id::SubmissionName;

/// How a call ends.
#[derive(Debug, Default)]
pub struct Conclusion {
    /// Decides the exit code.
    pub result: CallResult,
    /// Why the outputs differ from those of a call on an empty queue, apart from dead-lettered items.
    pub findings: Vec<Finding>,
    /// The handling of outputs that only earlier versions have written.
    pub pruning: Pruning,
}

/// The result of a call.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum CallResult {
    /// The call has done all that it was asked for.
    #[default]
    Success,
    /// Some results are missing or not current.
    Failure,
    /// The call was stopped, and the next one continues it.
    Unfinished,
}

/// A call's handling of obsolete outputs.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum Pruning {
    /// The queue cannot prove that any output is obsolete.
    #[default]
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
    /// Results of so many inputs are outdated, and stay because of `replace: false`.
    KeptResults(u64),
    /// The queue does not run the pipeline of its file.
    UnusedEdit,
    /// This submission stays open, because some inputs cannot be read.
    Incomplete(SubmissionName),
}

impl Conclusion {
    pub(super) fn add(&mut self, finding: Finding) {
        self.findings.push(finding);
        if self.result == CallResult::Success {
            self.result = CallResult::Failure;
        }
    }
}

impl Call {
    /// The result of a call that has waited.
    #[must_use]
    pub fn conclude(&self, ending: &Ending) -> Conclusion {
        let mut conclusion = Conclusion::default();
        if ending.dead > 0 || ending.lacks_results {
            conclusion.result = CallResult::Failure;
        } else if let Some(finding) = self.shortfall(ending) {
            conclusion.add(finding);
        }

        if self.queue.has_unused_edit {
            conclusion.add(Finding::UnusedEdit);
        } else if self.replaces() {
            conclusion.pruning = match self.request.prunes {
                true => Pruning::Delete,
                false => Pruning::Name,
            };
        }
        if ending.left > 0 {
            conclusion.result = CallResult::Unfinished;
        }
        conclusion
    }

    /// Finds the results that do not count although the call has waited for them.
    fn shortfall(&self, ending: &Ending) -> Option<Finding> {
        for (name, status) in ending.awaited.iter().filter(|_| self.joins()) {
            if status.cancelled > 0 || status.submitted > self.request.inputs as u64 {
                return Some(Finding::OtherReduce(name.clone()));
            }
        }

        let mut inputs = ending.known.iter().flat_map(|it| &it.inputs);
        let stale = inputs
            .clone()
            .filter(|it| it.is_lost || it.is_outdated)
            .count() as u64;
        if stale == 0 {
            None
        } else if inputs.any(|it| it.is_lost) {
            Some(Finding::LostResults(stale))
        } else if self.keeps_outdated(&ending.known) {
            Some(Finding::KeptResults(stale))
        } else {
            Some(Finding::OutdatedResults(stale))
        }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let results_of = |count: &u64| {
            let files = if *count == 1 { "file" } else { "files" };
            format!("the results of {count} {files}")
        };
        match self {
            Self::OtherReduce(name) => write!(
                formatter,
                "the `reduce` of submission {name} was cancelled, or has other inputs than this call; repeat the \
                 command as a new submission"
            ),
            Self::LostResults(count) => write!(
                formatter,
                "{} were cancelled or overwritten during this call; check that no two inputs have the same output, and \
                 repeat the command",
                results_of(count)
            ),
            Self::OutdatedResults(count) => write!(
                formatter,
                "{} were outdated during this call; the pipeline or a file in `deps` has changed, so repeat the command",
                results_of(count)
            ),
            Self::KeptResults(count) => write!(
                formatter,
                "{} are outdated, and a stage has `replace: false`; remove that key, or move the outputs away and add \
                 --again",
                results_of(count)
            ),
            Self::UnusedEdit => formatter.write_str(
                "the outputs are those of the pipeline from before the edit; when the queue has loaded the file, repeat \
                 the command",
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
