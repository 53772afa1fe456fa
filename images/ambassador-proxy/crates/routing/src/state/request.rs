//! Identifies a request: its client, its number and its fragment.

use cache_protocol::memcache::ReplyKind;
use cache_protocol::resp::RespVersion;

use crate::table::{ClientIndex, PoolIndex};

/// Fragment number of a request that was not split, so that its reply needs no merging.
pub(crate) const WHOLE: u16 = u16::MAX;

/// Identifies a client while it is connected.
///
/// A later client can get the same index, but not the same generation. So a late reply to a client
/// that has disconnected does not reach another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientId {
    /// Index in `Core::clients`.
    pub index: ClientIndex,
    /// Number of the client, counted over all clients of the worker.
    pub generation: u32,
}

/// The reply that a client expects for a request, or for a fragment of it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ExpectedReply {
    /// Number of the client's request.
    pub(crate) seq: u64,
    /// Number of the fragment, or [`WHOLE`].
    pub(crate) fragment: u16,
    pub(crate) kind: ReplyKind,
}

/// The client that sends a request, with all that decides which connection the request takes, and whether
/// that connection has room.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sender {
    pub(crate) id: ClientId,
    /// Index of the client's pool in [`Upstreams::pools`].
    pub(crate) pool: PoolIndex,
    pub(crate) resp: RespVersion,
    /// Length of the request as the client has sent it.
    pub(crate) request_bytes: usize,
}

// === impl ExpectedReply ===

impl ExpectedReply {
    #[inline]
    pub(crate) fn new(seq: u64, fragment: u16, kind: ReplyKind) -> ExpectedReply {
        ExpectedReply {
            seq,
            fragment,
            kind,
        }
    }

    /// The reply to a request that was not split.
    #[inline]
    pub(crate) fn whole(seq: u64, kind: ReplyKind) -> ExpectedReply {
        ExpectedReply::new(seq, WHOLE, kind)
    }
}
