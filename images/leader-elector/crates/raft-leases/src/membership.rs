//! Decides which members vote, and which are removed or replaced.
//!
//! The Raft leader calls [`next_step`] whenever no change of the membership is in progress, so
//! there is one change at a time. The first of these rules that applies decides:
//!
//! 1. A member that an operator has removed leaves the group, if the remaining voters that are
//!    alive are a majority. A leader first hands the leadership to another voter.
//! 2. A member that has lost its disk comes back with a new id. It joins without a vote. When it
//!    has the log, a joint change removes the old id and gives the vote to the new one, if the
//!    other voters that are alive are a majority without it. If the old id is still alive, two
//!    members use the same name, and nothing is changed.
//! 3. A member that was silent for [`View::dead_after`] is removed, unless that time is zero. A
//!    voter is replaced by a member without a vote if one is ready. Otherwise the voter is removed
//!    only if [`View::min_voters`] remain.
//! 4. A member with an unknown name joins without a vote.
//! 5. Members that have kept up with the log for [`STABLE_AFTER`] get votes, up to
//!    [`View::max_voters`], as long as the number of voters stays odd: an even number survives no
//!    more failures than the odd number below it. So two members get votes at the same time, or
//!    none. Members without an application come first, because voting is their purpose.
//!
//! In a group that follows its pods, the rules of [`departures`] apply after rule 2.
//!
//! A member that is removed while it runs sends a join request again. So stop it first.

mod departures;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use raft::eraftpb::{ConfChangeSingle, ConfChangeType, ConfChangeV2};

use crate::codec::{CodecError, Reader, Writer};
use crate::election::NAME_BYTES_MAX;
use crate::pods::{Pods, promotion_size};
use crate::status::Member;
use crate::wire::Join;
use crate::{Boottime, MemberId};

/// Maximum number of members, with and without a vote. A member without a vote costs the leader as
/// much as a voter.
pub(crate) const MEMBERS_MAX: usize = 128;
/// A member whose log lacks at most this many entries has caught up.
pub(crate) const CAUGHT_UP_ENTRIES: u64 = 64;
/// How long a member must have kept up with the log before it gets a vote.
pub(crate) const STABLE_AFTER: Duration = Duration::from_secs(10);
/// Replaces [`STABLE_AFTER`] in a group that follows its pods, where a new pod is not ready before it has its vote.
const STABLE_AFTER_IN_PODS: Duration = Duration::from_secs(2);
/// A request to join expires after this time, because the member repeats it while it runs.
pub(crate) const JOIN_VALID: Duration = Duration::from_secs(30);

/// State of another member, as the leader knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Progress {
    /// When the leader last heard from the member. For a member that was silent since then, this is the
    /// time at which the leader was elected.
    pub last_contact: Boottime,
    /// Since when the member's log was never far behind, or `None` if it is.
    pub caught_up_since: Option<Boottime>,
}

/// State of the group, as the leader knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct View {
    /// Id of the leader.
    pub leader: MemberId,
    /// Ids of the members that vote.
    pub voters: BTreeSet<MemberId>,
    /// Ids of the members that do not vote.
    pub learners: BTreeSet<MemberId>,
    /// All members by id.
    pub members: BTreeMap<MemberId, Member>,
    /// Requests to join or to get a vote, with the time of the last repetition.
    pub joins: Vec<(Join, Boottime)>,
    /// Names of the members that an operator wants to remove.
    pub removals: BTreeSet<Arc<str>>,
    /// State of the other members. The leader itself is always alive and up to date.
    pub progress: BTreeMap<MemberId, Progress>,
    /// Maximum number of voters.
    pub max_voters: usize,
    /// Number of voters that remain when silent members are removed.
    pub min_voters: usize,
    /// A member is removed after being silent for this time. Zero never removes a member.
    pub dead_after: Duration,
    /// A member counts as alive if it was heard from within this time, which is a few election
    /// timeouts.
    pub live_within: Duration,
    /// State of the pods, if the group follows them.
    pub pods: Option<Pods>,
    /// When a member last announced its stop.
    pub last_stop: Boottime,
}

