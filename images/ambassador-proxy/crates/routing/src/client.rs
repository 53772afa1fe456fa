//! One client connection: its input, and the parts that hold its other state.

mod backlog;
pub(crate) mod flow;
pub(crate) mod misses;
pub(crate) mod replies;
pub(crate) mod session;
pub(crate) mod shards;

use std::time::Duration;

use cache_protocol::{Protocol, Span, memcache, resp};
use timestamps::MonotonicUs;

use self::backlog::Backlog;
use self::flow::FlowControl;
use self::replies::{CloseState, ReplyQueue};
use self::session::Session;
use self::shards::UsedShards;
use crate::latency::TimedRequests;
use crate::limits::{CLIENT_BYTES_MAX, OUT_BYTES_HIGH};
use crate::memory::budget::Budget;
use crate::state::continuity::Continuity;
use crate::state::passthrough::Passthrough;
use crate::state::redirects::{BusySlots, Redirects};
use crate::state::replica_reads::ReplicaReads;
use crate::state::request::ClientId;
use crate::state::scanner::{Scanner, StreamedRequest};
use crate::table::{PoolIndex, UpstreamIndex};

/// Capacity that each buffer may keep if the worker has too many clients for [`crate::limits::SPARE_BYTES_MAX`], in
/// bytes.
const CROWDED_KEEP_BYTES: usize = 256;

#[derive(Debug)]
pub(crate) struct Client {
    pub(crate) id: ClientId,
    /// Index of the client's pool in `Upstreams::pools`.
    pub(crate) pool: PoolIndex,
    pub(crate) protocol: Protocol,
    pub(crate) replies: ReplyQueue,
    pub(crate) flow: FlowControl,
    pub(crate) session: Session,
    pub(crate) continuity: Continuity,
    pub(crate) shards: UsedShards,
    /// Whether further bytes have arrived together with the request that is being handled.
    pub(crate) has_more_in_buffer: bool,
    /// `None` unless the pool had `passthrough: true` when the client connected.
    pub(crate) passthrough: Option<Box<Passthrough>>,
    pub(crate) scanner: Scanner,
    /// Received bytes of requests that are not complete, or that cannot be handled yet.
    pub(crate) remainder: Vec<u8>,
    /// While this is set, all new input goes here.
    pub(crate) backlog: Option<Box<Backlog>>,
    /// Whether the client has sent memcached requests with `noreply`. Without replies, the proxy
    /// does not know when the server has executed them.
    pub(crate) sends_noreply: bool,
    /// The requests that nodes of a cluster have refused, and how often they were sent again.
    pub(crate) redirects: Option<Box<Redirects>>,
    pub(crate) busy_slots: Option<Box<BusySlots>>,
    pub(crate) replica_reads: Option<Box<ReplicaReads>>,
    pub(crate) streaming: Option<StreamedRequest>,
    /// The result of [`Client::count_request_bytes`] after the last input.
    pub(crate) request_bytes: usize,
    /// How many bytes in `Upstreams::budget` belong to this client.
    accounted_bytes: usize,
    pub(crate) timed: TimedRequests,
}

// === impl Client ===

impl Client {
    pub(crate) fn new(
        id: ClientId,
        pool: PoolIndex,
        protocol: Protocol,
        now: MonotonicUs,
    ) -> Client {
        Client {
            id,
            pool,
            protocol,
            replies: ReplyQueue::default(),
            flow: FlowControl::new(now),
            session: Session::default(),
            continuity: Continuity::default(),
            shards: UsedShards::None,
            has_more_in_buffer: false,
            passthrough: None,
            scanner: match protocol {
                Protocol::Redis => Scanner::Redis(resp::RequestScan::default()),
                Protocol::Memcache => Scanner::Memcache(memcache::RequestScan::default()),
            },
            remainder: Vec::new(),
            backlog: None,
            sends_noreply: false,
            redirects: None,
            busy_slots: None,
            replica_reads: None,
            streaming: None,
            request_bytes: 0,
            accounted_bytes: 0,
            timed: TimedRequests::default(),
        }
    }

    /// Whether the next request may be handled now.
    #[inline]
    pub(crate) fn takes_requests(&self) -> bool {
        self.replies.ending() == CloseState::Open
            && self.flow.allows_request(self.replies.in_flight())
            && self.replies.output().len() + self.replies.waiting_bytes() < OUT_BYTES_HIGH
    }

    #[inline]
    pub(crate) fn backlog_bytes(&self) -> usize {
        self.backlog.as_ref().map_or(0, |backlog| backlog.bytes())
    }

