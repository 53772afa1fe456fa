//! Handles failures and timeouts of connections to servers. The clients that wait get an error or are disconnected.

use timestamps::MonotonicUs;

use super::{Core, list_for_resume};
use crate::client::shards::Lost;
use crate::connection::dedicated::disconnect;
use crate::connection::upstream::{ConnectionState, PendingReply, ReplyTarget, ServerKind};
use crate::failure::Failure;
use crate::forward::{fail_by_closing, fail_shared, fail_with};
use crate::passthrough::CLOSING_TIME_MAX;
use crate::redis::{command_discovery, continuity};
use crate::state::request::{ClientId, ExpectedReply};
use crate::table::{ClientIndex, PoolIndex, ServerIndex, TableIndex, UpstreamIndex};

/// How a failed server connection is reported to the clients that wait for its replies.
enum Consequence {
    Error(Vec<u8>),
    Disconnect,
    /// A disconnect for the clients that use only this shard, and an error for the others.
    DisconnectUsersOf(Lost),
}

impl Core {
    /// Counts a failure of a server, unless a reload has removed it from the pool.
    pub(super) fn count_failure(&mut self, pool: PoolIndex, server: Option<ServerIndex>) {
        let now = self.upstreams.now;
        if let Some(server) = server {
            self.upstreams.pool(pool).count_failure(server, now);
        }
    }

    /// Handles a connection that has failed or was closed by the server.
    pub fn upstream_failed(&mut self, upstream: UpstreamIndex, failure: Failure) {
        let up = &self.upstreams.connections[upstream];
        if up.link.is_closed() {
            return;
        }
        let is_expected = up.out.expects_close() && up.is_ready();
        if let Some(id) = up.passthrough_client().filter(|_| is_expected) {
            return self.update_client(id, disconnect);
        }

        let consequence = self.consequence_of(upstream, failure);
        let error = match &consequence {
            Consequence::Error(error) => Some(error.as_slice()),
            _ => None,
        };
        self.record_failure(upstream, failure);
        if self.upstreams.connections[upstream].kind == ServerKind::Replica {
            self.fall_back_to_primary(upstream);
        } else if error.is_none() {
            self.disconnect_sharing_clients(upstream);
        }

        let up = &mut self.upstreams.connections[upstream];
        let owner = up.usage.take_owner();
        self.close_and_fail(upstream, failure, &consequence);
        if let Some(owner) = owner {
            self.dedicated_connection_failed(upstream, &owner, error);
        }
    }

    fn consequence_of(&mut self, upstream: UpstreamIndex, failure: Failure) -> Consequence {
        let up = &self.upstreams.connections[upstream];
        if failure == Failure::Rejected {
            return up
                .unread_error
                .clone()
                .map_or(Consequence::Disconnect, Consequence::Error);
        }
        // An error could land in the middle of a reply that is passing through.
        let is_passing_through = up.passthrough_client().is_some() && up.is_ready();
        if is_passing_through || (up.usage.owner().is_some() && failure.is_lost_server()) {
            return Consequence::Disconnect;
        }
        let pool = self.upstreams.pool(up.pool);
        if pool.disconnects_after(failure) {
            return Consequence::DisconnectUsersOf(self.upstreams.lost_with(upstream));
        }
        Consequence::Error(failure.reply(pool.protocol).into_bytes())
    }

