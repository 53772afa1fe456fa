//! The read-only endpoints `/livez`, `/readyz`, `/startupz` and `/metrics`.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Extension, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Json, Router};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::ApiState;
use crate::core::Core;
use crate::health::{Status, lock};
use crate::listener::Slot;
use crate::metrics::Format;
use crate::problem::Problem;

pub(super) fn routes() -> Router<Arc<Core>> {
    Router::new()
        // HAProxy asks with OPTIONS if its `option httpchk` has only a path.
        .route("/livez", get(livez).options(livez))
        .route("/healthz", get(livez).options(livez))
        .route("/readyz", get(readyz).options(readyz))
        .route("/startupz", get(startupz).options(startupz))
        .route("/metrics", get(metrics))
}

async fn livez(State(core): ApiState) -> Response {
    let stalled = core.stalled(Instant::now());
    if stalled.is_empty() {
        answer(true, json!({"status": "pass"}))
    } else {
        answer(false, json!({"status": "fail", "errors": stalled}))
    }
}

async fn readyz(State(core): ApiState) -> Response {
    let (is_ready, body) = readiness(&core);
    answer(is_ready, body)
}

/// Whether the process is ready, and the body of `/readyz`.
pub(super) fn readiness(core: &Core) -> (bool, Value) {
    let status = core.readiness();
    let mut errors = core.stalled(Instant::now());
    errors.extend(lock(&core.in_the_way).clone());
    if !core.is_ready() {
        errors.extend(lock(&core.not_ready_reason).clone());
    }
    let body = json!({
        "status": status.as_str(),
        "state": core.state().as_str(),
        "accepting": core.with_machine(|machine, _| machine.accepting()),
        "errors": errors,
        "ready": core.is_ready(),
        "checks": core.outcomes.to_json(Instant::now()),
    });
    (status != Status::Fail, body)
}

async fn startupz(State(core): ApiState) -> Response {
    let started = core.was_ready();
    answer(
        started,
        json!({"status": if started { "pass" } else { "fail" }}),
    )
}

async fn metrics(
    State(core): ApiState,
    Extension(slot): Extension<Slot>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let format = Format::of(&headers);
    let shared = Arc::clone(&core);
    let render = move || crate::metrics::render(&shared, format).into_bytes();
    let page = core.pages[format as usize].page(slot, render).await?;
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
