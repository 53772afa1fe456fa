//! One connection to a server, with the requests to send and the replies that it still owes.

mod flow;
mod link;
mod output;
mod pending;
mod reader;
mod usage;

use std::sync::Arc;
use std::time::Duration;

use cache_protocol::Protocol;
use cache_protocol::resp::RespVersion;
use timestamps::MonotonicUs;

use self::flow::FlowControl;
pub use self::link::ConnectionState;
use self::link::Link;
use self::output::Output;
use self::pending::PendingReplies;
pub(crate) use self::pending::{PendingReply, ReplyTarget};
use self::reader::ReplyReader;
use self::usage::Usage;
use crate::counters::ServerStats;
use crate::ejection::Server;
use crate::limits::{BLOCK_TIME_MAX, NEVER};
use crate::memory::budget::Budget;
use crate::pool::Pool;
use crate::state::continuity::RunId;
use crate::state::ownership::{Owner, Purpose};
use crate::state::replay_buffer::ReplayBuffer;
use crate::state::request::ClientId;
use crate::table::{PoolIndex, ServerIndex};
use crate::time::Timeout;

/// Longest time to connect to a server if the pool has no timeout.
const CONNECT_TIME_MAX: Duration = Duration::from_secs(5);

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

#[derive(Debug)]
pub(crate) struct Upstream {
    /// Index of the pool in `Upstreams::pools`.
    pub(crate) pool: PoolIndex,
    /// Index of the server in its pool. `None` after a reload has removed the server: the
    /// connection then finishes the requests that were sent, and closes.
    pub(crate) server_index: Option<ServerIndex>,
    pub(crate) server: Arc<Server>,
    pub(crate) stats: Arc<ServerStats>,
    pub(crate) resp: RespVersion,
    pub(crate) kind: ServerKind,
    /// `None` until a command needs it.
    pub(crate) run_id: Option<RunId>,
    pub(crate) link: Link,
    pub(crate) out: Output,
    pub(crate) pending: PendingReplies,
    pub(crate) reader: ReplyReader,
    pub(crate) flow: FlowControl,
    pub(crate) usage: Usage,
    /// The requests that may still have to be sent to another server.
    pub(crate) replay: ReplayBuffer,
    /// The first error among the [`ReplyTarget::Unread`] replies to the present request, or the error with which the
    /// server has rejected the connection.
    pub(crate) unread_error: Option<Vec<u8>>,
    /// Requests with `noreply` that were queued since the connection last had nothing to send or receive. If it fails
    /// before it is in that state again, they may not have been executed.
    pub(crate) noreply_requests: u64,
    /// How many bytes in `Upstreams::budget` belong to this connection.
    accounted_bytes: usize,
}

// === impl Upstream ===

impl Upstream {
    /// A new connection to server `server_index` of `pool`, for which the worker has to open a
    /// socket. `pool_index` is the index of the pool in `Upstreams::pools`.
    pub(crate) fn new(
        pool: &Pool,
        pool_index: PoolIndex,
        server_index: ServerIndex,
        resp: RespVersion,
        now: MonotonicUs,
    ) -> Upstream {
        let mut up = Upstream {
            pool: pool_index,
            server_index: Some(server_index),
            server: Arc::clone(&pool.plan.health.servers[server_index]),
            stats: Arc::clone(&pool.plan.counters.servers[server_index]),
            resp,
            kind: if pool.plan.conf.is_replica(server_index) {
                ServerKind::Replica
            } else if pool.is_cluster() {
                ServerKind::ClusterPrimary
            } else {
                ServerKind::Standalone
            },
            run_id: None,
            link: Link::new(now + pool.timeout.map_or(CONNECT_TIME_MAX, Timeout::duration)),
            out: Output::default(),
            pending: PendingReplies::new(pool.timeout),
            reader: ReplyReader::new(pool.protocol),
            flow: FlowControl::default(),
            usage: Usage::new(),
            replay: ReplayBuffer::default(),
            unread_error: None,
            noreply_requests: 0,
            accounted_bytes: 0,
        };
        if pool.protocol == Protocol::Redis {
            up.queue_handshake(&pool.plan.conf, now);
        }
        up
    }

    /// Whether the connection is open and its handshake is complete.
    pub(crate) fn is_ready(&self) -> bool {
        self.link.state() == ConnectionState::Up
            && self.out.handshake_replies() == 0
            && !self.link.is_closed()
    }

    /// The client whose bytes pass through this connection unchanged.
    #[inline]
    pub(crate) fn passthrough_client(&self) -> Option<ClientId> {
        let owner = self.usage.owner()?;
        (owner.purpose == Purpose::Passthrough).then_some(owner.client)
    }

    /// Whether requests are kept until their replies arrive. A subscriber keeps the names of its channels itself.
    #[inline]
    pub(crate) fn buffers_for_replay(&self) -> bool {
        let is_subscribing = |owner: &Owner| owner.purpose == Purpose::Subscribing;
        self.kind != ServerKind::Standalone && !self.usage.owner().is_some_and(is_subscribing)
    }

    /// When the next timeout of this connection is due.
    pub(crate) fn next_deadline(&self) -> MonotonicUs {
        if self.link.is_closed() {
            return NEVER;
        }
        let connect = match self.link.state() {
            ConnectionState::Connecting => self.link.connect_deadline(),
            ConnectionState::Down | ConnectionState::Up => NEVER,
        };
        if self.flow.is_blocked() {
            // The proxy does not read the replies, so they cannot be late.
            // `restart_timeouts` sets new deadlines when the proxy reads again.
            return connect;
        }

        connect
            .min(self.pending.next_deadline())
            .min(self.usage.idle_until())
    }

    /// How long a client that does not read its replies may keep this connection from being read
    /// for other clients.
    pub(crate) fn block_timeout(&self) -> Duration {
        self.pending.timeout().map_or(BLOCK_TIME_MAX, |timeout| {
            BLOCK_TIME_MAX.min(timeout.duration() / 2)
        })
    }

    /// Gives all pending requests their full timeout again, and returns the next deadline.
    ///
    /// Called when the proxy reads from the server again after a slow client has prevented that.
    /// The delay was not the fault of the server.
    pub(crate) fn restart_timeouts(&mut self, now: MonotonicUs) -> MonotonicUs {
        self.pending.restart_timeouts(now);
        self.next_deadline()
    }

    /// Bytes that this connection holds in memory.
    #[inline]
    fn footprint(&self) -> usize {
        self.out.held_bytes()
            + self.replay.footprint()
            + self.reader.remainder_bytes()
            + self.pending.footprint()
    }

    /// Brings the connection's share of the budget up to date.
    #[inline]
    pub(crate) fn account(&mut self, budget: &mut Budget) {
        let footprint = self.footprint();
        budget.update_server(self.accounted_bytes, footprint);
        self.accounted_bytes = footprint;
    }

    #[inline]
    pub(crate) fn accounted_bytes(&self) -> usize {
        self.accounted_bytes
    }

    /// Whether the connection has something to send, or waits for a reply.
    #[inline]
    pub(crate) fn is_busy(&self) -> bool {
        !self.out.is_empty() || !self.pending.is_empty()
    }

    /// Whether the connection has nothing to send, waits for no reply, and is not used by a single
    /// client.
    pub(crate) fn is_idle(&self) -> bool {
        !self.is_busy() && self.usage.streaming_client().is_none() && self.usage.owner().is_none()
    }
}
