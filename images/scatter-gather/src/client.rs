//! Connections to one address: reused while possible, and closed when the response is not needed.
//!
//! This is not a general HTTP client: the caller chooses the address, and an error shows whether a request was sent at
//! all.

mod exhaustion;
mod session;

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::{anyhow, bail};
use axum::body::Body;
use axum::http::{HeaderName, HeaderValue, Request, Response, StatusCode, Uri, Version, header};
use gathering::gather::{Outcome, Repetition};
use hyper::body::{Body as _, Incoming};
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use management::NamedMutex;
use resolver::Name;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::ClientConfig;

use crate::config::{Protocol, Target};
use crate::connection::Connection;
use crate::srv;
use session::Session;

/// Maximum number of idle connections to one address.
const IDLE_MAX: usize = 1024;
/// An idle connection is used again only within this time. Some firewalls and load balancers drop older connections
/// without a message to either side.
const IDLE_TIMEOUT: Duration = Duration::from_secs(45);
/// A request that must not be sent twice gets only a connection that was used within this time. A leaf may close an
/// older connection just when the request arrives. It is then unknown whether the leaf has read the request.
const FRESH_FOR: Duration = Duration::from_secs(1);
/// Interval between keepalive pings on an idle HTTP/2 connection.
const PING_INTERVAL: Duration = Duration::from_secs(20);
/// If a connection takes longer, another replica is called. The system reports only after minutes that an address does
/// not respond.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Bytes that a leaf may send over HTTP/2 for one response before they are read.
const STREAM_WINDOW_BYTES: u32 = 256 * 1024;
/// The HTTP/2 flow control window for all responses on a connection. It is large, so that responses that wait for
/// memory do not stop the others.
const CONNECTION_WINDOW_BYTES: u32 = 1 << 30;

static KEEP_ALIVE: HeaderName = HeaderName::from_static("keep-alive");

/// An address, and the connections to it.
pub(crate) struct Peer {
    pub(crate) target: Target,
    /// Value of the `Host` header.
    pub(crate) host: HeaderValue,
    pub(crate) address: SocketAddr,
    name: Arc<Name>,
    protocol: Protocol,
    tls: Option<Tls>,
    idle: NamedMutex<VecDeque<IdleConnection>>,
    /// One connection serves all requests.
    shared: tokio::sync::Mutex<Option<http2::SendRequest<Body>>>,
    pub(crate) counters: Counters,
}

/// A connection in the pool that is waiting for its next request.
struct IdleConnection {
    session: Session,
    since: Instant,
    /// The leaf may close the connection after this time.
    until: Instant,
}

/// Settings for connections over TLS, or the reason why this system cannot have any.
pub(crate) type Tls = Result<Arc<ClientConfig>, http_client::Error>;

/// Traffic counters of one address.
#[derive(Debug, Default)]
pub(crate) struct Counters {
    pub(crate) connections: AtomicU64,
    pub(crate) sent: AtomicU64,
    pub(crate) responses: AtomicU64,
    pub(crate) bytes_in: AtomicU64,
    pub(crate) bytes_out: AtomicU64,
    pub(crate) errors: AtomicU64,
}

/// Why a call has no response that can be used: its outcome, and a message for the client.
pub(crate) type Error = (Outcome, String);

/// The connection of a response whose body is not read yet.
pub(crate) struct Lease(Option<Leased>);

struct Leased {
    session: Session,
    /// For how long the leaf keeps the connection after this response.
    idle_for: Duration,
}

/// Timeouts for the steps of a new connection.
#[derive(Clone, Copy)]
pub(crate) struct ConnectLimits {
    connect: Duration,
    lookup: Duration,
}

impl ConnectLimits {
    /// If DNS is down, a connection waits for up to three lookups. Together they get half of `time_left`.
    pub(crate) fn new(connect: Duration, time_left: Duration) -> Self {
        let lookup = CONNECT_TIMEOUT.min(time_left / 6);
        Self { connect, lookup }
    }
}

// === impl Peer ===

