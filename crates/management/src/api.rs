//! The HTTP interface: the probe port serves the health checks and metrics, and the admin port serves everything.
//!
//! `table` lists the endpoints of the admin port. The other modules answer them.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use axum::Router;
use axum::extract::{DefaultBodyLimit, Request, State};
use axum::http::header::USER_AGENT;
use axum::http::{Method, StatusCode};
use axum::middleware::{Next, from_fn, from_fn_with_state, map_request, map_response};
use axum::response::{IntoResponse, Response};
use hyper::service::Service;
use hyper_util::service::TowerToHyperService;
use serde::de::DeserializeOwned;

use crate::calls::{self, Endpoint};
use crate::core::Core;
use crate::health::lock;
use crate::problem::{Detail, Problem};
use crate::security::guard;
use crate::server::Peer;

mod admin;
mod inspect;
mod lifecycle;
mod logs;
mod page;
mod probes;
mod state;
mod table;

pub(crate) use logs::LOG_STREAMS_MAX;

const BODY_BYTES_MAX: usize = 64 * 1024;
/// How long a handler may take to begin its answer. A body that is streamed afterwards has no time limit.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);

const fn endpoint(method: &'static str, path: &'static str, about: &'static str) -> Endpoint {
    Endpoint {
        method,
        path,
        scope: None,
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

/// The endpoints that the admin port serves beside the probes.
pub(crate) fn admin_endpoints() -> Vec<Endpoint> {
    calls::endpoints(table::CALLS)
}

/// Builds the router of the probe listener, which changes nothing and never reads a request body.
pub(crate) fn probe(core: &Arc<Core>) -> Router {
    let router = probes::routes().with_state(Arc::clone(core));
    finish(router, core, |core| &core.requests.probe)
}

/// Builds the router of the admin listener, which also serves the endpoints that the image adds.
pub(crate) fn admin(core: &Arc<Core>) -> Router {
    let router = probes::routes()
        .merge(calls::router(table::CALLS))
        .merge(page::routes())
        .fallback(own)
        .with_state(Arc::clone(core))
        .layer(DefaultBodyLimit::max(BODY_BYTES_MAX));
    let router = router
        .layer(from_fn_with_state(Arc::clone(core), guard))
        .layer(from_fn(audit))
        .layer(map_request(without_empty_parameters));
    finish(router, core, |core| &core.requests.admin).layer(from_fn(errors_for_pprof))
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

/// Forms and scripts send `name=` for a parameter that they do not mean to set. `follow=` means to follow the log.
async fn without_empty_parameters(mut request: Request) -> Request {
    let is_empty = |parameter: &&str| {
        parameter.ends_with('=') && parameter.matches('=').count() == 1 && *parameter != "follow="
    };
    let query = request.uri().query().unwrap_or_default();
    let (empty, others): (Vec<&str>, Vec<&str>) = query.split('&').partition(is_empty);
    if !empty.is_empty()
        && let Ok(uri) = format!("{}?{}", request.uri().path(), others.join("&")).parse()
    {
        *request.uri_mut() = uri;
    }
    request
}

/// `go tool pprof` shows the reason for an error only if it is plain text with the header `X-Go-Pprof`.
async fn errors_for_pprof(request: Request, next: Next) -> Response {
    let is_go = request
        .headers()
        .get(USER_AGENT)
        .is_some_and(|it| it.as_bytes().starts_with(b"Go-http-client"));
    let is_pprof = is_go && request.uri().path().starts_with("/debug/pprof");
    let response = next.run(request).await;
    match response.extensions().get::<Detail>().filter(|_| is_pprof) {
        Some(Detail(text)) => {
            (response.status(), [("x-go-pprof", "1")], text.clone()).into_response()
        }
        None => response,
    }
}

async fn wrap(response: Response) -> Response {
    Problem::wrap(response)
}

async fn in_time(request: Request, next: Next) -> Response {
    if table::SLOW_PATHS.contains(&request.uri().path()) {
        return next.run(request).await;
    }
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

/// Reads the JSON body of a request. An empty body counts as `{}`. `example` shows a valid body in the error.
fn json_body<T: DeserializeOwned>(body: &[u8], example: &str) -> Result<T, Problem> {
    let body = match body.trim_ascii() {
        b"" => b"{}",
        body => body,
    };
    serde_json::from_slice(body).map_err(|error| {
        Problem::bad_request(format!("expected a body such as {example}: {error}"))
    })
}
