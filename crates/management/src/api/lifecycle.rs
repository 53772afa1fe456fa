//! Admin endpoints that show the state of the process and that drain, undrain or shut it down.

use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::{get, post};
use axum::{Json, Router};
use serde::Deserialize;
use serde_json::{Value, json};

use super::ApiState;
use crate::core::Core;
use crate::lifecycle::{Applied, Request};
use crate::problem::Problem;
use crate::timestamp::rfc3339;

/// The optional body of `POST /mgmt/v1/lifecycle/shutdown`.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Shutdown {
    #[serde(default)]
    force: bool,
}

type Answer = Result<(StatusCode, Json<Value>), Problem>;

pub(super) fn routes() -> Router<Arc<Core>> {
    Router::new()
        .route("/mgmt/v1/lifecycle", get(show))
        .route("/mgmt/v1/lifecycle/drain", post(drain))
        .route("/mgmt/v1/lifecycle/undrain", post(undrain))
        .route("/mgmt/v1/lifecycle/shutdown", post(shutdown))
        .route("/quitquitquit", post(quit))
}

async fn show(State(core): ApiState) -> Json<Value> {
    Json(state(&core))
}

async fn drain(State(core): ApiState) -> Answer {
    ask(&core, Request::Drain)
}

async fn undrain(State(core): ApiState) -> Answer {
    ask(&core, Request::Undrain)
}

async fn quit(State(core): ApiState) -> Answer {
    ask(&core, Request::Shutdown)
}

async fn shutdown(State(core): ApiState, body: Bytes) -> Answer {
    let options: Shutdown = match body.trim_ascii() {
        b"" => Shutdown::default(),
        body => serde_json::from_slice(body).map_err(|error| {
            let expected = r#"{"force":true}"#;
            Problem::bad_request(format!("expected no body, or {expected}: {error}"))
        })?,
    };
    let request = if options.force {
        Request::Force
    } else {
        Request::Shutdown
    };
    ask(&core, request)
}

/// Applies a lifecycle request. The status is 202 if it changed something, 200 if it was already in effect, and 409 if
/// the current state does not allow it.
fn ask(core: &Core, request: Request) -> Answer {
    let status = match core.request(request) {
        Ok(Applied::Now) => StatusCode::ACCEPTED,
        Ok(Applied::Already) => StatusCode::OK,
        Err(conflict) => return Err(Problem::conflict(conflict.to_string())),
    };
    Ok((status, Json(state(core))))
}

fn state(core: &Core) -> Value {
    let (mut body, since) = core.with_machine(|machine, _| (machine.to_json(), machine.since()));
    body["since"] = json!(rfc3339(core.started_at + since));
    body["in_flight"] = json!(core.load().in_flight);
    body
}
