//! Counts the traffic of the API, and the traffic with the queue of another process, for `/mgmt/v1/network`.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

use management::{Listener, Traffic, TrafficKind, TrafficSource};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_util::io::{InspectReader, InspectWriter};

/// The traffic of the API with all its clients.
pub(crate) struct ApiTraffic {
    listener: Arc<Listener>,
    bytes: Bytes,
}

/// The traffic with the queue of another process.
#[derive(Default)]
pub(crate) struct QueueTraffic {
    /// The address from which the first response came.
    pub(crate) peer: OnceLock<SocketAddr>,
    pub(crate) connections: AtomicU64,
    /// Bytes in the bodies of requests and responses.
    pub(crate) bytes: Bytes,
    pub(crate) requests: AtomicU64,
    pub(crate) responses: AtomicU64,
    /// Requests without a response, or with a status from 500.
    pub(crate) errors: AtomicU64,
    /// Requests that wait for their response.
    waiting: AtomicU64,
}

/// Counts a request as waiting until it is dropped.
pub(crate) struct Waiting<'a>(&'a QueueTraffic);

/// Numbers of bytes in both directions.
#[derive(Default)]
pub(crate) struct Bytes {
    received: AtomicU64,
    sent: AtomicU64,
}

// === impl Bytes ===

impl Bytes {
    pub(crate) fn add_received(&self, bytes: usize) {
        self.received.fetch_add(bytes as u64, Relaxed);
    }

    pub(crate) fn add_sent(&self, bytes: usize) {
        self.sent.fetch_add(bytes as u64, Relaxed);
    }
}

// === impl ApiTraffic ===

impl ApiTraffic {
    pub(crate) fn new(listener: Arc<Listener>) -> Self {
        Self {
            listener,
            bytes: Bytes::default(),
        }
    }

    /// Counts the bytes of a new connection.
    pub(crate) fn count(
        self: &Arc<Self>,
        stream: TcpStream,
    ) -> impl AsyncRead + AsyncWrite + use<> {
        let traffic = Arc::clone(self);
        let stream = InspectReader::new(stream, move |read| traffic.bytes.add_received(read.len()));

        let traffic = Arc::clone(self);
        InspectWriter::new(stream, move |written| traffic.bytes.add_sent(written.len()))
    }
}

impl TrafficSource for ApiTraffic {
    fn snapshot(&self) -> Vec<Traffic> {
        let connections = self.listener.connections();
        let requests = self.listener.load();
        vec![Traffic {
            kind: TrafficKind::Listener,
            name: "api".to_owned(),
            address: self.listener.addr().to_string(),
            open: connections.open,
            connections: connections.accepted,
            bytes_in: self.bytes.received.load(Relaxed),
            bytes_out: self.bytes.sent.load(Relaxed),
            messages_in: requests.taken,
            messages_out: requests.taken.saturating_sub(requests.in_flight),
            errors: connections.refused,
        }]
    }
}

// === impl QueueTraffic ===

impl QueueTraffic {
    /// Counts a request that is about to be sent.
    pub(crate) fn begin(&self) -> Waiting<'_> {
        self.requests.fetch_add(1, Relaxed);
        self.waiting.fetch_add(1, Relaxed);
        Waiting(self)
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.waiting.fetch_sub(1, Relaxed);
    }
}

impl TrafficSource for QueueTraffic {
    fn snapshot(&self) -> Vec<Traffic> {
        let peer = self.peer.get();
        vec![Traffic {
            kind: TrafficKind::Upstream,
            name: "queue".to_owned(),
            address: peer.map_or_default(ToString::to_string),
            // The HTTP client does not expose how many idle connections it keeps.
            open: self.waiting.load(Relaxed),
            connections: self.connections.load(Relaxed),
            bytes_in: self.bytes.received.load(Relaxed),
            bytes_out: self.bytes.sent.load(Relaxed),
            messages_in: self.responses.load(Relaxed),
            messages_out: self.requests.load(Relaxed),
            errors: self.errors.load(Relaxed),
        }]
    }
}
