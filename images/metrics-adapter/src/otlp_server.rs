//! Serves the OTLP ports. Each one accepts gRPC, and HTTP with protobuf.
//!
//! `body` reads a request within the memory limit, and `reply` writes the result in the client's protocol.

mod body;
mod reply;

use std::io::{self, Cursor};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use hyper::body::Incoming;
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper::{Method, Request};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use management::{Handle, Listener, Slot, Traffic, TrafficKind, serve_requests};
use otlp::Report;
use parking_lot::Mutex;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tracing::{info, warn};

use crate::ingest::Ingest;
use body::BodyReader;
use reply::{Protocol, Refusal};

const HTTP_PATH: &str = "/v1/metrics";
const GRPC_PATH: &str = "/opentelemetry.proto.collector.metrics.v1.MetricsService/Export";
/// How the paths of traces and logs begin.
const OTHER_SIGNALS: [&str; 3] = ["/v1/traces", "/v1/logs", "/opentelemetry.proto.collector."];

/// Each process of an application keeps a connection. Beyond this number, new ones replace idle ones.
const CONNECTIONS_MAX: usize = 512;
const STREAMS_MAX: u32 = 16;
/// The memory for the input of an HTTP/1 connection that no request has taken yet.
const BUFFER_BYTES_MAX: usize = 64 << 10;
/// The same for a stream of HTTP/2. Each has its own, so that one that waits for memory blocks no other.
const WINDOW_BYTES: u32 = 32 << 10;
/// An idle connection is closed or tested after this time. It is far longer than usual export intervals.
const IDLE_TIME: Duration = Duration::from_mins(10);
const SWEEP_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(crate) struct OtlpServer {
    ports: Vec<Port>,
    ingest: Arc<Ingest>,
    bodies: BodyReader,
    refusals: Mutex<Refusals>,
}

#[derive(Debug)]
struct Port {
    listener: Listener,
    requests: AtomicU64,
    bytes: AtomicU64,
    errors: AtomicU64,
}

/// The requests of which nothing was counted.
#[derive(Clone, Debug, Default)]
pub(crate) struct Refusals {
    pub(crate) other_signals: u64,
    pub(crate) metrics: u64,
    /// Why metrics were refused last.
    pub(crate) last_error: String,
}

impl OtlpServer {
    pub(crate) fn bind(
        addresses: &[String],
        ingest: Arc<Ingest>,
        body_bytes_max: u64,
    ) -> io::Result<Self> {
        let mut ports = Vec::new();
        for address in addresses {
            ports.push(Port {
                listener: Listener::bind("otlp", address, CONNECTIONS_MAX)?,
                requests: AtomicU64::new(0),
                bytes: AtomicU64::new(0),
                errors: AtomicU64::new(0),
            });
        }
        Ok(Self {
            ports,
            ingest,
            bodies: BodyReader::new(body_bytes_max),
            refusals: Mutex::default(),
        })
    }

    /// Starts the tasks, which run until the process exits.
    pub(crate) fn start(self: &Arc<Self>, handle: &Handle) {
        for (index, port) in self.ports.iter().enumerate() {
            info!(otlp = %port.listener.addr(), "receiving OpenTelemetry metrics");
            let server = Arc::clone(self);
            handle.spawn("otlp", async move {
                let serve =
                    |stream, slot| Arc::clone(&server).serve_connection(index, stream, slot);
                server.ports[index].listener.serve(serve).await;
            });
        }
        let ingest = Arc::clone(&self.ingest);
        handle.spawn("otlp expiry", async move {
            loop {
                tokio::time::sleep(SWEEP_INTERVAL).await;
                ingest.sweep_senders().await;
            }
        });
    }

    pub(crate) fn refusals(&self) -> Refusals {
        self.refusals.lock().clone()
    }

    /// The counters of each port.
    pub(crate) fn traffic(&self) -> impl Iterator<Item = Traffic> {
        self.ports.iter().map(|port| {
            let connections = port.listener.connections();
            Traffic {
                kind: TrafficKind::Listener,
                name: "otlp".to_owned(),
                address: port.listener.addr().to_string(),
                open: connections.open,
                connections: connections.accepted,
                bytes_in: port.bytes.load(Relaxed),
                messages_in: port.requests.load(Relaxed),
                errors: port.errors.load(Relaxed) + connections.refused,
                ..Traffic::default()
            }
        })
    }

