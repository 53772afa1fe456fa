//! Handles what happens on connections to servers: they are opened and written to, and replies arrive
//! and go to their clients.

use std::sync::Arc;

use cache_protocol::Scan;
use cache_protocol::memcache::ReplyKind;
use cache_protocol::resp::RespVersion;

use super::read_ahead::{YIELD_AFTER, may_yield};
use super::{Core, list_for_flush, list_for_resume};
use crate::connection::upstream::{ConnectionState, PendingReply, ReplyTarget};
use crate::connection::upstreams::Progress;
use crate::ejection::Server;
use crate::failure::Failure;
use crate::limits::{OUT_BYTES_HIGH, OUT_BYTES_LOW, REPLY_PIECE_BYTES};
use crate::redis::command_discovery;
use crate::state::continuity::RunId;
use crate::state::ownership::Purpose;
use crate::state::request::{ClientId, ExpectedReply, WHOLE};
use crate::table::{ClientIndex, UpstreamIndex};

/// Reply to the command `mn`, which the proxy adds to each quiet meta command. The client has not sent
/// `mn`, so it does not get this reply.
const END_MARK: &[u8] = b"MN\r\n";
/// Longest push message that the proxy skips, in bytes.
const PUSH_BYTES_MAX: usize = 1024 * 1024;

/// A reply, or a part of a long one.
#[derive(Clone, Copy)]
struct Piece<'a> {
    bytes: &'a [u8],
    /// Whether this is the beginning of the reply.
    first: bool,
    /// Whether this is the end of the reply.
    last: bool,
}

// === Queries of the worker ===

impl Core {
    /// Moves the connections that the worker has to open, write to or close into the empty `list`.
    #[inline]
    pub fn take_upstreams_to_flush(&mut self, list: &mut Vec<UpstreamIndex>) {
        debug_assert!(list.is_empty());
        if !self.upstreams.redirected_clients.is_empty() {
            self.follow_redirects();
        }
        std::mem::swap(list, &mut self.upstreams.to_flush);
        for &upstream in list.iter() {
            self.upstreams.connections[upstream].flow.unschedule_flush();
            // Output that cannot be written yet takes memory too.
            self.upstreams.account_upstream(upstream);
        }
    }

    /// Moves the connections that the worker may read again into `list`.
    pub fn take_upstreams_to_resume(&mut self, list: &mut Vec<UpstreamIndex>) {
        for &upstream in &self.upstreams.to_resume {
            if let Some(up) = self.upstreams.connections.get_mut(upstream) {
                up.flow.unschedule_resume();
            }
        }
        list.append(&mut self.upstreams.to_resume);
    }

    /// The state of a connection. `None` if the worker has to close it.
    #[inline]
    pub fn upstream_state(&self, upstream: UpstreamIndex) -> Option<ConnectionState> {
        let up = &self.upstreams.connections[upstream];
        (!up.link.is_closed()).then_some(up.link.state())
    }

    /// Whether there is a connection with this index.
    pub fn has_upstream(&self, upstream: UpstreamIndex) -> bool {
        self.upstreams.connections.contains(upstream)
    }

    /// The server to which a connection leads.
    pub fn server(&self, upstream: UpstreamIndex) -> &Arc<Server> {
        &self.upstreams.connections[upstream].server
    }

    /// The bytes that can be written to a server now.
    #[inline]
    pub fn upstream_output(&self, upstream: UpstreamIndex) -> &[u8] {
        self.upstreams.connections[upstream].out.sendable()
    }

    /// Whether the worker may read from this connection now. If not, the core lists the connection in
    /// [`Core::take_upstreams_to_resume`] when the worker may read again.
    #[inline]
    pub fn upstream_wants_read(&self, upstream: UpstreamIndex) -> bool {
        let up = &self.upstreams.connections[upstream];
        !up.flow.is_blocked() && !up.link.is_closed()
    }

