//! Tracks which HTTP requests are in flight, so that a shutdown can wait for them.
//!
//! A request is in flight from the moment its head was read until the last byte of its response was
//! written to the client's socket. hyper drops the body of a response as soon as it has read it, while
//! megabytes of it may still wait in hyper's buffer. So the end of a response is seen at the socket:
//! hyper flushes that only after it has written everything it had.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::http::header::{CONNECTION, CONTENT_TYPE};
use axum::http::{HeaderMap, HeaderValue};
use hyper::Response;
use hyper::body::{Body, Frame, SizeHint};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Instant;

/// A client that has not taken any part of its response for this long has stalled. Its connection then counts as idle,
/// so that clients that never read cannot keep all slots of a listener.
pub(crate) const STALL_TIME: Duration = Duration::from_secs(5);
/// How long after a listener was closed a shutdown waits for the first request of each accepted connection.
pub(crate) const FIRST_REQUEST_WAIT: Duration = Duration::from_secs(1);

/// How much work an image has in flight, and how much it has received.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Load {
    /// Requests in flight. A shutdown stops waiting early when this stays 0.
    pub in_flight: u64,
    /// Requests, or connections, that have arrived since the start.
    pub taken: u64,
}

/// Request counters for all connections of one listener.
#[derive(Debug, Default)]
pub struct Requests {
    /// Requests since the start.
    received: AtomicU64,
    /// Requests whose response is not yet completely written to the socket.
    open: AtomicU64,
    /// Connections whose open request is a long poll or an event stream. A shutdown does not wait for them.
    waiting: AtomicU64,
    /// Connections that were accepted, and have not sent a request yet.
    new_connections: AtomicU64,
    /// When the listener was closed; `None` while it is open.
    closed_at: Mutex<Option<Instant>>,
    /// Whether responses carry `Connection: close`, so that clients send their next request elsewhere.
    draining: AtomicBool,
    /// Whether new requests get status 503.
    paused: AtomicBool,
}

/// Request counters for one connection.
#[derive(Debug)]
pub(crate) struct Exchanges {
    listener: Arc<Requests>,
    /// Whether the connection is counted in [`Requests::new_connections`].
    is_new: AtomicBool,
    /// Requests whose response is not yet completely written to the socket.
    open: AtomicU64,
    /// Requests that were handled, but whose response may still be in hyper's buffer.
    unflushed: AtomicU64,
    /// How many [`LongPollGuard`] guards exist for this connection.
    waiting: AtomicU64,
    /// Since when the socket takes no further bytes, because the client does not read.
    blocked_since: Mutex<Option<Instant>>,
}

/// A guard for one request and its response. It is dropped when hyper has read the whole response, or when the client
/// has disconnected.
#[derive(Debug)]
pub(crate) struct Exchange(Arc<Exchanges>);

/// Marks a request that waits for events, such as a long poll. A shutdown does not wait for the request while this
/// guard exists.
#[derive(Debug)]
pub struct LongPollGuard(Arc<Exchanges>);

/// A response body that keeps its request counted as in flight.
pub(crate) struct ResponseBody<B> {
    body: B,
    _waiting: Option<LongPollGuard>,
    _exchange: Exchange,
}

/// Wraps a client's connection, and counts handled requests as finished when the connection is flushed.
pub(crate) struct FlushedIo<I> {
    io: I,
    exchanges: Arc<Exchanges>,
    /// Whether the last write had to wait for the client.
    is_blocked: bool,
}

// === impl Requests ===

impl Requests {
    pub(crate) fn set_paused(&self, paused: bool) {
        self.paused.store(paused, Ordering::Relaxed);
    }

    /// Records that the listener was closed, or opened again.
    pub(crate) fn set_closed(&self, is_closed: bool) {
        *self.closed_at.lock() = is_closed.then(Instant::now);
    }

    /// Returns how many requests are in flight, and how many were received since the start.
    pub fn load(&self) -> Load {
        let open = self.open.load(Ordering::Relaxed);
        let waiting = self.waiting.load(Ordering::Relaxed);
        Load {
            in_flight: open.saturating_sub(waiting) + self.expected(),
            taken: self.received.load(Ordering::Relaxed),
        }
    }

    /// How many requests are probably on their way. A client that connected just before the listener was closed
    /// cannot know that, and without a response it could not know whether its request was executed.
    fn expected(&self) -> u64 {
        match *self.closed_at.lock() {
            Some(at) if at.elapsed() < FIRST_REQUEST_WAIT => {
                self.new_connections.load(Ordering::Relaxed)
            }
            _ => 0,
        }
    }

    /// Sets whether each response closes its connection.
    pub fn set_draining(&self, draining: bool) {
        self.draining.store(draining, Ordering::Relaxed);
    }
}

// === impl Exchanges ===

impl Exchanges {
    /// Whether the listener of this connection is paused.
    pub(crate) fn is_paused(&self) -> bool {
        self.listener.paused.load(Ordering::Relaxed)
    }

