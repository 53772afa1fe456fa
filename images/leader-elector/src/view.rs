//! The state of an election, which the Raft driver and the other backends publish to watchers.

use raft_leases::Boottime;
use raft_leases::election::Lease;

/// An election, as this sidecar knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct View {
    /// The current lease, or `None` if the election is free.
    pub lease: Option<Lease>,
    /// Number that grows with every change of the lease.
    pub version: u64,
    /// When this was last known to be true.
    pub observed: Boottime,
}
