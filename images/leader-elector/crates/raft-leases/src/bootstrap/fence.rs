//! Stops a member from acquiring and renewing leases while another group could grant them.
//!
//! A *group* is a Raft cluster, and its *seeds* are the members in the peer list. Each member describes itself to the
//! others in a [`Hello`]. A member is *fenced* in two situations:
//!
//! - It reaches no seed of its own group. The seeds may then have lost their disks, and be forming a new group.
//! - Its group has met a *rival*, another group, with a higher *rank*. The rank is a group's last fencing token, rounded
//!   down. Stores reject lower tokens, so the group with the higher ones must be the one that continues.

use std::time::Duration;

use super::{Hello, KnownPeers};
use crate::status::Status;
use crate::{Boottime, FencingToken, MemberId};

/// A rank leaves out the lowest bits of the last token, so that few grants change the hello.
pub(super) const RANK_SHIFT: u32 = 10;

/// Why a member may not use its group for leases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fenced {
    /// The member reaches no seed of its group, so the seeds may be bootstrapping another one.
    NoSeed,
    /// The member must discard its state and find a group again. Either all seeds have moved to a new group, or its
    /// group stopped working before admitting it, or a later `ctl recover` has replaced its group.
    Abandoned,
    /// The group has met another one with higher tokens.
    Outranked,
    /// The group was recovered without this member, which has not rejoined yet.
    Superseded,
}

/// The fencing state of a member that belongs to a group.
#[derive(Debug)]
pub struct Fence {
    /// How long the leases of another group can outlast the last contact with it.
    delay: Duration,
    /// The member stays fenced until this time, because a rival with a higher rank was seen.
    outranked_until: Boottime,
}

impl Fence {
    /// `delay` is [`super::fencing_delay`].
    #[must_use]
    pub fn new(delay: Duration) -> Self {
        Self {
            delay,
            outranked_until: Boottime::default(),
        }
    }

    /// Forgets the previous group of the member.
    pub fn reset(&mut self) {
        self.outranked_until = Boottime::default();
    }

    /// Returns why the member is fenced, and updates `own`, which the caller must send to the other members.
    /// `last_token` is the highest token of the group.
    pub fn update(
        &mut self,
        now: Boottime,
        own: &mut Hello,
        known: &KnownPeers,
        status: &Status,
        last_token: FencingToken,
    ) -> Option<Fenced> {
        let has_seed = known.group_members(own).any(|it| known.is_seed(it.id));
        let connected_voters = known
            .group_members(own)
            .filter(|it| status.voters.contains(&it.id));
        let has_quorum =
            connected_voters.count() > status.voters.len() / 2 && status.leader != MemberId::NONE;

        // Only a group that can grant leases has a rank. One member that sees a higher one fences its whole group.
        let rank = (has_quorum && has_seed).then_some(last_token.0 >> RANK_SHIFT);
        own.fencing.rank = rank;
        own.fencing.sees_higher_rank = sees_higher_rank(own, known);
        if known
            .group_members(own)
            .any(|it| it.fencing.sees_higher_rank)
        {
            self.outranked_until = now + self.delay;
        }

        let was_never_admitted = status.applied == 0;
        let is_successor = |rival: &Hello| known.is_seed(rival.id) && rival.may_grant();
        let fenced = if was_never_admitted && !known.group_members(own).any(Hello::may_grant) {
            Some(Fenced::Abandoned)
        } else if has_seed {
            (now < self.outranked_until).then_some(Fenced::Outranked)
        } else if known.unreachable.is_empty() && known.rivals(own).any(is_successor) {
            Some(Fenced::Abandoned)
        } else {
            Some(Fenced::NoSeed)
        };

        // With `--follow-pods`, new pods join only a group that reports a quorum.
        if let Some(pod) = &mut own.pod {
            pod.has_quorum = has_quorum && fenced.is_none();
        }
        fenced
    }
}

/// Whether a connected group has a higher rank than the member's own. The id of the group breaks a tie.
fn sees_higher_rank(own: &Hello, known: &KnownPeers) -> bool {
    let ranks = known.group_members(own).filter_map(|it| it.fencing.rank);
    // A group without a quorum grants nothing. If it yielded, each Raft election of the winner would fence both groups.
    let Some(own_rank) = ranks.max() else {
        return false;
    };
    known
        .rivals(own)
        .any(|rival| (rival.fencing.rank, rival.group_id()) > (Some(own_rank), own.group_id()))
}
