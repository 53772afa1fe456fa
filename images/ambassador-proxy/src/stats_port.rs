//! Serves statistics in the format of nutcracker: each client gets one line of JSON.
//!
//! The same port also serves `/stats` and `/metrics` over HTTP. A client that sends `GET` or `HEAD` first gets an HTTP
//! response. A client that sends nothing gets the line after a short time.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant, SystemTime};

use axum::Router;
use axum::body::Body;
use axum::extract::{Extension, State};
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;
use axum::routing::get;
use management::{ImageMetrics, LargeResponses, Listener, Problem, Slot};
use routing::ServerIndex;
use routing::counters::{Descriptions, PoolStats, ServerStats};
use serde_json::{Map, Value, json};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use crate::NUTCRACKER_VERSION;
use crate::workers::{ServedPool, Workers};

/// How long the proxy waits for an HTTP request before it sends the line.
const HTTP_WAIT: Duration = Duration::from_millis(200);
/// Longest duration of a connection.
const CONNECTION_MAX: Duration = Duration::from_secs(10);
/// The media type of `/metrics`.
const TEXT_FORMAT: &str = "text/plain; version=0.0.4";

/// Serves the statistics of all workers.
#[derive(Debug)]
pub(crate) struct StatsPort {
    workers: Arc<Workers>,
    metrics: ImageMetrics,
    listener: Listener,
    /// The last line of statistics, which concurrent clients share.
    lines: LargeResponses,
    /// The last `/metrics` response, which concurrent clients share.
    metrics_responses: LargeResponses,
    started: Instant,
    /// Host name of this machine.
    source: String,
}

impl StatsPort {
    /// Serves the statistics of `workers`, and `metrics` at `/metrics`.
    pub(crate) fn new(
        workers: Arc<Workers>,
        metrics: ImageMetrics,
        listener: Listener,
    ) -> StatsPort {
        let system = rustix::system::uname();
        StatsPort {
            workers,
            metrics,
            listener,
            lines: LargeResponses::default(),
            metrics_responses: LargeResponses::default(),
            started: Instant::now(),
            source: system.nodename().to_string_lossy().into_owned(),
        }
    }

    /// The line of statistics.
    pub(crate) fn line(&self) -> String {
        let unix_time = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let pools = self.workers.pools();
        let connections: u64 = pools.iter().map(connections).sum();
        let mut line = json!({
            "service": "nutcracker",
            "source": self.source,
            "version": NUTCRACKER_VERSION,
            "uptime": self.started.elapsed().as_secs(),
            "timestamp": unix_time.as_secs(),
            "total_connections": self.workers.accepted(),
            "curr_connections": connections,
        });
        for pool in &pools {
            line[&pool.conf.name] = pool_json(pool);
        }
        format!("{line}\n")
    }

    /// Serves clients for as long as the process runs.
    pub(crate) async fn run(self) {
        let this = Arc::new(self);
        this.listener
            .serve(|stream, slot| Arc::clone(&this).serve(stream, slot))
            .await;
    }

    async fn serve(self: Arc<Self>, mut stream: TcpStream, slot: Slot) {
        let mut buffer = [0; 4];
        let length = match tokio::time::timeout(HTTP_WAIT, stream.peek(&mut buffer)).await {
            Ok(Ok(length)) => length,
            // The client has sent nothing.
            Ok(Err(_)) | Err(_) => 0,
        };
        // A part of the word is enough, because the first packet may be that short.
        let beginning = &buffer[..length];
        let is_http = b"GET ".starts_with(beginning) || b"HEAD".starts_with(beginning);
        if is_http && !beginning.is_empty() {
            return management::serve_connection(stream, slot, self.router(), CONNECTION_MAX).await;
        }

        let this = Arc::clone(&self);
        let Ok(line) = self.lines.render(slot, move || this.line().into()).await else {
            return;
        };
        let sent = tokio::time::timeout(CONNECTION_MAX, async {
            stream.write_all(&line).await?;
            stream.shutdown().await
        });
        // This fails if the client has disconnected, which does no harm.
        let _ = sent.await;
    }

