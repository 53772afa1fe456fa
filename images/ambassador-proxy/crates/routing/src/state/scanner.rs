//! Finds the end of each request in a client's input.

use cache_protocol::{ProtocolError, Scan, memcache, resp};

use crate::table::UpstreamIndex;

/// Finds the end of each request, in the protocol of the client.
#[derive(Debug)]
pub(crate) enum Scanner {
    Redis(resp::RequestScan),
    Memcache(memcache::RequestScan),
}

impl Scanner {
    #[inline]
    pub(crate) fn scan(&mut self, bytes: &[u8]) -> Result<Scan, ProtocolError> {
        match self {
            Scanner::Redis(scan) => scan.scan(bytes),
            Scanner::Memcache(scan) => scan.scan(bytes),
        }
    }

    /// Bytes of the list of arguments, which can be longer than the request itself.
    #[inline]
    pub(crate) fn footprint(&self) -> usize {
        match self {
            Scanner::Redis(scan) => size_of_val(scan.args.as_slice()),
            Scanner::Memcache(scan) => size_of_val(scan.keys.as_slice()),
        }
    }

    #[inline]
    pub(crate) fn reset(&mut self) {
        match self {
            Scanner::Redis(scan) => scan.reset(),
            Scanner::Memcache(scan) => scan.reset(),
        }
    }
}

/// Finds the end of a large request that is passed on while it arrives.
#[derive(Debug)]
pub(crate) enum Tail {
    Redis(resp::RequestTail),
    /// Number of bytes until the end.
    Memcache(usize),
}

impl Tail {
    /// Returns how many of the `bytes` belong to the request.
    pub(crate) fn pass(&mut self, bytes: &[u8]) -> Result<usize, ProtocolError> {
        match self {
            Tail::Redis(tail) => tail.pass(bytes),
            Tail::Memcache(left) => {
                let taken = bytes.len().min(*left);
                *left -= taken;
                Ok(taken)
            }
        }
    }

    pub(crate) fn is_done(&self) -> bool {
        match self {
            Tail::Redis(tail) => tail.is_done(),
            Tail::Memcache(left) => *left == 0,
        }
    }
}

/// A large request that is passed on to its server while it arrives.
#[derive(Debug)]
pub(crate) struct StreamedRequest {
    /// The connection to the server. `None` if the request has failed or was refused: the rest of
    /// the request is then read and discarded.
    pub(crate) upstream: Option<UpstreamIndex>,
    pub(crate) tail: Tail,
    /// How many more bytes the request may have until it exceeds `request_max`.
    pub(crate) bytes_left: u64,
    /// The error that the client gets when the rest of a refused request was discarded.
    pub(crate) refusal: Option<Vec<u8>>,
}
