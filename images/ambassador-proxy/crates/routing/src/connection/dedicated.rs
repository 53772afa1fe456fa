//! Server connections that are dedicated to a single client: for a blocking command, for `WATCH`, or for
//! subscriptions.
//!
//! A request on a dedicated connection waits for the replies to the client's earlier requests, and later requests wait
//! for its reply. So servers execute them in the order of the client, although they take different connections.
//!
//! A connection is used again only if the server has confirmed that no state of the client is left on it.
//! Otherwise it is closed, which ends a blocking command, a `WATCH` and all subscriptions.

use std::sync::Arc;
use std::time::Duration;

use cache_protocol::memcache::ReplyKind;
use cache_protocol::resp::push_request;

use super::upstream::{PendingReply, ReplyTarget};
use super::upstreams::Upstreams;
use crate::client::Client;
use crate::failure::Failure;
use crate::state::ownership::{Owner, Permit, PinnedConnection, Purpose};
use crate::state::request::{ExpectedReply, Sender};
use crate::table::{ServerIndex, UpstreamIndex};

/// How long a connection is kept for the next client that needs a dedicated one.
const IDLE_TIME_MAX: Duration = Duration::from_secs(5);

impl PinnedConnection {
    /// Whether the connection leads to the server that has the keys at present.
    pub(crate) fn is_valid(&self, upstreams: &mut Upstreams) -> bool {
        let Some(server) = upstreams.server_of(self.upstream) else {
            return false;
        };
        let now = upstreams.now;
        let pool = upstreams.pool(upstreams.connections[self.upstream].pool);
        // A cluster node sends a redirect when it loses a slot.
        pool.ignores_keys()
            || pool.is_cluster()
            || (self.keys.iter()).all(|key| pool.locate(key, now) == Ok(server))
    }
}

/// The target for the reply to a new request of a client.
pub(crate) fn expect_reply(client: &mut Client) -> ReplyTarget {
    let seq = client.replies.expect_reply();
    ReplyTarget::client(client.id, ExpectedReply::whole(seq, ReplyKind::Line))
}

// === impl Upstreams ===

impl Upstreams {
    /// Gets a connection to `server` for one client: an idle one, or a new one.
    pub(crate) fn open_dedicated(
        &mut self,
        sender: Sender,
        server: ServerIndex,
        purpose: Purpose,
    ) -> Result<UpstreamIndex, Failure> {
        self.check_memory_budget()?;
        let now = self.now;
        let pool = self.pool(sender.pool);
        let permit = Permit::take(pool, now)?;
        let upstream = match pool.take_idle(server, sender.resp) {
            Some(upstream) => upstream,
            None => self.open(sender, server)?,
        };

        let up = &mut self.connections[upstream];
        up.usage.dedicate(Owner {
            client: sender.id,
            purpose,
            permit: Some(permit),
        });
        Ok(upstream)
    }

    /// Sends commands on a particular connection. `write` appends the bytes, and `targets` get the replies.
    pub(crate) fn send_dedicated(
        &mut self,
        upstream: UpstreamIndex,
        sender: Sender,
        targets: impl IntoIterator<Item = ReplyTarget>,
        write: impl FnOnce(&mut Vec<u8>),
    ) {
        self.append(upstream, sender, None, write);
        self.expect_replies(upstream, targets);
    }

    /// Sends a command of the proxy on a particular connection. No client gets its reply.
    pub(crate) fn send_unread(
        &mut self,
        upstream: UpstreamIndex,
        sender: Sender,
        command: &[&[u8]],
    ) {
        self.append(upstream, sender, None, |out| push_request(out, command));
        self.expect_replies(upstream, [ReplyTarget::Unread]);
    }

    /// Notes that the server owes a reply for each of the `targets`, within the timeout of the pool.
    pub(crate) fn expect_replies(
        &mut self,
        upstream: UpstreamIndex,
        targets: impl IntoIterator<Item = ReplyTarget>,
    ) {
        let up = &mut self.connections[upstream];
        let deadline = up.pending.request_deadline(self.now);
        for target in targets {
            up.pending.push_back(PendingReply {
                target,
                kind: ReplyKind::Line,
                replay_bytes: 0,
                deadline,
            });
        }
        if let Some(last) = up.pending.back_mut() {
            last.replay_bytes += up.replay.take_new_length();
        }
        self.next_deadline = self.next_deadline.min(deadline);
        self.account_upstream(upstream);
    }