    /// Updates the statistics and the health of a server whose connection has failed.
    fn record_failure(&mut self, upstream: UpstreamIndex, failure: Failure) {
        let up = &self.upstreams.connections[upstream];
        match failure {
            Failure::Closed => up.stats.server_eof.add(1),
            Failure::TimedOut => up.stats.server_timedout.add(1),
            _ => up.stats.server_err.add(1),
        }
        let Some(server) = up.server_index else {
            return;
        };

        // Servers may close idle connections. Only nutcracker counts that as a failure.
        let was_up = up.link.state() == ConnectionState::Up;
        let was_idle = was_up && !up.is_busy();
        match (failure, &up.unread_error) {
            // A refused password is logged separately.
            (Failure::Handshake, _) => {}
            (Failure::Rejected, Some(error)) => up.server.hooks.rejected(error),
            _ if was_idle => up.server.hooks.request_discovery(),
            _ => up.server.hooks.failed(failure),
        }
        up.server.hooks.connection_lost();

        let now = self.upstreams.now;
        let pool = self.upstreams.pool(up.pool);
        if (!was_up && failure != Failure::Rejected) || failure == Failure::NotPrimary {
            pool.connect_failed(server, failure, now);
        }
        if !was_idle || pool.strict {
            pool.count_failure(server, now);
        }
    }

    /// Disconnects the clients that share a connection to a lost primary. Blocked clients and subscribers stay as long
    /// as their dedicated connections do, because the server may only have closed an idle one.
    fn disconnect_sharing_clients(&mut self, upstream: UpstreamIndex) {
        let up = &self.upstreams.connections[upstream];
        let is_shared = up.is_ready() && up.usage.owner().is_none();
        let Some(server) = up.server_index.filter(|_| is_shared) else {
            return;
        };
        let pool_index = up.pool;
        let resp = up.resp;
        let now = self.upstreams.now;
        let pool = self.upstreams.pool(pool_index);
        if !pool.depends_on_one_primary(now) {
            // These clients may use only other shards, or a replica.
            return;
        }
        let count = pool.plan.connections_per_server;
        let place = (0..count)
            .find(|&it| pool.connection(server, resp, ClientIndex::new(it)) == Some(upstream));

        self.disconnect_clients(pool_index, |client| {
            let is_sharing =
                client.session.resp() == resp && Some(client.id.index.position() % count) == place;
            is_sharing && !client.has_dedicated_connection()
        });
    }

    /// Closes a connection on which the server has received half a request, because the rest will not follow. The
    /// client gets `failure` if it is still connected. This is not a failure of the server.
    pub(super) fn fail_half_request(&mut self, upstream: UpstreamIndex, failure: Failure) {
        let consequence = self.consequence_of(upstream, failure);
        self.close_and_fail(upstream, failure, &consequence);
    }

    /// Closes a connection, and fails the requests that have no reply.
    fn close_and_fail(
        &mut self,
        upstream: UpstreamIndex,
        failure: Failure,
        consequence: &Consequence,
    ) {
        let up = &self.upstreams.connections[upstream];
        if up.is_busy() {
            let dropped = up.noreply_requests;
            self.upstreams
                .pool_stats(up.pool)
                .forward_error
                .add(dropped);
        }

        let up = &mut self.upstreams.connections[upstream];
        let streaming_client = up.usage.take_streaming_client();
        let pending_replies = up.pending.take_all();
        up.reader.take_remainder();
        up.out.clear();
        self.upstreams.close_upstream(upstream);
        self.upstreams.account_upstream(upstream);

        if let Some(id) = streaming_client {
            self.stop_streaming_request(id, upstream);
        }
        for pending in pending_replies {
            self.fail_pending_reply(pending, failure, consequence);
        }
    }

    /// Lets a client send the rest of a large request whose server has failed. The rest is discarded.
    fn stop_streaming_request(&mut self, id: ClientId, upstream: UpstreamIndex) {
        let client = self.clients.get_mut(id.index);
        let Some(client) = client.filter(|client| client.id == id) else {
            return;
        };
        if let Some(streaming) = &mut client.streaming
            && streaming.upstream == Some(upstream)
        {
            streaming.upstream = None;
        }
        list_for_resume(client, &mut self.clients_to_resume);
    }

