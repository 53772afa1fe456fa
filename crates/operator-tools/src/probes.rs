//! The read-only endpoints `/livez`, `/readyz`, `/pod-readyz`, `/startupz` and `/metrics`.

use std::sync::Arc;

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

use crate::parts::{ApiParts, Part};
use crate::{command_output, exposition};

const fn probe(path: &'static str, about: &'static str) -> Endpoint {
    Endpoint {
        method: "GET",
        path,
        scope: None,
        about,
    }
}

/// The endpoints that both listeners serve. They need no token.
pub const PROBES: &[Endpoint] = &[
    probe(
        "/livez",
        "Liveness: 200, or 503 if the process hangs or has failed. Alias: `/healthz`",
    ),
    probe(
        "/readyz",
        "Readiness: 200 or 503, with the result of each health check",
    ),
    probe(
        "/pod-readyz",
        "Pod readiness: like `/readyz`, but ignores sidecar failures that the application can tolerate",
    ),
    probe(
        "/startupz",
        "Startup: 503 until the process is first ready, then always 200",
    ),
    probe(
        "/metrics",
        "Prometheus metrics, or OpenMetrics if the client requests it",
    ),
];

pub(crate) fn routes() -> Router<ApiParts> {
    Router::new()
        // HAProxy sends OPTIONS if its `option httpchk` has only a path.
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
        probe_response(true, json!({"status": "pass"}))
    } else {
        probe_response(false, json!({"status": "fail", "errors": stalled}))
    }
}

async fn readyz(State(health): Part<Health>) -> Response {
    let (is_ready, body) = health.readiness_report();
    probe_response(is_ready, json!(body))
}

async fn pod_readyz(health: Part<Health>) -> Response {
    match health.pod_readiness() {
        PodReadiness::Ready => probe_response(true, json!({"status": "pass"})),
        PodReadiness::Waiting(reason) => {
            probe_response(false, json!({"status": "fail", "errors": [reason]}))
        }
        PodReadiness::SameAsProcess => readyz(health).await,
    }
}

async fn startupz(State(health): Part<Health>) -> Response {
    let started = health.was_ready();
    probe_response(
        started,
        json!({"status": if started { "pass" } else { "fail" }}),
    )
}

async fn metrics(
    State(parts): State<ApiParts>,
    Extension(slot): Extension<Slot>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let format = Format::of(&headers);
    let metrics = Arc::clone(&parts.metrics);
    let render = move || exposition::render(&parts, format).into_bytes();
    let responses = &metrics.responses[format as usize];
    let body = responses.render(slot, render).await?;
    Ok(([(header::CONTENT_TYPE, format.content_type())], body).into_response())
}

fn probe_response(passes: bool, mut body: Value) -> Response {
    command_output::remove(&mut body);
    let status = if passes {
        StatusCode::OK
    } else {
        StatusCode::SERVICE_UNAVAILABLE
    };
    (status, [(header::CACHE_CONTROL, "no-store")], Json(body)).into_response()
}
