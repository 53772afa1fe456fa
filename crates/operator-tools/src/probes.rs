//! The read-only endpoints `/livez`, `/readyz`, `/pod-readyz`, `/startupz` and `/metrics`.

use axum::body::Body;
use axum::extract::{Extension, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Json, Router};
use http_server::Endpoint;
use http_server::listener::Slot;
use http_server::problem::Problem;
use lifecycle::{Health, PodReadiness};
use serde_json::{Value, json};
use telemetry::metrics::Format;
use tokio::time::Instant;

use crate::metrics_page::MetricsPage;
use crate::parts::{ApiParts, Part};

const fn endpoint(method: &'static str, path: &'static str, about: &'static str) -> Endpoint {
    Endpoint {
        method,
        path,
        scope: None,
        about,
    }
}

/// The endpoints that both listeners serve. They need no token.
pub const PROBES: &[Endpoint] = &[
    endpoint(
        "GET",
        "/livez",
        "Liveness: 200, or 503 if the process hangs or has failed. Alias: `/healthz`",
    ),
    endpoint(
        "GET",
        "/readyz",
        "Readiness: 200 or 503, with the result of each health check",
    ),
    endpoint(
        "GET",
        "/pod-readyz",
        "Pod readiness: like `/readyz`, but ignores sidecar failures that the application can tolerate",
    ),
    endpoint(
        "GET",
        "/startupz",
        "Startup: 503 until the process is first ready, then always 200",
    ),
    endpoint(
        "GET",
        "/metrics",
        "Prometheus metrics, or OpenMetrics if the client requests it",
    ),
];

pub(crate) fn routes() -> Router<ApiParts> {
    Router::new()
        // HAProxy asks with OPTIONS if its `option httpchk` has only a path.
        .route("/livez", get(livez).options(livez))
        .route("/healthz", get(livez).options(livez))
        .route("/readyz", get(readyz).options(readyz))
        .route("/pod-readyz", get(pod_readyz).options(pod_readyz))
        .route("/startupz", get(startupz).options(startupz))
        .route("/metrics", get(metrics))
}

async fn livez(State(health): Part<Health>) -> Response {
    let stalled = health.stalled(Instant::now());
    if stalled.is_empty() {
        answer(true, json!({"status": "pass"}))
    } else {
        answer(false, json!({"status": "fail", "errors": stalled}))
    }
}

async fn readyz(State(health): Part<Health>) -> Response {
    let (is_ready, body) = health.readiness_report();
    answer(is_ready, json!(body))
}

async fn pod_readyz(health: Part<Health>) -> Response {
    match health.pod_readiness() {
        PodReadiness::Ready => answer(true, json!({"status": "pass"})),
        PodReadiness::Waiting(reason) => {
            answer(false, json!({"status": "fail", "errors": [reason]}))
        }
        PodReadiness::SameAsProcess => readyz(health).await,
    }
}

async fn startupz(State(health): Part<Health>) -> Response {
    let started = health.was_ready();
    answer(
        started,
        json!({"status": if started { "pass" } else { "fail" }}),
    )
}

async fn metrics(
    State(metrics): Part<MetricsPage>,
    Extension(slot): Extension<Slot>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let format = Format::of(&headers);
    let page = metrics.answer(slot, format).await?;
    Ok((
        [(header::CONTENT_TYPE, format.content_type())],
        Body::from(page),
    )
        .into_response())
}

fn answer(passes: bool, body: Value) -> Response {
    let status = if passes {
        StatusCode::OK
    } else {
        StatusCode::SERVICE_UNAVAILABLE
    };
    (status, [(header::CACHE_CONTROL, "no-store")], Json(body)).into_response()
}