    /// Sets the gauges of the statistics to their present values.
    pub fn refresh_gauges(&mut self) {
        for pool in self.upstreams.pools.iter().flatten() {
            for stats in &pool.plan.counters.servers {
                stats.in_queue.set(0);
                stats.in_queue_bytes.set(0);
                stats.out_queue.set(0);
                stats.out_queue_bytes.set(0);
            }
        }
        for (_, up) in self.upstreams.connections.iter() {
            let pending_replies = up.pending.len() as u64;
            up.stats.in_queue.add(up.out.unsent_requests());
            up.stats.in_queue_bytes.add(up.out.len() as u64);
            up.stats
                .out_queue
                .add(pending_replies.saturating_sub(up.out.unsent_requests()));
        }
        self.stats
            .bytes_held
            .set(self.upstreams.budget.bytes() as u64);
    }
}

// === Connecting and sending ===

impl Core {
    /// Notes that the worker has begun to connect.
    pub fn upstream_connecting(&mut self, upstream: UpstreamIndex) {
        let up = &mut self.upstreams.connections[upstream];
        up.link.begin_connecting();
        self.upstreams.next_deadline = self.upstreams.next_deadline.min(up.link.connect_deadline());
    }

    /// Sets the error that clients get if connecting times out. The worker knows at which step it waits, such as the
    /// TLS handshake.
    pub fn set_connect_failure(&mut self, upstream: UpstreamIndex, failure: Failure) {
        self.upstreams.connections[upstream]
            .link
            .set_connect_failure(failure);
    }

    /// Notes that the server has accepted the connection.
    pub fn upstream_up(&mut self, upstream: UpstreamIndex) {
        let up = &mut self.upstreams.connections[upstream];
        up.link.connected();
        up.stats.server_connections.add(1);
        let pool = up.pool;
        if let Some(server) = up.server_index {
            self.upstreams.pool(pool).connected(server);
        }
        self.upstreams.list_for_flush(upstream);
    }

    /// Removes the first `bytes` bytes of a connection's output, which were written.
    #[inline]
    pub fn upstream_sent(&mut self, upstream: UpstreamIndex, bytes: usize) {
        let up = &mut self.upstreams.connections[upstream];
        up.out.sent(bytes);
        let streaming_client = up.usage.streaming_client().or(up.passthrough_client());
        let can_release = up.usage.releases_when_sent() && up.out.is_empty();
        self.upstreams.account_upstream(upstream);
        if let Some(id) = streaming_client {
            self.continue_streaming(upstream, id);
        }
        if can_release {
            self.upstreams.release(upstream);
        }
        self.close_if_server_removed(upstream);
    }

    /// Reads more of a large request, after the server has taken some of its bytes.
    fn continue_streaming(&mut self, upstream: UpstreamIndex, id: ClientId) {
        let client = self.clients.get_mut(id.index);
        let Some(client) = client.filter(|client| client.id == id) else {
            return;
        };
        if client.flow.is_paused() && !self.upstreams.streaming_is_full(upstream) {
            list_for_resume(client, &mut self.clients_to_resume);
        }
        if client.streaming.is_some() {
            self.upstreams
                .update_streaming_deadline(upstream, Progress::OfServer);
        }
    }

    /// Closes an idle connection if a reload has removed its server from the pool.
    fn close_if_server_removed(&mut self, upstream: UpstreamIndex) {
        let up = &self.upstreams.connections[upstream];
        if up.server_index.is_none() && up.is_idle() && !up.link.is_closed() {
            self.upstreams.close_upstream(upstream);
        }
    }
}

// === Replies ===

