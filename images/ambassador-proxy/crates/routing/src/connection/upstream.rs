//! One connection to a server, with the requests to send and the replies that it still owes.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use cache_protocol::Protocol;
use cache_protocol::memcache::ReplyKind;
use cache_protocol::replies::ReplyScanner;
use timestamps::MonotonicUs;

use crate::counters::ServerStats;
use crate::ejection::Server;
use crate::failure::Failure;
use crate::limits::{BLOCK_TIME_MAX, NEVER};
use crate::memory::buffer::Buffer;
use crate::pool::Pool;
use crate::state::continuity::RunId;
use crate::state::ownership::{Owner, Purpose};
use crate::state::replay_buffer::ReplayBuffer;
use crate::state::request::{ClientId, ExpectedReply};
use crate::time::Timeout;

/// Longest time to connect to a server if the pool has no timeout.
const CONNECT_TIME_MAX: Duration = Duration::from_secs(5);
/// Memory for each request that waits for its reply, in bytes: its entries in the lists of server and client.
const PENDING_REPLY_BYTES: usize = 80;
/// Capacity that an empty `Upstream::pending_replies` may keep, in entries.
const PENDING_REPLIES_KEEP: usize = 8 * 1024;

/// The receiver of a reply from a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReplyTarget {
    /// A client. `seq` is the number of its request, `fragment` the part of the request that was
    /// sent to this server, or [`WHOLE`].
    Client {
        id: ClientId,
        seq: u64,
        fragment: u16,
    },
    /// The proxy itself, which looks up the next command of this client.
    CommandLookup(ClientId),
    /// The proxy itself, which authenticates and selects the database on each new connection.
    Handshake,
    /// The proxy itself, which checks that the server has the role that discovery has found.
    Role,
    /// The proxy itself, which needs the server's run ID for a request of this client.
    RunId(ClientId),
    /// No client, because the request has failed before, for example after a timeout.
    Discarded,
    /// No client, because the server sends several replies to the request and only the last one
    /// matters.
    Unread,
}

/// A reply that a server still owes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PendingReply {
    pub(crate) target: ReplyTarget,
    pub(crate) kind: ReplyKind,
    /// Length of the request in `Upstream::replay`, in bytes. 0 if it was not kept.
    pub(crate) replay_bytes: u32,
    /// The request times out if the reply has not arrived by then. [`NEVER`] means no limit.
    pub(crate) deadline: MonotonicUs,
}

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

/// Decides when a request goes on to another server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ServerKind {
    /// Never.
    Standalone,
    /// After a redirect.
    ClusterPrimary,
    /// After a redirect, and whenever the server fails.
    Replica,
}

/// Whether the proxy closes its sending side, so that the server replies to what it has and then disconnects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HalfClose {
    No,
    AfterOutput,
    Done,
}

#[derive(Debug)]
pub(crate) struct Upstream {
    /// Index of the pool in `Upstreams::pools`.
    pub(crate) pool: usize,
    /// Index of the server in its pool. `None` after a reload has removed the server: the
    /// connection then finishes the requests that were sent, and closes.
    pub(crate) server_index: Option<usize>,
    pub(crate) server: Arc<Server>,
    pub(crate) stats: Arc<ServerStats>,
    /// Whether the connection speaks RESP3 instead of RESP2.
    pub(crate) resp3: bool,
    pub(crate) state: ConnectionState,
    /// `None` until a command needs it.
    pub(crate) run_id: Option<RunId>,
    pub(crate) out: Buffer,
    pub(crate) half_close: HalfClose,
    /// Whether the server has a reason to close the connection: `QUIT` or a half-close.
    pub(crate) expects_close: bool,
    pub(crate) kind: ServerKind,
    /// The requests that may still have to be sent to another server.
    pub(crate) replay: ReplayBuffer,
    /// How many bytes at the front of `out` belong to the handshake. The requests behind them wait
    /// until the server has replied to the handshake.
    pub(crate) handshake_bytes: usize,
    /// Replies to the handshake that have not arrived yet.
    pub(crate) handshake_replies: u32,
    /// The replies that the server still owes, in the order of the requests.
    pub(crate) pending_replies: VecDeque<PendingReply>,
    /// How many entries at the front of `pending_replies` belong to requests that have timed out.
    pub(crate) timed_out_replies: usize,
    /// Received bytes of a reply that is not complete yet.
    pub(crate) remainder: Vec<u8>,
    pub(crate) scanner: ReplyScanner,
    /// Whether the first pending reply is passed on in pieces, and a piece has been passed on.
    pub(crate) streams_reply: bool,
    /// Number of clients that do not read their replies from this server fast enough. While there
    /// are any, nothing is read from the server.
    pub(crate) blocking_clients: u32,
    /// The client that uses this connection alone, to stream a large request.
    pub(crate) streaming_client: Option<ClientId>,
    /// The client to which this connection is dedicated.
    pub(crate) owner: Option<Owner>,
    /// When the connection is closed unless it is dedicated to a client again.
    pub(crate) idle_until: MonotonicUs,
    /// The first error among the [`ReplyTarget::Unread`] replies to the present request, or the error with which the
    /// server has rejected the connection.
    pub(crate) unread_error: Option<Vec<u8>>,
    /// The server has replied to the large request before all of it was sent. The connection
    /// becomes free when `out` is empty.
    pub(crate) release_when_sent: bool,
    /// Requests that were added to `out` since it was last empty.
    pub(crate) unsent_requests: u64,
    /// Whether the connection is in the list `Upstreams::to_flush`.
    pub(crate) needs_flush: bool,
    /// Whether the connection is in the list `Upstreams::to_resume`.
    pub(crate) needs_resume: bool,
    /// The core does not use the connection any more. The worker still has to close the socket.
    pub(crate) is_closed: bool,
    /// How many bytes in `Upstreams::budget` belong to this connection.
    pub(crate) accounted_bytes: usize,
    /// Timeout of the pool.
    pub(crate) timeout: Option<Timeout>,
    /// Connecting fails if it takes longer than until then.
    pub(crate) connect_deadline: MonotonicUs,
    /// The error that clients get if connecting times out.
    pub(crate) connect_failure: Failure,
}

