//! Decides how long the leader collects renewals for its next log entry.
//!
//! An entry costs every member a disk sync and several messages, however few commands it has. So renewals wait while
//! the previous entry is replicated, and then briefly for the callers of that entry to return. A renewal in an idle
//! group never waits, and neither does any other command.

use std::time::Duration;

use crate::Boottime;
use crate::election::Command;
use crate::wire::Proposal;

/// Longest wait for the previous entry to be committed. A slower group replicates several entries at once.
const REPLICATION_WAIT_MAX: Duration = Duration::from_millis(10);
/// Longest wait for further renewals after a commit.
const COLLECTION_WAIT_MAX: Duration = Duration::from_millis(2);
/// Number of renewals above which a larger entry saves little.
const FULL_BATCH: usize = 64;

/// The progress of the leader's last log entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Batching {
    /// No entry is recent.
    Idle,
    /// The entry at `index` is not committed yet.
    Replicating {
        index: u64,
        command_count: usize,
        since: Boottime,
    },
    /// The entry is committed. `expected_count` commands were in it or waiting at that moment.
    Collecting {
        expected_count: usize,
        until: Boottime,
    },
}

// === impl Batching ===

impl Batching {
    /// Follows the commit index and the time.
    pub(super) fn advance(&mut self, now: Boottime, commit_index: u64, waiting_count: usize) {
        if let Self::Replicating {
            index,
            command_count,
            since,
        } = *self
            && index <= commit_index
        {
            // Waiting longer than a commit takes would cost more time than another entry.
            let wait = now.since(since).min(COLLECTION_WAIT_MAX);
            *self = Self::Collecting {
                expected_count: command_count + waiting_count,
                until: now + wait,
            };
        }
        if self.deadline().is_some_and(|deadline| deadline <= now) {
            *self = Self::Idle;
        }
    }

    /// Whether these commands should wait for further ones.
    pub(super) fn should_wait(self, waiting: &[Proposal]) -> bool {
        let wanted_count = match self {
            Self::Idle => return false,
            Self::Replicating { .. } => FULL_BATCH,
            Self::Collecting { expected_count, .. } => expected_count.min(FULL_BATCH),
        };
        waiting.len() < wanted_count && waiting.iter().all(is_renewal)
    }

    /// When the current wait ends.
    pub(super) fn deadline(self) -> Option<Boottime> {
        match self {
            Self::Idle => None,
            Self::Replicating { since, .. } => Some(since + REPLICATION_WAIT_MAX),
            Self::Collecting { until, .. } => Some(until),
        }
    }
}

pub(super) fn is_renewal(proposal: &Proposal) -> bool {
    matches!(proposal.command, Command::Renew { .. })
}
