//! Which client has a connection to a server for itself, if any.

use timestamps::MonotonicUs;

use crate::limits::NEVER;
use crate::state::ownership::{Owner, Purpose};
use crate::state::request::ClientId;

#[derive(Debug)]
pub(crate) struct Usage {
    /// The client to which this connection is dedicated.
    owner: Option<Owner>,
    /// When the connection is closed unless it is dedicated to a client again.
    idle_until: MonotonicUs,
    /// The client that uses this connection alone, to stream a large request.
    streaming_client: Option<ClientId>,
    /// The server has replied to the large request before all of it was sent. The connection
    /// becomes free when its output is empty.
    releases_when_sent: bool,
}

impl Usage {
    pub(crate) fn new() -> Usage {
        Usage {
            owner: None,
            idle_until: NEVER,
            streaming_client: None,
            releases_when_sent: false,
        }
    }

    // === Dedicated connections ===

    #[inline]
    pub(crate) fn owner(&self) -> Option<&Owner> {
        self.owner.as_ref()
    }

    pub(crate) fn dedicate(&mut self, owner: Owner) {
        self.idle_until = NEVER;
        self.owner = Some(owner);
    }

    /// Notes that the owner only waits for its last reply, and returns its permit to the pool.
    pub(crate) fn finish_dedicated(&mut self) {
        if let Some(owner) = &mut self.owner {
            owner.purpose = Purpose::Finishing;
            owner.permit = None;
        }
    }

    pub(crate) fn take_owner(&mut self) -> Option<Owner> {
        self.owner.take()
    }

    #[inline]
    pub(crate) fn idle_until(&self) -> MonotonicUs {
        self.idle_until
    }

    pub(crate) fn set_idle_until(&mut self, deadline: MonotonicUs) {
        self.idle_until = deadline;
    }

    // === Large requests ===

    #[inline]
    pub(crate) fn streaming_client(&self) -> Option<ClientId> {
        self.streaming_client
    }

    pub(crate) fn begin_streaming(&mut self, client: ClientId) {
        self.streaming_client = Some(client);
    }

    #[inline]
    pub(crate) fn releases_when_sent(&self) -> bool {
        self.releases_when_sent
    }

    pub(crate) fn release_when_sent(&mut self) {
        self.releases_when_sent = true;
    }

    /// Frees the connection for another large request.
    pub(crate) fn end_streaming(&mut self) {
        self.streaming_client = None;
        self.releases_when_sent = false;
    }

    /// Takes the client away from a connection that has failed.
    pub(crate) fn take_streaming_client(&mut self) -> Option<ClientId> {
        self.streaming_client.take()
    }
}