    /// Fails a request whose reply will not come.
    fn fail_pending_reply(
        &mut self,
        pending: PendingReply,
        failure: Failure,
        consequence: &Consequence,
    ) {
        match pending.target {
            ReplyTarget::CommandLookup(id) => self.update_client(id, |client, _| {
                command_discovery::take_failure(client, failure);
            }),
            ReplyTarget::RunId(id) => self.update_client(id, |client, _| {
                continuity::take_failure(client, failure);
            }),
            ReplyTarget::Client { id, seq, fragment } => {
                let expected = ExpectedReply::new(seq, fragment, pending.kind);
                self.update_client(id, |client, upstreams| match consequence {
                    Consequence::Error(error) => fail_with(client, upstreams, expected, error),
                    Consequence::Disconnect => fail_by_closing(client, upstreams, seq),
                    Consequence::DisconnectUsersOf(lost) => {
                        fail_shared(client, upstreams, expected, failure, *lost)
                    }
                });
            }
            _ => {}
        }
    }

    /// Removes a connection that the worker has closed.
    pub fn remove_upstream(&mut self, upstream: UpstreamIndex) {
        let up = self.upstreams.connections.remove(upstream);
        self.upstreams.budget.update_server(up.accounted_bytes(), 0);
        if up.link.state() == ConnectionState::Up {
            up.stats.server_connections.sub(1);
        }
        if up.flow.is_blocked() {
            for (_, client) in self.clients.iter_mut() {
                client.flow.forget_upstream(upstream);
            }
        }
        self.upstreams
            .to_resume
            .retain(|&listed| listed != upstream);
        if up.flow.needs_flush() {
            self.upstreams.to_flush.retain(|&listed| listed != upstream);
        }
        self.drop_pool_if_unused(up.pool);
    }

    /// Handles the timeouts of all connections that were due at `cutoff`.
    pub(super) fn expire_requests(&mut self, cutoff: MonotonicUs) {
        let mut due = Vec::new();
        for (index, up) in self.upstreams.connections.iter() {
            if !up.link.is_closed() && up.next_deadline() <= cutoff {
                due.push(index);
            }
        }
        for upstream in due {
            self.expire_upstream(upstream, cutoff);
        }
        self.upstreams.refresh_deadline();
    }

    /// Closes a connection that has timed out, or only fails its late requests.
    fn expire_upstream(&mut self, upstream: UpstreamIndex, now: MonotonicUs) {
        let up = &mut self.upstreams.connections[upstream];
        if up.link.is_closed() {
            // The timeout of another connection has ended all subscriptions of the client.
            return;
        }
        if up.usage.idle_until() <= now && up.usage.owner().is_none() {
            return self.upstreams.close_upstream(upstream);
        }
        if up.usage.idle_until() <= now && up.out.has_deferred_half_close() {
            up.out.request_half_close();
            up.usage.set_idle_until(now + CLOSING_TIME_MAX);
            return self.upstreams.list_for_flush(upstream);
        }
        // After a timeout, the state of a dedicated connection is unknown.
        let is_dedicated = up.usage.owner().is_some();
        let pool = up.pool;
        let server = up.server_index;
        if up.link.state() != ConnectionState::Up {
            let failure = up.link.connect_failure();
            return self.upstream_failed(upstream, failure);
        }
        let is_connecting = up.out.handshake_replies() > 0;
        let is_silent = up.pending.is_silent(now);
        let is_replica = up.kind == ServerKind::Replica;
        if is_replica && !is_connecting {
            self.fail_slow_reads(upstream, now);
        }
        // nutcracker closes the connection when the first reply is late.
        if is_connecting
            || is_silent
            || is_dedicated
            || is_replica
            || self.upstreams.pool(pool).strict
        {
            return self.upstream_failed(upstream, Failure::TimedOut);
        }

        // Only the late requests fail. If their replies still arrive, they are discarded.
        let up = &mut self.upstreams.connections[upstream];
        let late = up.pending.time_out(now);
        up.stats.server_timedout.add(1);
        up.server.hooks.failed(Failure::TimedOut);
        let consequence = self.consequence_of(upstream, Failure::TimedOut);
        for pending in late {
            self.fail_pending_reply(pending, Failure::TimedOut, &consequence);
        }
        self.count_failure(pool, server);
    }
}
