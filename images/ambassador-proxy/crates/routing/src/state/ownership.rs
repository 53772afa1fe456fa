//! Records which client has a dedicated connection, and why.

use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;

use cache_pools::rejections::Remedy;
use cache_protocol::keys::Key;
use timestamps::MonotonicUs;

use super::request::ClientId;
use crate::failure::Failure;
use crate::pool::Pool;
use crate::table::UpstreamIndex;

/// The client that has a dedicated connection.
#[derive(Debug)]
pub(crate) struct Owner {
    pub(crate) client: ClientId,
    pub(crate) purpose: Purpose,
    /// `None` when the client has released the connection.
    pub(crate) permit: Option<Permit>,
}

/// Why a client has a dedicated connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    Blocking,
    Watching,
    Subscribing,
    Passthrough,
    /// The client has released the connection. It becomes free with the last reply.
    Finishing,
}

/// One of the `own_connections` of a pool, which all workers count together.
#[derive(Debug)]
pub(crate) struct Permit(Arc<AtomicU32>);

/// A dedicated connection, and the keys for which its server was chosen.
#[derive(Debug)]
pub(crate) struct PinnedConnection {
    pub(crate) upstream: UpstreamIndex,
    pub(crate) keys: Vec<Vec<u8>>,
    /// Whether the server serves the keys only after `ASKING`, because their slot is still moving to it.
    pub(crate) is_asking: bool,
    /// Memory for the keys, in bytes.
    pub(crate) bytes: usize,
}

// === impl Permit ===

impl Permit {
    pub(crate) fn take(pool: &Pool, now: MonotonicUs) -> Result<Permit, Failure> {
        let count = &pool.plan.health.own_connections;
        let count_max = pool.plan.conf.own_connections;
        let add_one = |count| (count < count_max).then_some(count + 1);
        match count.try_update(Relaxed, Relaxed, add_one) {
            Ok(_) => Ok(Permit(Arc::clone(count))),
            Err(_) => {
                let remedy = Remedy::OwnConnections(count_max);
                pool.note_rejection("a request for a dedicated connection", remedy, now);
                Err(Failure::DedicatedLimit)
            }
        }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

// === impl PinnedConnection ===

impl PinnedConnection {
    pub(crate) fn new(upstream: UpstreamIndex) -> Box<PinnedConnection> {
        Box::new(PinnedConnection {
            upstream,
            keys: Vec::new(),
            is_asking: false,
            bytes: 0,
        })
    }

    /// Adds keys, which are parts of `frame`.
    pub(crate) fn add_keys(&mut self, frame: &[u8], keys: &[Key]) {
        for key in keys {
            self.bytes += size_of::<Vec<u8>>() + key.span.len();
            self.keys.push(key.span.of(frame).to_vec());
        }
    }
}
