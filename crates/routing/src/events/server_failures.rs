//! Handles failures and timeouts of connections to servers, which become errors for the clients that wait.

use super::{Core, list_for_flush, list_for_resume};
use crate::client::Client;
use crate::connection::upstream::{ConnectionState, PendingReply, ReplyTarget};
use crate::failure::Failure;
use crate::limits::NEVER;
use crate::redis::command_discovery;
use crate::state::request::{ClientId, WHOLE};

impl Core {
    /// Counts a failure of a server, unless a reload has removed it from the pool.
    pub(super) fn count_failure(&mut self, pool: usize, server: Option<usize>) {
        let now_us = self.upstreams.now_us;
        if let Some(server) = server {
            self.upstreams.pool(pool).count_failure(server, now_us);
        }
    }

    /// Handles a connection that has failed or was closed by the server. Clients that wait for a reply
    /// get an error.
    pub fn upstream_failed(&mut self, upstream: u32, failure: Failure) {
        let up = &mut self.upstreams.connections[upstream as usize];
        if up.is_closed {
            return;
        }
        match failure {
            Failure::Closed => up.stats.server_eof.add(1),
            Failure::TimedOut => up.stats.server_timedout.add(1),
            _ => up.stats.server_err.add(1),
        }

        let pool = up.pool;
        let server = up.server_index;
        let was_up = up.state == ConnectionState::Up;
        let was_idle = up.pending_replies.is_empty() && up.out.is_empty();
        let pending_replies = std::mem::take(&mut up.pending_replies);
        let streaming_client = up.streaming_client.take();
        let owner = up.owner.take();
        up.remainder = Vec::new();
        up.out.clear(0);
        // A refused login has a log line of its own.
        if server.is_some() && (!was_idle || !was_up) && failure != Failure::Handshake {
            up.server.hooks.failed(&failure);
        }
        if server.is_some() && !was_up {
            // The server may have another address now.
            up.server.hooks.ask_for_lookup();
        }
        self.upstreams.account_upstream(upstream);
        self.upstreams.close_upstream(upstream);

        let now_us = self.upstreams.now_us;
        if let Some(server) = server
            && !was_up
        {
            self.upstreams
                .pool(pool)
                .connect_failed(server, failure, now_us);
        }
        // Servers may close idle connections. Only nutcracker counts that as a failure.
        if !was_idle || !was_up || self.upstreams.pool(pool).strict {
            self.count_failure(pool, server);
        }
        if let Some(id) = streaming_client {
            self.stop_streaming_request(id, upstream);
        }
        for pending in pending_replies {
            self.fail_pending_reply(pool, pending, failure);
        }
        if let Some(owner) = owner {
            self.own_connection_lost(upstream, &owner, failure);
        }
    }

    /// Closes a connection on which the server has received half a request, because the rest will not follow. The
    /// client gets `failure` if it is still connected. This is not a failure of the server.
    pub(super) fn fail_half_request(&mut self, upstream: u32, failure: Failure) {
        let up = &mut self.upstreams.connections[upstream as usize];
        let pool = up.pool;
        let streaming_client = up.streaming_client.take();
        let pending_replies = std::mem::take(&mut up.pending_replies);
        up.timed_out_replies = 0;
        up.out.clear(0);
        if !up.is_closed {
            self.upstreams.close_upstream(upstream);
        }
        self.upstreams.account_upstream(upstream);

        if let Some(id) = streaming_client {
            self.stop_streaming_request(id, upstream);
        }
        for pending in pending_replies {
            self.fail_pending_reply(pool, pending, failure);
        }
    }

