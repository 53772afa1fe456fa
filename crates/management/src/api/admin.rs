//! Admin endpoints for information about the process, its configuration and network, and for the
//! log level.

use std::sync::Arc;

use axum::Json;
use axum::body::{Body, Bytes};
use axum::extract::{Extension, State};
use axum::http::HeaderMap;
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{ApiState, PROBES, admin_endpoints};
use crate::core::Core;
use crate::health::lock;
use crate::listener::Slot;
use crate::problem::Problem;
use crate::runtime::git;
use crate::security::{Granted, is_json};
use crate::timestamp::rfc3339;
use crate::token::Scope;
use crate::{API_VERSION, duration, traffic};

/// The capabilities of every image. `/mgmt/v1/info` adds `state` and `replicate` where those are available.
const CAPABILITIES: &[&str] = &[
    "config",
    "lifecycle",
    "locks",
    "log-level",
    "logs",
    "metrics",
    "network",
    "pause",
    "preempt",
    "profile",
    "threads",
];

/// The JSON body of `PUT /mgmt/v1/log-level`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct LevelChange {
    filter: String,
    #[serde(default, rename = "for")]
    stays: Option<String>,
}

pub(super) async fn list(State(core): ApiState) -> Json<Value> {
    let mut endpoints = PROBES.to_vec();
    endpoints.extend(admin_endpoints());
    endpoints.extend(&lock(&core.own).0);
    let entry = |it: &crate::Endpoint| {
        let scope = it.scope.map(Scope::as_str);
        json!({"method": it.method, "path": it.path, "scope": scope, "about": it.about})
    };
    let endpoints: Vec<Value> = endpoints.iter().map(entry).collect();
    Json(json!({"api": API_VERSION, "endpoints": endpoints}))
}

pub(super) async fn status(
    State(core): ApiState,
    Extension(Granted(scope)): Extension<Granted>,
) -> Json<Value> {
    let errors = core.stalled(tokio::time::Instant::now());
    Json(json!({
        "info": info_json(&core),
        "lifecycle": super::lifecycle::state(&core),
        "live": {"status": if errors.is_empty() { "pass" } else { "fail" }, "errors": errors},
        "ready": super::probes::readiness(&core).1,
        "log_level": level_json(&core),
        "scope": scope.as_str(),
    }))
}

pub(super) async fn info(State(core): ApiState) -> Json<Value> {
    Json(info_json(&core))
}

fn info_json(core: &Core) -> Value {
    let mut capabilities = CAPABILITIES.to_vec();
    capabilities.extend(core.saved_state.is_kept().then_some("state"));
    capabilities.extend(core.replicator.as_ref().map(|_| "replicate"));
    json!({
        "image": core.image.name,
        "version": core.image.version,
        "git": git(),
        "pattern": core.image.pattern,
        "about": core.image.about,
        "started": rfc3339(core.started_at),
        "uptime_s": core.now().as_secs(),
        "pid": std::process::id(),
        "api": API_VERSION,
        "probe": core.probe_addr.to_string(),
        "admin": core.admin_addr.to_string(),
        "capabilities": capabilities,
    })
}

pub(super) async fn config(
    State(core): ApiState,
    Extension(slot): Extension<Slot>,
) -> Result<impl IntoResponse, Problem> {
    let shared = Arc::clone(&core);
    let read = move || shared.config().to_string().into_bytes();
    let page = core.config_pages.page(slot, read).await?;
    Ok(([(CONTENT_TYPE, "application/json")], Body::from(page)))
}

pub(super) async fn network_counters(
    State(core): ApiState,
    Extension(slot): Extension<Slot>,
) -> Result<impl IntoResponse, Problem> {
    let counters = lock(&core.network).clone();
    let report_core = Arc::clone(&core);
    let read = move || {
        traffic::report(counters.as_deref(), &report_core.wrapped_processes())
            .to_string()
            .into_bytes()
    };
    let page = core.network_pages.page(slot, read).await?;
    Ok(([(CONTENT_TYPE, "application/json")], Body::from(page)))
}

pub(super) async fn level(State(core): ApiState) -> Json<Value> {
    Json(level_json(&core))
}

pub(super) async fn set_level(
    State(core): ApiState,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Json<Value>, Problem> {
    // `curl -d` calls every body a form.
    let change = if is_json(&headers) || body.trim_ascii_start().starts_with(b"{") {
        serde_json::from_slice(&body).map_err(|error| {
            let expected = r#"{"filter":"debug","for":"10m"}"#;
            Problem::bad_request(format!("expected a body such as {expected}: {error}"))
        })?
    } else {
        LevelChange {
            filter: String::from_utf8_lossy(&body).trim().to_owned(),
            stays: None,
        }
    };
    let lifetime = change.stays.as_deref().map(duration::parse).transpose();
    let lifetime = lifetime.map_err(|error| Problem::bad_request(format!("for: {error}")))?;
    core.logs
        .set_level(&change.filter, lifetime)
        .map_err(|error| Problem::bad_request(error.to_string()))?;
    Ok(Json(level_json(&core)))
}

pub(super) async fn reset_level(State(core): ApiState) -> Result<Json<Value>, Problem> {
    core.logs
        .reset_level()
        .map_err(|error| Problem::conflict(error.to_string()))?;
    Ok(Json(level_json(&core)))
}

fn level_json(core: &Core) -> Value {
    let (filter, left) = core.logs.level();
    json!({
        "filter": filter,
        "configured": core.logs.configured_level(),
        "expires_in": left.map(|left| format!("{:.1}s", left.as_secs_f64())),
    })
}
