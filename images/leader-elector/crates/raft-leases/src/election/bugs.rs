//! Bugs that the simulation injects in the table, to show that it finds them.
//!
//! Real systems have had each of these bugs. The product does not contain them.

use super::Table;

/// The bugs that are injected into a table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TableBugs {
    /// End a lease although it was renewed after the decision to end it.
    pub expire_without_compare: bool,
    /// End the lease of the holder when another candidate resigns.
    pub resign_without_compare: bool,
}

impl Table {
    /// Lets the table have these bugs from now on.
    pub(crate) fn set_bugs(&mut self, bugs: TableBugs) {
        self.bugs = bugs;
    }
}