/// The next change of the membership.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Step {
    /// Propose this change.
    Change(ConfChangeV2),
    /// Hand the leadership of the group to another voter, which then removes this member.
    TransferLeadership,
}

/// Returns the next change, if one is needed.
///
/// Only a leader may call this, and only while no other change is in progress.
#[must_use]
pub(crate) fn next_step(view: &View, now: Boottime) -> Option<Step> {
    view.requested_removal(now)
        .or_else(|| view.replacement(now).map(Step::Change))
        .or_else(|| view.departure(now))
        .or_else(|| view.removal_after_silence(now).map(Step::Change))
        .or_else(|| view.admission(now).map(Step::Change))
        .or_else(|| view.promotion(now).map(Step::Change))
}

/// Writes the members that a change adds, for the context of its log entry.
#[must_use]
pub(crate) fn encode_context(members: &[(MemberId, Member)]) -> Vec<u8> {
    let mut writer = Writer::default();
    writer.number(members.len() as u64);
    for (id, member) in members {
        writer.number(id.0).text(&member.name).flag(member.witness);
    }
    writer.bytes
}

/// Reads a list that [`encode_context`] has written. An empty input stands for no members.
///
/// # Errors
/// The bytes are not such a list.
pub(crate) fn decode_context(bytes: &[u8]) -> Result<Vec<(MemberId, Member)>, CodecError> {
    if bytes.is_empty() {
        return Ok(Vec::new());
    }
    let mut reader = Reader::new(bytes);
    let mut members = Vec::new();
    for _ in 0..reader.count(MEMBERS_MAX)? {
        let id = MemberId(reader.number()?);
        let name = reader.text(NAME_BYTES_MAX)?;
        members.push((
            id,
            Member {
                name,
                witness: reader.flag()?,
            },
        ));
    }
    reader.end()?;
    Ok(members)
}

// === impl Progress ===

impl Progress {
    /// State of a member that a new leader has not heard from yet. `now` is the time of its election.
    #[must_use]
    pub(crate) fn new(now: Boottime) -> Self {
        Self {
            last_contact: now,
            caught_up_since: None,
        }
    }

    /// Updates the state. The member has the log up to `matched`, and the leader has it up to `last`.
    pub(crate) fn observe(&mut self, now: Boottime, matched: u64, last: u64) {
        let is_caught_up = matched.saturating_add(CAUGHT_UP_ENTRIES) >= last && matched > 0;
        self.caught_up_since = if is_caught_up {
            self.caught_up_since.or(Some(now))
        } else {
            None
        };
    }
}

// === impl View: the rules ===

impl View {
    /// Rule 1: removes a member that an operator has removed.
    fn requested_removal(&self, now: Boottime) -> Option<Step> {
        let must_leave = |id: &MemberId| {
            let member = self.members.get(id);
            member.is_some_and(|member| self.removals.contains(&member.name))
        };
        if let Some(&id) = self.learners.iter().find(|id| must_leave(id)) {
            return Some(Step::Change(change(&[remove(id)], &[])));
        }

        let mut voters = self.voters.iter();
        let id = *voters.find(|id| must_leave(id) && self.keeps_quorum(&[**id], 0, now))?;
        if id == self.leader {
            return Some(Step::TransferLeadership);
        }
        Some(Step::Change(change(&[remove(id)], &[])))
    }

    /// Rule 2: lets a member that has lost its disk join again, or replaces its old id by the new one.
    fn replacement(&self, now: Boottime) -> Option<ConfChangeV2> {
        for join in self.valid_joins(now) {
            if let Some(old_id) = self.silent_namesake(join.id, &join.name, now)
                && !self.members.contains_key(&join.id)
            {
                // An old id that votes stays until the new one has the log.
                let replaced_id = Some(old_id).filter(|id| !self.voters.contains(id));
                return Some(add_learner(join, replaced_id));
            }
        }

        self.members.iter().find_map(|(&id, member)| {
            let old_id = self.silent_namesake(id, &member.name, now)?;
            self.succession(id, old_id, now)
        })
    }

