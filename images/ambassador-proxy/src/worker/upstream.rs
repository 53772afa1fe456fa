//! Opens, reads and writes the connections of a worker to servers.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use routing::ejection::Server;
use routing::{ConnectionState, Failure, UpstreamIndex};

use super::opening::Progress;
use super::{READS_PER_TURN, Worker};
use crate::access::ServerError;
use crate::server_link::ServerLink;

impl Worker {
    pub(super) fn upstream_event(&mut self, index: UpstreamIndex, event: &mio::event::Event) {
        let Some(connection) = self.upstreams.get_mut(index) else {
            return;
        };
        connection.handle_event(event);
        match self.core.upstream_state(index) {
            None | Some(ConnectionState::Down) => return,
            Some(ConnectionState::Connecting) => return self.continue_opening(index),
            Some(ConnectionState::Up) => {}
        }
        if event.is_writable() && !self.core.upstream_output(index).is_empty() {
            self.flush_upstream(index);
        }
        self.read_upstream(index);
    }

    pub(super) fn read_listed_upstream(&mut self, index: UpstreamIndex) {
        if let Some(connection) = self.upstreams.get_mut(index) {
            connection.is_listed = false;
            self.read_upstream(index);
        }
    }

    pub(super) fn read_upstream(&mut self, index: UpstreamIndex) {
        for _ in 0..READS_PER_TURN {
            let Some(connection) = self.upstreams.get_mut(index) else {
                return;
            };
            if !connection.readable
                || !self.core.upstream_wants_read(index)
                || self.core.upstream_state(index) != Some(ConnectionState::Up)
            {
                return;
            }
            let core = &mut self.core;
            let deliver = |bytes: &[u8]| core.upstream_input(index, bytes);
            if let Err(error) = connection.receive(&mut self.read_buffer, deliver) {
                return self.fail_upstream(index, &error);
            }
        }
        self.upstreams
            .list_if_readable(&mut self.unread_upstreams, index);
    }

    /// Writes the requests for a server. Opens or closes the connection first if the core requires that.
    pub(super) fn flush_upstream(&mut self, index: UpstreamIndex) {
        if !self.core.has_upstream(index) {
            return;
        }
        match self.core.upstream_state(index) {
            None => {
                if let Some(connection) = self.upstreams.remove(index) {
                    if self.core.ends_with_reset(index) {
                        connection.socket.reset_on_close();
                    }
                    connection.close();
                }
                self.openings.remove(&index);
                self.dials.remove(&index);
                return self.core.remove_upstream(index);
            }
            Some(ConnectionState::Down) => return self.dial(index),
            Some(ConnectionState::Connecting) => return,
            Some(ConnectionState::Up) => {}
        }
        let Some(connection) = self.upstreams.get_mut(index) else {
            return;
        };
        while connection.writable && !self.core.upstream_output(index).is_empty() {
            match connection.send(self.core.upstream_output(index), &mut self.read_buffer) {
                Ok(Some(sent)) => self.core.upstream_sent(index, sent),
                Ok(None) => return,
                Err(error) => return self.fail_upstream(index, &error),
            }
        }
        if self.core.take_half_close(index) {
            connection.half_close();
        }
    }

    /// Closes all connections to a server that has stopped being a primary. Requests without a reply fail.
    pub(super) fn disconnect(&mut self, server: &Arc<Server>) {
        for index in self.upstreams.indices() {
            if self.core.has_upstream(index) && Arc::ptr_eq(self.core.server(index), server) {
                self.core.upstream_failed(index, Failure::Replaced);
            }
        }
    }

    /// Lets the connections that wait for a new password look into the file again.
    pub(super) fn retry_logins(&mut self) {
        for index in std::mem::take(&mut self.waiting_logins) {
            if self.core.has_upstream(index)
                && self.core.upstream_state(index) == Some(ConnectionState::Connecting)
            {
                self.continue_opening(index);
            }
        }
    }

    /// Retires the connections to addresses that the name of a server has left. Those of `passthrough` stay for `grace`,
    /// because closing one disconnects a client, and DNS may return only some of the addresses each time.
    pub(super) fn leave_address(&mut self, server: &Arc<Server>, grace: Duration) {
        let Some(name) = &ServerLink::of(server).name else {
            return;
        };
        let mut outdated = HashSet::new();
        for (index, connection) in self.upstreams.iter() {
            if let Some(address) = connection.address.as_deref()
                && let Some(absence) = name.absent_for(*address)
                && (absence >= grace || !self.core.is_passthrough(index))
            {
                outdated.insert(index);
            }
        }
        self.core
            .leave_address(server, |index| outdated.contains(&index));
    }

    /// Goes on with a new connection, and gives it to the core when it is ready for requests.
    pub(super) fn continue_opening(&mut self, index: UpstreamIndex) {
        match self.advance_dial(index) {
            Ok(true) => {}
            Ok(false) => return,
            Err(error) => return self.fail_upstream(index, &error),
        }
        let Some(connection) = self.upstreams.get_mut(index) else {
            return;
        };
        let server = self.core.server(index);
        if ServerLink::of(server).is_replaced() {
            // A former primary may still accept writes, which would be lost.
            return self.core.upstream_failed(index, Failure::Replaced);
        }
        let Some(opening) = self.openings.get_mut(&index) else {
            return;
        };
        match opening.advance(connection, server, &mut self.read_buffer) {
            Ok(Progress::Ready) => {
                self.openings.remove(&index);
                self.core.upstream_up(index);
                self.flush_upstream(index);
                self.read_upstream(index);
            }
            Ok(Progress::WaitsForServer(failure)) => self.core.set_connect_failure(index, failure),
            Ok(Progress::Rejected(error)) => self.core.upstream_rejected(index, &error),
            Ok(Progress::WaitsForPassword) => {
                self.core.set_connect_failure(index, Failure::Handshake);
                if !self.waiting_logins.contains(&index) {
                    self.waiting_logins.push(index);
                }
            }
            Err(error) => self.fail_upstream(index, &error),
        }
    }

    #[cold]
    pub(super) fn fail_upstream(&mut self, index: UpstreamIndex, error: &ServerError) {
        let link = ServerLink::of(self.core.server(index));
        if error.detail.is_some() {
            link.note_error(error);
        }
        let was_closed = error.is_closed_connection();
        let failure = if was_closed && link.expects_tls() && link.access().tls.is_none() {
            Failure::TlsExpected
        } else {
            error.failure
        };
        self.core.upstream_failed(index, failure);
    }
}
