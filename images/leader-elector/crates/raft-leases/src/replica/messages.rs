//! Inputs and outputs of a replica.

use crate::MemberId;
use crate::election::{Change, Outcome};
use crate::store::Write;
use crate::wire::{Frame, RequestNumber};

/// Work that must be done before the replica can continue.
#[derive(Debug, Default)]
pub struct Ready {
    /// Frames that may be sent at once, each with the id of its receiver.
    pub frames: Vec<(MemberId, Frame)>,
    /// Results that do not depend on the write.
    pub results: StepResults,
    /// State to save before [`Replica::after_write`](super::Replica::after_write) is called. The write says whether
    /// it must be durable.
    pub write: Write,
}

/// Results of a step.
#[derive(Debug, Default)]
pub struct StepResults {
    /// Frames that may be sent only after the write.
    pub frames: Vec<(MemberId, Frame)>,
    /// Changed leases.
    pub changes: Vec<Change>,
    /// Finished requests of this member.
    pub completed_requests: Vec<Completed>,
}

/// A finished request of this member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Completed {
    /// The command was applied.
    Command {
        /// Number that [`Replica::request`](super::Replica::request) returned.
        request: RequestNumber,
        /// Result of the command.
        outcome: Outcome,
    },
    /// The table is at least as new as the read request.
    Read {
        /// Number that [`Replica::read`](super::Replica::read) returned.
        request: RequestNumber,
    },
    /// The request was not carried out and never will be, because there was no leader or the leader has
    /// refused it.
    Dropped {
        /// Number that [`Replica::request`](super::Replica::request) or
        /// [`Replica::read`](super::Replica::read) returned.
        request: RequestNumber,
    },
}