    async fn serve_connection(self: Arc<Self>, port: usize, mut stream: TcpStream, slot: Slot) {
        const HTTP_2_PREFACE: &[u8; 3] = b"PRI";
        const TLS_HANDSHAKE: u8 = 0x16;

        let Ok(peer) = stream.peer_addr().map(|it| it.ip().to_canonical()) else {
            return;
        };
        let _ = stream.set_nodelay(true);
        let mut first = [0; HTTP_2_PREFACE.len()];
        let Ok(Ok(_)) = tokio::time::timeout(IDLE_TIME, stream.read_exact(&mut first)).await else {
            return;
        };
        if first[0] == TLS_HANDSHAKE {
            return self.count_refusal(port, &Refusal::Tls);
        }
        let (reader, writer) = stream.into_split();
        let stream = tokio::io::join(Cursor::new(first).chain(reader), writer);

        let connection = slot.clone();
        let service = service_fn(move |request: Request<Incoming>| {
            let server = Arc::clone(&self);
            let busy = connection.busy();
            async move {
                let protocol = Protocol::of(request.headers());
                let result = server.receive(port, peer, protocol, request).await;
                if let Err(refusal) = &result {
                    server.count_refusal(port, refusal);
                }
                drop(busy);
                Ok::<_, !>(protocol.reply(result))
            }
        });

        if first == *HTTP_2_PREFACE {
            let mut http = http2::Builder::new(TokioExecutor::new());
            http.timer(TokioTimer::new())
                .keep_alive_interval(IDLE_TIME)
                .max_concurrent_streams(STREAMS_MAX)
                .initial_stream_window_size(WINDOW_BYTES)
                .initial_connection_window_size(STREAMS_MAX * WINDOW_BYTES);
            // Clients may disconnect at any point.
            let _ = http.serve_connection(TokioIo::new(stream), service).await;
        } else {
            let mut http = http1::Builder::new();
            http.timer(TokioTimer::new())
                .header_read_timeout(IDLE_TIME)
                .max_buf_size(BUFFER_BYTES_MAX);
            serve_requests(&http, stream, &slot, service, None).await;
        }
    }

    async fn receive(
        &self,
        port: usize,
        peer: IpAddr,
        protocol: Protocol,
        request: Request<Incoming>,
    ) -> Result<Report, Refusal> {
        let port = &self.ports[port];
        port.requests.fetch_add(1, Relaxed);
        let (head, mut incoming) = request.into_parts();
        let path = head.uri.path();

        let received = match protocol {
            Protocol::Grpc if path == GRPC_PATH => {
                self.bodies.read_grpc(&head.headers, &mut incoming).await
            }
            _ if OTHER_SIGNALS.iter().any(|it| path.starts_with(it)) && path != GRPC_PATH => {
                Err(Refusal::OtherSignal)
            }
            _ if path != HTTP_PATH => Err(Refusal::UnknownPath),
            _ if head.method != Method::POST => Err(Refusal::Method),
            Protocol::Protobuf => self.bodies.read_http(&head.headers, &mut incoming).await,
            Protocol::Grpc | Protocol::Other => Err(Refusal::ContentType),
        };
        match received {
            Ok(body) => {
                port.bytes.fetch_add(body.len() as u64, Relaxed);
                // The body keeps its share of the memory until its points are counted.
                let (_share, decompress) = body.into_parts();
                self.ingest.receive_points(peer, decompress).await
            }
            Err(Refusal::Incomplete) => Err(Refusal::Incomplete),
            Err(refusal) => {
                body::discard(incoming).await;
                Err(refusal)
            }
        }
    }

    fn count_refusal(&self, port: usize, refusal: &Refusal) {
        self.ports[port].errors.fetch_add(1, Relaxed);
        let mut refusals = self.refusals.lock();
        match refusal {
            Refusal::OtherSignal => {
                refusals.other_signals += 1;
                if refusals.other_signals == 1 {
                    warn!(reason = %refusal, "refusing OpenTelemetry traces and logs");
                }
            }
            // A scraper or a health check has lost nothing.
            Refusal::Method | Refusal::Stopping => {}
            _ => {
                refusals.metrics += 1;
                refusals.last_error = refusal.to_string();
            }
        }
    }
}