impl Peer {
    pub(crate) fn new(
        target: Target,
        address: SocketAddr,
        protocol: Protocol,
        tls: Option<Tls>,
    ) -> Self {
        // The URL was validated, so its host is a valid header value.
        let host = HeaderValue::try_from(target.host());
        Self {
            host: host.unwrap_or_else(|_| HeaderValue::from_static("")),
            name: srv::name(&target.authority),
            target,
            address,
            protocol,
            tls,
            idle: NamedMutex::new("idle connections", VecDeque::new()),
            shared: tokio::sync::Mutex::default(),
            counters: Counters::default(),
        }
    }

    /// The URI of a request to this server, for [`Peer::set_destination`].
    ///
    /// # Errors
    /// Path and query are too long together.
    pub(crate) fn uri(&self, path: &str, query: &str) -> anyhow::Result<Uri> {
        self.target.uri(self.protocol, path, query).map_err(|error| {
            let host = &self.target.authority;
            anyhow!(
                "the URL for {host} is not valid with the path and query of the request: {error}"
            )
        })
    }

    /// Addresses a request. HTTP/2 has the host in the URI, HTTP/1.1 in a header.
    pub(crate) fn set_destination(&self, request: &mut Request<Body>, uri: &Uri) {
        request.uri_mut().clone_from(uri);
        if self.protocol == Protocol::Http1 {
            request
                .headers_mut()
                .insert(header::HOST, self.host.clone());
        }
    }

    /// Sends the request that `make` builds, and waits for the head of the response. If a pooled connection turns out
    /// to be closed, the request is retried, provided that it was not sent or is idempotent. `connect_within` returns
    /// the timeouts for a new connection.
    pub(crate) async fn send(
        &self,
        make: impl Fn() -> Request<Body>,
        repetition: Repetition,
        connect_within: impl FnOnce() -> ConnectLimits,
    ) -> Result<(Response<Incoming>, Lease), Error> {
        self.counters.sent.fetch_add(1, Relaxed);
        let make = move || {
            let request = make();
            let body_bytes = request.body().size_hint().lower();
            self.counters.bytes_out.fetch_add(body_bytes, Relaxed);
            request
        };
        let sent = match self.protocol {
            Protocol::H2c => {
                let response = Box::pin(self.send_http2(make, connect_within())).await;
                response.map(|response| (response, Lease(None)))
            }
            Protocol::Http1 => self.send_http1(make, repetition, connect_within).await,
        };
        let count = if sent.is_ok() {
            &self.counters.responses
        } else {
            &self.counters.errors
        };
        count.fetch_add(1, Relaxed);
        sent
    }

    /// The number of idle connections in the pool.
    pub(crate) fn open(&self) -> u64 {
        self.idle.lock().len() as u64
    }

    async fn send_http1(
        &self,
        make: impl Fn() -> Request<Body>,
        repetition: Repetition,
        connect_within: impl FnOnce() -> ConnectLimits,
    ) -> Result<(Response<Incoming>, Lease), Error> {
        // The request is made as late as possible, because its body may be a stream that another leaf must get.
        // An unsent one is boxed, because it is large and seldom needed.
        let mut unsent: Option<Box<Request<Body>>> = None;
        let idle_for = match repetition {
            Repetition::Safe => IDLE_TIMEOUT,
            Repetition::Unsafe => FRESH_FOR,
        };
        while let Some(mut session) = self.idle(idle_for) {
            if session.needs_renewal() {
                // Boxed, because it is large and most calls do not need it.
                let Some(renewed) = Box::pin(session.renew()).await else {
                    continue;
                };
                session = renewed;
            }
            let request = unsent.take().map_or_else(&make, |request| *request);
            match session.send(request).await {
                Ok(response) => return Ok(leased(response, session)),
                Err(mut error) => match error.take_message() {
                    Some(request) => unsent = Some(Box::new(request)),
                    None if repetition == Repetition::Safe => {
                        self.name.lose(self.address);
                        break;
                    }
                    None => return Err(self.lost(&error.into_error())),
                },
            }
        }
        // Boxed, because it is large and seldom needed.
        let mut session = Box::pin(self.connect(connect_within())).await?;
        let request = unsent.map_or_else(make, |request| *request);
        match session.send(request).await {
            Ok(response) => Ok(leased(response, session)),
            Err(error) => Err(self.lost(error.error())),
        }
    }

