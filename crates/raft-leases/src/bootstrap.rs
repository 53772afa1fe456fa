//! Creates a group once, and tells a new member which group it belongs to.
//!
//! Every member chooses a random id for an empty data folder. When a connection opens, it sends the
//! id and its name in a hello. Members without a group create one when exactly the expected number
//! of members have said hello, none of them has a group, and all expect the same number. The
//! founders are the sorted ids, and the id of the group is a hash of them. All members compute the
//! same group, so none of them has to be first. A member that meets a group which names it as a
//! founder takes part in that group. Any other new member asks to join.
//!
//! This is safe without an agreement between the members. A member takes part in one group at most,
//! an id is never used again after its disk was wiped, and a group does nothing without a majority
//! of its founders. At worst, a member that has decided from old information is left behind in a
//! group without a majority. [`is_stranded`] says when such a member may start over.

mod decision;
mod encoding;
#[cfg(test)]
mod tests;

use std::sync::Arc;

pub use decision::{Decision, decide, is_stranded};

/// Maximum number of founders, which is also the maximum of `--expect`.
pub const FOUNDERS_MAX: usize = 99;
/// Maximum length of `host:port`.
pub const ADDRESS_BYTES_MAX: usize = 253 + 6;

/// The id of a group: a hash of its founders.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GroupId(pub u128);

/// A founder of a group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Founder {
    /// See [`Identity::id`].
    pub id: u64,
    /// See [`Identity::name`].
    pub name: Arc<str>,
    /// Whether the member has no application and never holds a lease.
    pub witness: bool,
}

/// The identity of a member, which its data folder keeps.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// A random number that is not 0. An empty data folder gets a new one, so it does not depend on the
    /// name.
    pub id: u64,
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
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    /// See [`Identity::id`].
    pub id: u64,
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
}

/// The part of a hello that lets a group follow its pods.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PodState {
    /// Whether the member is about to end, and wants to give up its vote.
    pub is_stopping: bool,
    /// Whether the member knows a leader and reaches a majority, so that its group can admit new members.
    pub has_quorum: bool,
    /// The ids and addresses of the connected members of its group. With these, new pods find each other before DNS
    /// lists them.
    pub contacts: Vec<(u64, Arc<str>)>,
}
