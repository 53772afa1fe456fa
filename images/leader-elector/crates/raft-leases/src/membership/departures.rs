//! Takes the votes from members whose pods stop or are gone, in a group that follows its pods.
//!
//! The first of these rules that applies decides:
//!
//! 1. A leader that has announced its stop hands the leadership to a voter that stays.
//! 2. A voter that is silent or has announced its stop hands its vote to a member without one.
//! 3. Without a successor, a voter loses its vote if [`View::min_voters`] remain, and it has announced its stop, or is
//!    silent and has left DNS. While a voter waits to stop, silence is enough, because DNS may lag.
//! 4. A member without a vote that is silent and has left DNS is removed.
//!
//! A voter first becomes a member without a vote. So it still gets the log, learns that it may exit, and can release
//! its leases.

#[cfg(test)]
mod tests;

use std::time::Duration;

use raft::eraftpb::{ConfChangeSingle, ConfChangeType, ConfChangeV2};

use super::{Step, View, change, promote, remove, single};
use crate::pods::Pods;
use crate::{Boottime, MemberId};

/// Votes move this long after the last announcement of a stop. Pods that are deleted together announce their stops
/// at slightly different times, and a vote must not go to the pod that is merely the last one.
const STOPS_SETTLE: Duration = Duration::from_secs(1);

impl View {
    /// The next step for members that stop or are gone.
    pub(super) fn departure(&self, now: Boottime) -> Option<Step> {
        let pods = self.pods.as_ref()?;
        let stays = |id: &MemberId| !self.is_stopping(*id) && self.is_reachable(*id, now);
        if self.is_stopping(self.leader) && self.voters.iter().any(stays) {
            return Some(Step::TransferLeadership);
        }

        self.handover(now)
            .or_else(|| self.demotion(pods, now))
            .or_else(|| self.removal_of_unlisted(pods, now))
            .map(Step::Change)
    }

    /// Whether a member has announced its stop.
    pub(super) fn is_stopping(&self, id: MemberId) -> bool {
        let pods = self.pods.as_ref();
        pods.is_some_and(|pods| pods.stopping.contains(&id))
    }

    /// Rule 2: gives the vote of a silent or stopping voter to another member.
    fn handover(&self, now: Boottime) -> Option<ConfChangeV2> {
        let successor = *self.caught_up_learners(now, Duration::ZERO).first()?;
        let mut departing_voters = self.silent_voters(now).chain(self.stopping_voters(now));
        if let Some(id) = departing_voters.next() {
            return Some(change(&[demote(id), promote(successor)], &[]));
        }

        // The only voter needs a second one, to which it can hand the leadership.
        let is_last_voter = self.voters.len() == 1 && self.is_stopping(self.leader);
        is_last_voter.then(|| change(&[promote(successor)], &[]))
    }

    /// Rule 3: takes a vote away without a successor.
    fn demotion(&self, pods: &Pods, now: Boottime) -> Option<ConfChangeV2> {
        if self.voters.len() <= self.min_voters.max(1) {
            return None;
        }
        let stopping_voters = self.stopping_voters(now);
        let is_gone = |id: &MemberId| pods.unlisted.contains(id) || !stopping_voters.is_empty();
        let gone_voter = self.silent_voters(now).find(is_gone);

        let id = gone_voter.or(stopping_voters.first().copied())?;
        self.keeps_quorum(&[id], 0, now)
            .then(|| change(&[demote(id)], &[]))
    }

    /// Rule 4: removes a member without a vote whose pod is gone.
    fn removal_of_unlisted(&self, pods: &Pods, now: Boottime) -> Option<ConfChangeV2> {
        let mut unlisted_learners = self.learners.intersection(&pods.unlisted);
        let id = *unlisted_learners.find(|id| !self.is_live(**id, now))?;
        Some(change(&[remove(id)], &[]))
    }

    fn silent_voters(&self, now: Boottime) -> impl Iterator<Item = MemberId> {
        self.voters
            .iter()
            .copied()
            .filter(move |id| !self.is_live(*id, now))
    }

    /// The voters that have announced their stop, without the leader. The highest number in a name comes first, because
    /// a StatefulSet that was scaled to zero comes back with its lowest numbers.
    fn stopping_voters(&self, now: Boottime) -> Vec<MemberId> {
        if now.since(self.last_stop) < STOPS_SETTLE {
            return Vec::new();
        }
        let mut voters: Vec<MemberId> = self.voters.iter().copied().collect();
        voters.retain(|id| *id != self.leader && self.is_stopping(*id));
        voters.sort_by_key(|id| self.members.get(id).map(|it| (it.name.len(), &it.name)));
        voters.reverse();
        voters
    }
}

fn demote(id: MemberId) -> ConfChangeSingle {
    single(id, ConfChangeType::AddLearnerNode)
}