    /// Takes an idle connection that was used within `idle_for`. The one that was used last comes first.
    fn idle(&self, idle_for: Duration) -> Option<Session> {
        let mut idle = self.idle.lock();
        // The connections at the front have been idle the longest.
        let now = Instant::now();
        let is_over = |idle: &IdleConnection| idle.session.is_closed() || idle.until <= now;
        while idle.front().is_some_and(is_over) {
            if idle.pop_front().is_some_and(|closed| now < closed.until) {
                self.name.lose(self.address);
            }
        }
        // A connection that is still finishing its last response is skipped.
        let is_ready = |idle: &IdleConnection| {
            let is_fresh = now < idle.until && now.duration_since(idle.since) < idle_for;
            is_fresh && idle.session.is_ready()
        };
        let index = idle.iter().rposition(is_ready)?;
        idle.remove(index).map(|idle| idle.session)
    }

    /// Returns a connection to the pool, after the body of its response was read completely.
    pub(crate) fn keep(&self, Lease(leased): Lease) {
        let mut idle = self.idle.lock();
        if let Some(leased) = leased.filter(|_| idle.len() < IDLE_MAX) {
            let now = Instant::now();
            idle.push_back(IdleConnection {
                session: leased.session,
                since: now,
                until: now + leased.idle_for,
            });
        }
    }

    async fn send_http2(
        &self,
        make: impl Fn() -> Request<Body>,
        connect_within: ConnectLimits,
    ) -> Result<Response<Incoming>, Error> {
        let mut shared = self.shared.lock().await;
        let mut sender = match shared.as_ref().filter(|sender| !sender.is_closed()) {
            Some(sender) => sender.clone(),
            None => {
                self.name.lose(self.address);
                let stream = self.stream(connect_within).await?;
                let handshake = http2::Builder::new(TokioExecutor::new())
                    .timer(TokioTimer::new())
                    .initial_stream_window_size(STREAM_WINDOW_BYTES)
                    .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
                    .keep_alive_interval(PING_INTERVAL)
                    .keep_alive_while_idle(true)
                    .handshake(TokioIo::new(stream));
                let (sender, connection) = handshake
                    .await
                    .map_err(|error| self.handshake_failed(&error))?;
                drive(connection);
                shared.insert(sender).clone()
            }
        };
        drop(shared);
        sender
            .send_request(make())
            .await
            .map_err(|error| self.lost(&error))
    }

    async fn connect(&self, within: ConnectLimits) -> Result<Session, Error> {
        let stream = self.stream(within).await?;
        Session::start(stream)
            .await
            .map_err(|error| self.handshake_failed(&error))
    }

    /// The error that a request was sent, and no response came back.
    fn lost(&self, error: &hyper::Error) -> Error {
        let address = self.address;
        self.name.lose(address);
        let message = format!("no response from {address}: {}", describe(error));
        (Outcome::Failed, message)
    }

    fn handshake_failed(&self, error: &hyper::Error) -> Error {
        let cause = describe(error);
        let message = format!("starting HTTP with {} failed: {cause}", self.address);
        (Outcome::NotSent, message)
    }

    /// Opens a TCP connection, if the address still belongs to the leaf's name.
    pub(crate) async fn open_connection(&self, within: ConnectLimits) -> io::Result<Connection> {
        if !self.name.is_trusted(self.address) {
            self.name.resolve(within.lookup).await?;
        }
        let connecting = async {
            tokio::time::timeout(within.connect, Connection::open(self.address))
                .await
                .map_err(|_| io::ErrorKind::TimedOut)?
        };
        self.name
            .connect(self.address, within.lookup, connecting)
            .await
    }

