//! Accepts connections up to a limit, in a way that idle clients cannot lock other clients out.
//!
//! At its limit, a listener closes the oldest idle connection to make room for a new one. It refuses the new
//! connection only if all others are busy. So clients that connect and send nothing may cause other idle connections
//! to be closed, but never interrupt a request, or a response that its client reads.
//!
//! A listener can be closed during a drain, so that new clients are refused at once and try another server.

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::os::fd::{AsFd, AsRawFd, RawFd};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use parking_lot::Mutex;
use retry_policy::RetryPolicy;
use rustix::process::{Resource, getrlimit, setrlimit};
use tokio::net::TcpStream;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use tokio_util::task::TaskTracker;

use crate::exchange::{Exchanges, Requests};
use crate::{Load, LongPollGuard};
pub use bind::{address as bind_address, ensure_path_is_free};

mod bind;
#[cfg(test)]
mod tests;

/// Pauses after `accept` has failed.
const ACCEPT_RETRY: RetryPolicy = RetryPolicy {
    first_pause: Duration::from_millis(10),
    pause_max: Duration::from_secs(1),
};
/// Shortest time between two log lines about refused connections.
const WARNING_INTERVAL: Duration = Duration::from_mins(1);
/// Number of file descriptors that the ports of an image leave free for the management interface, but at most a
/// quarter of the limit. The admin port leaves half of them free for the probe port.
const DESCRIPTORS_RESERVED: u64 = 32;

/// A TCP port of an image. Any thread may close and reopen it while one task serves it.
#[derive(Debug)]
pub struct Listener {
    addr: SocketAddr,
    /// The listening socket, or `None` while the listener is closed.
    socket: watch::Sender<Option<Arc<TcpListener>>>,
    slots: Arc<Slots>,
    /// Reply to clients that are refused because too many are connected. Empty for no reply.
    refusal: Box<[u8]>,
    pub(crate) tls_failed: Arc<AtomicU64>,
}

/// The open connections of one listener, and their limit.
#[derive(Debug, Default)]
pub(crate) struct Slots {
    /// The name of the listener, for the log.
    name: &'static str,
    max: usize,
    /// Which part of [`DESCRIPTORS_RESERVED`] this listener leaves free: all with `Some(1)`, half with `Some(2)`, and
    /// none with `None`.
    leaves: Option<u64>,
    /// The open connections by their ids, so the oldest comes first.
    open: Mutex<BTreeMap<u64, Slot>>,
    accepted: AtomicU64,
    refused: AtomicU64,
    requests: Arc<Requests>,
}

/// The place of one connection in its listener. [`crate::serve_connection`] adds it to the extensions of each
/// request.
#[derive(Clone, Debug)]
pub struct Slot(Arc<Connection>);

#[derive(Debug)]
struct Connection {
    id: u64,
    busy: AtomicUsize,
    evicted: Notify,
    exchanges: Arc<Exchanges>,
}

/// Marks a connection as busy until it is dropped. A busy connection is not closed to make room for a new one.
#[derive(Debug)]
pub struct Busy(Arc<Connection>);

/// The numbers of connections of a listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Connections {
    /// Connections that are open now.
    pub open: u64,
    /// Connections that were accepted since the start.
    pub accepted: u64,
    /// Connections that were closed at once, because a limit was reached and all other connections were busy.
    pub refused: u64,
}

// === impl Listener ===

impl Listener {
    /// Listens at `[HOST]:PORT`. Without a host, listens at all IPv4 and IPv6 addresses. See [`Listener::new`] for
    /// the other arguments.
    ///
    /// # Errors
    /// The address cannot be resolved or bound. The message names the listener and the address.
    pub fn bind(name: &'static str, listen: &str, connections_max: usize) -> io::Result<Self> {
        bind::name(listen)
            .and_then(|socket| Self::new(name, socket, connections_max))
            .map_err(|error| {
                let message = format!("{name}: cannot listen on {listen}: {error}");
                io::Error::new(error.kind(), message)
            })
    }

