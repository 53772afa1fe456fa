//! Mistakes that the simulation switches on in a replica, to show that it finds them.
//!
//! The product does not contain them.

use super::Replica;
use crate::election::TableBugs;

/// The mistakes that a replica makes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct InjectedBugs {
    /// Mistakes of the table.
    pub table: TableBugs,
    /// Answer linearizable reads from local state, because this member believes to be the Raft leader.
    pub lease_read: bool,
}

impl Replica {
    /// Lets the replica make these mistakes from now on.
    pub fn set_bugs(&mut self, bugs: InjectedBugs) {
        self.bugs = bugs;
        self.state.table.set_bugs(bugs.table);
    }
}
