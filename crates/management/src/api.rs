//! Builds the HTTP routers. The probe listener serves the probes and metrics; the admin listener serves all endpoints.
//!
//! To add a group of endpoints, write a module with its own `routes()` and list the endpoints in [`ADMIN`].

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use axum::Router;
use axum::extract::{DefaultBodyLimit, Request, State};
use axum::http::{Method, StatusCode};
use axum::middleware::{Next, from_fn, from_fn_with_state, map_response};
use axum::response::{IntoResponse, Response};
use hyper::service::Service;
use hyper_util::service::TowerToHyperService;

use crate::core::Core;
use crate::health::lock;
use crate::login;
use crate::problem::Problem;
use crate::security::guard;
use crate::server::Peer;

mod admin;
mod lifecycle;
mod logs;
mod probes;

pub(crate) use logs::LOG_STREAMS_MAX;

const BODY_BYTES_MAX: usize = 64 * 1024;
/// How long a handler may take to begin its answer. A body that is streamed afterwards has no time limit.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);

/// An endpoint, as listed in `GET /mgmt/v1` and in generated tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// HTTP method.
    pub method: &'static str,
    /// Full path.
    pub path: &'static str,
    /// A description of the endpoint, without a full stop at the end.
    pub about: &'static str,
}

const fn endpoint(method: &'static str, path: &'static str, about: &'static str) -> Endpoint {
    Endpoint {
        method,
        path,
        about,
    }
}

/// The endpoints that both listeners serve. They need no token.
pub(crate) const PROBES: &[Endpoint] = &[
    endpoint(
        "GET",
        "/livez",
        "Whether the process works: 200 if it does, 503 if it hangs or has failed. `/healthz` is the \
         same",
    ),
    endpoint(
        "GET",
        "/readyz",
        "Whether the process can take work now: 200 or 503, with the result of each health check",
    ),
    endpoint(
        "GET",
        "/startupz",
        "Whether the process has started: 503 until it is ready for the first time, then always 200",
    ),
    endpoint(
        "GET",
        "/metrics",
        "Metrics for Prometheus, or as OpenMetrics if the client asks for that format",
    ),
];

/// The endpoints that only the admin listener serves.
pub(crate) const ADMIN: &[Endpoint] = &[
    endpoint("GET", "/mgmt/v1", "List of all endpoints of this image"),
    endpoint(
        "GET",
        "/mgmt/v1/info",
        "Name and version of the image, start time, process ID and addresses",
    ),
    endpoint(
        "GET",
        "/mgmt/v1/config",
        "Every setting in use and where it was set. Secrets are hidden",
    ),
    endpoint(
        "GET",
        "/mgmt/v1/log-level",
        "The log level in use, and the configured one",
    ),
    endpoint(
        "PUT",
        "/mgmt/v1/log-level",
        "Change the log level, for some time or until the next start: \
         `{\"filter\":\"debug\",\"for\":\"10m\"}`",
    ),
    endpoint(
        "DELETE",
        "/mgmt/v1/log-level",
        "Return to the configured log level",
    ),
    endpoint(
        "GET",
        "/mgmt/v1/logs",
        "The last log lines, as one JSON object a line or as server-sent events. \
         `?tail=200&follow=1&filter=info` selects lines and waits for new ones",
    ),
    endpoint(
        "GET",
        "/mgmt/v1/network",
        "Connections, bytes, messages and errors of each listener and each upstream server",
    ),
    endpoint(
        "GET",
        "/mgmt/v1/lifecycle",
        "State of the process, how a shutdown would use its time, and requests under way",
    ),
    endpoint(
        "POST",
        "/mgmt/v1/lifecycle/drain",
        "Report not ready and accept no new work. The process keeps running",
    ),
    endpoint(
        "POST",
        "/mgmt/v1/lifecycle/undrain",
        "Accept work again after a drain",
    ),
    endpoint(
        "POST",
        "/mgmt/v1/lifecycle/shutdown",
        "Finish the work under way, then exit with code 0. `{\"force\":true}` exits at once with \
         code 1",
    ),
    endpoint(
        "POST",
        "/mgmt/v1/login",
        "Check the token that a person has typed into the form, and give the browser a cookie",
    ),
    endpoint(
        "POST",
        "/quitquitquit",
        "Same as `/mgmt/v1/lifecycle/shutdown`, without a header. Only this machine may ask",
    ),
];

/// Builds the router of the probe listener, which changes nothing and never reads a request body.
pub(crate) fn probe(core: &Arc<Core>) -> Router {
    let router = probes::routes().with_state(Arc::clone(core));
    finish(router, core, |core| &core.requests.probe)
}

/// Builds the router of the admin listener, which also serves the endpoints that the image adds.
pub(crate) fn admin(core: &Arc<Core>) -> Router {
    let router = probes::routes()
        .merge(admin::routes())
        .merge(lifecycle::routes())
        .merge(logs::routes())
        .merge(login::routes())
        .fallback(own)
        .with_state(Arc::clone(core))
        .layer(DefaultBodyLimit::max(BODY_BYTES_MAX));
    let router = router
        .layer(from_fn_with_state(Arc::clone(core), guard))
        .layer(from_fn(audit));
    finish(router, core, |core| &core.requests.admin)
}

fn finish(router: Router, core: &Arc<Core>, counter: fn(&Core) -> &AtomicU64) -> Router {
    let core = Arc::clone(core);
    let count = from_fn(move |request: Request, next: Next| {
        counter(&core).fetch_add(1, Ordering::Relaxed);
        next.run(request)
    });
    router
        .layer(from_fn(in_time))
        .layer(map_response(wrap))
        .layer(count)
}

/// Passes a request to the endpoints that the image has added. Their router is looked up for each request, because the
/// image adds them while the listener is already running.
async fn own(State(core): ApiState, request: Request) -> Response {
    let router = lock(&core.own).1.clone();
    let Ok(answer) = TowerToHyperService::new(router).call(request).await;
    answer
}

async fn wrap(response: Response) -> Response {
    Problem::wrap(response)
}

async fn in_time(request: Request, next: Next) -> Response {
    match tokio::time::timeout(ANSWER_TIMEOUT, next.run(request)).await {
        Ok(response) => response,
        Err(_) => {
            let detail = "the answer took longer than 30 seconds; try again";
            Problem::new(StatusCode::SERVICE_UNAVAILABLE, detail).into_response()
        }
    }
}

/// Logs each request that could change something, with its client and status, even if the request was refused.
async fn audit(request: Request, next: Next) -> Response {
    if [Method::GET, Method::HEAD, Method::OPTIONS].contains(request.method()) {
        return next.run(request).await;
    }
    let method = request.method().clone();
    let path = request.uri().path().to_owned();
    let peer = match request.extensions().get::<Peer>() {
        Some(Peer::Tcp(addr)) => addr.to_string(),
        _ => "unix".to_owned(),
    };
    let response = next.run(request).await;
    let status = response.status().as_u16();
    tracing::info!(target: "management::audit", %method, path, peer, status, "admin request answered");
    response
}

/// The extractor that gives a handler the shared state of the process.
type ApiState = State<Arc<Core>>;
