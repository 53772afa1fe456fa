//! Buffers the output to a server, in this order: the handshake, the requests, and the end of the stream.

use cache_protocol::resp;

use crate::memory::buffer::Buffer;

/// Whether the proxy closes its sending side, so that the server replies to what it has and then disconnects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum HalfClose {
    #[default]
    No,
    /// Only if the server stays silent for a while.
    AfterSilence,
    AfterOutput,
    Done,
}

#[derive(Debug, Default)]
pub(crate) struct Output {
    buffer: Buffer,
    /// How many bytes at the front of `buffer` belong to the handshake. The requests behind them wait
    /// until the server has replied to the handshake.
    handshake_bytes: usize,
    /// Replies to the handshake that have not arrived yet.
    handshake_replies: u32,
    /// Requests that were added to `buffer` since it was last empty.
    unsent_requests: u64,
    half_close: HalfClose,
    /// Whether the server has a reason to close the connection: `QUIT` or a half-close.
    expects_close: bool,
    /// Whether the connection ends with a reset.
    resets: bool,
}

impl Output {
    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.buffer.len()
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.buffer.is_empty()
    }

    #[inline]
    pub(crate) fn held_bytes(&self) -> usize {
        self.buffer.held_bytes()
    }

    pub(crate) fn keep_capacity(&mut self, bytes: usize) {
        self.buffer.keep_capacity(bytes);
    }

    /// All bytes that were not written yet.
    #[inline]
    pub(crate) fn pending(&self) -> &[u8] {
        self.buffer.pending()
    }

    /// The bytes that can be written to the server now. During the handshake, requests wait.
    #[inline]
    pub(crate) fn sendable(&self) -> &[u8] {
        let pending = self.buffer.pending();
        if self.handshake_replies > 0 {
            &pending[..self.handshake_bytes.min(pending.len())]
        } else {
            pending
        }
    }

    /// Removes the first `bytes` bytes, which were written to the server.
    #[inline]
    pub(crate) fn sent(&mut self, bytes: usize) {
        self.buffer.consume(bytes);
        self.handshake_bytes = self.handshake_bytes.saturating_sub(bytes);
        if self.buffer.is_empty() {
            self.unsent_requests = 0;
        }
    }

    /// Frees the bytes of a connection that is being closed.
    pub(crate) fn clear(&mut self) {
        self.buffer.clear(0);
    }

    // === Handshake ===

    /// Adds a command for whose reply all later requests wait.
    pub(crate) fn push_handshake(&mut self, args: &[&[u8]]) {
        resp::push_request(self.buffer.tail(), args);
        self.handshake_bytes = self.buffer.len();
        self.handshake_replies += 1;
    }

    #[inline]
    pub(crate) fn handshake_replies(&self) -> u32 {
        self.handshake_replies
    }

    pub(crate) fn count_handshake_reply(&mut self) {
        self.handshake_replies -= 1;
    }

    // === Requests ===

    /// The vector to which requests are appended.
    #[inline]
    pub(crate) fn tail(&mut self) -> &mut Vec<u8> {
        self.buffer.tail()
    }

    #[inline]
    pub(crate) fn extend(&mut self, bytes: &[u8]) {
        self.buffer.extend(bytes);
    }

    #[inline]
    pub(crate) fn count_request(&mut self) {
        self.unsent_requests += 1;
    }

    #[inline]
    pub(crate) fn unsent_requests(&self) -> u64 {
        self.unsent_requests
    }

    /// Whether more than the handshake is left to write.
    pub(crate) fn has_requests(&self) -> bool {
        self.buffer.len() > self.handshake_bytes
    }

    // === End of the stream ===

    #[inline]
    pub(crate) fn expects_close(&self) -> bool {
        self.expects_close
    }

    pub(crate) fn expect_close(&mut self) {
        self.expects_close = true;
    }

    pub(crate) fn is_half_closing(&self) -> bool {
        matches!(self.half_close, HalfClose::AfterOutput | HalfClose::Done)
    }

    pub(crate) fn defer_half_close(&mut self) {
        self.half_close = HalfClose::AfterSilence;
    }

    pub(crate) fn has_deferred_half_close(&self) -> bool {
        self.half_close == HalfClose::AfterSilence
    }

    pub(crate) fn end_with_reset(&mut self) {
        self.resets = true;
    }

    pub(crate) fn ends_with_reset(&self) -> bool {
        self.resets
    }

    /// Ends the stream after the last byte.
    pub(crate) fn request_half_close(&mut self) {
        self.half_close = HalfClose::AfterOutput;
        self.expects_close = true;
    }

    /// Returns `true` once, when the worker has to close the sending side.
    #[inline]
    pub(crate) fn take_half_close(&mut self) -> bool {
        let is_due = self.half_close == HalfClose::AfterOutput && self.buffer.is_empty();
        if is_due {
            self.half_close = HalfClose::Done;
        }
        is_due
    }
}