    fn router(self: Arc<Self>) -> Router {
        Router::new()
            .route("/", get(stats))
            .route("/stats", get(stats))
            .route("/metrics", get(metrics))
            .with_state(self)
    }
}

/// Serves `/stats`. [`LargeResponses`] writes the line on another thread, because a pool may have thousands of servers.
async fn stats(
    State(statistics): State<Arc<StatsPort>>,
    Extension(slot): Extension<Slot>,
) -> Result<impl IntoResponse, Problem> {
    let this = Arc::clone(&statistics);
    let lines = &statistics.lines;
    let line = lines.render(slot, move || this.line().into()).await?;
    Ok(([(CONTENT_TYPE, "application/json")], Body::from(line)))
}

/// Serves `/metrics`.
async fn metrics(
    State(statistics): State<Arc<StatsPort>>,
    Extension(slot): Extension<Slot>,
) -> Result<impl IntoResponse, Problem> {
    let metrics = statistics.metrics.clone();
    let responses = &statistics.metrics_responses;
    let text = responses.render(slot, move || metrics.text()).await?;
    Ok(([(CONTENT_TYPE, TEXT_FORMAT)], Body::from(text)))
}

/// Number of connections of clients and to servers.
fn connections(pool: &ServedPool) -> u64 {
    u64::from(pool.health.clients.load(Relaxed)) + pool.total(|it| &it.server_connections)
}

/// The counters of a pool, added up over all workers. Their order is that of [`PoolStats::DESCRIPTIONS`].
pub(crate) fn pool_values(pool: &ServedPool) -> Vec<u64> {
    let sum = add_up(pool.counters.iter().map(|counters| counters.pool.values()));
    let ejections = pool.health.ejections.load(Relaxed);
    with_value(sum, PoolStats::DESCRIPTIONS, "server_ejects", ejections)
}

/// The counters of a server, added up over all workers. Their order is that of [`ServerStats::DESCRIPTIONS`].
pub(crate) fn server_values(pool: &ServedPool, index: ServerIndex) -> Vec<u64> {
    let workers = pool.counters.iter();
    let sum = add_up(workers.map(|counters| counters.servers[index].values()));
    let time_us = pool.links[index].ejected_at().ticks();
    with_value(sum, ServerStats::DESCRIPTIONS, "server_ejected_at", time_us)
}

/// Sets a value that all workers share, and that therefore cannot be added up.
fn with_value(mut sum: Vec<u64>, table: Descriptions, name: &str, value: u64) -> Vec<u64> {
    if let Some(column) = table.iter().position(|row| row.name == name) {
        sum[column] = value;
    }
    sum
}

/// Adds up lists of counters. The result has the sum of all first values, of all second values, and so on.
pub(crate) fn add_up(tables: impl Iterator<Item = Vec<u64>>) -> Vec<u64> {
    tables
        .reduce(|mut sum, table| {
            for (sum, value) in sum.iter_mut().zip(table) {
                *sum = sum.wrapping_add(value);
            }
            sum
        })
        .unwrap_or_default()
}

/// JSON members with the name and the value of each counter.
fn json_members(descriptions: Descriptions, values: Vec<u64>) -> Map<String, Value> {
    descriptions
        .iter()
        .zip(values)
        .map(|(row, value)| (row.name.to_owned(), value.into()))
        .collect()
}

/// The statistics of a pool and its servers.
fn pool_json(pool: &ServedPool) -> Value {
    let mut members = json_members(PoolStats::DESCRIPTIONS, pool_values(pool));
    for (index, server) in pool.health.servers.iter_enumerated() {
        let values = json_members(ServerStats::DESCRIPTIONS, server_values(pool, index));
        members.insert(server.label.clone(), values.into());
    }
    members.into()
}

/// The meaning of all statistics, as printed by `-D`.
pub(crate) fn describe() -> String {
    let mut out = String::new();
    let tables = [
        ("pool", PoolStats::DESCRIPTIONS),
        ("\nserver", ServerStats::DESCRIPTIONS),
    ];
    for (title, table) in tables {
        out += &format!("{title} stats:\n");
        for row in table {
            out += &format!("  {:<20}\"{}\" ({})\n", row.name, row.help, row.kind);
        }
    }
    out
}
