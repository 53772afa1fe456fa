//! The state of a replica and of its group, as others may read it.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::MemberId;

/// A member of the group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// Name of the member. If a member loses its disk, it comes back with this name and a new id.
    pub name: Arc<str>,
    /// Whether the member has no application and never holds a lease.
    pub witness: bool,
}

/// State of a replica.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// Id of the Raft leader, or 0 if it is unknown.
    pub leader: MemberId,
    /// Whether this member leads the group and has recently heard from a majority.
    pub leads: bool,
    /// Raft's term, which grows with every election of the group's leader.
    pub term: u64,
    /// Index of the last applied log entry.
    pub applied: u64,
    /// Number of log entries in memory and on disk.
    pub log_entries: u64,
    /// Ids of the members that vote.
    pub voters: Vec<MemberId>,
    /// Ids of the members that do not vote.
    pub learners: Vec<MemberId>,
    /// All members, by id.
    pub members: BTreeMap<MemberId, Member>,
}