    /// Listens on a bound socket, for at most `connections_max` clients at a time. `name` identifies the listener in
    /// the log.
    ///
    /// # Errors
    /// The system refuses to listen on the socket.
    pub fn new(
        name: &'static str,
        socket: TcpListener,
        connections_max: usize,
    ) -> io::Result<Self> {
        let socket = bind::prepared(socket)?;
        Ok(Self {
            addr: socket.local_addr()?,
            socket: watch::Sender::new(Some(Arc::new(socket))),
            slots: Arc::new(Slots::new(name, connections_max, Some(1))),
            refusal: Box::default(),
            tls_failed: Arc::default(),
        })
    }

    /// Sends this reply to clients that are refused because too many are connected.
    #[must_use]
    pub fn with_refusal(mut self, reply: String) -> Self {
        self.refusal = reply.into_bytes().into();
        self
    }

    /// The address of the listener. It stays the same while the listener is closed.
    #[must_use]
    pub fn addr(&self) -> SocketAddr {
        self.addr
    }

    /// The numbers of open, accepted and refused connections.
    #[must_use]
    pub fn connections(&self) -> Connections {
        self.slots.count()
    }

    /// The numbers of requests in progress and of all requests so far. A request is in progress until the last byte
    /// of its response was written to the client's socket.
    #[must_use]
    pub fn load(&self) -> Load {
        self.slots.requests.load()
    }

    /// The name of a listener, and its requests in progress.
    pub fn requests(&self) -> (&'static str, Arc<Requests>) {
        self.slots.requests()
    }

    /// Number of connections of [`Listener::serve_http`] whose TLS handshake failed or timed out.
    #[must_use]
    pub fn tls_failed(&self) -> u64 {
        self.tls_failed.load(Ordering::Relaxed)
    }

    /// Makes [`Listener::serve_http`] and [`crate::serve_connection`] respond to new requests with status 503, or serve
    /// them again.
    pub fn set_paused(&self, paused: bool) {
        self.slots.requests.set_paused(paused);
    }

    /// Closes the socket: new clients are refused. Open connections stay open, also those that the system
    /// had established but [`Listener::serve`] had not accepted yet. For a second, each connection that has not sent
    /// its first request counts as a request in progress, so that a shutdown waits for it.
    pub fn close(&self) {
        if self.socket.send_replace(None).is_some() {
            self.slots.requests.set_closed(true);
        }
    }

    /// Listens again, at the same address.
    ///
    /// # Errors
    /// Another process has taken the address, or the closed socket has not been released yet. A retry may succeed.
    pub fn reopen(&self) -> io::Result<()> {
        if self.socket.borrow().is_some() {
            return Ok(());
        }
        let socket = bind::address(self.addr)?;
        self.socket.send_replace(Some(Arc::new(socket)));
        self.slots.requests.set_closed(false);
        Ok(())
    }

    /// Accepts connections forever, and runs `connection` for each in a task of its own. Dropping the returned
    /// future ends all these connections.
    pub async fn serve<F>(&self, connection: impl Fn(TcpStream, Slot) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let tasks = TaskTracker::new();
        let _close_all_on_drop = CloseAllOnDrop(&self.slots);
        let mut sockets = self.socket.subscribe();
        loop {
            // This cannot fail, because `self` keeps the sender alive.
            let open = sockets.wait_for(Option::is_some).await;
            let Ok(Some(original)) = open.map(|it| it.clone()) else {
                return;
            };
            let socket = original
                .try_clone()
                .and_then(tokio::net::TcpListener::from_std);
            let Ok(socket) = socket else {
                // The process has no free file descriptor, so it tries again later.
                tokio::time::sleep(ACCEPT_RETRY.pause_max).await;
                continue;
            };
            let accept = |context: &mut Context<'_>| socket.poll_accept(context);
            let serve = |stream, _, slot| connection(stream, slot);
            tokio::select! {
                () = accept_all(accept, &self.slots, &tasks, &self.refusal, serve) => {}
                _ = sockets.changed() => {}
            }

            // Closing the socket would reset connections that wait to be accepted, with their requests.
            let accept_waiting = |_: &mut Context<'_>| accept_now(&original);
            let accepting = accept_all(accept_waiting, &self.slots, &tasks, &self.refusal, serve);
            let mut accepting = pin!(accepting);
            std::future::poll_fn(|context| {
                let _ = accepting.as_mut().poll(context);
                Poll::Ready(())
            })
            .await;
        }
    }
}