    /// Lets a client send the rest of a large request whose server has failed. The rest is discarded.
    fn stop_streaming_request(&mut self, id: ClientId, upstream: u32) {
        let client = self.clients.get_mut(id.index as usize);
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

    /// Gives the client that waits for a reply an error instead.
    fn fail_pending_reply(&mut self, pool: usize, pending: PendingReply, failure: Failure) {
        if let ReplyTarget::Question(id) = pending.target {
            return self.update_client(id, |client, _| {
                command_discovery::take_failure(client, failure)
            });
        }
        let ReplyTarget::Client { id, seq, fragment } = pending.target else {
            return;
        };
        let client = self.clients.get_mut(id.index as usize);
        let Some(client) = client.filter(|client| client.id == id) else {
            return;
        };
        let counters = &self.upstreams.pool(pool).plan.counters;
        counters.pool.forward_error.add(1);
        fail_request(client, seq, fragment, failure);
        self.upstreams.account_client(client);
        list_for_flush(client, &mut self.clients_to_flush);
        if client.flow.is_paused() && client.takes_requests() {
            list_for_resume(client, &mut self.clients_to_resume);
        }
    }

    /// Removes a connection that the worker has closed.
    pub fn remove_upstream(&mut self, upstream: u32) {
        let up = self.upstreams.connections.remove(upstream as usize);
        self.upstreams.budget.update_server(up.accounted_bytes, 0);
        if up.state == ConnectionState::Up {
            up.stats.server_connections.sub(1);
        }
        if up.blocking_clients > 0 {
            for (_, client) in &mut self.clients {
                client.flow.forget_upstream(upstream);
            }
        }
        self.upstreams
            .to_resume
            .retain(|&listed| listed != upstream);
        if up.needs_flush {
            self.upstreams.to_flush.retain(|&listed| listed != upstream);
        }
        self.drop_pool_if_unused(up.pool);
    }

    /// Handles the timeouts of all connections that are due.
    pub(super) fn expire_requests(&mut self) {
        let now_us = self.upstreams.now_us;
        let mut due = Vec::new();
        for (index, up) in &self.upstreams.connections {
            if !up.is_closed && up.next_deadline_us() <= now_us {
                due.push(index as u32);
            }
        }
        for upstream in due {
            self.expire_upstream(upstream, now_us);
        }
        self.upstreams.refresh_deadline();
    }

    /// Closes a connection that has timed out, or only fails its late requests.
    fn expire_upstream(&mut self, upstream: u32, now_us: u64) {
        let up = &mut self.upstreams.connections[upstream as usize];
        if up.is_closed {
            // The timeout of another connection has ended all subscriptions of the client.
            return;
        }
        if up.idle_until_us <= now_us {
            return self.upstreams.close_upstream(upstream);
        }
        // After a timeout, the state of an own connection is unknown.
        let is_own = up.owner.is_some();
        let pool = up.pool;
        let server = up.server_index;
        if up.state != ConnectionState::Up {
            let failure = up.connect_failure;
            return self.upstream_failed(upstream, failure);
        }
        let is_connecting = up.handshake_replies > 0;
        let first_deadline_us = up
            .pending_replies
            .front()
            .map_or(NEVER, |pending| pending.deadline_us);
        // The first request has waited for twice the timeout.
        let is_silent = up
            .timeout_us
            .is_none_or(|timeout| first_deadline_us.saturating_add(timeout) <= now_us);
        // nutcracker closes the connection when the first reply is late.
        if is_connecting || is_silent || is_own || self.upstreams.pool(pool).strict {
            return self.upstream_failed(upstream, Failure::TimedOut);
        }

        // Only the late requests fail. If their replies still arrive, they are discarded.
        let mut late = Vec::new();
        let up = &mut self.upstreams.connections[upstream as usize];
        while let Some(pending) = up.pending_replies.get_mut(up.timed_out_replies) {
            if pending.deadline_us > now_us {
                break;
            }
            late.push(*pending);
            pending.target = ReplyTarget::Discarded;
            up.timed_out_replies += 1;
        }
        up.stats.server_timedout.add(1);
        up.server.hooks.failed(&Failure::TimedOut);
        for pending in late {
            self.fail_pending_reply(pool, pending, Failure::TimedOut);
        }
        self.count_failure(pool, server);
    }
}

/// Gives a client an error as the reply to its request, or to a fragment of it. If a part of the reply
/// was sent already, the connection of the client is closed.
fn fail_request(client: &mut Client, seq: u64, fragment: u16, failure: Failure) {
    let reply = failure.reply(client.protocol);
    if fragment != WHOLE {
        client
            .replies
            .fragment_failed(seq, fragment, reply.as_bytes());
    } else if client.replies.has_started(seq) {
        client.replies.close_after_partial_reply();
    } else {
        client.replies.fail(seq, reply.as_bytes());
    }
}
