//! The result of a call: how many files have ended in which way.

use std::fmt;

use schemars::JsonSchema;
use serde::Serialize;

/// Result of `run --each`: the number of files in each state.
#[derive(Clone, Debug, Default, JsonSchema, Serialize)]
pub(crate) struct CallOutcome {
    /// Files that are done.
    pub(crate) done: u64,
    /// Files that were dead-lettered.
    pub(crate) dead: u64,
    /// Files that were cancelled.
    pub(crate) cancelled: u64,
    /// Files that are not finished, because the call was stopped.
    pub(crate) left: u64,
}

/// The last line of `run --each`, `wait` and `submit --wait`. Scripts read this line, so it must never change.
impl fmt::Display for CallOutcome {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "done={} dead={} cancelled={} left={}",
            self.done, self.dead, self.cancelled, self.left
        )
    }
}