impl Core {
    /// Handles bytes that a server has sent.
    #[inline]
    pub fn upstream_input(&mut self, upstream: UpstreamIndex, bytes: &[u8]) {
        let up = &mut self.upstreams.connections[upstream];
        if up.reader.remainder_bytes() == 0 {
            match self.take_replies(upstream, bytes) {
                Ok(used) => {
                    let up = &mut self.upstreams.connections[upstream];
                    up.reader.keep(&bytes[used..]);
                }
                Err(failure) => return self.upstream_failed(upstream, failure),
            }
        } else {
            let mut remainder = up.reader.take_remainder();
            remainder.extend_from_slice(bytes);
            match self.take_replies(upstream, &remainder) {
                Ok(used) if used == remainder.len() => {}
                Ok(used) => {
                    remainder.drain(..used);
                    self.upstreams.connections[upstream]
                        .reader
                        .restore_remainder(remainder);
                }
                Err(failure) => return self.upstream_failed(upstream, failure),
            }
        }
        self.upstreams.connections[upstream]
            .pending
            .free_spare_room();
        self.upstreams.account_upstream(upstream);
        self.close_if_server_removed(upstream);
        self.keep_memory_limit();
    }

    /// Delivers the replies in `bytes`. Returns how many bytes were used; the others are the beginning
    /// of an incomplete reply.
    #[inline]
    fn take_replies(&mut self, upstream: UpstreamIndex, bytes: &[u8]) -> Result<usize, Failure> {
        let mut used = 0;
        while used < bytes.len() {
            let up = &mut self.upstreams.connections[upstream];
            if up.link.is_closed() {
                return Ok(bytes.len());
            }
            let rest = &bytes[used..];
            let is_push =
                up.resp == RespVersion::Three && rest[0] == b'>' && !up.reader.streams_reply();
            let owner = up.usage.owner().filter(|_| up.out.handshake_replies() == 0);
            if let Some(owner) = owner.filter(|owner| owner.purpose == Purpose::Passthrough) {
                let id = owner.client;
                return Ok(used + self.pass_replies(upstream, id, rest)?);
            }
            let subscriber = owner.filter(|owner| owner.purpose == Purpose::Subscribing);
            if is_push || subscriber.is_some() {
                let length = match subscriber.map(|owner| owner.client) {
                    Some(id) => self.take_subscriber_input(upstream, id, rest)?,
                    None => self.skip_push(upstream, rest)?,
                };
                if length == 0 {
                    return Ok(used);
                }
                used += length;
                continue;
            }

            let is_dedicated = owner.is_some();
            let Some(&pending) = up.pending.front() else {
                // No request waits for this reply. If the proxy went on, the next client could get it.
                self.stats.stray_replies.add(1);
                return Err(Failure::Invalid);
            };
            match up.reader.scan(rest, pending.kind) {
                Ok(Scan::Done(length)) => {
                    let first = up.reader.finish_reply();
                    up.pending.pop_front();
                    up.stats.responses.add(1);
                    up.stats.response_bytes.add(length as u64);
                    let piece = Piece {
                        bytes: &rest[..length],
                        first,
                        last: true,
                    };
                    // The last piece of a large reply may look like an error.
                    let start = if first { piece.bytes } else { b"" };
                    if pending.replay_bytes > 0 && self.take_redirect(upstream, pending, start) {
                        used += length;
                        continue;
                    }
                    if let Err(failure) = self.deliver(upstream, pending, piece) {
                        // The client did not get the reply, so its request has to fail with the others
                        // on this connection.
                        self.upstreams.connections[upstream]
                            .pending
                            .push_front(PendingReply {
                                replay_bytes: 0,
                                ..pending
                            });
                        return Err(failure);
                    }
                    if is_dedicated {
                        self.after_dedicated_reply(upstream, first && rest[0] == b'-');
                    }
                    used += length;
                }
                Ok(Scan::More { need }) => {
                    if up.reader.streams_reply() || need > REPLY_PIECE_BYTES {
                        used += self.deliver_incomplete_reply(upstream, pending, rest)?;
                    }
                    return Ok(used);
                }
                Err(error) => {
                    let server = &up.server.label;
                    tracing::warn!(target: "ambassador_proxy::routing::upstream_events", %server, %error, "closing the connection to a server: its reply is not valid in the pool's protocol");
                    return Err(Failure::Invalid);
                }
            }
        }
        Ok(used)
    }

