//! Changes the lifecycle state of the process: drain, pause, preempt and shut down.

use std::task::Poll;
use std::time::Duration;

use axum::Json;
use axum::body::Bytes;
use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::routing::on;
use http_server::Problem;
use http_server::Scope::{Operate, Read};
use lifecycle::{Applied, Lifecycle, Request};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use settings::duration;
use tokio::time::Instant;

use super::{Call, Tool, json_body, json_response};
use crate::parts::Part;

pub(super) mod commands;

pub(super) const TOOL: Tool = Tool {
    calls: &[
        Call::get(
            "/mgmt/v1/lifecycle",
            Read,
            "Lifecycle state, shutdown timing and in-flight requests",
            |method| on(method, show),
        ),
        Call::post(
            "/mgmt/v1/lifecycle/drain",
            Operate,
            "Fail readiness and stop accepting work, without exiting",
            |method| on(method, drain),
        ),
        Call::post(
            "/mgmt/v1/lifecycle/undrain",
            Operate,
            "Accept work again after a drain",
            |method| on(method, undrain),
        ),
        Call::post(
            "/mgmt/v1/lifecycle/pause",
            Operate,
            "Fail readiness and start no new work for a time: `{\"for\":\"30s\"}`. Ports stay open",
            |method| on(method, pause),
        ),
        Call::post(
            "/mgmt/v1/lifecycle/resume",
            Operate,
            "End a pause early",
            |method| on(method, resume),
        ),
        Call::post(
            "/mgmt/v1/lifecycle/preempt",
            Operate,
            "Save state, finish in-flight work and exit with code 0 before a deadline: \
         `{\"deadline\":\"20s\"}`",
            |method| on(method, preempt),
        ),
        Call::post(
            "/mgmt/v1/lifecycle/shutdown",
            Operate,
            "Shut down gracefully. `{\"force\":true}` exits immediately with code 1",
            |method| on(method, shutdown),
        ),
    ],
    capabilities: &["lifecycle", "pause", "preempt"],
    ..Tool::EMPTY
};

/// How long a pause lasts if the request has no duration.
const PAUSE_DEFAULT: Duration = Duration::from_mins(1);
/// Longest pause. A pause that is forgotten must not stop the work forever.
pub(super) const PAUSE_MAX: Duration = Duration::from_mins(10);
/// Longest deadline of a preemption, as for `--grace`.
const DEADLINE_MAX: Duration = Duration::from_hours(1);
/// Longest time for which a response waits until the image has carried out a request.
const OUTCOME_WITHIN: Duration = Duration::from_secs(10);
/// Interval at which the image is polled meanwhile.
const OUTCOME_EVERY: Duration = Duration::from_millis(10);

/// The query or the body of `POST /mgmt/v1/lifecycle/pause`.
#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct Pause {
    #[serde(rename = "for", skip_serializing_if = "Option::is_none")]
    time: Option<String>,
}

/// The body of `POST /mgmt/v1/lifecycle/preempt`.
#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct Preempt {
    #[serde(skip_serializing_if = "Option::is_none")]
    deadline: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    deadline_ms: Option<u64>,
    /// Why the process must exit, for the log.
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
    /// The program or user that sends the request, for the log.
    #[serde(skip_serializing_if = "Option::is_none")]
    by: Option<String>,
}

/// The optional body of `POST /mgmt/v1/lifecycle/shutdown`.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Shutdown {
    #[serde(default)]
    force: bool,
}

pub(super) type LifecycleResponse = Result<(StatusCode, Json<Value>), Problem>;

async fn show(State(lifecycle): Part<Lifecycle>) -> Json<Value> {
    json_response(&lifecycle.report())
}

async fn drain(State(lifecycle): Part<Lifecycle>) -> LifecycleResponse {
    apply_and_wait(&lifecycle, Request::Drain).await
}

async fn undrain(State(lifecycle): Part<Lifecycle>) -> LifecycleResponse {
    apply_and_wait(&lifecycle, Request::Undrain).await
}

async fn pause(
    State(lifecycle): Part<Lifecycle>,
    Query(query): Query<Pause>,
    body: Bytes,
) -> LifecycleResponse {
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
    let refuse = |reason: &str| Problem::conflict(format!("cannot pause: {reason}"));
    let drain = lifecycle.drain();
    if let Some(Err(error)) = drain.map(|drain| drain.ensure_pausable()) {
        return Err(refuse(&format!("{error:#}")));
    }

    let request = Request::Pause(time);
    let response = apply(&lifecycle, request.clone())?;
    let reason = match outcome(&lifecycle, &request).await {
        Poll::Ready(Ok(())) => return Ok(response),
        Poll::Ready(Err(error)) => format!("{error:#}"),
        Poll::Pending => format!(
            "the work has not stopped within {}",
            duration::format(OUTCOME_WITHIN)
        ),
    };
    // A drain or a shutdown may have ended the pause already.
    let _ = lifecycle.request(Request::Resume);
    Err(refuse(&reason))
}

async fn resume(State(lifecycle): Part<Lifecycle>) -> LifecycleResponse {
    apply(&lifecycle, Request::Resume)
}

async fn preempt(State(lifecycle): Part<Lifecycle>, body: Bytes) -> LifecycleResponse {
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
        "preempted: saving state, finishing in-flight work and exiting before the deadline"
    );
    apply(&lifecycle, Request::Preempt(deadline))
}

fn parse_duration(name: &str, text: &str) -> Result<Duration, Problem> {
    duration::parse(text).map_err(|error| Problem::bad_request(format!("{name}: {error}")))
}

async fn shutdown(State(lifecycle): Part<Lifecycle>, body: Bytes) -> LifecycleResponse {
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
    apply(&lifecycle, request)
}

/// Applies a lifecycle request. The status is 202 if it changed something, 200 if it was already in effect, and 409 if
/// the current state does not allow it.
pub(super) fn apply(lifecycle: &Lifecycle, request: Request) -> LifecycleResponse {
    let status = match lifecycle.request(request) {
        Ok(Applied::Now) => StatusCode::ACCEPTED,
        Ok(Applied::Already) => StatusCode::OK,
        Err(conflict) => return Err(Problem::conflict(conflict.to_string())),
    };
    Ok((status, json_response(&lifecycle.report())))
}

/// Does the same as [`apply`], and reports a failure of the image. A request that is still in flight after
/// [`OUTCOME_WITHIN`] continues, and counts as accepted.
async fn apply_and_wait(lifecycle: &Lifecycle, request: Request) -> LifecycleResponse {
    let (status, _) = apply(lifecycle, request.clone())?;
    match outcome(lifecycle, &request).await {
        Poll::Ready(Err(error)) => Err(Problem::conflict(format!("{error:#}"))),
        Poll::Ready(Ok(())) | Poll::Pending => Ok((status, json_response(&lifecycle.report()))),
    }
}

/// Waits until the image has carried out the request that was just applied, or until a later request has replaced it.
async fn outcome(lifecycle: &Lifecycle, request: &Request) -> Poll<anyhow::Result<()>> {
    let Some(drain) = lifecycle.drain() else {
        return Poll::Ready(Ok(()));
    };
    let requested_phase = lifecycle.phase();
    let deadline = Instant::now() + OUTCOME_WITHIN;

    while lifecycle.phase() == requested_phase {
        let outcome = drain.outcome(request);
        if outcome.is_ready() || Instant::now() >= deadline {
            return outcome;
        }
        tokio::time::sleep(OUTCOME_EVERY).await;
    }
    Poll::Ready(Ok(()))
}
