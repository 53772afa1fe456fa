//! Errors of the API, which all have the same JSON members.

use std::borrow::Cow;
use std::time::Duration;

use axum::http::StatusCode;
use management::duration::millis;
use raft_leases::FencingToken;
use serde::Serialize;

use super::response::Leader;
use crate::backend::{Failure, Lease};

/// An error, which is sent as JSON.
#[derive(Clone, Debug, Serialize)]
#[serde(transparent)]
pub struct Problem {
    #[serde(skip)]
    status: StatusCode,
    #[serde(skip)]
    allow: Option<&'static str>,
    shape: Box<Shape>,
}

/// Why a request has failed.
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Problem"))]
pub(super) struct Shape {
    /// A stable, machine-readable error code.
    error: &'static str,
    /// A human-readable message, which may change.
    message: Cow<'static, str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    leader: Option<Leader>,
    #[serde(skip_serializing_if = "Option::is_none")]
    retry_after_ms: Option<u64>,
    /// Remaining time of a lease that could not be renewed.
    #[serde(skip_serializing_if = "Option::is_none")]
    valid_for_ms: Option<u64>,
    /// The highest token of the election so far.
    #[serde(skip_serializing_if = "Option::is_none")]
    highest: Option<u64>,
}

// === impl Problem ===

impl Problem {
    /// Creates an error with its code and its sentence.
    pub fn new(
        status: StatusCode,
        error: &'static str,
        message: impl Into<Cow<'static, str>>,
    ) -> Self {
        let shape = Shape {
            error,
            message: message.into(),
            ..Shape::default()
        };
        Self {
            status,
            allow: None,
            shape: Box::new(shape),
        }
    }

    /// A value that is well formed but not allowed.
    pub fn invalid(message: impl Into<Cow<'static, str>>) -> Self {
        Self::new(StatusCode::UNPROCESSABLE_ENTITY, "invalid", message)
    }

    /// A request that is not well formed.
    pub fn bad_request(message: impl Into<Cow<'static, str>>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "bad_request", message)
    }

    pub(super) fn bad_election() -> Self {
        Self::invalid(
            "invalid election name: use 1 to 253 letters, digits and any of - _ . : @, and not \
             only dots",
        )
    }

    pub(super) fn no_such_path() -> Self {
        let message = "the API has no such path";
        Self::new(StatusCode::NOT_FOUND, "not_found", message)
    }

    pub(super) fn method_not_allowed(allow: &'static str) -> Self {
        let message = "this path does not accept the method of the request; the header Allow lists \
                       those that it accepts";
        let status = StatusCode::METHOD_NOT_ALLOWED;
        Self {
            allow: Some(allow),
            ..Self::new(status, "method_not_allowed", message)
        }
    }

    pub(super) fn too_large(max: usize) -> Self {
        let message =
            format!("the body of the request is too large: at most {max} bytes are allowed");
        Self::new(StatusCode::PAYLOAD_TOO_LARGE, "too_large", message)
    }

    pub(super) fn unauthorized() -> Self {
        let message = "the request needs the header Authorization: Bearer TOKEN, with the token of \
                       --http-token-file";
        Self::new(StatusCode::UNAUTHORIZED, "unauthorized", message)
    }

    pub(super) fn not_holder(leader: Option<&Lease>) -> Self {
        let message = "there is nothing to renew or resign: the lease has ended, or the session or \
                       the token is wrong";
        Self::new(StatusCode::CONFLICT, "not_holder", message).with_leader(leader)
    }

    /// The error for an empty body at a sidecar that holds no lease.
    pub(super) fn no_lease_here() -> Self {
        let message = "the body is empty, and this sidecar holds no lease: it has ended, or the sidecar has \
                       restarted; to keep a lease through restarts, send the last successful response as the body";
        Self::new(StatusCode::CONFLICT, "not_holder", message)
    }

    pub(super) fn contested() -> Self {
        let message = "the body is empty, and another process has requested this lease, so it stays until it \
                       expires; to release it, send the last successful response as the body";
        Self::new(StatusCode::CONFLICT, "not_holder", message)
    }

    pub(super) fn stale(leader: Option<&Lease>, highest: FencingToken) -> Self {
        let message = "the token does not belong to the current lease, so its sender does not lead";
        let problem = Self::new(StatusCode::CONFLICT, "stale", message).with_leader(leader);
        problem.with(|shape| shape.highest = Some(highest.0))
    }

    pub(super) fn not_leader(leader: Option<&Lease>) -> Self {
        let message = "the application of this sidecar does not lead this election";
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "not_leader", message).with_leader(leader)
    }

    /// A failed renewal. `remaining` is the time until the lease expires.
    pub(super) fn not_renewed(failure: &Failure, remaining: Duration) -> Self {
        let status = StatusCode::SERVICE_UNAVAILABLE;
        let problem = Self::new(status, "not_renewed", failure.to_string());
        problem.with(|shape| shape.valid_for_ms = Some(millis(remaining)))
    }

    pub(super) fn with_advice(self, advice: &str) -> Self {
        self.with(|shape| shape.message = format!("{}; {advice}", shape.message).into())
    }

    pub(super) fn retry_after(self, after: Duration) -> Self {
        // With 0, clients would repeat the request without a pause.
        self.with(|shape| shape.retry_after_ms = Some(millis(after).max(1)))
    }

    #[must_use]
    pub fn status(&self) -> StatusCode {
        self.status
    }

    /// The methods that this path allows.
    pub(super) fn allow(&self) -> Option<&'static str> {
        self.allow
    }

    fn with_leader(self, leader: Option<&Lease>) -> Self {
        self.with(|shape| shape.leader = leader.map(Leader::of))
    }

    fn with(mut self, change: impl FnOnce(&mut Shape)) -> Self {
        change(&mut self.shape);
        self
    }
}

impl From<Failure> for Problem {
    fn from(failure: Failure) -> Self {
        let (status, error) = match &failure {
            Failure::Held { .. } => (StatusCode::CONFLICT, "held"),
            Failure::DuplicateId(_) => (StatusCode::CONFLICT, "duplicate_id"),
            Failure::Lost(_) => (StatusCode::CONFLICT, "lost"),
            Failure::Refused(_) => (StatusCode::CONFLICT, "refused"),
            Failure::Invalid(_) => (StatusCode::UNPROCESSABLE_ENTITY, "invalid"),
            Failure::Limit(_) => (StatusCode::TOO_MANY_REQUESTS, "limit"),
            Failure::Unsupported(_) => (StatusCode::NOT_IMPLEMENTED, "unsupported"),
            // Clients know one code for all reasons why the store cannot be used.
            Failure::NoQuorum(_) | Failure::AccessDenied(_) | Failure::NoNamespace(_) => {
                (StatusCode::SERVICE_UNAVAILABLE, "no_quorum")
            }
            Failure::Unknown(_) => (StatusCode::GATEWAY_TIMEOUT, "unknown"),
        };
        let problem = Self::new(status, error, failure.to_string());
        match failure {
            Failure::Held {
                leader,
                retry_after,
            } => problem.with_leader(Some(&leader)).retry_after(retry_after),
            Failure::DuplicateId(leader) => problem.with_leader(Some(&leader)),
            Failure::Lost(leader) => problem.with_leader(leader.as_ref()),
            _ => problem,
        }
    }
}
