//! Computes the state of a member that continues alone, and carries out the rules of the module `recovery`.

use std::collections::BTreeSet;
use std::time::Duration;

use raft::eraftpb::ConfState;

use super::bootstrap::start_from;
use super::state::ReplicatedState;
use super::{Member, Options, Replica};
use crate::bootstrap::Group;
use crate::election::{Acquire, Command};
use crate::generation::{Generation, INDEX_DISTANCE, recovery_base};
use crate::store::Write;
use crate::wire::{Proposal, RequestNumber};
use crate::{Boottime, ElectionDigest, FencingToken, MemberId};

impl Replica {
    /// The state with which this member continues alone after a permanent loss of quorum. It has everything that this
    /// member has applied. New tokens are above `token_base`, because the lost members may have given tokens that are
    /// unknown here. Other members get this state when they join again.
    #[must_use]
    pub fn recovered_state(&self, group: &Group, token_base: FencingToken) -> Write {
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
        let last_token = state.table.token_last().max(self.options.token_floor);
        let position = self.position(group);
        let base = recovery_base(token_base, last_token.0.max(raft.term), position);
        let index = raft.raft_log.last_index() + INDEX_DISTANCE;
        let init = Command::Init {
            token_base: FencingToken(base),
        };
        state.table.apply(index, init, &mut Vec::new());

        let conf_state = ConfState::from(([id.0], []));
        start_from(state.to_snapshot(index, base, conf_state))
    }

    /// The place of this member in the group. The founders come first, because their list is the same for members
    /// that have missed changes.
    fn position(&self, group: &Group) -> usize {
        let founders = group.founders.iter().map(|it| &it.name);
        let members = self.state.members.values().map(|it| &it.name);
        founders
            .chain(members)
            .take_while(|name| **name != self.options.name)
            .count()
    }

    /// The generation of the last applied entry, or `None` if this member has no state yet.
    pub(crate) fn generation(&self) -> Option<Generation> {
        (self.applied_index > 0).then(|| Generation::of(self.applied_term, self.applied_index))
    }

    /// The time that each known lease has left if it is not renewed.
    pub(crate) fn remaining_leases(&self, now: Boottime) -> Vec<(ElectionDigest, Duration)> {
        let elections = self.state.table.elections();
        elections
            .filter_map(|(name, election)| {
                let end = self.lease_end(&election.held.as_ref()?.lease)?;
                Some((ElectionDigest::of(name), end.since(now)))
            })
            .collect()
    }

    /// Lets the leader grant no new lease of these elections. Their holders can still renew.
    pub(crate) fn withhold(&mut self, elections: BTreeSet<ElectionDigest>) {
        self.withheld_elections = elections;
    }

    /// Drops the commands that could grant a withheld election. Their senders repeat them.
    pub(super) fn drop_withheld_commands(&mut self) {
        if self.withheld_elections.is_empty() {
            return;
        }
        self.incoming.retain(|proposal| match &proposal.command {
            // The end of a lease grants the next one.
            Command::Acquire(Acquire { election, .. })
            | Command::Resign { election, .. }
            | Command::Expire { election, .. } => !self
                .withheld_elections
                .contains(&ElectionDigest::of(election)),
            Command::Init { .. } | Command::Renew { .. } => true,
        });
    }

    /// Whether another member can be or become the leader of this one. A member without a leader may have missed new
    /// voters, unless it is the only voter.
    pub(crate) fn may_be_led_by(&self, id: MemberId) -> bool {
        let voters = &self.conf_state.voters;
        let may_lag = self.leader() == MemberId::NONE && *voters != [self.options.id.0];
        may_lag || id == self.leader() || voters.contains(&id.0)
    }

    /// Lets the leader issue only tokens above this one from now on.
    pub(crate) fn raise_tokens(&mut self, token_base: FencingToken) {
        if token_base <= self.options.token_floor {
            return;
        }
        // The floor repeats the command with each batch, in case this one is dropped.
        self.options.token_floor = token_base;
        self.incoming.push(Proposal {
            origin: MemberId::NONE,
            request: RequestNumber(0),
            command: Command::Init { token_base },
        });
    }
}
