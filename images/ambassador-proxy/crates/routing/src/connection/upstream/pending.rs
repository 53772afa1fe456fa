//! The replies that a server still owes, their receivers and their deadlines.

use std::collections::VecDeque;

use cache_protocol::memcache::ReplyKind;
use timestamps::MonotonicUs;

use crate::limits::NEVER;
use crate::state::request::{ClientId, ExpectedReply};
use crate::time::Timeout;

/// Memory for each request that waits for its reply, in bytes: its entries in the lists of server and client.
const PENDING_REPLY_BYTES: usize = 80;
/// Capacity that an empty queue may keep, in entries.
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

#[derive(Debug)]
pub(crate) struct PendingReplies {
    /// In the order of the requests.
    queue: VecDeque<PendingReply>,
    /// How many entries at the front of `queue` belong to requests that have timed out.
    timed_out: usize,
    timeout: Option<Timeout>,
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

// === impl PendingReplies ===

impl PendingReplies {
    pub(crate) fn new(timeout: Option<Timeout>) -> PendingReplies {
        PendingReplies {
            queue: VecDeque::new(),
            timed_out: 0,
            timeout,
        }
    }

    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.queue.len()
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    #[inline]
    pub(crate) fn front(&self) -> Option<&PendingReply> {
        self.queue.front()
    }

    pub(crate) fn front_mut(&mut self) -> Option<&mut PendingReply> {
        self.queue.front_mut()
    }

    pub(crate) fn back(&self) -> Option<&PendingReply> {
        self.queue.back()
    }

    pub(crate) fn back_mut(&mut self) -> Option<&mut PendingReply> {
        self.queue.back_mut()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &PendingReply> {
        self.queue.iter()
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut PendingReply> {
        self.queue.iter_mut()
    }

    #[inline]
    pub(crate) fn push_back(&mut self, pending: PendingReply) {
        self.queue.push_back(pending);
    }

    /// Removes the entry for a reply that has arrived.
    #[inline]
    pub(crate) fn pop_front(&mut self) -> Option<PendingReply> {
        self.timed_out = self.timed_out.saturating_sub(1);
        self.queue.pop_front()
    }

    /// Puts an entry back, so that it fails with the connection.
    pub(crate) fn push_front(&mut self, pending: PendingReply) {
        self.queue.push_front(pending);
    }

    pub(crate) fn take_all(&mut self) -> VecDeque<PendingReply> {
        self.timed_out = 0;
        std::mem::take(&mut self.queue)
    }

    pub(crate) fn clear(&mut self) {
        self.timed_out = 0;
        self.queue.clear();
    }

    /// Whether clients other than `client` wait for a reply.
    pub(crate) fn others_wait(&self, client: ClientId) -> bool {
        self.queue.iter().any(|pending| match pending.target {
            ReplyTarget::Client { id, .. }
            | ReplyTarget::CommandLookup(id)
            | ReplyTarget::RunId(id) => id != client,
            ReplyTarget::Handshake
            | ReplyTarget::Role
            | ReplyTarget::Discarded
            | ReplyTarget::Unread => false,
        })
    }

    /// Bytes that the waiting requests hold in memory.
    #[inline]
    pub(crate) fn footprint(&self) -> usize {
        self.queue.len() * PENDING_REPLY_BYTES
    }

    /// Frees the capacity that a long queue has left, because the budget counts only the entries in use.
    #[inline]
    pub(crate) fn free_spare_room(&mut self) {
        if self.queue.is_empty() {
            self.queue.shrink_to(PENDING_REPLIES_KEEP);
        }
    }

    // === Timeouts ===

    #[inline]
    pub(crate) fn timeout(&self) -> Option<Timeout> {
        self.timeout
    }

    pub(crate) fn set_timeout(&mut self, timeout: Option<Timeout>) {
        self.timeout = timeout;
    }

    #[inline]
    pub(crate) fn timed_out(&self) -> usize {
        self.timed_out
    }

    /// When a request times out that is sent now.
    #[inline]
    pub(crate) fn request_deadline(&self, now: MonotonicUs) -> MonotonicUs {
        self.timeout.map_or(NEVER, |timeout| now + timeout)
    }

    /// When the next request times out, or the connection has to be closed.
    pub(crate) fn next_deadline(&self) -> MonotonicUs {
        let next_request = self
            .queue
            .get(self.timed_out)
            .map_or(NEVER, |pending| pending.deadline);
        // After a first timeout, the server has the same time once more before its connection is
        // closed.
        let close = match (self.queue.front(), self.timeout) {
            (Some(first), Some(timeout)) if self.timed_out > 0 => first.deadline + timeout,
            _ => NEVER,
        };
        next_request.min(close)
    }

    /// Whether the first request has waited for twice the timeout, or there is no timeout.
    pub(crate) fn is_silent(&self, now: MonotonicUs) -> bool {
        let first_deadline = self.queue.front().map_or(NEVER, |pending| pending.deadline);
        self.timeout
            .is_none_or(|timeout| first_deadline + timeout <= now)
    }

    /// Returns the requests that have become late. They keep their places, without a receiver.
    pub(crate) fn time_out(&mut self, now: MonotonicUs) -> Vec<PendingReply> {
        let mut late = Vec::new();
        while let Some(pending) = self.queue.get_mut(self.timed_out) {
            if pending.deadline > now {
                break;
            }
            late.push(*pending);
            pending.target = ReplyTarget::Discarded;
            self.timed_out += 1;
        }
        late
    }

    /// Notes a piece of the first reply. The server is replying, so the timeout begins again.
    pub(crate) fn note_piece(&mut self, now: MonotonicUs) {
        if self.timed_out == 0
            && let Some(timeout) = self.timeout
            && let Some(front) = self.queue.front_mut()
        {
            front.deadline = now + timeout;
        }
    }

    /// Gives all requests their full timeout again.
    pub(crate) fn restart_timeouts(&mut self, now: MonotonicUs) {
        if let Some(timeout) = self.timeout {
            for pending in &mut self.queue {
                if pending.deadline != NEVER {
                    pending.deadline = pending.deadline.max(now + timeout);
                }
            }
        }
    }
}
