//! Computes the first state of a new group.

use raft::eraftpb::{ConfState, HardState, Snapshot};

use super::state::ReplicatedState;
use crate::bootstrap::{Founder, Group};
use crate::store::Write;

/// Maximum number of founders that vote. More voters would make every write slower.
const FOUNDING_VOTERS_MAX: usize = 5;
/// Term and index of the state with which founders begin. A log that starts at index 0 cannot
/// continue it.
const FIRST_INDEX: u64 = 1;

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
pub(super) fn start_from(snapshot: Snapshot) -> Write {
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
