//! Decides which of two states of a queue is the later one: that on the server, or the copy of a process.
//!
//! The number of transactions cannot decide this. After the server has gone back to an older state, another owner may
//! have counted up from there. So each state has a list of the owners that have made it, as in a version vector.

use serde::{Deserialize, Serialize};

/// Number of owners that a history names. A state from before the first of them is not recognised as an older one.
const OWNERS_MAX: usize = 64;

/// A transaction: the name under which its process has owned the queue, and the version after it.
#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
pub(super) struct Position {
    owner: String,
    version: u64,
    /// Whether the server has lost records of the state after this transaction.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_damaged: bool,
}

/// The transactions that have made a state of the queue. Those that only open the queue are left out, because no
/// client depends on them.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
pub(super) struct History {
    /// The last transaction of each owner, the oldest first.
    positions: Vec<Position>,
}

// === impl Position ===

impl Position {
    pub(super) fn new(owner: &str, version: u64) -> Self {
        Self {
            owner: owner.to_owned(),
            version,
            is_damaged: false,
        }
    }
}

// === impl History ===

impl History {
    pub(super) fn latest(&self) -> Option<&Position> {
        self.positions.last()
    }

    /// The version after the last transaction, or 0.
    pub(super) fn version(&self) -> u64 {
        self.latest().map_or(0, |latest| latest.version)
    }

    /// Notes that the state has lost records. A complete copy still contains the state, but not the other way round.
    pub(super) fn mark_as_damaged(&mut self) {
        let latest = self.positions.pop().map(|latest| Position {
            is_damaged: true,
            ..latest
        });
        self.positions = latest.into_iter().collect();
    }

    /// Adds a transaction.
    pub(super) fn advance(&mut self, position: Position) {
        self.positions.retain(|known| known.owner != position.owner);
        self.positions.push(position);
        if self.positions.len() > OWNERS_MAX {
            self.positions.remove(0);
        }
    }

    /// Whether this state is equal to the other one, or was made from it.
    pub(super) fn contains(&self, other: &Self) -> bool {
        other
            .latest()
            .is_none_or(|latest| self.last_version_of(latest) >= latest.version)
    }

    /// Number of transactions since the last one that the other state has too.
    pub(super) fn missing_in(&self, other: &Self) -> u64 {
        let common_versions = self
            .positions
            .iter()
            .map(|own| own.version.min(other.last_version_of(own)));
        self.version()
            .saturating_sub(common_versions.max().unwrap_or(0))
    }

    /// The version up to which this state has the transactions of the owner of `position`, or 0.
    fn last_version_of(&self, position: &Position) -> u64 {
        let is_same_owner = |known: &&Position| known.owner == position.owner;
        match self.positions.iter().find(is_same_owner) {
            Some(known) if !known.is_damaged || position.is_damaged => known.version,
            _ => 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn history(positions: &[(&str, u64)]) -> History {
        let mut history = History::default();
        for &(owner, version) in positions {
            history.advance(Position::new(owner, version));
        }
        history
    }

    #[test]
    fn a_state_contains_those_from_which_it_was_made() {
        let copy = history(&[("a", 3), ("b", 5), ("c", 9)]);
        for (older, missing) in [
            (history(&[]), 9),
            (history(&[("a", 2)]), 7),
            (history(&[("a", 3), ("b", 5)]), 4),
            (history(&[("a", 3), ("b", 5), ("c", 8)]), 1),
        ] {
            assert!(copy.contains(&older), "{older:?}");
            assert!(!older.contains(&copy), "{older:?}");
            assert_eq!(copy.missing_in(&older), missing);
        }
    }

    #[test]
    fn the_number_of_transactions_does_not_decide_between_two_branches() {
        let copy = history(&[("a", 3), ("b", 9)]);
        for branch in [
            history(&[("a", 4)]),
            history(&[("a", 3), ("other", 4)]),
            history(&[("a", 3), ("b", 8), ("other", 100)]),
            history(&[("other", 1)]),
        ] {
            assert!(!copy.contains(&branch), "{branch:?}");
            assert!(!branch.contains(&copy), "{branch:?}");
        }
    }

    #[test]
    fn a_damaged_state_replaces_no_copy_and_gives_way_only_to_a_complete_one() {
        let complete = history(&[("a", 3), ("b", 9)]);
        let outdated = history(&[("a", 3)]);
        let mut damaged = complete.clone();
        damaged.mark_as_damaged();

        assert!(complete.contains(&damaged));
        assert!(!outdated.contains(&damaged));
        assert!(!damaged.contains(&complete));
        assert!(!damaged.contains(&outdated));
        assert!(damaged.contains(&damaged));
    }

    #[test]
    fn a_history_forgets_its_oldest_owners() {
        let mut long = history(&[("first", 1)]);
        for version in 2..100 {
            long.advance(Position::new(&version.to_string(), version));
        }
        assert_eq!(long.positions.len(), OWNERS_MAX);
        assert!(!long.contains(&history(&[("first", 1)])));
    }
}
