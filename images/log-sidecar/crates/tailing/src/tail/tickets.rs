//! Orders the files that wait for a descriptor.

/// The place of a file among those that wait for a descriptor.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Ticket(u64);

/// Issues tickets in ascending order, so that logs and unidentified files wait in one queue.
#[derive(Default)]
pub(super) struct Tickets {
    last_rank: u64,
}

// === impl Ticket ===

impl Ticket {
    /// The number by which waiting files are sorted.
    pub(super) fn rank(self) -> u64 {
        self.0
    }
}

// === impl Tickets ===

impl Tickets {
    pub(super) fn issue(&mut self) -> Ticket {
        self.last_rank += 1;
        Ticket(self.last_rank)
    }

    /// The highest rank that has been issued.
    pub(super) fn last_rank(&self) -> u64 {
        self.last_rank
    }
}
