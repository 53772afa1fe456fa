//! The HTTP interface: the probe port serves the health checks and metrics, and the admin port serves everything.
//!
//! The endpoints of the admin port come from `tools`.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use axum::Router;
use axum::extract::{DefaultBodyLimit, Request};
use axum::http::header::USER_AGENT;
use axum::http::{Method, StatusCode};
use axum::middleware::{Next, from_fn, from_fn_with_state, map_request, map_response};
use axum::response::{IntoResponse, Response};
use http_server::Peer;
use http_server::calls;
use http_server::problem::{Detail, Problem};
use http_server::security::guard;

pub use crate::image_calls::ImageCalls;
pub use crate::log_readers::LogReaders;
use crate::metrics_endpoint::RequestCounts;
pub use crate::parts::ApiParts;
pub use crate::probes::PROBES;
use crate::tools::TOOLS;
pub use crate::tools::admin_endpoints;
pub use crate::tools::reload::{RELOAD, RELOAD_CALL};
use crate::{command_output, image_calls, page, pod, probes, tools};

pub(crate) const BODY_BYTES_MAX: usize = 64 * 1024;
/// How long a handler may take to begin its response. A body that is streamed afterwards has no time limit.
const HANDLER_TIMEOUT: Duration = Duration::from_secs(30);

/// Builds the router of the probe listener, which changes nothing and never reads a request body.
pub fn probe(parts: &ApiParts) -> Router {
    let router = probes::routes().with_state(parts.clone());
    finish(router, parts, |counts| &counts.probe)
}

/// Builds the router of the admin listener, which also serves the endpoints that the image adds.
pub fn admin(parts: &ApiParts) -> Router {
    let mut calls = Vec::new();
    for tool in TOOLS {
        calls.extend_from_slice(tool.calls);
    }
    let files = page::files(&tools::sections());

    let router = probes::routes()
        .merge(calls::router(&calls))
        .merge(page::routes(&files))
        .merge(pod::view::routes(&files))
        .fallback(image_calls::serve)
        .with_state(parts.clone())
        .layer(DefaultBodyLimit::max(BODY_BYTES_MAX));
    let router = router
        .layer(from_fn(command_output::hide_from_strangers))
        .layer(from_fn_with_state(Arc::clone(&parts.access), guard))
        .layer(from_fn(audit))
        .layer(map_request(without_empty_parameters));
    finish(router, parts, |counts| &counts.admin).layer(from_fn(errors_for_pprof))
}

fn finish(router: Router, parts: &ApiParts, counter: fn(&RequestCounts) -> &AtomicU64) -> Router {
    let metrics = Arc::clone(&parts.metrics);
    let count = from_fn(move |request: Request, next: Next| {
        counter(&metrics.requests).fetch_add(1, Ordering::Relaxed);
        next.run(request)
    });
    router
        .layer(from_fn(in_time))
        .layer(map_response(wrap))
        .layer(count)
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
    let path = request.uri().path();
    if TOOLS.iter().any(|tool| tool.slow_paths.contains(&path)) {
        return next.run(request).await;
    }
    match tokio::time::timeout(HANDLER_TIMEOUT, next.run(request)).await {
        Ok(response) => response,
        Err(_) => {
            let detail = "the request timed out after 30 seconds; try again";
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
        Some(Peer::Tcp { address, .. }) => address.to_string(),
        Some(Peer::Unix) => "unix".to_owned(),
        None => "gone".to_owned(),
    };
    let response = next.run(request).await;
    let status = response.status().as_u16();
    tracing::info!(target: "management::audit", %method, path, peer, status, "admin request handled");
    response
}
