//! Finds the end of each request and reply in the protocols of Redis and memcached.
//!
//! A scanner is called again when more bytes have arrived. It remembers where it has stopped, and the caller keeps the
//! bytes. So no byte is looked at twice, values are skipped without looking at them, and nothing is copied. An
//! announced length allocates no memory.
//!
//! Reading order: [`resp`] and [`memcache`] (the scanners of each protocol), [`replies`] (one scanner for the replies
//! of both), [`commands`] (how each Redis command is routed), [`keys`] (where a command has its keys), [`description`]
//! (a server's description of a command that is not in the table), [`failure`] (the errors that clients get).

pub mod commands;
pub mod description;
#[cfg(any(test, feature = "differential"))]
pub mod differential;
mod error;
pub mod failure;
pub mod keys;
pub mod memcache;
pub mod redirect;
pub mod replication;
pub mod replies;
pub mod resp;

#[cfg(test)]
mod tests;

use std::fmt;

pub use error::ProtocolError;

/// Maximum number of elements in one request (`*N`). Many more would not fit into Redis's query buffer of 1 GiB.
pub(crate) const ELEMENTS_MAX: i64 = 1 << 27;
/// Maximum size in bytes of one bulk string or memcached value, as in Redis (`proto-max-bulk-len`).
pub(crate) const BULK_BYTES_MAX: i64 = 512 * 1024 * 1024;
/// Longest line of a request, in bytes: an inline command, as in Redis, or a memcached command other than `get`
/// and `gets`.
pub(crate) const LINE_BYTES_MAX: usize = 64 * 1024;
/// Longest line of a reply, in bytes.
pub(crate) const REPLY_LINE_BYTES_MAX: usize = 1024 * 1024;

/// The protocol of a pool, for clients and servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Protocol {
    /// RESP, with the setting `redis: true`.
    Redis,
    /// The text protocol of memcached.
    Memcache,
}

impl fmt::Display for Protocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Protocol::Redis => "redis",
            Protocol::Memcache => "memcache",
        })
    }
}

/// A part of a request, as offsets from the start of the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    /// First byte.
    pub start: u32,
    /// One past the last byte.
    pub end: u32,
}

impl Span {
    /// The bytes from `start` up to `end`. The caller keeps requests below 4 GiB, so that offsets fit into 32 bits.
    pub fn new(start: usize, end: usize) -> Span {
        Span {
            start: start as u32,
            end: end as u32,
        }
    }

    /// The bytes of this part. `frame` is the request from its start.
    #[inline]
    pub fn of<'a>(&self, frame: &'a [u8]) -> &'a [u8] {
        &frame[self.start as usize..self.end as usize]
    }

    /// Length in bytes.
    #[inline]
    pub fn len(&self) -> usize {
        (self.end - self.start) as usize
    }

    /// Whether the part has no bytes.
    pub fn is_empty(&self) -> bool {
        self.start == self.end
    }
}

/// Result of a scan. A frame is a complete request or reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scan {
    /// The frame ends after this many bytes.
    Done(usize),
    /// The frame is not complete.
    More {
        /// The frame has at least this length, in bytes. So the caller knows a large frame before it has arrived.
        need: usize,
    },
}

impl Scan {
    /// The frame is not complete, and is longer than `length` bytes.
    #[inline]
    pub(crate) fn longer_than(length: usize) -> Scan {
        Scan::More { need: length + 1 }
    }
}

/// Reads a decimal number of at most 19 digits. `None` if `text` has any other character, such as a sign.
#[inline]
pub fn decimal(text: &[u8]) -> Option<u64> {
    if text.is_empty() || text.len() > 19 {
        return None;
    }
    let mut value = 0u64;
    for &byte in text {
        let digit = byte.wrapping_sub(b'0');
        if digit > 9 {
            return None;
        }
        value = value * 10 + u64::from(digit);
    }
    Some(value)
}

/// Whether a line belongs to an HTTP request, such as `POST / HTTP/1.1` or `Host: cache:6379`.
///
/// A web page can make the browser of its visitor send such a request to a port of the visitor's machine. The page
/// chooses the body, and a server that reads on would execute the body as commands.
pub fn is_http(line: &[u8]) -> bool {
    let mut words = line.trim_ascii().split(|&byte| byte == b' ');
    let first = words.next().unwrap_or_default();
    let last = words.next_back().unwrap_or_default();
    first.eq_ignore_ascii_case(b"post")
        || first.eq_ignore_ascii_case(b"host:")
        || last.starts_with(b"HTTP/")
}

/// Appends a number in decimal.
pub(crate) fn push_decimal(out: &mut Vec<u8>, value: u64) {
    let mut digits = [0u8; 20];
    let mut at = digits.len();
    let mut rest = value;
    loop {
        at -= 1;
        digits[at] = b'0' + (rest % 10) as u8;
        rest /= 10;
        if rest == 0 {
            break;
        }
    }
    out.extend_from_slice(&digits[at..]);
}
