//! Bugs that the simulation injects in a replica, to show that it finds them.
//!
//! The product does not contain them.

use super::Replica;
use crate::election::TableBugs;

/// The bugs that are injected into a replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct InjectedBugs {
    /// Bugs of the table.
    pub table: TableBugs,
    /// Serve linearizable reads from local state, because this member believes to be the Raft leader.
    pub lease_read: bool,
}

impl Replica {
    /// Lets the replica have these bugs from now on.
    pub fn set_bugs(&mut self, bugs: InjectedBugs) {
        self.bugs = bugs;
        self.state.table.set_bugs(bugs.table);
    }
}
