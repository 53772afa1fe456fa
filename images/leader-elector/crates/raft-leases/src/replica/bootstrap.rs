//! Computes the first state of a new group, and the state of a member that continues alone.

use raft::eraftpb::{ConfState, HardState, Snapshot};

use super::state::ReplicatedState;
use super::{Member, Options, Replica};
use crate::FencingToken;
use crate::bootstrap::{Founder, Group};
use crate::election::Command;
use crate::store::Write;

/// Maximum number of founders that vote. More voters would make every write slower.
const FOUNDING_VOTERS_MAX: usize = 5;
/// Term and index of the state with which founders begin. A log that starts at index 0 cannot
/// continue it.
const FIRST_INDEX: u64 = 1;
/// A distance that is larger than the number of entries by which one member can be ahead of
/// another.
const RECOVERY_DISTANCE: u64 = 1 << 32;

/// Chooses the founders that vote, at most [`FOUNDING_VOTERS_MAX`], and those that do not. Founders without
/// an application get a vote first. The choice depends on no flag, so all founders make the same one.
fn voters_and_learners(group: &Group) -> (Vec<u64>, Vec<u64>) {
    let mut founders: Vec<&Founder> = group.founders.iter().collect();
    founders.sort_by_key(|founder| (!founder.witness, founder.id));
    let mut voters: Vec<u64> = founders.iter().map(|founder| founder.id.0).collect();
    let learners = voters.split_off(voters.len().min(FOUNDING_VOTERS_MAX));
    (voters, learners)
}

/// The state with which all founders begin: the same members at the same index.
pub(super) fn first_write(group: &Group) -> Write {
    let state = ReplicatedState::of_new_group(group);
    let conf_state = ConfState::from(voters_and_learners(group));
    start_from(state.to_snapshot(FIRST_INDEX, FIRST_INDEX, conf_state))
}

/// The write that lets the log begin with this snapshot, which counts as committed.
fn start_from(snapshot: Snapshot) -> Write {
    let metadata = snapshot.get_metadata();
    let hard_state = HardState {
        term: metadata.term,
        commit: metadata.index,
        ..HardState::default()
    };
    Write {
        snapshot: Some(snapshot),
        hard_state: Some(hard_state),
        sync: true,
        ..Write::default()
    }
}

impl Replica {
    /// The state with which this member continues alone after a permanent loss of quorum. It has everything that this
    /// member has applied. New tokens are above `token_base`, because the lost members may have given tokens that are
    /// unknown here. Other members get this state when they join again.
    #[must_use]
    pub fn recovered_state(&self, token_base: FencingToken) -> Write {
        let Options {
            id, name, witness, ..
        } = &self.options;
        let member = Member {
            name: name.clone(),
            witness: *witness,
        };
        let mut state = ReplicatedState {
            members: [(*id, member)].into(),
            ..self.state.clone()
        };
        let raft = &self.node.raft;
        let index = raft.raft_log.last_index() + RECOVERY_DISTANCE;
        state
            .table
            .apply(index, Command::Init { token_base }, &mut Vec::new());
        let conf_state = ConfState::from(([id.0], []));
        start_from(state.to_snapshot(index, raft.term, conf_state))
    }
}
