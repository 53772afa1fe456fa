//! Admin endpoints for information about the process, its configuration and network, and for the
//! log level.

use std::sync::Arc;

use axum::body::{Body, Bytes};
use axum::extract::{Extension, State};
use axum::http::HeaderMap;
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;
use axum::routing::get;
use axum::{Json, Router};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{ADMIN, ApiState, PROBES};
use crate::core::Core;
use crate::health::lock;
use crate::listener::Slot;
use crate::problem::Problem;
use crate::runtime::git;
use crate::security::is_json;
use crate::timestamp::rfc3339;
use crate::{API_VERSION, duration, traffic};

/// The features of the management interface, as listed in `/mgmt/v1/info`.
const CAPABILITIES: &[&str] = &[
    "config",
    "lifecycle",
    "log-level",
    "logs",
    "metrics",
    "network",
];

/// The JSON body of `PUT /mgmt/v1/log-level`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct LevelChange {
    filter: String,
    #[serde(default, rename = "for")]
    stays: Option<String>,
}

pub(super) fn routes() -> Router<Arc<Core>> {
    let level = get(level).put(set_level).delete(reset_level);
    Router::new()
        .route("/mgmt/v1", get(list))
        .route("/mgmt/v1/info", get(info))
        .route("/mgmt/v1/config", get(config))
        .route("/mgmt/v1/network", get(network_counters))
        .route("/mgmt/v1/log-level", level)
}

async fn list(State(core): ApiState) -> Json<Value> {
    let own = lock(&core.own).0.clone();
    let all = PROBES.iter().chain(ADMIN).chain(&own);
    let entry = |e: &crate::Endpoint| json!({"method": e.method, "path": e.path, "about": e.about});
    Json(json!({"api": API_VERSION, "endpoints": all.map(entry).collect::<Vec<_>>()}))
}

async fn info(State(core): ApiState) -> Json<Value> {
    Json(json!({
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
        "capabilities": CAPABILITIES,
    }))
}

async fn config(
    State(core): ApiState,
    Extension(slot): Extension<Slot>,
) -> Result<impl IntoResponse, Problem> {
    let shared = Arc::clone(&core);
    let read = move || shared.config().to_string().into_bytes();
    let page = core.config_pages.page(slot, read).await?;
    Ok(([(CONTENT_TYPE, "application/json")], Body::from(page)))
}

async fn network_counters(
    State(core): ApiState,
    Extension(slot): Extension<Slot>,
) -> Result<impl IntoResponse, Problem> {
    let counters = lock(&core.network).clone();
    let read = move || {
        let traffic = counters
            .map(|counters| counters.snapshot())
            .unwrap_or_default();
        json!({"traffic": traffic, "host": traffic::host()})
            .to_string()
            .into_bytes()
    };
    let page = core.network_pages.page(slot, read).await?;
    Ok(([(CONTENT_TYPE, "application/json")], Body::from(page)))
}

async fn level(State(core): ApiState) -> Json<Value> {
    Json(level_json(&core))
}

async fn set_level(
    State(core): ApiState,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Json<Value>, Problem> {
    let change = if is_json(&headers) {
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

async fn reset_level(State(core): ApiState) -> Result<Json<Value>, Problem> {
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
