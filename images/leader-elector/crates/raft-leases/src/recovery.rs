//! Brings old members back into a recovered group, even if they have a quorum of their own.
//!
//! Each hello has the member's [`Generation`]. Four rules follow from it:
//!
//! 1. No member accepts a leader or a candidate from an earlier generation than the newest that it has met.
//! 2. A member that meets a later generation is fenced. Once the leases that its own generation has granted have
//!    expired, it accepts a snapshot of the later one. If it has recovered too, Raft would refuse that snapshot, so the
//!    member discards its state.
//! 3. The recovered leader admits old members without waiting for a join request, which a member with a leader never
//!    sends. Its higher term and index make them follow, even in versions that do not know these rules.
//! 4. The recovered leader grants no new lease of an election while a lease of an old member runs there.

#[cfg(test)]
mod simulation;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use raft::eraftpb::MessageType;

use crate::bootstrap::{Fenced, Hello, KnownPeers, SUPERSEDED_LEASES_MAX};
use crate::generation::Generation;
use crate::replica::{Replica, Status};
use crate::wire::{Frame, Join};
use crate::{Boottime, ElectionDigest, MemberId};

/// The knowledge of one process about the recoveries of its group.
#[derive(Debug, Default)]
pub struct Recovery {
    /// The newest generation that this process has met, including its own.
    newest: Generation,
    /// Whether this process has known a Raft leader. Otherwise its leases are only those that it has read from disk.
    has_had_leader: bool,
    /// Present while the member belongs to an earlier generation than `newest`.
    superseded: Option<Superseded>,
    /// When the leases end that old members have announced.
    old_leases: BTreeMap<(MemberId, ElectionDigest), Boottime>,
}

#[derive(Clone, Copy, Debug)]
struct Superseded {
    /// When the last lease expires that the member's own generation has granted.
    leases_end: Boottime,
    /// When the member met the later generation.
    since: Boottime,
}

// === impl Recovery ===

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
        let log = own.log.get_or_insert_default();
        log.superseded_leases.clear();
        log.is_split = false;

        self.await_old_leases(now, own, known, replica);
        self.newest = generation;
        if status.leads && generation.is_recovered() {
            self.admit_old_members(now, own, known, status, replica);
        }
        None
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
            // The sender has just started, or its log is empty. Even a refusal would pass the recovered term on to its
            // generation.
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
        let superseded = *self.superseded.get_or_insert_with(|| {
            let leases = self.has_had_leader.then(|| replica.remaining_leases(now));
            Superseded::announce(now, own, leases.unwrap_or_default())
        });

        own.fencing.rank = None;
        if let Some(pod) = &mut own.pod {
            pod.has_quorum = false;
        }
        let log = own.log.get_or_insert_default();
        log.superseded_token = log.superseded_token.max(replica.table().token_last());
        log.superseded_leases
            .retain(|(_, remaining)| now < superseded.since + *remaining);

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

    /// Applies rule 4. The time counts on this member's clock, because the old member may freeze or disconnect.
    fn await_old_leases(
        &mut self,
        now: Boottime,
        own: &Hello,
        known: &KnownPeers,
        replica: &mut Replica,
    ) {
        let mut announced = BTreeMap::new();
        for hello in known.group_members(own) {
            for (election, remaining) in hello.log.iter().flat_map(|it| &it.superseded_leases) {
                let key = (hello.id, *election);
                let end = self.old_leases.get(&key).copied();
                announced.insert(key, end.unwrap_or(now + *remaining));
            }
        }
        self.old_leases.retain(|_, end| now < *end);
        self.old_leases.append(&mut announced);

        let running = self.old_leases.iter().filter(|(_, end)| now < **end);
        replica.withhold(running.map(|((_, election), _)| *election).collect());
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

// === impl Superseded ===

impl Superseded {
    /// Announces the leases of a member that has just met a later generation.
    fn announce(
        now: Boottime,
        own: &mut Hello,
        mut leases: Vec<(ElectionDigest, Duration)>,
    ) -> Self {
        leases.sort_by_key(|(_, remaining)| Reverse(*remaining));
        leases.truncate(SUPERSEDED_LEASES_MAX);
        let leases_end = leases.first().map_or(now, |(_, longest)| now + *longest);

        let was_granting = own.may_grant();
        let log = own.log.get_or_insert_default();
        log.is_split = was_granting;
        log.superseded_leases = leases;
        Self {
            leases_end,
            since: now,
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
