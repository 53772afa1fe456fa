//! Admin endpoints that change the life of the process: drain, pause, preempt, shut down and replicate.

use std::time::Duration;

use axum::Json;
use axum::body::Bytes;
use axum::extract::{Query, State};
use axum::http::StatusCode;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{ApiState, json_body};
use crate::core::Core;
use crate::duration;
use crate::lifecycle::{Applied, Request};
use crate::problem::Problem;
use crate::timestamp::rfc3339;

/// How long a pause lasts if the request does not say it.
const PAUSE_DEFAULT: Duration = Duration::from_mins(1);
/// Longest pause. A pause that is forgotten must not stop the work for ever.
pub(super) const PAUSE_MAX: Duration = Duration::from_mins(10);
/// Longest deadline of a preemption, as for `--grace`.
const DEADLINE_MAX: Duration = Duration::from_hours(1);

/// The query or the body of `POST /mgmt/v1/lifecycle/pause`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Pause {
    #[serde(rename = "for")]
    time: Option<String>,
}

/// The body of `POST /mgmt/v1/lifecycle/preempt`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Preempt {
    deadline: Option<String>,
    deadline_ms: Option<u64>,
    /// Why the process must end, for the log.
    reason: Option<String>,
    /// The program or person that asks, for the log.
    by: Option<String>,
}

/// The optional body of `POST /mgmt/v1/lifecycle/shutdown`.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Shutdown {
    #[serde(default)]
    force: bool,
}

type Answer = Result<(StatusCode, Json<Value>), Problem>;

pub(super) async fn show(State(core): ApiState) -> Json<Value> {
    Json(state(&core))
}

pub(super) async fn drain(State(core): ApiState) -> Answer {
    ask(&core, Request::Drain)
}

pub(super) async fn undrain(State(core): ApiState) -> Answer {
    ask(&core, Request::Undrain)
}

pub(super) async fn pause(
    State(core): ApiState,
    Query(query): Query<Pause>,
    body: Bytes,
) -> Answer {
    let body: Pause = json_body(&body, r#"{"for":"30s"}"#)?;
    let time = match body.time.or(query.time) {
        Some(text) => parse_duration("for", &text)?,
        None => PAUSE_DEFAULT,
    };
    if time.is_zero() || time > PAUSE_MAX {
        return Err(Problem::bad_request(
            "a pause lasts at most 10m, and at least 1ms; use drain for a longer time",
        ));
    }
    ask(&core, Request::Pause(time))
}

pub(super) async fn resume(State(core): ApiState) -> Answer {
    ask(&core, Request::Resume)
}

pub(super) async fn preempt(State(core): ApiState, body: Bytes) -> Answer {
    let example = r#"{"deadline":"20s"}"#;
    let request: Preempt = json_body(&body, example)?;
    let deadline = match (&request.deadline, request.deadline_ms) {
        (Some(text), None) => parse_duration("deadline", text)?,
        (None, Some(milliseconds)) => Duration::from_millis(milliseconds),
        _ => {
            let detail = format!("expected either deadline or deadline_ms, as in {example}");
            return Err(Problem::bad_request(detail));
        }
    };
    if deadline < Duration::from_millis(100) || deadline > DEADLINE_MAX {
        return Err(Problem::bad_request(
            "deadline: expected a time from now, from 100ms to 1h",
        ));
    }
    tracing::warn!(
        target: "management",
        deadline = duration::format(deadline),
        reason = request.reason,
        by = request.by,
        "preempted: the process saves its state, finishes its work and ends before the deadline"
    );
    ask(&core, Request::Preempt(deadline))
}

pub(super) async fn replicate(State(core): ApiState, body: Bytes) -> Answer {
    let Some(replicator) = &core.replicator else {
        return Err(Problem::unsupported(
            "this process may not start replicas; name the platform that starts them with --replicate",
        ));
    };
    let request = json_body(&body, r#"{"replicas":3}"#)?;
    let (status, answer) = replicator.replicate(request).await?;
    Ok((status, Json(answer)))
}

fn parse_duration(name: &str, text: &str) -> Result<Duration, Problem> {
    duration::parse(text).map_err(|error| Problem::bad_request(format!("{name}: {error}")))
}

pub(super) async fn quit(State(core): ApiState) -> Answer {
    ask(&core, Request::Shutdown)
}

pub(super) async fn shutdown(State(core): ApiState, body: Bytes) -> Answer {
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

pub(super) fn state(core: &Core) -> Value {
    let (mut body, since) =
        core.with_machine(|machine, now| (machine.to_json(now), machine.since()));
    body["since"] = json!(rfc3339(core.started_at + since));
    body["in_flight"] = json!(core.load().in_flight);
    body
}
