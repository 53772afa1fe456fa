//! Finds the end of each reply of a server, whichever protocol the server speaks.

use crate::memcache::{self, ReplyKind};
use crate::{Protocol, ProtocolError, Scan, resp};

/// Finds the end of each reply, in the protocol of the server.
#[derive(Debug)]
pub enum ReplyScanner {
    /// For a Redis server.
    Redis(resp::ReplyScan),
    /// For a memcached server.
    Memcache(memcache::ReplyScan),
}

impl ReplyScanner {
    /// A scanner at the start of the first reply.
    pub fn new(protocol: Protocol) -> ReplyScanner {
        match protocol {
            Protocol::Redis => ReplyScanner::Redis(resp::ReplyScan::default()),
            Protocol::Memcache => ReplyScanner::Memcache(memcache::ReplyScan::default()),
        }
    }

    /// Looks for the end of the reply with which `bytes` begin. Only memcached needs to know its `kind`.
    ///
    /// # Errors
    /// The reply is not valid in the protocol.
    #[inline]
    pub fn scan(&mut self, bytes: &[u8], kind: ReplyKind) -> Result<Scan, ProtocolError> {
        match self {
            ReplyScanner::Redis(scan) => scan.scan(bytes),
            ReplyScanner::Memcache(scan) => scan.scan(bytes, kind),
        }
    }

    /// Prepares the scanner for the next reply.
    #[inline]
    pub fn reset(&mut self) {
        match self {
            ReplyScanner::Redis(scan) => scan.reset(),
            ReplyScanner::Memcache(scan) => scan.reset(),
        }
    }

    /// How many of the `available` bytes of an incomplete reply can be passed on to the client.
    pub fn passable(&self, available: usize) -> usize {
        match self {
            ReplyScanner::Redis(scan) => scan.passable(available),
            ReplyScanner::Memcache(scan) => scan.passable(available),
        }
    }

    /// Records that the first `taken` bytes of the reply were passed on. The next scan
    /// starts behind them.
    pub fn took(&mut self, taken: usize) {
        match self {
            ReplyScanner::Redis(scan) => scan.took(taken),
            ReplyScanner::Memcache(scan) => scan.took(taken),
        }
    }
}