/// Accepts a waiting connection directly from the socket. The runtime may not have noticed the connection yet.
fn accept_now(socket: &TcpListener) -> Poll<io::Result<(TcpStream, SocketAddr)>> {
    match socket.accept() {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Poll::Pending,
        Err(error) => Poll::Ready(Err(error)),
        Ok((stream, peer)) => {
            let stream = stream
                .set_nonblocking(true)
                .and_then(|()| TcpStream::from_std(stream));
            Poll::Ready(stream.map(|stream| (stream, peer)))
        }
    }
}

/// Accepts connections forever, and runs `serve` for each in a task of its own. Clients for which there is no slot
/// get the reply `refusal`.
pub(crate) async fn accept_all<S, A, F>(
    accept: impl Fn(&mut Context<'_>) -> Poll<io::Result<(S, A)>>,
    slots: &Arc<Slots>,
    tasks: &TaskTracker,
    refusal: &[u8],
    serve: impl Fn(S, A, Slot) -> F,
) where
    S: AsFd,
    F: Future<Output = ()> + Send + 'static,
{
    let mut backoff = ACCEPT_RETRY.backoff();
    let mut last_warning: Option<Instant> = None;
    let mut warn_of_refusal = |error: &dyn std::fmt::Display| {
        // Under overload, a line for each refused connection would flood the log.
        if last_warning.is_none_or(|at| at.elapsed() > WARNING_INTERVAL) {
            last_warning = Some(Instant::now());
            tracing::warn!(
                target: "management",
                listener = slots.name,
                %error,
                "new connections are refused"
            );
        }
    };
    loop {
        match std::future::poll_fn(&accept).await {
            Ok((stream, peer)) => {
                backoff.reset();
                if slots.are_full() {
                    // A new connection counts as idle until its task has read the first request. Without this pause,
                    // it could be closed for the next connection, although its request has arrived.
                    tokio::task::yield_now().await;
                }
                let Some(slot) = slots.take(stream.as_fd().as_raw_fd()) else {
                    warn_of_refusal(
                        &"too many connections are busy, or too few file descriptors are left",
                    );
                    refuse(stream, refusal);
                    continue;
                };
                let serving = serve(stream, peer, slot.clone());
                let slots = Arc::clone(slots);
                tasks.spawn(async move {
                    tokio::select! {
                        () = serving => {}
                        () = slot.0.evicted.notified() => {}
                    }
                    slots.leave(&slot);
                });
            }
            Err(error) => {
                warn_of_refusal(&error);
                // The most likely cause is a lack of file descriptors, and closing a connection frees one. `accept`
                // reports that lack even if no client waits, so a single connection stays open: it may have been
                // accepted a moment ago.
                if slots.count().open > 1 {
                    slots.evict();
                }
                tokio::time::sleep(backoff.next_pause()).await;
            }
        }
    }
}

/// Sends a reply to a refused client without waiting. The caller closes the connection afterwards.
fn refuse(stream: impl AsFd, reply: &[u8]) {
    if reply.is_empty() {
        return;
    }
    // If a request is left unread, the system resets the connection, and the client may lose the reply.
    let mut request = [0; 4096];
    let _ = rustix::io::read(&stream, &mut request);
    let _ = rustix::io::write(&stream, reply);
}

// === impl Slots ===

impl Slots {
    pub(crate) fn new(name: &'static str, max: usize, leaves: Option<u64>) -> Self {
        Self {
            name,
            max,
            leaves,
            ..Self::default()
        }
    }

    /// The requests of all connections.
    pub(crate) fn requests(&self) -> (&'static str, Arc<Requests>) {
        (self.name, Arc::clone(&self.requests))
    }

    /// Whether the limit of connections is reached.
    fn are_full(&self) -> bool {
        self.open.lock().len() >= self.max
    }

    /// Returns a slot for a new connection. If slots or file descriptors have run out, closes an idle connection
    /// first, and returns `None` if all are busy.
    fn take(&self, descriptor: RawFd) -> Option<Slot> {
        let full = self.are_full();
        let lacks_descriptors = self.leaves.is_some_and(|part| !leaves(descriptor, part));
        if (full || lacks_descriptors) && !self.evict() {
            self.refused.fetch_add(1, Ordering::Relaxed);
            return None;
        }
        let id = self.accepted.fetch_add(1, Ordering::Relaxed);
        let connection = Connection {
            id,
            busy: AtomicUsize::new(0),
            evicted: Notify::new(),
            exchanges: Exchanges::new(Arc::clone(&self.requests)),
        };
        let slot = Slot(Arc::new(connection));
        self.open.lock().insert(id, slot.clone());
        Some(slot)
    }

    fn leave(&self, slot: &Slot) {
        self.open.lock().remove(&slot.0.id);
        slot.0.exchanges.closed();
    }

    /// Closes the oldest idle connection. Returns false if all connections are busy.
    fn evict(&self) -> bool {
        let mut open = self.open.lock();
        let Some(slot) = open.values().find(|slot| slot.is_idle()).cloned() else {
            return false;
        };
        open.remove(&slot.0.id);
        slot.evict();
        true
    }

    fn count(&self) -> Connections {
        Connections {
            open: self.open.lock().len() as u64,
            accepted: self.accepted.load(Ordering::Relaxed),
            refused: self.refused.load(Ordering::Relaxed),
        }
    }
}

/// Closes all connections of a listener when it is dropped.
struct CloseAllOnDrop<'a>(&'a Slots);

