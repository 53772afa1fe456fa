//! Tells the log of a recovered group from the log that the recovery has replaced.
//!
//! A recovery keeps the id of the group, so that members of all versions can return. It advances Raft's term and log
//! index by more than one member can ever be ahead of another. So the log itself is the record of the recovery, in
//! formats that every version stores and replicates. Versions before peer protocol 4 advanced only the index.

use crate::FencingToken;
use crate::codec::{CodecError, Reader, Writer};

/// A recovery advances the log index by this distance.
pub(crate) const INDEX_DISTANCE: u64 = 1 << 32;
/// The terms with which two different recoveries begin are multiples of this distance apart.
const TERM_DISTANCE: u64 = 1 << 16;
/// Number of members that get different terms if they recover at the same moment.
const SLOTS: u64 = 16;
/// A recovery skips at least this many tokens, which is one second of [`crate::token_base`].
const TOKEN_DISTANCE: u64 = SLOTS * TERM_DISTANCE;

/// The rough position of a member in its log. It changes so rarely that a hello can carry it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Generation {
    term: Band,
    index: Band,
}

/// A term or an index, counted in halves of the distance by which a recovery advances it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Band(u64);

/// The number with which both the terms and the tokens of a recovered group begin. Of two recoveries, the one with the
/// higher tokens therefore supersedes the other.
///
/// `highest` is the highest term or token that the member knows, and `position` is its place among the members.
pub(crate) fn recovery_base(clock: FencingToken, highest: u64, position: usize) -> u64 {
    // The clock is behind the tokens if `--token-floor` is high.
    let lowest = clock.0.max(highest + TOKEN_DISTANCE);
    let offset = position as u64 % SLOTS * TERM_DISTANCE;
    (lowest - offset).next_multiple_of(TOKEN_DISTANCE) + offset
}

// === impl Generation ===

impl Generation {
    /// The generation of a member whose last applied entry has this term and index.
    #[must_use]
    pub fn of(term: u64, index: u64) -> Self {
        Self {
            term: Band::of(term, TERM_DISTANCE),
            index: Band::of(index, INDEX_DISTANCE),
        }
    }

    /// Whether this generation comes from a later recovery than `other`.
    #[must_use]
    pub fn supersedes(self, other: Self) -> bool {
        self.term.is_far_above(other.term) || self.can_overwrite(other)
    }

    /// Whether Raft accepts a snapshot of this later generation in place of the log of `other`.
    pub(crate) fn can_overwrite(self, other: Self) -> bool {
        self.index.is_far_above(other.index) && !other.term.is_far_above(self.term)
    }

    pub(crate) fn is_recovered(self) -> bool {
        self.supersedes(Self::default())
    }

    /// Whether a Raft message with this term comes from an earlier generation. Forwarded reads have no term.
    pub(crate) fn supersedes_term(self, term: u64) -> bool {
        term != 0 && self.term.is_far_above(Band::of(term, TERM_DISTANCE))
    }

    pub(crate) fn write(self, writer: &mut Writer) {
        writer.number(self.term.0).number(self.index.0);
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, CodecError> {
        Ok(Self {
            term: Band(reader.number()?),
            index: Band(reader.number()?),
        })
    }
}

// === impl Band ===

impl Band {
    fn of(number: u64, distance: u64) -> Self {
        Self(number / (distance / 2))
    }

    /// Neighbouring bands do not count, because the members of a healthy group cross a border one after the other.
    fn is_far_above(self, other: Self) -> bool {
        self.0.saturating_sub(other.0) >= 2
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_member_that_lags_is_not_superseded(
            term in 0..1u64 << 20, index in 0..1u64 << 36, elections in 0..1u64 << 15, entries in 0..1u64 << 31,
        ) {
            let leader = Generation::of(term + elections, index + entries);
            prop_assert!(!leader.supersedes(Generation::of(term, index)));
        }

        #[test]
        fn of_two_recoveries_only_the_one_with_higher_tokens_stays(
            clocks in [0..1u64 << 23, 0..1u64 << 23], highest in 0..1u64 << 23, position in 1..16usize,
        ) {
            let one = recovery_base(FencingToken(clocks[0]), highest, 0);
            let other = recovery_base(FencingToken(clocks[1]), highest, position);
            prop_assert!(other >= clocks[1] && other > highest);

            let winner = Generation::of(one.max(other) + 1, INDEX_DISTANCE);
            let loser = Generation::of(one.min(other) + 1000, INDEX_DISTANCE + 1000);
            prop_assert!(winner.supersedes(loser) && !loser.supersedes(winner));
        }
    }
}