    /// Skips a push message of RESP3, which no client of the connection has requested and which is not a reply. Returns
    /// its length, or 0 if it is not complete.
    #[cold]
    fn skip_push(&mut self, upstream: UpstreamIndex, bytes: &[u8]) -> Result<usize, Failure> {
        let reader = &mut self.upstreams.connections[upstream].reader;
        match reader.scan(bytes, ReplyKind::Line) {
            Ok(Scan::Done(length)) => {
                reader.finish_reply();
                Ok(length)
            }
            Ok(Scan::More { need }) if need <= PUSH_BYTES_MAX => Ok(0),
            _ => Err(Failure::Invalid),
        }
    }

    /// Passes on the part of a large reply that has arrived. Returns how many bytes were used.
    fn deliver_incomplete_reply(
        &mut self,
        upstream: UpstreamIndex,
        pending: PendingReply,
        bytes: &[u8],
    ) -> Result<usize, Failure> {
        let now = self.upstreams.now;
        let up = &mut self.upstreams.connections[upstream];
        let length = up.reader.passable(bytes.len());
        if length == 0 {
            return Ok(0);
        }
        let first = up.reader.pass_piece(length);
        up.stats.response_bytes.add(length as u64);
        up.pending.note_piece(now);

        let piece = Piece {
            bytes: &bytes[..length],
            first,
            last: false,
        };
        self.deliver(upstream, pending, piece)?;

        let up = &mut self.upstreams.connections[upstream];
        if pending.kind == ReplyKind::MetaQuiet && up.reader.passable(1) == 0 {
            // The client has its complete value. Only the end mark is missing, which is not for the
            // client.
            if let Some(front) = up.pending.front_mut() {
                front.target = ReplyTarget::Discarded;
            }
            let end = Piece {
                bytes: b"",
                first: false,
                last: true,
            };
            self.deliver(upstream, pending, end)?;
        }
        Ok(length)
    }

    /// Gives a reply, or a piece of it, to the client that waits for it.
    #[inline]
    fn deliver(
        &mut self,
        upstream: UpstreamIndex,
        pending: PendingReply,
        piece: Piece<'_>,
    ) -> Result<(), Failure> {
        if piece.first {
            self.check_server_health(upstream, piece.bytes)?;
        }
        let up = &mut self.upstreams.connections[upstream];
        if up.unread_error.is_some() && pending.target != ReplyTarget::Unread {
            return self.deliver_after_unread_error(upstream, pending, piece);
        }
        let ends_streamed_request = up.usage.streaming_client().is_some() && piece.last;
        let (id, seq, fragment) = match pending.target {
            ReplyTarget::Client { id, seq, fragment } => (id, seq, fragment),
            ReplyTarget::Handshake => return self.take_handshake_reply(upstream, piece.bytes),
            ReplyTarget::Role | ReplyTarget::RunId(_) if !piece.last => return Ok(()),
            ReplyTarget::Role => return self.take_role(upstream, piece.bytes),
            ReplyTarget::RunId(id) => {
                self.take_run_id(upstream, id, RunId::read(piece.bytes));
                return Ok(());
            }
            ReplyTarget::CommandLookup(id) => {
                self.update_client(id, |client, _| {
                    command_discovery::take_reply(client, piece.bytes, piece.last);
                });
                return Ok(());
            }
            ReplyTarget::Unread => {
                if piece.first && piece.last && piece.bytes.starts_with(b"-") {
                    up.unread_error.get_or_insert_with(|| piece.bytes.to_vec());
                }
                return Ok(());
            }
            ReplyTarget::Discarded => {
                let is_late_reply = piece.last && piece.bytes != END_MARK;
                self.stats.late_replies.add(u64::from(is_late_reply));
                if ends_streamed_request {
                    self.finish_streaming(upstream);
                }
                return Ok(());
            }
        };

        if let Some(client) = self.clients.get_mut(id.index)
            && client.id == id
        {
            let mut bytes = piece.bytes;
            if pending.kind == ReplyKind::MetaQuiet && piece.last {
                bytes = bytes.trim_suffix(END_MARK);
            }
            let is_server_error = pending.kind != ReplyKind::Line
                && piece.first
                && piece.last
                && bytes.starts_with(b"SERVER_ERROR");
            let expected = ExpectedReply::new(seq, fragment, pending.kind);
            if is_server_error && client.replies.fail_as_miss(expected) {
                up.server.hooks.could_not_serve(bytes);
                self.upstreams.pool_stats(client.pool).forward_error.add(1);
            } else if fragment != WHOLE {
                client.replies.fragment(seq, fragment, bytes, piece.last);
            } else if piece.first && piece.last {
                client.replies.reply(seq, bytes);
            } else {
                client.replies.reply_piece(seq, bytes, piece.last);
            }
            self.after_reply(upstream, id.index);
        }
        if ends_streamed_request {
            self.finish_streaming(upstream);
        }
        Ok(())
    }

