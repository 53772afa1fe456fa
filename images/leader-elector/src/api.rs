//! The HTTP API for the application: acquire, renew, resign, read and watch, and the endpoints of
//! older tools.
//!
//! All errors are created here and have the same JSON members. [`crate::agent`] decides whether the
//! application leads.

pub mod admin;
mod authentication;
mod batch;
mod body;
mod call;
mod compat;
mod connection_lease;
mod events;
pub(crate) mod exec;
mod handlers;
mod misuse;
#[cfg(test)]
mod openapi;
pub mod problem;
pub mod request;
pub mod response;
pub mod route;
mod sse;
pub mod table;
mod watch;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use axum::Router;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::Response;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper_util::rt::TokioTimer;
use hyper_util::service::TowerToHyperService;
use management::facts::Facts;
use management::{Listener, Secret, Slot, WatchedFile, refuse_browsers, serve_requests};
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use self::authentication::TokenChecks;
use self::call::Call;
use self::misuse::Misuse;
use self::problem::Problem;
use self::route::Routed;
use self::table::Access;
use crate::agent::Agent;

/// Maximum number of clients that watch an election or hold a lease by their connection.
pub const WATCHERS_MAX: usize = 3_000;
/// Maximum number of connections. An idle connection needs about 11 KiB, so all of them need less
/// than 48 MiB. If there is one more, the oldest idle connection is closed. Connections that watch
/// an election or hold a lease are not idle.
pub const CONNECTIONS_MAX: usize = WATCHERS_MAX + 1_000;
/// Longest time until a request header is complete. Idle connections also end after this time.
const HEADER_TIMEOUT: Duration = Duration::from_secs(75);
const HEADER_BYTES_MAX: usize = 16 * 1024;
/// Longest sleep until a deadline, because timers stop while the machine sleeps.
const SLEEP_MAX: Duration = Duration::from_millis(500);
/// When a client that was refused because of a limit may try again.
const RETRY_LATER: Duration = Duration::from_secs(1);

/// Checks whether the rest of the process works. The error names the part that does not.
pub type Live = Arc<dyn Fn() -> anyhow::Result<()> + Send + Sync>;

/// Configuration of the API.
pub struct ApiConfig {
    /// Bearer token for all requests but health checks.
    pub token: Option<WatchedFile<Secret>>,
    /// Whether every request gets the leader's name as its response, so that leases cannot be acquired.
    pub names_only: bool,
    /// Whether the sidecar itself is a candidate in its elections (`--mode auto`).
    pub is_automatic: bool,
    /// Whether `/readyz` fails without a quorum.
    pub ready_needs_quorum: bool,
    /// Decides about `/healthz`, together with [`Agent::liveness`].
    pub live: Live,
    /// Usually [`WATCHERS_MAX`]. Tests use less.
    pub watchers_max: usize,
    /// Whether only this machine can reach the API. A `Host` header with another name is then an attack
    /// by a web page.
    pub loopback: bool,
}

/// Counters for metrics.
#[derive(Debug, Default)]
pub struct Counters {
    /// Requests that have arrived, including those without a response yet.
    pub requests: AtomicU64,
    /// Successful responses.
    pub succeeded: AtomicU64,
    /// Responses with a status of 4xx.
    pub refused: AtomicU64,
    /// Responses with a status of 5xx.
    pub failed: AtomicU64,
    /// Clients that were refused because too many others watch.
    pub watchers_refused: AtomicU64,
}

/// The HTTP API.
pub struct Api {
    agent: Arc<Agent>,
    config: ApiConfig,
    counters: Counters,
    misuse: Arc<Misuse>,
    token_checks: TokenChecks,
    watchers: Arc<Semaphore>,
}

// === impl ApiConfig ===

impl Default for ApiConfig {
    fn default() -> Self {
        Self {
            token: None,
            is_automatic: false,
            names_only: false,
            ready_needs_quorum: false,
            live: Arc::new(|| Ok(())),
            watchers_max: WATCHERS_MAX,
            loopback: true,
        }
    }
}

// === impl Api ===

impl Api {
    #[must_use]
    pub fn new(agent: Arc<Agent>, config: ApiConfig) -> Arc<Self> {
        let watchers = Arc::new(Semaphore::new(config.watchers_max));
        Arc::new(Self {
            agent,
            config,
            counters: Counters::default(),
            misuse: Arc::new(Misuse::new()),
            token_checks: TokenChecks::default(),
            watchers,
        })
    }

