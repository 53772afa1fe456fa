//! Identifies the logs of a running process.

use std::ops::Range;

/// Identifies a log until the process exits. Logs that were found later have higher slots, and no slot is reused.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct Slot(usize);

impl Slot {
    pub(super) fn next(self) -> Self {
        Self(self.0 + 1)
    }

    pub(super) fn each(range: Range<Self>) -> impl Iterator<Item = Self> {
        (range.start.0..range.end.0).map(Self)
    }
}
