//! Counts the traffic of the API, and the traffic with the queue of another process, for `/mgmt/v1/network`.

use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};

use management::{Listener, Traffic, TrafficKind, TrafficSource};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

/// The traffic of the API with all its clients.
pub(crate) struct ApiTraffic {
    listener: Arc<Listener>,
    bytes: Bytes,
}

/// A connection of a client of the API, whose bytes are counted.
pub(crate) struct CountedStream {
    stream: TcpStream,
    traffic: Arc<ApiTraffic>,
}

/// The traffic with the queue of another process.
#[derive(Default)]
pub(crate) struct QueueTraffic {
    /// The address from which the first answer came.
    pub(crate) peer: OnceLock<SocketAddr>,
    pub(crate) connections: AtomicU64,
    /// Bytes in the bodies of requests and answers.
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
    pub(crate) fn count(self: &Arc<Self>, stream: TcpStream) -> CountedStream {
        CountedStream {
            stream,
            traffic: Arc::clone(self),
        }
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

// === impl CountedStream ===

impl AsyncRead for CountedStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let previous_length = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;
        self.traffic
            .bytes
            .add_received(buffer.filled().len() - previous_length);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for CountedStream {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let length = ready!(Pin::new(&mut self.stream).poll_write_vectored(context, slices))?;
        self.traffic.bytes.add_sent(length);
        Poll::Ready(Ok(length))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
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
            address: peer.map(ToString::to_string).unwrap_or_default(),
            // The HTTP client does not tell how many idle connections it keeps.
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