impl Drop for CloseAllOnDrop<'_> {
    fn drop(&mut self) {
        self.0.open.lock().values().for_each(Slot::evict);
    }
}

// === impl Slot ===

impl Slot {
    /// Marks the connection as busy until the returned guard is dropped, so that it is not closed to make room for a
    /// new one.
    #[must_use]
    pub fn busy(&self) -> Busy {
        self.0.busy.fetch_add(1, Ordering::Relaxed);
        Busy(Arc::clone(&self.0))
    }

    /// Marks the current request as one that may wait forever, such as a long poll or a followed log. While the
    /// returned guard exists, a shutdown does not wait for this request.
    #[must_use]
    pub fn mark_long_poll(&self) -> LongPollGuard {
        self.0.exchanges.mark_long_poll()
    }

    /// The requests of this connection.
    pub(crate) fn exchanges(&self) -> &Arc<Exchanges> {
        &self.0.exchanges
    }

    /// Whether the connection may be closed to make room for a new one.
    fn is_idle(&self) -> bool {
        self.0.busy.load(Ordering::Relaxed) == 0 && !self.0.exchanges.is_responding()
    }

    /// How long the client's socket has taken no bytes of a response. Zero if no write is waiting.
    #[must_use]
    pub fn stalled_for(&self) -> Duration {
        self.0.exchanges.stalled_for()
    }

    /// Ends the connection, even in the middle of a response.
    pub fn evict(&self) {
        self.0.evicted.notify_one();
    }
}

impl Drop for Busy {
    fn drop(&mut self) {
        self.0.busy.fetch_sub(1, Ordering::Relaxed);
    }
}

// === Descriptors ===

/// Whether a newly opened file descriptor can be kept without using those that are reserved for the management
/// interface.
///
/// The kernel always assigns the lowest free number. A high number therefore shows that nearly all descriptors are in
/// use, and open files need not be counted.
#[must_use]
pub fn is_spare(descriptor: impl AsRawFd) -> bool {
    leaves(descriptor.as_raw_fd(), 1)
}

/// Whether a descriptor is low enough to leave the reserved descriptors free, or half of them if `part` is 2.
fn leaves(descriptor: RawFd, part: u64) -> bool {
    let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    u64::try_from(descriptor).unwrap_or(0) < limit - DESCRIPTORS_RESERVED.min(limit / 4) / part
}

/// Raises the limit of open files to the hard limit, because each connection needs a file descriptor.
pub fn raise_descriptor_limit() {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    // If this fails, the process works with the lower limit.
    let _ = setrlimit(Resource::Nofile, limit);
}