// === impl ReplyTarget ===

impl ReplyTarget {
    /// The target for a reply that the client `id` expects.
    #[inline]
    pub(crate) fn client(id: ClientId, expected: ExpectedReply) -> ReplyTarget {
        let ExpectedReply { seq, fragment, .. } = expected;
        ReplyTarget::Client { id, seq, fragment }
    }
}

// === impl Upstream ===

impl Upstream {
    /// A new connection to server `server_index` of `pool`, for which the worker has to open a
    /// socket. `pool_index` is the index of the pool in `Upstreams::pools`.
    pub(crate) fn new(
        pool: &Pool,
        pool_index: usize,
        server_index: usize,
        resp3: bool,
        now: MonotonicUs,
    ) -> Upstream {
        let mut up = Upstream {
            pool: pool_index,
            server_index: Some(server_index),
            server: Arc::clone(&pool.plan.health.servers[server_index]),
            stats: Arc::clone(&pool.plan.counters.servers[server_index]),
            resp3,
            state: ConnectionState::Down,
            run_id: None,
            out: Buffer::default(),
            half_close: HalfClose::No,
            expects_close: false,
            kind: if pool.plan.conf.is_replica(server_index) {
                ServerKind::Replica
            } else if pool.is_cluster() {
                ServerKind::ClusterPrimary
            } else {
                ServerKind::Standalone
            },
            replay: ReplayBuffer::default(),
            handshake_bytes: 0,
            handshake_replies: 0,
            pending_replies: VecDeque::new(),
            timed_out_replies: 0,
            remainder: Vec::new(),
            scanner: ReplyScanner::new(pool.protocol),
            streams_reply: false,
            blocking_clients: 0,
            streaming_client: None,
            owner: None,
            idle_until: NEVER,
            unread_error: None,
            release_when_sent: false,
            unsent_requests: 0,
            needs_flush: false,
            needs_resume: false,
            is_closed: false,
            accounted_bytes: 0,
            timeout: pool.timeout,
            connect_deadline: now + pool.timeout.map_or(CONNECT_TIME_MAX, Timeout::duration),
            connect_failure: Failure::TimedOut,
        };
        if pool.protocol == Protocol::Redis {
            up.queue_handshake(&pool.plan.conf, now);
        }
        up
    }

    /// Whether the connection is open and its handshake is complete.
    pub(crate) fn is_ready(&self) -> bool {
        self.state == ConnectionState::Up && self.handshake_replies == 0 && !self.is_closed
    }

    /// The client whose bytes pass through this connection unchanged.
    #[inline]
    pub(crate) fn passthrough_client(&self) -> Option<ClientId> {
        let owner = self.owner.as_ref()?;
        (owner.purpose == Purpose::Passthrough).then_some(owner.client)
    }

