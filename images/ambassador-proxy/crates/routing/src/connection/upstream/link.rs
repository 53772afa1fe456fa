//! How far a connection to a server has come, from its first request until it is closed.

use timestamps::MonotonicUs;

use crate::failure::Failure;

/// State of the connection to a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConnectionState {
    /// Not connected. The worker has to open a socket.
    Down,
    /// The worker has opened a socket, and the server has not accepted it yet.
    Connecting,
    /// The server has accepted the connection.
    Up,
}

#[derive(Debug)]
pub(crate) struct Link {
    state: ConnectionState,
    /// The core does not use the connection any more. The worker still has to close the socket.
    is_closed: bool,
    /// The time at which the attempt to connect times out.
    connect_deadline: MonotonicUs,
    /// The error that clients get if connecting times out.
    connect_failure: Failure,
}

impl Link {
    pub(crate) fn new(connect_deadline: MonotonicUs) -> Link {
        Link {
            state: ConnectionState::Down,
            is_closed: false,
            connect_deadline,
            connect_failure: Failure::TimedOut,
        }
    }

    /// A closed connection keeps its last state.
    #[inline]
    pub(crate) fn state(&self) -> ConnectionState {
        self.state
    }

    #[inline]
    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed
    }

    #[inline]
    pub(crate) fn connect_deadline(&self) -> MonotonicUs {
        self.connect_deadline
    }

    #[inline]
    pub(crate) fn connect_failure(&self) -> Failure {
        self.connect_failure
    }

    pub(crate) fn set_connect_failure(&mut self, failure: Failure) {
        self.connect_failure = failure;
    }

    pub(crate) fn begin_connecting(&mut self) {
        self.state = ConnectionState::Connecting;
    }

    pub(crate) fn connected(&mut self) {
        self.state = ConnectionState::Up;
    }

    pub(crate) fn close(&mut self) {
        self.is_closed = true;
    }
}
