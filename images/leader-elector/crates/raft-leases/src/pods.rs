//! The pods of a group that follows its pods, as one member sees them.
//!
//! This knowledge comes from connections and from DNS, so it may be late or wrong. That can delay a change of the
//! members or cause a needless one. Safety does not depend on it, because Raft commits every change with a majority of
//! the old voters.

use std::collections::BTreeSet;

use crate::MemberId;
use crate::status::Status;

/// The state of the pods, by the ids of their members. The member that sees them is included.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pods {
    /// Connected members that have not announced a stop. They may still wait to be admitted.
    pub running: BTreeSet<MemberId>,
    /// Connected members that have announced their stop.
    pub stopping: BTreeSet<MemberId>,
    /// Members that are not connected, and whose address has left DNS or belongs to another member.
    pub unlisted: BTreeSet<MemberId>,
}

/// Why a member without a vote is about to get one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AwaitedVote {
    /// A voter is stopping or does not respond.
    Replacement,
    /// The group can have more voters.
    Growth,
}

impl Pods {
    /// Whether a member is running or stopping.
    #[must_use]
    pub fn is_connected(&self, id: MemberId) -> bool {
        self.running.contains(&id) || self.stopping.contains(&id)
    }

    /// Whether more than half of the voters are connected.
    #[must_use]
    pub fn has_majority(&self, status: &Status) -> bool {
        let connected_voters = status.voters.iter().filter(|id| self.is_connected(**id));
        connected_voters.count() > status.voters.len() / 2
    }

    /// Whether the member `own` should delay its exit, because the group can take over its vote, or would lose its
    /// majority and may get new pods soon.
    #[must_use]
    pub fn needs_vote_of(&self, own: MemberId, status: &Status, min_voters: usize) -> bool {
        let voters = &status.voters;
        if !voters.contains(&own) || !self.has_majority(status) {
            return false;
        }
        if voters.len() > min_voters {
            return true;
        }

        let others = || self.running.iter().filter(|id| **id != own);
        let has_successor = others().any(|id| !voters.contains(id));
        let remaining_count = others().count();
        has_successor || (1..=voters.len() / 2).contains(&remaining_count)
    }

    /// Why the member `own` will soon get a vote. `None` if it has one, or if the group has no use for it.
    #[must_use]
    pub fn awaited_vote(
        &self,
        own: MemberId,
        status: &Status,
        max_voters: usize,
    ) -> Option<AwaitedVote> {
        let voters = &status.voters;
        if voters.contains(&own) {
            return None;
        }
        if voters.iter().any(|id| !self.running.contains(id)) {
            return Some(AwaitedVote::Replacement);
        }

        let candidates = self.running.iter().filter(|id| !voters.contains(id));
        let count = promotion_size(voters.len());
        let can_grow = candidates.count() >= count && voters.len() + count <= max_voters;
        can_grow.then_some(AwaitedVote::Growth)
    }
}

/// How many members get a vote at the same time, so that the number of voters is odd afterwards.
pub(crate) fn promotion_size(voters: usize) -> usize {
    if voters.is_multiple_of(2) { 1 } else { 2 }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pods(running: &[u64], stopping: &[u64]) -> Pods {
        Pods {
            running: running.iter().copied().map(MemberId).collect(),
            stopping: stopping.iter().copied().map(MemberId).collect(),
            unlisted: BTreeSet::new(),
        }
    }

    fn voters(count: u64) -> Status {
        Status {
            voters: (1..=count).map(MemberId).collect(),
            ..Status::default()
        }
    }

    #[test]
    fn a_stopping_voter_stays_only_while_that_helps_the_group() {
        let cases = [
            ("it can be demoted", 4, pods(&[2, 3, 4], &[1]), true),
            ("it has a successor", 3, pods(&[2, 3, 9], &[1]), true),
            ("the majority needs it", 3, pods(&[2], &[1]), true),
            ("the others are a majority", 3, pods(&[2, 3], &[1]), false),
            ("all pods stop", 3, pods(&[], &[1, 2, 3]), false),
            ("the majority is lost", 3, pods(&[9], &[1]), false),
        ];
        for (case, count, pods, stays) in cases {
            assert_eq!(
                pods.needs_vote_of(MemberId(1), &voters(count), 3),
                stays,
                "{case}"
            );
        }
        assert!(!pods(&[1, 2, 3, 4], &[9]).needs_vote_of(MemberId(9), &voters(4), 3));
    }

    #[test]
    fn a_new_member_waits_only_for_a_vote_that_will_come() {
        use AwaitedVote::{Growth, Replacement};
        let cases = [
            (3, pods(&[1, 2, 3, 9], &[]), None),
            (3, pods(&[1, 2, 9], &[3]), Some(Replacement)),
            (3, pods(&[1, 2, 9], &[]), Some(Replacement)),
            (3, pods(&[1, 2, 3, 8, 9], &[]), Some(Growth)),
            (4, pods(&[1, 2, 3, 4, 9], &[]), Some(Growth)),
            (5, pods(&[1, 2, 3, 4, 5, 8, 9], &[]), None),
        ];
        for (count, pods, expected) in cases {
            assert_eq!(
                pods.awaited_vote(MemberId(9), &voters(count), 5),
                expected,
                "{pods:?}"
            );
        }
    }
}