    pub(crate) fn new(listener: Arc<Requests>) -> Arc<Self> {
        listener.new_connections.fetch_add(1, Ordering::Relaxed);
        Arc::new(Self {
            listener,
            is_new: AtomicBool::new(true),
            open: AtomicU64::new(0),
            unflushed: AtomicU64::new(0),
            waiting: AtomicU64::new(0),
            blocked_since: Mutex::new(None),
        })
    }

    /// Whether a response is in flight to a client that reads it. Long polls and event streams do not count.
    pub(crate) fn is_responding(&self) -> bool {
        if self.open.load(Ordering::Relaxed) <= self.waiting.load(Ordering::Relaxed) {
            return false;
        }
        self.stalled_for() < STALL_TIME
    }

    /// How long the socket has taken no bytes of a response.
    pub(crate) fn stalled_for(&self) -> Duration {
        self.blocked_since
            .lock()
            .map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// Counts a request whose head has been read.
    pub(crate) fn begin(self: &Arc<Self>) -> Exchange {
        self.open.fetch_add(1, Ordering::Relaxed);
        self.listener.open.fetch_add(1, Ordering::Relaxed);
        self.listener.received.fetch_add(1, Ordering::Relaxed);
        self.stop_expecting_request();
        Exchange(Arc::clone(self))
    }

    /// Records that the connection has ended. Responses that were not sent by now are cut off.
    pub(crate) fn closed(&self) {
        self.stop_expecting_request();
        self.flushed();
    }

    fn stop_expecting_request(&self) {
        if self.is_new.swap(false, Ordering::Relaxed) {
            self.listener
                .new_connections
                .fetch_sub(1, Ordering::Relaxed);
        }
    }

    pub(crate) fn mark_long_poll(self: &Arc<Self>) -> LongPollGuard {
        if self.waiting.fetch_add(1, Ordering::Relaxed) == 0 {
            self.listener.waiting.fetch_add(1, Ordering::Relaxed);
        }
        LongPollGuard(Arc::clone(self))
    }

    /// Records that all responses so far have been written to the socket, or never will be.
    fn flushed(&self) {
        if self.unflushed.load(Ordering::Relaxed) > 0 {
            let finished = self.unflushed.swap(0, Ordering::Relaxed);
            self.open.fetch_sub(finished, Ordering::Relaxed);
            self.listener.open.fetch_sub(finished, Ordering::Relaxed);
        }
    }
}

// === impl Exchange ===

impl Exchange {
    /// Wraps the response, so that the request counts as in flight until the response is written. During a drain, also
    /// adds `Connection: close`.
    pub(crate) fn track<B>(self, mut response: Response<B>) -> Response<ResponseBody<B>> {
        if self.0.listener.draining.load(Ordering::Relaxed) {
            let close = HeaderValue::from_static("close");
            response.headers_mut().insert(CONNECTION, close);
        }
        let waiting = is_event_stream(response.headers()).then(|| self.0.mark_long_poll());

        response.map(|body| ResponseBody {
            body,
            _waiting: waiting,
            _exchange: self,
        })
    }
}

impl Drop for Exchange {
    fn drop(&mut self) {
        self.0.unflushed.fetch_add(1, Ordering::Relaxed);
    }
}

impl Drop for LongPollGuard {
    fn drop(&mut self) {
        if self.0.waiting.fetch_sub(1, Ordering::Relaxed) == 1 {
            self.0.listener.waiting.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

/// Whether a response is a stream of server-sent events, which has no end.
fn is_event_stream(headers: &HeaderMap) -> bool {
    headers
        .get(CONTENT_TYPE)
        .is_some_and(|kind| kind.as_bytes().starts_with(b"text/event-stream"))
}

// === impl ResponseBody ===

impl<B: Body + Unpin> Body for ResponseBody<B> {
    type Data = B::Data;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<B::Data>, B::Error>>> {
        Pin::new(&mut self.body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

// === impl FlushedIo ===

impl<I> FlushedIo<I> {
    pub(crate) fn new(io: I, exchanges: Arc<Exchanges>) -> Self {
        Self {
            io,
            exchanges,
            is_blocked: false,
        }
    }

    /// Records whether a write has to wait for the client, and returns the result of that write.
    fn note_write<T>(&mut self, result: Poll<T>) -> Poll<T> {
        if self.is_blocked != result.is_pending() {
            self.is_blocked = result.is_pending();
            *self.exchanges.blocked_since.lock() = self.is_blocked.then(Instant::now);
        }
        result
    }
}

impl<I: AsyncRead + Unpin> AsyncRead for FlushedIo<I> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_read(context, buffer)
    }
}

impl<I: AsyncWrite + Unpin> AsyncWrite for FlushedIo<I> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let result = Pin::new(&mut self.io).poll_write(context, bytes);
        self.note_write(result)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let result = Pin::new(&mut self.io).poll_write_vectored(context, slices);
        self.note_write(result)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        // With TLS, the end of a response waits in a further buffer.
        let result = Pin::new(&mut self.io).poll_flush(context);
        ready!(self.note_write(result))?;
        self.exchanges.flushed();
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(context)
    }
}
