//! Finds the ends of a server's replies, and remembers how much of the present one was passed on.

use std::mem;

use cache_protocol::memcache::ReplyKind;
use cache_protocol::replies::ReplyScanner;
use cache_protocol::{Protocol, ProtocolError, Scan};

#[derive(Debug)]
pub(crate) struct ReplyReader {
    scanner: ReplyScanner,
    /// Whether the present reply is passed on in pieces, and a piece has been passed on.
    streams_reply: bool,
    /// Received bytes of a reply that is not complete yet.
    remainder: Vec<u8>,
}

impl ReplyReader {
    pub(crate) fn new(protocol: Protocol) -> ReplyReader {
        ReplyReader {
            scanner: ReplyScanner::new(protocol),
            streams_reply: false,
            remainder: Vec::new(),
        }
    }

    #[inline]
    pub(crate) fn streams_reply(&self) -> bool {
        self.streams_reply
    }

    /// Looks for the end of the present reply.
    #[inline]
    pub(crate) fn scan(&mut self, bytes: &[u8], kind: ReplyKind) -> Result<Scan, ProtocolError> {
        self.scanner.scan(bytes, kind)
    }

    /// Goes on to the next reply. Returns whether the finished one is whole, because no piece was passed on.
    #[inline]
    pub(crate) fn finish_reply(&mut self) -> bool {
        self.scanner.reset();
        !mem::take(&mut self.streams_reply)
    }

    /// How many of the `available` bytes of an incomplete reply can be passed on.
    pub(crate) fn passable(&self, available: usize) -> usize {
        self.scanner.passable(available)
    }

    /// Notes that a piece of this length is passed on. Returns whether it is the first of its reply.
    pub(crate) fn pass_piece(&mut self, length: usize) -> bool {
        self.scanner.took(length);
        !mem::replace(&mut self.streams_reply, true)
    }

    /// Notes that all passable bytes are passed on, if there are any. Returns their number.
    pub(crate) fn pass_scanned(&mut self, available: usize) -> usize {
        let length = self.scanner.passable(available);
        self.scanner.took(length);
        self.streams_reply |= length > 0;
        length
    }

    #[inline]
    pub(crate) fn remainder_bytes(&self) -> usize {
        self.remainder.len()
    }

    /// Keeps bytes until more of their reply arrives.
    #[inline]
    pub(crate) fn keep(&mut self, bytes: &[u8]) {
        self.remainder.extend_from_slice(bytes);
    }

    pub(crate) fn take_remainder(&mut self) -> Vec<u8> {
        mem::take(&mut self.remainder)
    }

    /// Gives back the unused part of what [`ReplyReader::take_remainder`] has returned.
    pub(crate) fn restore_remainder(&mut self, remainder: Vec<u8>) {
        self.remainder = remainder;
    }
}
