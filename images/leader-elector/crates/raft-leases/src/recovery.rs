//! Brings old members back into a recovered group, even if they have a quorum of their own.
//!
//! Each hello has the member's [`Generation`]. Three rules follow from it:
//!
//! 1. No member accepts a leader or a candidate from an earlier generation than the newest that it has met.
//! 2. A member that meets a later generation is fenced. Once the leases that its own generation has granted have
//!    expired, it accepts a snapshot of the later one. If it has recovered too, Raft would refuse that snapshot, so the
//!    member discards its state.
//! 3. The recovered leader admits old members without waiting for a join request, which a member with a leader never
//!    sends. Its higher term and index make them follow, even in versions that do not know these rules.

#[cfg(test)]
mod simulation;

use std::sync::Arc;

use raft::eraftpb::MessageType;

use crate::bootstrap::{Fenced, Hello, KnownPeers};
use crate::generation::Generation;
use crate::replica::{Replica, Status};
use crate::wire::{Frame, Join};
use crate::{Boottime, MemberId};

/// The knowledge of one process about the recoveries of its group.
#[derive(Debug, Default)]
pub struct Recovery {
    /// The newest generation that this process has met, including its own.
    newest: Generation,
    /// Whether this process has known a Raft leader. Otherwise its leases are only those that it has read from disk.
    has_had_leader: bool,
    /// Present while the member belongs to an earlier generation than `newest`.
    superseded: Option<Superseded>,
}

#[derive(Clone, Copy, Debug)]
struct Superseded {
    /// When the last lease expires that the member's own generation has granted.
    leases_end: Boottime,
    /// Whether that generation had a quorum when it met the later one.
    was_granting: bool,
}

impl Recovery {
    /// Returns why the member is fenced, and updates `own`, which the caller must send to the other members. Call this
    /// after [`Fence::update`](crate::bootstrap::Fence::update), whose result it overrides.
    pub fn update(
        &mut self,
        now: Boottime,
        own: &mut Hello,
        known: &KnownPeers,
        status: &Status,
        replica: &mut Replica,
    ) -> Option<Fenced> {
        own.log.get_or_insert_default().generation = replica.generation();
        self.has_had_leader |= status.leader != MemberId::NONE;
        for generation in known.group_members(own).filter_map(Hello::generation) {
            if generation.supersedes(self.newest) {
                self.newest = generation;
            }
        }

        let generation = own.generation()?;
        if self.newest.supersedes(generation) {
            return Some(self.give_way(now, own, known, generation, replica));
        }
        self.superseded = None;
        self.newest = generation;
        if status.leads && generation.is_recovered() {
            self.admit_old_members(now, own, known, status, replica);
        }
        None
    }

    /// Whether this member belongs to a generation that could grant leases beside a later one.
    #[must_use]
    pub fn is_split(&self) -> bool {
        self.superseded.is_some_and(|it| it.was_granting)
    }

    /// Whether the replica may receive this frame.
    #[must_use]
    pub fn accepts(
        &self,
        now: Boottime,
        from: MemberId,
        frame: &Frame,
        known: &KnownPeers,
        replica: &Replica,
    ) -> bool {
        if !self.newest.is_recovered() {
            return true;
        }
        if let Some(superseded) = self.superseded {
            let own = replica.generation().unwrap_or_default();
            if now < superseded.leases_end || !self.newest.can_overwrite(own) {
                return false;
            }
        }

        let sender = known.hellos.get(&from).and_then(Hello::generation);
        let is_expected = self.superseded.is_none() && is_from_follower(frame);
        match (sender, frame) {
            (Some(sender), _) if self.newest.supersedes(sender) => {
                is_expected && self.newest.can_overwrite(sender)
            }
            // The sender runs an older version. Even a refusal would pass the recovered term on to its generation.
            (None, Frame::Raft(message)) => {
                !self.newest.supersedes_term(message.term)
                    && (is_expected || replica.may_be_led_by(from))
            }
            _ => true,
        }
    }

    /// Applies rule 2 to a member of an earlier generation.
    fn give_way(
        &mut self,
        now: Boottime,
        own: &mut Hello,
        known: &KnownPeers,
        generation: Generation,
        replica: &Replica,
    ) -> Fenced {
        let superseded = *self.superseded.get_or_insert_with(|| Superseded {
            leases_end: replica
                .last_lease_end()
                .filter(|_| self.has_had_leader)
                .unwrap_or(now),
            was_granting: own.may_grant(),
        });

        own.fencing.get_or_insert_default().rank = None;
        if let Some(pod) = &mut own.pod {
            pod.has_quorum = false;
        }
        let log = own.log.get_or_insert_default();
        log.superseded_token = log.superseded_token.max(replica.table().token_last());

        let is_successor = |hello: &Hello| {
            let is_later = hello
                .generation()
                .is_some_and(|it| it.supersedes(generation));
            is_later && hello.may_grant()
        };
        let must_discard = now >= superseded.leases_end
            && !self.newest.can_overwrite(generation)
            && known.group_members(own).any(is_successor);
        if must_discard {
            Fenced::Abandoned
        } else {
            Fenced::Superseded
        }
    }

    /// Applies rule 3 on the leader, and keeps its tokens above those of the old members.
    fn admit_old_members(
        &self,
        now: Boottime,
        own: &Hello,
        known: &KnownPeers,
        status: &Status,
        replica: &mut Replica,
    ) {
        for hello in known.group_members(own) {
            if let Some(bound) = hello.tokens_above(replica.table().token_last()) {
                replica.raise_tokens(bound);
            }

            let may_be_old = hello
                .generation()
                .is_none_or(|it| self.newest.can_overwrite(it));
            let is_stopping = hello.pod.as_ref().is_some_and(|pod| pod.is_stopping);
            if may_be_old && !is_stopping && !status.members.contains_key(&hello.id) {
                let join = Join {
                    id: hello.id,
                    name: Arc::clone(&hello.name),
                    witness: hello.witness,
                };
                replica.receive(now, hello.id, Frame::Join(join));
            }
        }
    }
}

/// Whether a frame is one that a member needs in order to catch up, and that cannot make it the leader.
fn is_from_follower(frame: &Frame) -> bool {
    match frame {
        Frame::Raft(message) => matches!(
            message.msg_type,
            MessageType::MsgAppendResponse
                | MessageType::MsgHeartbeatResponse
                | MessageType::MsgRequestPreVoteResponse
                | MessageType::MsgRequestVoteResponse
                | MessageType::MsgReadIndex
        ),
        Frame::Join(_) => true,
        Frame::Propose(_) | Frame::Remove(_) => false,
    }
}
