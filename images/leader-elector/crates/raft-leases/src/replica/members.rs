//! Watches the members of the group, and writes changes of the membership to the log.
//!
//! The library writes changes as protobuf. Members read them from the context of the entry instead,
//! in our own format: no protobuf that came over the network is ever parsed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use raft::eraftpb::{ConfChangeSingle, ConfChangeTransition, ConfChangeType, ConfChangeV2};

use super::{JOINS_MAX, Replica};
use crate::codec::{CodecError, Reader, Writer};
use crate::membership::{JOIN_VALID, Progress, Step, View, next_step};
use crate::pods::Pods;
use crate::wire::Join;
use crate::{Boottime, MemberId};

/// Maximum number of changes in one step.
const CHANGES_MAX: usize = 16;
/// Maximum size of the list of names in one step.
const CONTEXT_BYTES_MAX: usize = 8 * 1024;

/// Facts about members that only the leader knows, because they are not replicated. A new leader starts without them.
#[derive(Default)]
pub(super) struct MembershipManager {
    /// Requests to join, by name. A member that has lost its disk sends one with a new id, and its old request must not
    /// bring back the old id.
    joins: BTreeMap<Arc<str>, (Join, Boottime)>,
    removals: BTreeSet<Arc<str>>,
    progress: BTreeMap<MemberId, Progress>,
}

// === impl MembershipManager ===

impl MembershipManager {
    /// Forgets everything. Returns the unfinished removals if `has_new_leader` says that another leader takes
    /// them over. Otherwise they are kept.
    pub(super) fn clear(&mut self, has_new_leader: bool) -> BTreeSet<Arc<str>> {
        let removals = std::mem::take(&mut self.removals);
        *self = Self::default();
        if has_new_leader {
            return removals;
        }
        self.removals = removals;
        BTreeSet::new()
    }

    pub(super) fn join(&mut self, now: Boottime, join: Join) {
        if self.joins.len() >= JOINS_MAX {
            self.joins
                .retain(|_, (_, last_request)| now.since(*last_request) < JOIN_VALID);
        }
        if self.joins.len() < JOINS_MAX || self.joins.contains_key(&join.name) {
            self.joins.insert(Arc::clone(&join.name), (join, now));
        }
    }

    /// Forgets for how long the other members were silent, because this one was paused and could not hear them.
    pub(super) fn forget_silence(&mut self) {
        self.progress.clear();
    }

    pub(super) fn remove(&mut self, name: &str) {
        self.removals.insert(name.into());
    }

    pub(super) fn note_contact(&mut self, now: Boottime, from: MemberId) {
        if let Some(progress) = self.progress.get_mut(&from) {
            progress.last_contact = now;
        }
    }
}

// === impl Replica: the membership ===

impl Replica {
    /// Makes the members follow their pods from now on. Call this again whenever the pods change.
    pub fn set_pods(&mut self, now: Boottime, pods: Pods) {
        let previous_pods = self.pods.take().unwrap_or_default();
        if !pods.stopping.is_subset(&previous_pods.stopping) {
            self.last_stop = now;
        }
        self.pods = Some(pods);
    }

