//! Numbers the logs of each stream in the order in which they were written.

use std::collections::BTreeMap;

/// The last sequence number of each stream. It never decreases, so no number is assigned twice.
#[derive(Clone, Default)]
pub(super) struct Sequences {
    last: BTreeMap<String, u32>,
}

impl Sequences {
    pub(super) fn new(last: BTreeMap<String, u32>) -> Self {
        Self { last }
    }

    /// The highest number in use, or 0 if the stream has no log.
    pub(super) fn last(&self, stream: &str) -> u32 {
        self.last.get(stream).copied().unwrap_or_default()
    }

    /// Assigns the next number of a stream.
    pub(super) fn next(&mut self, stream: &str) -> u32 {
        let last = self.last_mut(stream);
        *last += 1;
        *last
    }

    /// Notes that a log has this number, so that later logs get higher ones.
    pub(super) fn note_used(&mut self, stream: &str, sequence: u32) {
        let last = self.last_mut(stream);
        *last = sequence.max(*last);
    }

    /// How many more numbers of a stream are in use here than in `other`.
    pub(super) fn lead_over(&self, other: &Self, stream: &str) -> u32 {
        self.last(stream).saturating_sub(other.last(stream))
    }

    /// Skips as many numbers in each stream as the store has beyond those that the journal knew.
    pub(super) fn skip_stored(&mut self, stored: &Self, recalled: &Self) {
        for stream in stored.last.keys() {
            *self.last_mut(stream) += stored.lead_over(recalled, stream);
        }
    }

    fn last_mut(&mut self, stream: &str) -> &mut u32 {
        self.last.entry(stream.to_owned()).or_default()
    }
}
