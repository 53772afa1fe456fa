//! The HTTP server of the probe and admin listeners, with its limits. Images use it for their own ports too.
//!
//! The server uses hyper directly, because `axum::serve` sets no timer and so cannot limit the time that a client takes
//! to send its header.

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use axum::Router;
use axum::response::IntoResponse;
use hyper::body::{Body, Incoming};
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper::{Request, Response};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;

use crate::exchange::FlushedIo;
use crate::listener::{Listener, Slot};
use crate::request_line::LenientIo;
use crate::{Problem, socket_owner};

/// How long the server waits for a complete request header. This timeout also closes idle connections.
const HEADER_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a TLS handshake may take.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
const HEADER_BYTES_MAX: usize = 16 * 1024;
/// Limit for the unsent bytes in a socket. With the kernel's megabytes, a write would wait for so long that a client
/// that reads slowly would look stalled.
const UNSENT_BYTES_MAX: u32 = 256 * 1024;
/// Extra time to finish the current response when a connection has reached its maximum age.
const LAST_RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// The client of a connection. Every request to the admin interface, or through [`Listener::serve_http`], carries
/// it as an extension.
#[derive(Clone, Copy, Debug)]
pub enum Peer {
    /// A client of a TCP port.
    Tcp {
        /// The address of the client.
        address: SocketAddr,
        /// See [`Peer::is_own_user`].
        is_own_user: bool,
    },
    /// A client of the admin socket. The socket's file mode controls access, so this client needs no token.
    Unix,
}

impl Peer {
    /// Identifies the client of a connection that was just accepted. `None` if the connection is gone.
    #[must_use]
    pub fn of(stream: &TcpStream) -> Option<Self> {
        // A listener on both families sees an IPv4 address as `::ffff:A.B.C.D`.
        let canonical = |it: SocketAddr| SocketAddr::new(it.ip().to_canonical(), it.port());
        let address = canonical(stream.peer_addr().ok()?);
        let server = canonical(stream.local_addr().ok()?);
        let is_own_user =
            address.ip().is_loopback() && socket_owner::is_own_user_or_root(address, server);
        Some(Self::Tcp {
            address,
            is_own_user,
        })
    }

    /// Whether the client is known to run on this machine, as root or as the user of this process. Without tokens, only
    /// such a client may change the process or read its data.
    #[must_use]
    pub fn is_own_user(self) -> bool {
        match self {
            Self::Tcp { is_own_user, .. } => is_own_user,
            Self::Unix => true,
        }
    }
}

impl Listener {
    /// Accepts connections forever and serves each one with [`serve_peer`]. `tls` is called for each connection,
    /// which uses TLS if the call returns a configuration.
    pub async fn serve_http(
        &self,
        router: Router,
        life_max: Duration,
        tls: impl Fn() -> Option<Arc<ServerConfig>>,
    ) {
        self.serve(|stream, slot| {
            let router = router.clone();
            let tls = tls();
            let failed_handshakes = Arc::clone(&self.tls_failed);
            async move {
                // `TCP_NODELAY` sends the last, short packet of a response at once. The connection also works without
                // it.
                let _ = stream.set_nodelay(true);
                let _ = socket2::SockRef::from(&stream).set_tcp_notsent_lowat(UNSENT_BYTES_MAX);
                let peer = stream.peer_addr().ok().map(|address| Peer::Tcp {
                    address,
                    is_own_user: false,
                });
                let Some(tls) = tls else {
                    return serve_peer(stream, slot, peer, router, Some(life_max)).await;
                };
                let handshake = TlsAcceptor::from(tls).accept(stream);
                let error = match tokio::time::timeout(HANDSHAKE_TIMEOUT, handshake).await {
                    Ok(Ok(stream)) => {
                        return serve_peer(stream, slot, peer, router, Some(life_max)).await;
                    }
                    Ok(Err(error)) => tls::describe_error(error.to_string()),
                    Err(_) => "the client did not finish it in time".to_owned(),
                };
                failed_handshakes.fetch_add(1, Ordering::Relaxed);
                tracing::debug!(target: "management", error, "TLS handshake failed");
            }
        })
        .await;
    }
}

/// Serves one connection with the limits of the probe listener. An image may pass a connection that it accepted itself.
/// The connection is closed after `life_max`, so that a client that does not read cannot keep its slot.
pub async fn serve_connection<I>(io: I, slot: Slot, router: Router, life_max: Duration)
where
    I: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    serve_peer(io, slot, None, router, Some(life_max)).await;
}

/// Serves one connection like [`serve_connection`], and adds `peer` to each request as an extension.
pub async fn serve_peer<I>(
    io: I,
    slot: Slot,
    peer: Option<Peer>,
    router: Router,
    life_max: Option<Duration>,
) where
    I: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let inner = TowerToHyperService::new(router);
    let connection_slot = slot.clone();
    let service = service_fn(move |mut request: Request<Incoming>| {
        let busy = slot.busy();
        request.extensions_mut().insert(slot.clone());
        if let Some(peer) = peer {
            request.extensions_mut().insert(peer);
        }
        let response = (!slot.exchanges().is_paused()).then(|| inner.call(request));
        async move {
            let response = match response {
                Some(response) => response.await,
                None => Ok(Problem::paused().into_response()),
            };
            drop(busy);
            response
        }
    });
    let header_timeout = settings::for_tests::fixed_time("HEADER_TIMEOUT", HEADER_TIMEOUT);
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new())
        .header_read_timeout(header_timeout)
        .max_buf_size(HEADER_BYTES_MAX);
    let io = LenientIo::new(io);
    serve_requests(&http, io, &connection_slot, service, life_max).await;
}

/// Serves one connection with the image's own service and limits. A request counts as in flight until the last byte of
/// its response is written to the client's socket. A shutdown waits for such requests if the image has registered the
/// listener with `management::Handle::add_listener`.
///
/// After `life_max` the connection is closed, with ten more seconds for a response that is being sent.
pub async fn serve_requests<I, S, B>(
    http: &http1::Builder,
    io: I,
    slot: &Slot,
    service: S,
    life_max: Option<Duration>,
) where
    I: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    S: Service<Request<Incoming>, Response = Response<B>>,
    S::Error: std::error::Error + Send + Sync + 'static,
    B: Body + Unpin + 'static,
    B::Error: std::error::Error + Send + Sync + 'static,
{
    let exchanges = slot.exchanges();
    let io = FlushedIo::new(io, Arc::clone(exchanges));
    let service = service_fn(|request| {
        let exchange = exchanges.begin();
        let response = service.call(request);
        async move { Ok::<_, S::Error>(exchange.track(response.await?)) }
    });
    let mut serving = pin!(http.serve_connection(TokioIo::new(io), service));

    // Connection errors are ignored, because it is normal for clients to disconnect at any point.
    let Some(life) = life_max else {
        let _ = serving.await;
        return;
    };
    if tokio::time::timeout(life, serving.as_mut()).await.is_err() {
        serving.as_mut().graceful_shutdown();
        let _ = tokio::time::timeout(LAST_RESPONSE_TIMEOUT, serving).await;
    }
}