    /// Whether the client has sent more than the proxy has looked at.
    pub(crate) fn is_in_long_pipeline(&self) -> bool {
        self.flow.has_unread_input() || self.backlog_bytes() > 0
    }

    /// For how long the client has left its replies unread.
    pub(crate) fn stalled_for(&self, now: MonotonicUs) -> Duration {
        if self.replies.output().is_empty() {
            return Duration::ZERO;
        }
        now.since(self.flow.last_output())
    }

    /// The connection that gets all bytes of the client unchanged.
    #[inline]
    pub(crate) fn passthrough_upstream(&self) -> Option<UpstreamIndex> {
        self.passthrough.as_ref()?.upstream
    }

    /// The connection that gets the client's bytes while they arrive.
    #[inline]
    pub(crate) fn streaming_upstream(&self) -> Option<UpstreamIndex> {
        match &self.streaming {
            Some(streaming) => streaming.upstream,
            None => self.passthrough_upstream(),
        }
    }

    pub(crate) fn has_dedicated_connection(&self) -> bool {
        self.session.blocked().is_some()
            || self.session.watch().is_some()
            || self.session.subscriber().is_some()
            || self.passthrough.is_some()
    }

    /// Whether a published message can be sent without waiting for a reply. A blocking command holds no message back.
    pub(crate) fn takes_messages_at_once(&self) -> bool {
        self.replies.in_flight() == 0
            || (self.session.blocked().is_some() && self.replies.has_only_one_pending())
    }

    /// Bytes of requests that were received and not sent to a server, and of the keys and channels of dedicated
    /// connections.
    #[inline]
    pub(crate) fn count_request_bytes(&self) -> usize {
        let transaction = self.session.transaction();
        let transaction_bytes = transaction.map_or(0, |transaction| transaction.footprint());
        let refused_bytes = self.redirects.as_ref().map_or(0, |each| each.footprint());
        let kept_bytes = transaction_bytes
            + refused_bytes
            + self.session.dedicated_bytes()
            + self.backlog_bytes();
        if self.remainder.is_empty() {
            return kept_bytes;
        }
        self.remainder.len() + self.scanner.footprint() + kept_bytes
    }

    /// Bytes that this client holds in memory.
    #[inline]
    pub(crate) fn footprint(&self) -> usize {
        self.request_bytes + self.replies.output().held_bytes() + self.replies.waiting_bytes()
    }

    /// Brings the client's share of the budget up to date.
    #[inline]
    pub(crate) fn account(&mut self, budget: &mut Budget) {
        let footprint = self.footprint();
        budget.update_client(self.accounted_bytes, footprint);
        self.accounted_bytes = footprint;
    }

    /// Takes a client that has disconnected out of the budget.
    pub(crate) fn leave(&mut self, budget: &mut Budget) {
        budget.update_client(std::mem::take(&mut self.accounted_bytes), 0);
    }

    /// Whether the client holds more memory than a single client may.
    #[inline]
    pub(crate) fn is_over_limit(&self) -> bool {
        self.footprint() > CLIENT_BYTES_MAX
    }

    /// Whether the connection can be closed now.
    #[inline]
    pub(crate) fn is_finished(&self) -> bool {
        match self.replies.ending() {
            CloseState::Now => true,
            CloseState::AfterReplies => {
                self.replies.is_drained() && self.passthrough_upstream().is_none()
            }
            CloseState::Open => {
                self.flow.has_eof() && self.replies.is_drained() && !self.flow.has_unread_requests()
            }
        }
    }

    /// Whether the proxy still reads from the client. The rest of a large request is also read when
    /// the connection will be closed after the replies.
    #[inline]
    pub(crate) fn accepts_input(&self) -> bool {
        match self.replies.ending() {
            CloseState::Open => true,
            CloseState::AfterReplies => self.streaming.is_some(),
            CloseState::Now => false,
        }
    }

    /// Frees the capacity that empty buffers keep for later requests, except for the little that short requests need.
    pub(crate) fn free_spare_room(&mut self) {
        self.replies.shrink(CROWDED_KEEP_BYTES);
        let spans = match &mut self.scanner {
            Scanner::Redis(scan) => &mut scan.args,
            Scanner::Memcache(scan) => &mut scan.keys,
        };
        spans.shrink_to(CROWDED_KEEP_BYTES / size_of::<Span>());
    }

    /// Frees all requests and replies, and closes the connection at once.
    pub(crate) fn discard_everything(&mut self) {
        self.replies.discard();
        self.remainder = Vec::new();
        self.backlog = None;
        self.session.take_transaction();
        self.redirects = None;
    }
}
