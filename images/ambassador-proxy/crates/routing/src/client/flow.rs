//! Flow control: decides when a client's next request is handled, and which servers wait for the client to read.

use timestamps::MonotonicUs;

use crate::limits::IN_FLIGHT_MAX;
use crate::table::UpstreamIndex;

/// Everything that can hold a client back.
#[derive(Debug, Default)]
pub(crate) struct FlowControl {
    /// Maximum number of requests in flight: [`IN_FLIGHT_MAX`], or 0 while the proxy is paused.
    in_flight_max: usize,
    /// No further request is handled until all earlier ones have their replies.
    barrier: bool,
    /// Extends the `barrier` until servers have replied to the proxy's own queries, which are not in the reply queue.
    is_held: bool,
    /// The worker does not read from the client until the core lists the client in
    /// `Core::clients_to_resume`.
    paused: bool,
    /// Whether the client is in the list `Core::clients_to_resume`.
    needs_resume: bool,
    /// Whether the client is in the list `Core::clients_to_flush`.
    needs_flush: bool,
    /// Whether the client has closed its side of the connection, so that no more requests come.
    eof: bool,
    /// Whether the socket was readable when the worker last had to stop reading.
    has_unread_input: bool,
    /// Whether input was read ahead, and the client has not caught up with its replies since.
    has_written_ahead: bool,
    /// Whether the replies in flight are stored, instead of making their servers wait.
    stores_replies: bool,
    /// Whether they are stored as long as that takes little memory.
    stores_some_replies: bool,
    /// Connections to servers that are not read, because this client does not read its replies fast
    /// enough.
    blocked_upstreams: Vec<UpstreamIndex>,
    /// Since when `blocked_upstreams` has an entry.
    blocking_since: MonotonicUs,
    /// When the client last sent something.
    last_input: MonotonicUs,
    /// When something was last written to the client.
    last_output: MonotonicUs,
}

// === Requests ===

impl FlowControl {
    pub(crate) fn new(now: MonotonicUs) -> FlowControl {
        FlowControl {
            in_flight_max: IN_FLIGHT_MAX,
            last_input: now,
            last_output: now,
            ..FlowControl::default()
        }
    }

    /// Whether the next request may be handled while `in_flight` requests have no reply.
    #[inline]
    pub(crate) fn allows_request(&self, in_flight: usize) -> bool {
        in_flight < self.in_flight_max && (!self.barrier || (in_flight == 0 && !self.is_held))
    }

    /// Follows a pause of the whole proxy.
    pub(crate) fn set_proxy_paused(&mut self, is_paused: bool) {
        self.in_flight_max = if is_paused { 0 } else { IN_FLIGHT_MAX };
    }

    /// Handles no further request until all earlier ones have their replies.
    #[inline]
    pub(crate) fn await_replies(&mut self) {
        self.barrier = true;
    }

    /// Ends [`FlowControl::await_replies`], because the next request has been allowed.
    #[inline]
    pub(crate) fn begin_request(&mut self) {
        self.barrier = false;
    }

    /// Handles no further request until [`FlowControl::release`].
    pub(crate) fn hold(&mut self) {
        self.barrier = true;
        self.is_held = true;
    }

    pub(crate) fn release(&mut self) {
        self.is_held = false;
    }

    #[inline]
    pub(crate) fn is_held(&self) -> bool {
        self.is_held
    }

    /// Whether requests may be waiting that were received but not handled.
    #[inline]
    pub(crate) fn has_unread_requests(&self) -> bool {
        self.paused || self.needs_resume || self.is_held
    }
}

// === Reading and writing ===

impl FlowControl {
    #[inline]
    pub(crate) fn is_paused(&self) -> bool {
        self.paused
    }

    #[inline]
    pub(crate) fn set_paused(&mut self, is_paused: bool) {
        self.paused = is_paused;
    }

    /// Returns whether the caller must add the client to `Core::clients_to_resume`.
    #[inline]
    pub(crate) fn schedule_resume(&mut self) -> bool {
        self.paused && !std::mem::replace(&mut self.needs_resume, true)
    }

    pub(crate) fn resume(&mut self) {
        self.needs_resume = false;
        self.paused = false;
        self.has_unread_input = false;
    }

    pub(crate) fn has_unread_input(&self) -> bool {
        self.has_unread_input
    }

    #[inline]
    pub(crate) fn set_unread_input(&mut self, has_unread_input: bool) {
        self.has_unread_input = has_unread_input;
    }

    /// Returns whether the caller must add the client to `Core::clients_to_flush`.
    #[inline]
    pub(crate) fn schedule_flush(&mut self) -> bool {
        !std::mem::replace(&mut self.needs_flush, true)
    }

    /// Returns whether the client was in `Core::clients_to_flush`.
    #[inline]
    pub(crate) fn unschedule_flush(&mut self) -> bool {
        std::mem::take(&mut self.needs_flush)
    }

    #[inline]
    pub(crate) fn has_eof(&self) -> bool {
        self.eof
    }

    pub(crate) fn note_eof(&mut self) {
        self.eof = true;
    }

    #[inline]
    pub(crate) fn note_input(&mut self, now: MonotonicUs) {
        self.last_input = now;
    }

    #[inline]
    pub(crate) fn note_output(&mut self, now: MonotonicUs) {
        self.last_output = now;
    }

    #[inline]
    pub(crate) fn last_input(&self) -> MonotonicUs {
        self.last_input
    }

    pub(crate) fn last_output(&self) -> MonotonicUs {
        self.last_output
    }

    /// When the client last sent or read something.
    pub(crate) fn last_progress(&self) -> MonotonicUs {
        self.last_input.max(self.last_output)
    }
}

// === Backpressure on servers ===

impl FlowControl {
    #[inline]
    pub(crate) fn blocked_upstreams(&self) -> &[UpstreamIndex] {
        &self.blocked_upstreams
    }

    #[inline]
    pub(crate) fn blocking_since(&self) -> MonotonicUs {
        self.blocking_since
    }

    /// Notes that a connection is not read because of this client. Returns false if that is known, or if
    /// the connection need not wait.
    pub(crate) fn block_upstream(&mut self, upstream: UpstreamIndex, now: MonotonicUs) -> bool {
        if self.stores_replies || self.blocked_upstreams.contains(&upstream) {
            return false;
        }
        if self.blocked_upstreams.is_empty() {
            self.blocking_since = now;
        }
        self.blocked_upstreams.push(upstream);
        true
    }

    pub(crate) fn store_replies(&mut self) {
        self.stores_replies = true;
    }

    pub(crate) fn store_some_replies(&mut self) {
        self.stores_some_replies = true;
    }

    pub(crate) fn stores_some_replies(&self) -> bool {
        self.stores_some_replies
    }

    pub(crate) fn has_written_ahead(&self) -> bool {
        self.has_written_ahead
    }

    pub(crate) fn note_read_ahead(&mut self) {
        self.has_written_ahead = true;
    }

    /// Notes that few replies are left unread, so that ordinary backpressure applies again.
    #[inline]
    pub(crate) fn note_caught_up(&mut self) {
        self.stores_replies = false;
        self.stores_some_replies = false;
        self.has_written_ahead = false;
    }

    /// Forgets a connection that was closed.
    pub(crate) fn forget_upstream(&mut self, upstream: UpstreamIndex) {
        self.blocked_upstreams
            .retain(|&blocked| blocked != upstream);
    }

    pub(crate) fn unblock_upstreams(&mut self) -> impl Iterator<Item = UpstreamIndex> {
        self.blocked_upstreams.drain(..)
    }
}