    /// The present index of the server to which a connection leads. `None` if the server has left its pool.
    ///
    /// `Upstream::server_index` is also `None` after a change of the password, which a dedicated connection outlives.
    pub(crate) fn server_of(&mut self, upstream: UpstreamIndex) -> Option<ServerIndex> {
        let up = &self.connections[upstream];
        let pool = self.pools[up.pool].as_ref()?;
        pool.plan
            .health
            .servers
            .position(|server| Arc::ptr_eq(server, &up.server))
    }

    /// Notes that the client has sent the command which ends its use of a connection.
    pub(crate) fn finish_dedicated(&mut self, upstream: UpstreamIndex) {
        self.connections[upstream].usage.finish_dedicated();
    }

    /// Keeps a connection on which no state of its client is left for the next client, or closes it.
    pub(crate) fn release_dedicated(&mut self, upstream: UpstreamIndex) {
        let up = &mut self.connections[upstream];
        up.usage.take_owner();

        let is_reusable = up.is_idle() && !up.flow.is_blocked() && up.unread_error.is_none();
        let pool = up.pool;
        let resp = up.resp;
        let server = up.server_index.filter(|_| is_reusable);
        if !server.is_some_and(|server| self.pool(pool).keep_idle(server, resp, upstream)) {
            return self.close_dedicated(upstream);
        }
        let idle_until = self.now + IDLE_TIME_MAX;
        self.connections[upstream].usage.set_idle_until(idle_until);
        self.next_deadline = self.next_deadline.min(idle_until);
    }

    /// Closes a dedicated connection. Commands that were not written are discarded, and no client gets an error.
    pub(crate) fn close_dedicated(&mut self, upstream: UpstreamIndex) {
        let up = &mut self.connections[upstream];
        up.usage.take_owner();
        up.pending.clear();
        up.out.clear();
        self.account_upstream(upstream);
        self.close_upstream(upstream);
    }
}

/// Whether the server has replied to all requests that a client has passed through.
pub(crate) fn is_answered(client: &Client, upstreams: &Upstreams) -> bool {
    let (Some(upstream), Some(state)) = (client.passthrough_upstream(), &client.passthrough) else {
        return true;
    };
    let up = &upstreams.connections[upstream];
    let has_output = up.out.has_requests();
    state.owed_replies == 0 && !state.is_opaque && !has_output && !up.reader.streams_reply()
}

/// Closes all dedicated connections of a client. A blocking command gets no reply.
pub(crate) fn close_all(client: &mut Client, upstreams: &mut Upstreams) {
    let claims = [client.session.take_blocked(), client.session.take_watch()];
    for claim in claims.into_iter().flatten() {
        upstreams.close_dedicated(claim.upstream);
    }
    close_subscriptions(client, upstreams);
    let is_answered = is_answered(client, upstreams);
    if let Some(upstream) = (client.passthrough.as_mut()).and_then(|state| state.upstream.take()) {
        if is_answered {
            // The side that closes first cannot use its port for a minute. Many clients have many addresses for that,
            // but the proxy has one, with about 28,000 ports.
            upstreams.connections[upstream].out.end_with_reset();
        }
        upstreams.close_dedicated(upstream);
    }
}

/// Closes the dedicated connections of a client, and then the client's, after the replies that can still arrive.
///
/// Libraries reconnect after a closed connection, but take an error reply for a wrong command.
pub(crate) fn disconnect(client: &mut Client, upstreams: &mut Upstreams) {
    let mut first_lost = client.replies.next_seq();
    let claims = [client.session.blocked(), client.session.watch()];
    for claim in claims.into_iter().flatten() {
        for pending in upstreams.connections[claim.upstream].pending.iter() {
            if let ReplyTarget::Client { seq, .. } = pending.target {
                first_lost = first_lost.min(seq);
            }
        }
    }
    client.replies.close_before(first_lost);
    close_all(client, upstreams);
}

/// Ends all subscriptions of a client by closing their connections. A command that waits for them gets no reply.
pub(crate) fn close_subscriptions(client: &mut Client, upstreams: &mut Upstreams) {
    let Some(subscriber) = client.session.take_subscriber() else {
        return;
    };
    let mut is_incomplete = subscriber.change.is_some();
    for link in subscriber.links {
        is_incomplete |= link.message_seq.is_some();
        upstreams.close_dedicated(link.upstream);
    }
    if is_incomplete {
        client.flow.release();
        client.replies.close_after_partial_reply();
    }
}