    async fn stream(&self, within: ConnectLimits) -> Result<Box<dyn Stream>, Error> {
        let address = self.address;
        let connection = self.open_connection(within).await.map_err(|error| {
            if error.kind() == io::ErrorKind::TimedOut {
                let millis = within.connect.as_millis();
                let message = format!("connecting to {address} took longer than {millis} ms");
                return (Outcome::NotSent, message);
            }
            if exhaustion::is_cause_of(&error, address) {
                let message = format!(
                    "scatter-gather cannot open more connections ({error}); raise its limit with \
                     `ulimit -n`, or `--ulimit nofile=65536` with docker run"
                );
                return (Outcome::Overloaded, message);
            }
            let message = format!("connecting to {address} failed: {error}");
            (Outcome::NotSent, message)
        })?;
        self.counters.connections.fetch_add(1, Relaxed);
        if !self.target.tls {
            return Ok(Box::new(connection));
        }
        self.encrypt(connection)
            .await
            .map_err(|error| (Outcome::NotSent, error.to_string()))
    }

    async fn encrypt(&self, stream: Connection) -> anyhow::Result<Box<dyn Stream>> {
        // Requests carry the client's credentials: a request for an `https:` URL must never be sent without TLS.
        let tls = match &self.tls {
            Some(Ok(tls)) => tls,
            Some(Err(error)) => bail!("{error}"),
            None => bail!(
                "this connection to an https:// URL has no TLS client; this is a bug in scatter-gather"
            ),
        };
        let name = self.target.server_name()?;
        let host = &self.target.authority;
        let connected = TlsConnector::from(Arc::clone(tls)).connect(name, stream);
        let stream = connected.await.map_err(|error| {
            if tls::speaks_no_tls(&error) {
                anyhow!("{host} does not appear to use TLS; use http:// instead of https://")
            } else {
                anyhow!(tls::describe_error(format!(
                    "the TLS handshake with {host} failed: {error}"
                )))
            }
        })?;
        let (_, session) = stream.get_ref();
        if self.protocol == Protocol::H2c && session.alpn_protocol() != Some(b"h2") {
            bail!("{host} does not offer HTTP/2 over TLS; remove `protocol: h2c` to use HTTP/1.1");
        }
        Ok(Box::new(stream))
    }
}

/// A response with its connection. Some leaves announce how long they keep the connection, as in
/// `Keep-Alive: timeout=5`. The connection is then used for one second less, because the next request needs time to
/// reach the leaf.
fn leased(response: Response<Incoming>, session: Session) -> (Response<Incoming>, Lease) {
    if !is_kept_alive(&response) {
        return (response, Lease(None));
    }
    let seconds = response
        .headers()
        .get(&KEEP_ALIVE)
        .and_then(|value| value.to_str().ok())
        .and_then(|text| {
            let timeout = text
                .split(',')
                .map(str::trim)
                .find_map(|it| it.strip_prefix("timeout="))?;
            timeout.parse::<u64>().ok()
        });
    let idle_for = seconds
        .map(|seconds| Duration::from_secs(seconds.saturating_sub(1)))
        .unwrap_or(IDLE_TIMEOUT)
        .min(IDLE_TIMEOUT);
    (response, Lease(Some(Leased { session, idle_for })))
}

/// Whether the leaf intends to keep the connection open after this response.
fn is_kept_alive(response: &Response<Incoming>) -> bool {
    match response.headers().get(header::CONNECTION) {
        Some(value) => !value.as_bytes().eq_ignore_ascii_case(b"close"),
        None => response.version() > Version::HTTP_10,
    }
}

/// Runs the I/O of a connection in the background until its sender is dropped. If the connection fails, the request
/// that waits for a response gets the error.
#[expect(
    clippy::disallowed_methods,
    reason = "the request that uses the connection notices its end"
)]
fn drive(connection: impl Future<Output: Send> + Send + 'static) {
    tokio::spawn(connection);
}

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// Whether the body is delimited only by the closing of the connection, so that truncation cannot be detected.
pub(crate) fn may_be_truncated(response: &Response<Incoming>) -> bool {
    let headers = response.headers();
    response.version() < Version::HTTP_2
        && response.status() != StatusCode::NO_CONTENT
        && !headers.contains_key(header::CONTENT_LENGTH)
        && !headers.contains_key(header::TRANSFER_ENCODING)
}

/// An error with its causes.
pub(crate) fn describe(error: &hyper::Error) -> String {
    let causes: Vec<String> = anyhow::Chain::new(error).map(ToString::to_string).collect();
    tls::describe_error(causes.join(": "))
}