    /// Counters for metrics.
    #[must_use]
    pub fn counters(&self) -> &Counters {
        &self.counters
    }

    /// Number of clients that watch an election or hold a lease by their connection.
    #[must_use]
    pub fn watchers(&self) -> usize {
        self.config.watchers_max - self.watchers.available_permits()
    }

    /// Adds a finding if requests were recently rejected for their token.
    pub(crate) fn report_rejected_tokens(&self, facts: &mut Facts) {
        self.token_checks.report(facts);
    }

    /// Serves the API. Never returns.
    pub async fn serve(self: Arc<Self>, listener: Arc<Listener>) {
        let router =
            route::router(move |routed, request| Arc::clone(&self).respond(routed, request));
        // Without this call, axum would prepare the handler again for each request.
        let router = router.with_state(());
        listener
            .serve(|stream, slot| serve_connection(router.clone(), stream, slot))
            .await;
    }

    async fn respond(self: Arc<Self>, routed: Routed, request: Request) -> Response {
        self.counters.requests.fetch_add(1, Ordering::Relaxed);
        let (parts, body) = request.into_parts();
        let result = match self.admit(routed, &parts) {
            Ok(call) => self.call(call, &parts, body).await,
            Err(problem) => Err(problem),
        };

        let counter = match &result {
            Ok(_) => &self.counters.succeeded,
            Err(problem) if problem.status().is_server_error() => &self.counters.failed,
            Err(_) => &self.counters.refused,
        };
        counter.fetch_add(1, Ordering::Relaxed);
        result.unwrap_or_else(|problem| body::refusal(&problem))
    }

    /// Returns the call that a request makes, if it is allowed.
    fn admit(&self, routed: Routed, parts: &Parts) -> Result<Call, Problem> {
        if self.config.names_only {
            return Ok(Call::name_of(parts.uri.path()));
        }
        let (call, access) = routed?;
        // A web page can make a browser on this machine send requests to this address.
        refuse_browsers(&parts.headers, self.config.loopback)
            .map_err(|(status, message)| Problem::new(status, "forbidden", message))?;
        if let Some(token) = &self.config.token
            && access == Access::Token
        {
            self.token_checks.check(&parts.headers, token)?;
        }
        Ok(call)
    }

    /// Reserves a place for a client that watches or holds a lease.
    fn reserve_place(&self) -> Result<OwnedSemaphorePermit, Problem> {
        Arc::clone(&self.watchers).try_acquire_owned().map_err(|_| {
            self.counters
                .watchers_refused
                .fetch_add(1, Ordering::Relaxed);
            let message = "too many open watches and connection-held leases; try again later";
            Problem::new(StatusCode::TOO_MANY_REQUESTS, "limit", message).retry_after(RETRY_LATER)
        })
    }
}

async fn serve_connection(router: Router, stream: TcpStream, slot: Slot) {
    // Responses are small and urgent. If this option fails, the connection still works.
    let _ = stream.set_nodelay(true);
    let router = TowerToHyperService::new(router);
    let service = service_fn(|mut request: Request<Incoming>| {
        // The connection of a long poll does not count as idle.
        let busy = slot.busy();
        request.extensions_mut().insert(slot.clone());
        let pending_response = router.call(request);
        async move {
            let response = pending_response.await;
            drop(busy);
            response
        }
    });
    // The server notices at once when a client closes its connection. Leases that are bound to a
    // connection rely on this.
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new())
        .header_read_timeout(HEADER_TIMEOUT)
        .max_buf_size(HEADER_BYTES_MAX)
        .half_close(false);
    serve_requests(&http, stream, &slot, service, None).await;
}

/// Parses bytes as the body of every call, for fuzzing.
#[cfg(feature = "fuzzing")]
pub fn parse_any(bytes: &[u8]) {
    use request::{AcquireBody, CheckBody, RenewBody, RenewalsBody, ResignBody, parse};

    if let Ok(body) = parse::<AcquireBody>(bytes) {
        let _ = body.candidacy("e".into(), Duration::from_secs(1));
    }
    let _ = parse::<RenewBody>(bytes).map(|body| body.check("e"));
    let _ = parse::<RenewalsBody>(bytes).map(|body| body.check());
    let _ = parse::<ResignBody>(bytes).map(|body| body.check("e"));
    let _ = parse::<CheckBody>(bytes);
    let _ = parse::<exec::FailureBody>(bytes);
    let _ = parse::<crate::agent::JobReport>(bytes);
}
