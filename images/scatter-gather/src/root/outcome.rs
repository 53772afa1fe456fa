//! Counts each request that was sent to leaves once, by the response that its client gets.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use axum::body::Body;
use axum::http::Response;
use http_body_util::BodyExt;
use management::facts::Level;

use super::ServedRoute;
use super::counters::Counters;
use super::error_response::{ErrorCode, ErrorResponse};
use super::leaf_request::Plan;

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
            Some(error) => count_failed_merge(&self.served.counters, Level::Trouble, error),
            None => count_success(&self.served.counters, self.is_degraded),
        }
    }
}

/// Counts a request that ends with an error of this process, or with the refusal of all leaves.
pub(super) fn count_error(plan: &Plan<'_>, error: &ErrorResponse) {
    let counters = &plan.served.counters;
    let level = match error.code {
        ErrorCode::MergeTimeout | ErrorCode::LeavesLate => plan.timeout_level(),
        _ => Level::Trouble,
    };
    if let ErrorCode::MergeFailed | ErrorCode::MergeTimeout | ErrorCode::Busy = error.code {
        return count_failed_merge(counters, level, &error.detail);
    }
    counters.failed.fetch_add(1, Relaxed);
    if error.code != ErrorCode::Declined {
        counters
            .last_failed
            .record(level, "a request failed", &error.detail);
    }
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
            count_failed_merge(counters, Level::Trouble, &reason())
        }
        400.. => {
            counters.failed.fetch_add(1, Relaxed);
            // Until a merge has succeeded, a wrong URL in the route is as likely as a bad query.
            if counters.succeeded.load(Relaxed) + counters.degraded.load(Relaxed) == 0 {
                counters
                    .last_failed_merge
                    .record(Level::Warning, "a merge was refused", &reason());
            }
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
    counters.last_failed.record_success();
    counters.last_failed_merge.record_success();
}

fn count_failed_merge(counters: &Counters, level: Level, reason: &str) {
    counters.merge_failed.fetch_add(1, Relaxed);
    counters
        .last_failed_merge
        .record(level, "a merge failed", reason);
}