    /// Lets the leader start the next change of the membership, if none is in progress.
    pub(super) fn change_members(&mut self, now: Boottime) {
        let raft = &self.node.raft;
        if !self.leads() || !raft.apply_to_current_term() {
            return;
        }
        let own_id = raft.id;
        let last_index = raft.raft_log.last_index();
        let matched_indexes: BTreeMap<MemberId, u64> = raft
            .prs()
            .iter()
            .filter(|(id, _)| **id != own_id)
            .map(|(&id, progress)| (MemberId(id), progress.matched))
            .collect();
        self.membership_manager
            .progress
            .retain(|id, _| matched_indexes.contains_key(id));
        for (id, matched) in matched_indexes {
            let progress = self
                .membership_manager
                .progress
                .entry(id)
                .or_insert_with(|| Progress::new(now));
            progress.observe(now, matched, last_index);
        }

        if raft.has_pending_conf() || !self.conf_state.voters_outgoing.is_empty() {
            return;
        }
        let members = &self.state.members;
        self.membership_manager
            .removals
            .retain(|name| members.values().any(|it| it.name == *name));
        // A request that was fulfilled must not bring its member back after a removal.
        self.membership_manager
            .joins
            .retain(|_, (join, _)| !members.contains_key(&join.id));

        match next_step(&self.view(), now) {
            Some(Step::Change(change)) => {
                let context = encode_change(&change);
                // The library refuses this while leadership is being handed over. The next tick tries again.
                let _ = self.node.propose_conf_change(context, change);
            }
            Some(Step::TransferLeadership) => self.transfer_leadership(),
            None => {}
        }
    }

    fn view(&self) -> View {
        View {
            leader: self.options.id,
            voters: self
                .conf_state
                .voters
                .iter()
                .copied()
                .map(MemberId)
                .collect(),
            learners: self
                .conf_state
                .learners
                .iter()
                .copied()
                .map(MemberId)
                .collect(),
            members: self.state.members.clone(),
            joins: self.membership_manager.joins.values().cloned().collect(),
            removals: self.membership_manager.removals.clone(),
            progress: self.membership_manager.progress.clone(),
            max_voters: usize::from(self.options.max_voters),
            min_voters: usize::from(self.options.min_voters),
            dead_after: self.options.dead_after,
            live_within: self.election_timeout() * 3,
            pods: self.pods.clone(),
            last_stop: self.last_stop,
        }
    }
}

const KINDS: [ConfChangeType; 3] = [
    ConfChangeType::AddNode,
    ConfChangeType::RemoveNode,
    ConfChangeType::AddLearnerNode,
];
const TRANSITIONS: [ConfChangeTransition; 3] = [
    ConfChangeTransition::Auto,
    ConfChangeTransition::Implicit,
    ConfChangeTransition::Explicit,
];

/// Writes a change in our own format.
pub(super) fn encode_change(change: &ConfChangeV2) -> Vec<u8> {
    let tag = |position: Option<usize>| position.unwrap_or(usize::MAX) as u64;
    let mut writer = Writer::default();
    let transition = change.get_transition();
    writer.number(tag(TRANSITIONS.iter().position(|&it| it == transition)));
    writer.number(change.get_changes().len() as u64);
    for single in change.get_changes() {
        let kind = single.get_change_type();
        writer
            .number(tag(KINDS.iter().position(|&it| it == kind)))
            .number(single.node_id);
    }
    writer.slice(change.get_context());
    writer.bytes
}

/// Reads a change that [`encode_change`] has written. An empty input is the end of a joint configuration, which
/// the library proposes itself.
pub(super) fn decode_change(bytes: &[u8]) -> Result<ConfChangeV2, CodecError> {
    let mut change = ConfChangeV2::default();
    if bytes.is_empty() {
        return Ok(change);
    }
    let mut reader = Reader::new(bytes);
    let position = |tag: u64| usize::try_from(tag).map_err(|_| CodecError::Tag(tag));
    let tag = reader.number()?;
    let transition = TRANSITIONS
        .get(position(tag)?)
        .ok_or(CodecError::Tag(tag))?;
    change.set_transition(*transition);
    for _ in 0..reader.count(CHANGES_MAX)? {
        let tag = reader.number()?;
        let kind = KINDS.get(position(tag)?).ok_or(CodecError::Tag(tag))?;
        let mut single = ConfChangeSingle::default();
        single.set_change_type(*kind);
        single.node_id = reader.number()?;
        change.mut_changes().push(single);
    }
    change.set_context(reader.slice(CONTEXT_BYTES_MAX)?.to_vec().into());
    reader.end()?;
    Ok(change)
}
