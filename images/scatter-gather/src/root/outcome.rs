//! Counts each request that was sent to leaves once, by the response that its client gets.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use axum::body::Body;
use axum::http::Response;
use http_body_util::BodyExt;
use management::outcomes::Setback;

use super::ServedRoute;
use super::counters::{Counters, RAISE_TIMEOUT, RENEW_KEYS};
use super::error_response::{ErrorCode, ErrorResponse};
use super::leaf_request::Plan;

const REPAIR_MERGE: &str =
    "correct the route's `merge` or `timeout`, or repair its merge container";

/// A response of the merge container that can still break off. It is counted when it is dropped.
struct Forwarding {
    served: Arc<ServedRoute>,
    is_degraded: bool,
    error: Option<String>,
}

impl Forwarding {
    fn fail(&mut self, error: axum::Error) -> axum::Error {
        self.error = Some(format!("the merge container's response broke off: {error}"));
        error
    }
}

impl Drop for Forwarding {
    fn drop(&mut self) {
        match &self.error {
            Some(error) => count_failed_merge(&self.served.counters, Setback::Failed, error),
            None => count_success(&self.served.counters, self.is_degraded),
        }
    }
}

/// Counts a request that ends with an error of this process, or with the refusal of all leaves.
pub(super) fn count_error(plan: &Plan<'_>, error: &ErrorResponse) {
    let counters = &plan.served.counters;
    let is_key_rejected = plan.rejects_own_key(error.status.as_u16());
    let setback = match error.code {
        ErrorCode::MergeTimeout | ErrorCode::LeavesLate => plan.timeout_setback(),
        ErrorCode::Declined if !is_key_rejected => Setback::Declined,
        _ => Setback::Failed,
    };
    if let ErrorCode::MergeFailed | ErrorCode::MergeTimeout | ErrorCode::Busy = error.code {
        return count_failed_merge(counters, setback, &error.detail);
    }
    counters.failed.fetch_add(1, Relaxed);
    let (event, remedy) = match error.code {
        ErrorCode::Declined if is_key_rejected => ("a request failed", RENEW_KEYS),
        ErrorCode::Declined => (
            "the leaves decline nearly all requests, the last one",
            "check the clients' queries, the leaves' data, and the route's `leaf`",
        ),
        ErrorCode::LeavesLate => ("a request failed", RAISE_TIMEOUT),
        _ => (
            "a request failed",
            "see the finding about the shards, or allow partial results with `policy`",
        ),
    };
    counters
        .gathering
        .record(setback, event, &error.detail, remedy);
}

/// Counts a request that ends with the response of a merger.
pub(super) fn count_response(
    served: &Arc<ServedRoute>,
    response: Response<Body>,
) -> Response<Body> {
    let counters = &served.counters;
    let is_degraded = response.headers().contains_key("scatter-degraded");
    let status = response.status();
    let reason = || format!("the merge container responded with status {status}");
    match status.as_u16() {
        // The listed client errors concern the request that this process has built, and not the client's query.
        405 | 408 | 411 | 413 | 415 | 429 | 500.. => {
            count_failed_merge(counters, Setback::Failed, &reason())
        }
        400.. => {
            counters.failed.fetch_add(1, Relaxed);
            counters.merging.record(
                Setback::Declined,
                "a merge was refused",
                &reason(),
                "check the clients' queries, and the URL in the route's `merge`",
            );
        }
        _ if served.merge.is_some() => {
            let mut forwarding = Forwarding {
                served: Arc::clone(served),
                is_degraded,
                error: None,
            };
            return response
                .map(|body| Body::new(body.map_err(move |error| forwarding.fail(error))));
        }
        _ => count_success(counters, is_degraded),
    }
    response
}

fn count_success(counters: &Counters, is_degraded: bool) {
    let counter = if is_degraded {
        &counters.degraded
    } else {
        &counters.succeeded
    };
    counter.fetch_add(1, Relaxed);
    counters.gathering.succeed();
    counters.merging.succeed();
}

fn count_failed_merge(counters: &Counters, setback: Setback, reason: &str) {
    counters.merge_failed.fetch_add(1, Relaxed);
    counters
        .merging
        .record(setback, "a merge failed", reason, REPAIR_MERGE);
}
