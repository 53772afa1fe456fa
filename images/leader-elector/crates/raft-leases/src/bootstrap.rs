//! Makes sure that at most one group grants leases, although any member can lose its disk.
//!
//! Every member chooses a random id for an empty data directory, and sends it in a hello when a connection opens. The
//! *seeds* are the members in the peer list. Two rules exclude each other:
//!
//! 1. A group is bootstrapped only if *all* seeds have empty disks and agree on the founders ([`Bootstrap`]).
//! 2. A member acquires and renews leases only while it reaches *one* seed of its own group ([`Fence`]).
//!
//! So the founders need not see the previous group, which has fenced itself. They wait until its leases have expired.
//! A DNS name lists every pod, so every member is a seed there, and the first rule is enough.
//!
//! The rules assume that no seed runs twice, that a seed stays in the list of the founders while it runs, and that a
//! member notices a broken connection within [`SILENCE_MAX`]. If two groups exist all the same and meet, the one with
//! the lower tokens is fenced.

use crate::generation::Generation;
use crate::{ElectionDigest, FencingToken, MemberId};

mod decision;
mod encoding;
mod fence;
mod peers;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

pub use decision::{Bootstrap, Decision, WaitReason};
pub use fence::{Fence, Fenced};
pub use peers::KnownPeers;

/// A connection between members must be closed if the network confirms no data for this time.
pub const SILENCE_MAX: Duration = Duration::from_secs(3);
/// Longest lease that [`fencing_delay`] covers. The first bootstrap waits too, although it has no predecessor.
pub const AWAITED_TTL_MAX: Duration = Duration::from_mins(1);
/// Maximum length of the name of a group.
pub const GROUP_NAME_BYTES_MAX: usize = 512;
/// Maximum number of founders, which is also the maximum of `--expect`.
pub const FOUNDERS_MAX: usize = 99;
/// Maximum length of [`LogState::superseded_leases`], which keeps a hello small.
pub(crate) const SUPERSEDED_LEASES_MAX: usize = 256;
/// Maximum length of `host:port`.
pub const ADDRESS_BYTES_MAX: usize = 253 + 6;

/// The time after which a group that has lost its seeds holds no more leases of this length.
#[must_use]
pub fn fencing_delay(ttl: Duration) -> Duration {
    // A seed may join the group just before the group notices its loss. The other seeds need as long again to notice that.
    let shortest = SILENCE_MAX + Duration::from_secs(1);
    SILENCE_MAX + ttl.clamp(shortest, AWAITED_TTL_MAX)
}

/// The id of a group: a hash of its founders.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GroupId(pub u128);

/// A founder of a group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Founder {
    /// See [`Identity::id`].
    pub id: MemberId,
    /// See [`Identity::name`].
    pub name: Arc<str>,
    /// Whether the member has no application and never holds a lease.
    pub witness: bool,
}

/// The identity of a member, which its data directory keeps.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// A random number that is not 0. An empty data directory gets a new one, so it does not depend on the
    /// name.
    pub id: MemberId,
    /// The value of `--id`.
    pub name: Arc<str>,
    /// The group of this member, if it has joined one.
    pub group: Option<Group>,
}

/// A group as its members remember it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group {
    /// Computed from the founders, so all members have the same id.
    pub id: GroupId,
    /// The founders, sorted by id.
    pub founders: Vec<Founder>,
}

/// Data that a member sends about itself when a connection opens.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Hello {
    /// See [`Identity::id`].
    pub id: MemberId,
    /// See [`Identity::name`].
    pub name: Arc<str>,
    /// Whether the member has no application and never holds a lease.
    pub witness: bool,
    /// Address of the member as `host:port`. `:port` if the member knows only its port, and empty if it
    /// cannot be reached.
    pub advertise: Arc<str>,
    /// Value of `--expect`, or 0 if the member never creates a group.
    pub expected: u16,
    /// The group of the member, if it has joined one.
    pub group: Option<Group>,
    /// Present if the member follows its pods.
    pub pod: Option<PodState>,
    /// The state with which rival groups fence each other.
    pub fencing: FencingState,
    /// Missing in the first hellos after a start, until the member has read its log.
    pub log: Option<LogState>,
}

/// The part of a hello that describes the member's Raft log and its replication.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogState {
    /// `None` while the log is empty.
    pub generation: Option<Generation>,
    /// The highest token of a generation that the member has left or must leave.
    pub superseded_token: FencingToken,
    /// The running leases of that generation, each with the time that it had left when the member was fenced.
    pub superseded_leases: Vec<(ElectionDigest, Duration)>,
    /// Whether the member must leave a generation that had a quorum.
    pub is_split: bool,
    /// If the member is the Raft leader: the connected members that do not respond to it.
    pub silent: Vec<MemberId>,
}

/// The part of a hello that prevents a split brain.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FencingState {
    /// The value of `--group`.
    pub group_name: Option<Arc<str>>,
    /// The group that the member is ready to bootstrap, or [`GroupId::NONE`].
    pub proposal: GroupId,
    /// Grows with the tokens of the group. `None` while the member lacks a quorum or a seed.
    pub rank: Option<u64>,
    /// Whether the member is connected to a group with a higher rank.
    pub sees_higher_rank: bool,
}

/// The part of a hello that lets a group follow its pods.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PodState {
    /// Whether the member is about to exit, and wants to hand over its vote.
    pub is_stopping: bool,
    /// Whether the member knows a leader, reaches a majority and is not fenced, so that new members may join its group.
    pub has_quorum: bool,
    /// The ids and addresses of the connected members of its group. With these, new pods find each other before DNS
    /// lists them.
    pub contacts: Vec<(MemberId, Arc<str>)>,
}

// === impl Hello ===

impl Hello {
    /// The value of `--group`.
    #[must_use]
    pub fn group_name(&self) -> Option<&Arc<str>> {
        self.fencing.group_name.as_ref()
    }

    /// The group that the member is ready to bootstrap, or [`GroupId::NONE`].
    #[must_use]
    pub fn proposal(&self) -> GroupId {
        self.fencing.proposal
    }

    /// Whether both members belong to a group, but not to the same one.
    #[must_use]
    pub fn is_rival_of(&self, other: &Self) -> bool {
        self.group.is_some() && other.group.is_some() && self.group_id() != other.group_id()
    }

    /// A bound for the tokens of the member's log, if the hello shows that they are above `token`.
    pub(crate) fn tokens_above(&self, token: FencingToken) -> Option<FencingToken> {
        if let Some(log) = &self.log {
            return (log.superseded_token > token).then_some(log.superseded_token);
        }
        let rank = self.fencing.rank?;
        let bound = FencingToken(rank.checked_add(1)? << fence::RANK_SHIFT);
        (rank > token.0 >> fence::RANK_SHIFT).then_some(bound)
    }

    /// See [`LogState::is_split`].
    #[must_use]
    pub fn is_split(&self) -> bool {
        self.log.as_ref().is_some_and(|log| log.is_split)
    }

    pub(crate) fn generation(&self) -> Option<Generation> {
        self.log.as_ref()?.generation
    }

    /// Whether the member's group grants leases.
    pub(crate) fn may_grant(&self) -> bool {
        match &self.pod {
            Some(pod) => pod.has_quorum,
            None => self.fencing.rank.is_some() && !self.fencing.sees_higher_rank,
        }
    }
}
