//! Counts the replies that test clients receive.

use std::collections::BTreeMap;

/// Numbers of replies by their result.
#[derive(Clone, Debug, Default)]
pub struct Tally {
    /// Correct replies.
    pub replies: u64,
    /// Error replies by their text.
    pub failures: BTreeMap<String, u64>,
    /// Connections that were closed in the middle of a large reply.
    pub cut_off: u64,
    /// Batches whose replies have arrived.
    pub rounds: u64,
}

impl Tally {
    /// Adds the numbers of one more batch.
    pub(super) fn add(&mut self, other: Self) {
        self.replies += other.replies;
        self.cut_off += other.cut_off;
        self.rounds += 1;
        for (failure, count) in other.failures {
            *self.failures.entry(failure).or_default() += count;
        }
    }
}