    /// Delivers the last reply to a request, for which the server has sent an error that the client has not seen.
    #[cold]
    fn deliver_after_unread_error(
        &mut self,
        upstream: UpstreamIndex,
        pending: PendingReply,
        piece: Piece<'_>,
    ) -> Result<(), Failure> {
        let up = &mut self.upstreams.connections[upstream];
        let error = up.unread_error.take().unwrap_or_default();
        let reply = match piece.bytes {
            // Redis has the same words if it refuses `EXEC` itself.
            [b'-', ..] if piece.bytes.starts_with(b"-EXECABORT") => [
                b"-EXECABORT Transaction discarded because of: ",
                &error[1..],
            ]
            .concat(),
            // The reply to `WAIT` means nothing without the command before it.
            _ if piece.last
                && up
                    .usage
                    .owner()
                    .is_some_and(|owner| owner.purpose == Purpose::Blocking) =>
            {
                error
            }
            [b'-', ..] if piece.last => error,
            _ => piece.bytes.to_vec(),
        };
        let bytes = &reply;
        self.deliver(upstream, pending, Piece { bytes, ..piece })
    }

    /// Counts the memory of a client after a reply, disconnects the client if that is too much, and
    /// stops reading from the server if the client does not keep up.
    #[inline]
    pub(super) fn after_reply(&mut self, upstream: UpstreamIndex, index: ClientIndex) {
        let client = &mut self.clients[index];
        client.account(&mut self.upstreams.budget);
        if client.is_over_limit() {
            self.upstreams.close_for_memory(client);
        }
        let output_bytes = client.replies.output().len();
        // A passthrough client must stay readable, so that it can finish writing a long pipeline.
        if output_bytes > OUT_BYTES_LOW
            && (output_bytes > OUT_BYTES_HIGH || client.passthrough.is_some())
            && !(client.flow.stores_some_replies() && may_yield(client, &mut self.upstreams.budget))
            && client.flow.block_upstream(upstream, self.upstreams.now)
        {
            let up = &mut self.upstreams.connections[upstream];
            up.flow.block();
            let mut limit = client.flow.blocking_since() + up.block_timeout();
            if may_yield(client, &mut self.upstreams.budget) {
                limit = limit.min(self.upstreams.now + YIELD_AFTER);
            }
            self.slow_client_check = self.slow_client_check.min(limit);
        }
        if !client.replies.output().is_empty() || client.is_finished() {
            list_for_flush(client, &mut self.clients_to_flush);
        }
        if client.flow.is_paused() && client.takes_requests() {
            list_for_resume(client, &mut self.clients_to_resume);
        }
    }

    /// Frees the connection of a large request that has got its complete reply.
    fn finish_streaming(&mut self, upstream: UpstreamIndex) {
        let up = &mut self.upstreams.connections[upstream];
        let Some(id) = up.usage.streaming_client() else {
            return;
        };
        let client = self.clients.get(id.index);
        let streaming = client
            .filter(|client| client.id == id)
            .and_then(|client| client.streaming.as_ref());
        if streaming.is_some_and(|streaming| streaming.upstream == Some(upstream)) {
            // The server has replied before the client has sent the complete request.
            return;
        }
        if up.out.is_empty() {
            self.upstreams.release(upstream);
        } else {
            up.usage.release_when_sent();
        }
    }
}
