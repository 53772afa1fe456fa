//! Admin endpoints for operators: show the group, remove a member, transfer a lease.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::body::Bytes;
use axum::extract::rejection::BytesRejection;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::on;
use management::duration::millis;
use management::{AdminCall, Endpoint, Problem, Scope};
use serde::{Deserialize, Serialize};
use tokio::runtime::Handle;
use tokio::task::JoinError;
use tokio::time::{Instant, timeout_at};

use super::body::ok;
use super::response::ElectionState;
use crate::agent::{Agent, TransferError, TransferRefusal, TransferStart};
use crate::backend::{Consistency, Failure};
use crate::names::{is_holder, is_name};

/// Longest wait for the end of a transfer. The management interface cuts a request off after 30 seconds.
const TRANSFER_WAIT_MAX: Duration = Duration::from_secs(28);

/// The endpoints that only this image has.
const CALLS: &[AdminCall<Admin>] = &[
    AdminCall::get(
        "/mgmt/v1/cluster",
        Scope::Read,
        "Status of the Raft group: members, leader and quorum",
        |method| on(method, cluster),
    ),
    AdminCall::post(
        "/mgmt/v1/cluster/recover",
        Scope::Admin,
        "Recover from permanent quorum loss by continuing with this member alone",
        |method| on(method, recover),
    ),
    AdminCall::get(
        "/mgmt/v1/cluster/members",
        Scope::Read,
        "List members with their roles and reachability",
        |method| on(method, members),
    ),
    AdminCall::delete(
        "/mgmt/v1/cluster/members/{name}",
        Scope::Admin,
        "Remove a dead member",
        |method| on(method, remove),
    ),
    AdminCall::post(
        "/mgmt/v1/elections/{election}/transfer",
        Scope::Operate,
        "Transfer this sidecar's lease to a waiting candidate: `{\"to\": NAME}`",
        |method| on(method, transfer),
    ),
];

#[derive(Clone)]
struct Admin {
    agent: Arc<Agent>,
    /// Runtime of the backend. Requests arrive on the runtime of the management interface.
    runtime: Handle,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Transfer {
    to: Box<str>,
}

/// The response to a transfer that goes on after its request.
#[derive(Debug, Serialize)]
struct TransferInProgress<'s> {
    election: &'s str,
    to: &'s str,
    /// Time until the lease is handed over, unless the application resigns earlier.
    remaining_ms: u64,
}

/// Describes the endpoints that only this image has.
pub fn endpoints() -> Vec<Endpoint> {
    management::calls::endpoints(CALLS)
}

/// Adds the endpoints to the management interface. Their work runs on `runtime`.
pub fn add_to(management: &management::Handle, agent: Arc<Agent>, runtime: Handle) {
    management.add_admin_calls(CALLS, Admin { agent, runtime });
}

async fn cluster(State(admin): State<Admin>) -> Response {
    Json(admin.agent.backend().cluster()).into_response()
}

async fn members(State(admin): State<Admin>) -> Response {
    Json(admin.agent.backend().cluster().members).into_response()
}

async fn remove(
    State(admin): State<Admin>,
    Path(name): Path<String>,
) -> Result<StatusCode, Problem> {
    if !is_holder(&name) {
        return Err(invalid_name("member", &name));
    }
    let Admin { agent, runtime } = admin;
    let task = runtime.spawn(async move { agent.backend().remove_member(&name).await });
    task.await.map_err(shutting_down)?.map_err(problem)?;
    Ok(StatusCode::NO_CONTENT)
}

async fn recover(State(admin): State<Admin>) -> Result<StatusCode, Problem> {
    let Admin { agent, runtime } = admin;
    let task = runtime.spawn(async move { agent.backend().recover().await });
    task.await.map_err(shutting_down)?.map_err(problem)?;
    Ok(StatusCode::NO_CONTENT)
}

async fn transfer(
    State(admin): State<Admin>,
    Path(election): Path<String>,
    body: Result<Bytes, BytesRejection>,
) -> Result<Response, Problem> {
    let Transfer { to } = read_transfer(body)?;
    if !is_name(&election) {
        return Err(invalid_name("election", &election));
    }
    if !is_holder(&to) {
        return Err(invalid_name("candidate", &to));
    }
    let Admin { agent, runtime } = admin;
    let task =
        runtime.spawn(async move { run_transfer(&agent, &election.into(), &to.into()).await });
    task.await.map_err(shutting_down)?
}

/// Begins a transfer, and waits for its end if that is near.
async fn run_transfer(
    agent: &Arc<Agent>,
    election: &Arc<str>,
    to: &Arc<str>,
) -> Result<Response, Problem> {
    let until = Instant::now() + TRANSFER_WAIT_MAX;
    let election_state = |view| {
        let state = ElectionState::new(agent, election, &view, Consistency::Linearizable);
        ok(&state)
    };
    let transfer = match agent.transfer(election, to).await {
        Ok(TransferStart::Begun(transfer)) => transfer,
        Ok(TransferStart::AlreadyLeads(view)) => return Ok(election_state(view)),
        Err(TransferRefusal::Backend(failure)) => return Err(unavailable(failure.to_string())),
        Err(refusal) => return Err(Problem::conflict(refusal.to_string())),
    };

    if transfer.remaining() < TRANSFER_WAIT_MAX
        && let Ok(result) = timeout_at(until, transfer.end()).await
    {
        return result.map(election_state).map_err(transfer_problem);
    }
    let in_progress = TransferInProgress {
        election,
        to,
        remaining_ms: millis(transfer.remaining()),
    };
    Ok((StatusCode::ACCEPTED, Json(in_progress)).into_response())
}

/// The statuses differ from those of refusals, because the old leader has stopped.
fn transfer_problem(error: TransferError) -> Problem {
    let status = match error {
        TransferError::SuccessorGone(_) => StatusCode::BAD_GATEWAY,
        TransferError::Unconfirmed(_) => StatusCode::GATEWAY_TIMEOUT,
    };
    Problem::new(status, error.to_string())
}

/// Parses the body of a transfer whatever its `Content-Type` is, because `curl -d` calls it a form.
fn read_transfer(body: Result<Bytes, BytesRejection>) -> Result<Transfer, Problem> {
    let bytes = body.map_err(|error| Problem::bad_request(error.body_text()))?;
    let json: &[u8] = if bytes.is_empty() { b"{}" } else { &bytes };
    serde_json::from_slice(json).map_err(|error| {
        Problem::bad_request(format!(
            "invalid body: {error}; name the waiting candidate that gets the lease, as in \
             {{\"to\": \"app-1\"}}"
        ))
    })
}

fn problem(failure: Failure) -> Problem {
    let status = match failure {
        Failure::Invalid(_) => StatusCode::UNPROCESSABLE_ENTITY,
        Failure::Unsupported(_) => StatusCode::NOT_IMPLEMENTED,
        Failure::NoQuorum(_) | Failure::AccessDenied(_) | Failure::NoNamespace(_) => {
            StatusCode::SERVICE_UNAVAILABLE
        }
        Failure::Unknown(_) => StatusCode::GATEWAY_TIMEOUT,
        _ => StatusCode::CONFLICT,
    };
    Problem::new(status, failure.to_string())
}

fn invalid_name(kind: &str, name: &str) -> Problem {
    let message =
        format!("invalid {kind} name {name:?}: use 1 to 253 letters, digits and any of - _ . : @");
    Problem::unprocessable(message)
}

fn shutting_down(_: JoinError) -> Problem {
    unavailable("this sidecar is shutting down")
}

fn unavailable(detail: impl Into<String>) -> Problem {
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, detail)
}
