//! Computes the first state of a new group, and the state of a member that goes on alone.

use raft::eraftpb::{HardState, Snapshot};

use super::state::ReplicatedState;
use super::{Member, Options, Replica};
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
    let mut voters: Vec<u64> = founders.iter().map(|founder| founder.id).collect();
    let learners = voters.split_off(voters.len().min(FOUNDING_VOTERS_MAX));
    (voters, learners)
}

/// The state with which all founders begin: the same members at the same index.
pub(super) fn first_write(group: &Group) -> Write {
    let state = ReplicatedState::of_new_group(group);
    let mut snapshot = Snapshot::default();
    snapshot.set_data(state.to_bytes().into());
    let metadata = snapshot.mut_metadata();
    metadata.index = FIRST_INDEX;
    metadata.term = FIRST_INDEX;
    let (voters, learners) = voters_and_learners(group);
    metadata.mut_conf_state().voters = voters;
    metadata.mut_conf_state().learners = learners;
    let hard_state = HardState {
        term: FIRST_INDEX,
        commit: FIRST_INDEX,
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
    /// The state with which this member goes on alone after the majority was lost for good. It has
    /// everything that this member has applied. New tokens are above `token_base`, because the lost
    /// members may have given tokens that are unknown here. Other members get this state when they join
    /// again.
    #[must_use]
    pub fn recovered_state(&self, token_base: u64) -> Write {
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
        let mut snapshot = Snapshot::default();
        snapshot.set_data(state.to_bytes().into());
        let metadata = snapshot.mut_metadata();
        metadata.index = index;
        metadata.term = raft.term;
        metadata.mut_conf_state().voters = vec![*id];
        let hard_state = HardState {
            term: raft.term,
            commit: index,
            ..HardState::default()
        };
        Write {
            snapshot: Some(snapshot),
            hard_state: Some(hard_state),
            sync: true,
            ..Write::default()
        }
    }
}