    /// Whether requests are kept until their replies arrive. A subscriber keeps the names of its channels itself.
    #[inline]
    pub(crate) fn buffers_for_replay(&self) -> bool {
        let is_subscribing = |owner: &Owner| owner.purpose == Purpose::Subscribing;
        self.kind != ServerKind::Standalone && !self.owner.as_ref().is_some_and(is_subscribing)
    }

    /// When a request times out that is sent now.
    #[inline]
    pub(crate) fn request_deadline(&self, now: MonotonicUs) -> MonotonicUs {
        self.timeout.map_or(NEVER, |timeout| now + timeout)
    }

    /// The bytes that can be written to the server now. During the handshake, requests wait.
    #[inline]
    pub(crate) fn sendable(&self) -> &[u8] {
        let pending = self.out.pending();
        if self.handshake_replies > 0 {
            &pending[..self.handshake_bytes.min(pending.len())]
        } else {
            pending
        }
    }

    /// Removes the first `bytes` bytes of the output, which were written to the server.
    #[inline]
    pub(crate) fn sent(&mut self, bytes: usize) {
        self.out.consume(bytes);
        self.handshake_bytes = self.handshake_bytes.saturating_sub(bytes);
        if self.out.is_empty() {
            self.unsent_requests = 0;
        }
    }

    /// When the next timeout of this connection is due.
    pub(crate) fn next_deadline(&self) -> MonotonicUs {
        if self.is_closed {
            return NEVER;
        }
        let connect = match self.state {
            ConnectionState::Connecting => self.connect_deadline,
            ConnectionState::Down | ConnectionState::Up => NEVER,
        };
        if self.blocking_clients > 0 {
            // The proxy does not read the replies, so they cannot be late.
            // `restart_timeouts` sets new deadlines when the proxy reads again.
            return connect;
        }

        let next_request = self
            .pending_replies
            .get(self.timed_out_replies)
            .map_or(NEVER, |pending| pending.deadline);
        // After a first timeout, the server has the same time once more before its connection is
        // closed.
        let close = match (self.pending_replies.front(), self.timeout) {
            (Some(first), Some(timeout)) if self.timed_out_replies > 0 => first.deadline + timeout,
            _ => NEVER,
        };
        let request = next_request.min(close);
        connect.min(request).min(self.idle_until)
    }

    /// How long a client that does not read its replies may keep this connection from being read
    /// for other clients.
    pub(crate) fn block_timeout(&self) -> Duration {
        self.timeout.map_or(BLOCK_TIME_MAX, |timeout| {
            BLOCK_TIME_MAX.min(timeout.duration() / 2)
        })
    }

    /// Gives all pending requests their full timeout again, and returns the next deadline.
    ///
    /// Called when the proxy reads from the server again after a slow client has prevented that.
    /// The delay was not the fault of the server.
    pub(crate) fn restart_timeouts(&mut self, now: MonotonicUs) -> MonotonicUs {
        if let Some(timeout) = self.timeout {
            for pending in &mut self.pending_replies {
                if pending.deadline != NEVER {
                    pending.deadline = pending.deadline.max(now + timeout);
                }
            }
        }
        self.next_deadline()
    }

    /// Whether clients other than `client` wait for a reply.
    pub(crate) fn others_wait(&self, client: ClientId) -> bool {
        self.pending_replies
            .iter()
            .any(|pending| match pending.target {
                ReplyTarget::Client { id, .. }
                | ReplyTarget::CommandLookup(id)
                | ReplyTarget::RunId(id) => id != client,
                ReplyTarget::Handshake
                | ReplyTarget::Role
                | ReplyTarget::Discarded
                | ReplyTarget::Unread => false,
            })
    }

    /// Bytes that this connection holds in memory.
    #[inline]
    pub(crate) fn footprint(&self) -> usize {
        let pending_bytes = self.pending_replies.len() * PENDING_REPLY_BYTES;
        self.out.held_bytes() + self.replay.footprint() + self.remainder.len() + pending_bytes
    }

    /// Frees the capacity that a long queue has left, because the budget counts only the entries in use.
    #[inline]
    pub(crate) fn free_spare_room(&mut self) {
        if self.pending_replies.is_empty() {
            self.pending_replies.shrink_to(PENDING_REPLIES_KEEP);
        }
    }

    /// Whether the connection has nothing to send, waits for no reply, and is not used by a single
    /// client.
    pub(crate) fn is_idle(&self) -> bool {
        self.pending_replies.is_empty()
            && self.out.is_empty()
            && self.streaming_client.is_none()
            && self.owner.is_none()
    }
}