    /// Replaces the old id of a member that has lost its disk by its new one.
    fn succession(&self, id: MemberId, old_id: MemberId, now: Boottime) -> Option<ConfChangeV2> {
        if !self.is_live(id, now) {
            return None;
        }

        let needs_vote = self.voters.contains(&old_id) && !self.voters.contains(&id);
        if !needs_vote {
            let is_safe = self.keeps_quorum(&[old_id], 0, now);
            return is_safe.then(|| change(&[remove(old_id)], &[]));
        }

        let is_caught_up = self.caught_up_since(id).is_some();
        let is_safe = is_caught_up && self.keeps_quorum(&[old_id], 1, now);
        is_safe.then(|| change(&[remove(old_id), promote(id)], &[]))
    }

    /// Rule 3: removes or replaces a member that was silent for too long.
    fn removal_after_silence(&self, now: Boottime) -> Option<ConfChangeV2> {
        if self.dead_after.is_zero() {
            return None;
        }
        let is_dead = |id: &MemberId| {
            let progress = self.progress.get(id);
            *id != self.leader
                && progress.is_some_and(|it| now.since(it.last_contact) >= self.dead_after)
        };
        if let Some(&id) = self.learners.iter().find(|id| is_dead(id)) {
            return Some(change(&[remove(id)], &[]));
        }

        let id = *self.voters.iter().find(|id| is_dead(id))?;
        if let Some(&successor) = self.promotion_candidates(now).first()
            && self.keeps_quorum(&[id], 1, now)
        {
            return Some(change(&[remove(id), promote(successor)], &[]));
        }

        let has_spare_voters = self.voters.len() > self.min_voters.max(1);
        let is_safe = has_spare_voters && self.keeps_quorum(&[id], 0, now);
        is_safe.then(|| change(&[remove(id)], &[]))
    }

    /// Rule 4: lets a member with an unknown name join.
    fn admission(&self, now: Boottime) -> Option<ConfChangeV2> {
        if self.members.len() >= MEMBERS_MAX {
            return None;
        }
        let join = self.valid_joins(now).find(|join| {
            !self.members.contains_key(&join.id)
                && self.members.values().all(|member| member.name != join.name)
        })?;
        Some(add_learner(join, None))
    }

    /// Rule 5: gives votes to members that have kept up with the log.
    fn promotion(&self, now: Boottime) -> Option<ConfChangeV2> {
        let count = promotion_size(self.voters.len());
        if self.voters.len() + count > self.max_voters {
            return None;
        }
        let candidates = self.promotion_candidates(now);
        let new_voters = candidates.get(..count)?;
        let changes: Vec<_> = new_voters.iter().map(|id| promote(*id)).collect();
        Some(change(&changes, &[]))
    }
}

// === impl View: facts for the rules ===

impl View {
    /// Valid requests to join, without those of members that an operator has removed.
    fn valid_joins(&self, now: Boottime) -> impl Iterator<Item = &Join> {
        self.joins
            .iter()
            .filter(move |(_, last_request)| now.since(*last_request) < JOIN_VALID)
            .map(|(join, _)| join)
            .filter(|join| !self.removals.contains(&join.name))
    }

    fn is_live(&self, id: MemberId, now: Boottime) -> bool {
        if id == self.leader {
            return true;
        }
        let progress = self.progress.get(&id);
        progress.is_some_and(|progress| now.since(progress.last_contact) < self.live_within)
    }

    /// Whether a change can rely on this member. A pod that has just ended still counts as alive, but is not connected.
    fn is_reachable(&self, id: MemberId, now: Boottime) -> bool {
        let pods = self.pods.as_ref();
        self.is_live(id, now) && pods.is_none_or(|pods| pods.is_connected(id))
    }

    fn caught_up_since(&self, id: MemberId) -> Option<Boottime> {
        self.progress.get(&id)?.caught_up_since
    }

    /// Members that may get a vote, the best one first.
    fn promotion_candidates(&self, now: Boottime) -> Vec<MemberId> {
        match self.pods {
            Some(_) => self.caught_up_learners(now, STABLE_AFTER_IN_PODS),
            None => self.caught_up_learners(now, STABLE_AFTER),
        }
    }

    /// Members without a vote that have kept up with the log for this time and are not stopping, the best one first.
    fn caught_up_learners(&self, now: Boottime, time: Duration) -> Vec<MemberId> {
        let mut candidates: Vec<_> = self
            .learners
            .iter()
            .filter(|id| self.is_reachable(**id, now) && !self.shares_name_with_voter(**id))
            .filter(|id| !self.is_stopping(**id))
            .filter_map(|id| Some((*id, self.caught_up_since(*id)?)))
            .filter(|(_, since)| now.since(*since) >= time)
            .collect();
        let is_witness = |id: &MemberId| self.members.get(id).is_some_and(|member| member.witness);
        candidates.sort_by_key(|(id, since)| (!is_witness(id), *since, *id));
        candidates.into_iter().map(|(id, _)| id).collect()
    }

    /// Whether a voter has the same name. Then this member waits to replace that voter.
    fn shares_name_with_voter(&self, id: MemberId) -> bool {
        let Some(member) = self.members.get(&id) else {
            return false;
        };
        self.voters
            .iter()
            .filter_map(|id| self.members.get(id))
            .any(|voter| voter.name == member.name)
    }

    /// Another member of this name that was silent for a while.
    fn silent_namesake(&self, id: MemberId, name: &str, now: Boottime) -> Option<MemberId> {
        let namesake = self.members.iter().find(|(other_id, member)| {
            **other_id != id && &*member.name == name && !self.is_live(**other_id, now)
        });
        namesake.map(|(&id, _)| id)
    }

    /// Whether the remaining voters that are alive would be a majority of the new voters. Added voters
    /// count only for the total number.
    fn keeps_quorum(&self, removed: &[MemberId], added: usize, now: Boottime) -> bool {
        let remaining_voters = || self.voters.iter().filter(|id| !removed.contains(id));
        let voter_count = remaining_voters().count() + added;
        let live_count = remaining_voters()
            .filter(|id| self.is_reachable(**id, now))
            .count();
        live_count > voter_count / 2
    }
}

fn single(id: MemberId, kind: ConfChangeType) -> ConfChangeSingle {
    let mut single = ConfChangeSingle {
        node_id: id.0,
        ..ConfChangeSingle::default()
    };
    single.set_change_type(kind);
    single
}

/// Adds a member without a vote, after removing the one that it replaces.
fn add_learner(join: &Join, replaced_id: Option<MemberId>) -> ConfChangeV2 {
    let mut changes = Vec::from_iter(replaced_id.map(remove));
    changes.push(single(join.id, ConfChangeType::AddLearnerNode));
    let newcomer = Member {
        name: Arc::clone(&join.name),
        witness: join.witness,
    };
    change(&changes, &[(join.id, newcomer)])
}

fn promote(id: MemberId) -> ConfChangeSingle {
    single(id, ConfChangeType::AddNode)
}

fn remove(id: MemberId) -> ConfChangeSingle {
    single(id, ConfChangeType::RemoveNode)
}

/// Builds a change. If the change needs a joint configuration, the Raft library ends that one by itself.
fn change(changes: &[ConfChangeSingle], members: &[(MemberId, Member)]) -> ConfChangeV2 {
    let mut change = ConfChangeV2::default();
    change.set_changes(changes.to_vec().into());
    if !members.is_empty() {
        change.set_context(encode_context(members).into());
    }
    change
}
