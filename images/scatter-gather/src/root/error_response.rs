//! Errors that clients get, as `application/problem+json`.

use std::fmt::Display;
use std::time::Instant;

use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, Response, StatusCode, header};
use axum::response::IntoResponse;
use gathering::fields::InvalidHeader;
use gathering::merge::page::InvalidPage;
use gathering::policy::{Coverage, Status};
use gathering::record::Record;
use serde::Serialize;
use serde_json::Value;

use super::fan_out::Gathered;
use super::leaf_call::ACCEPT_PARTIAL;
use super::typed;
use crate::load_budget::Overloaded;
use crate::memory_budget::{NoMemory, RequestMemory};
use crate::problem;

/// Highest number of shards whose errors are named in `detail`.
const EXAMPLES_MAX: usize = 5;

/// The `error` member of an error response. Clients match on these names, so a variant must not be renamed.
#[derive(Clone, Copy, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum ErrorCode {
    BadRequest,
    /// This process is overloaded.
    Busy,
    CanaryFailed,
    /// All leaves refused the request in the same way.
    Declined,
    /// The body of the request did not arrive in time.
    Late,
    /// Shards are missing because their leaves, or this process, were overloaded.
    LeavesBusy,
    LeavesFailed,
    LeavesLate,
    LeavesUnknown,
    Loop,
    MergeFailed,
    MergeTimeout,
    NoRoute,
    Paused,
    TooLarge,
}

/// The response to a request that has failed.
pub(super) struct ErrorResponse {
    pub(super) status: StatusCode,
    pub(super) code: ErrorCode,
    pub(super) detail: String,
    pub(super) coverage: Option<Box<Coverage>>,
    /// Whether the request can never fit into the memory budget, so that the client must not be told to retry.
    pub(super) exceeds_budget: bool,
    /// The response of a leaf, if all of them refuse the request. The client gets it instead of ours.
    pub(super) leaf_response: Option<Box<Response<Body>>>,
}

// === impl ErrorResponse ===

impl ErrorResponse {
    pub(super) fn new(status: StatusCode, code: ErrorCode, detail: impl Into<String>) -> Self {
        Self {
            status,
            code,
            detail: detail.into(),
            coverage: None,
            exceeds_budget: false,
            leaf_response: None,
        }
    }

    /// The client has to change its request.
    pub(super) fn bad_request(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, ErrorCode::BadRequest, detail)
    }

    /// This process is overloaded, and the client may try again.
    pub(super) fn busy(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::TOO_MANY_REQUESTS, ErrorCode::Busy, detail)
    }

    /// The body of the request, or a copy of it, does not fit into the memory budget.
    pub(super) fn no_memory_for_body(error: &NoMemory, memory: &RequestMemory) -> Self {
        let detail = format!("not enough memory for the body of the request: {error}");
        Self {
            exceeds_budget: memory.exceeds_budget(),
            ..Self::busy(detail)
        }
    }

    /// An operator has paused the process, and the client may try again.
    pub(super) fn paused() -> Self {
        let detail = "the process is paused; try again later";
        Self::new(StatusCode::SERVICE_UNAVAILABLE, ErrorCode::Paused, detail)
    }

    /// The responses of the leaves could not be merged.
    pub(super) fn merge_failed(error: impl Display, coverage: Coverage) -> Self {
        let detail = format!("merging the leaf responses failed: {error}");
        let error = Self::new(StatusCode::BAD_GATEWAY, ErrorCode::MergeFailed, detail);
        error.with(coverage)
    }

    /// A shard has responded with a list, and says that it has further entries which the result may need.
    pub(super) fn truncated_list(reason: impl Display, mut coverage: Coverage) -> Self {
        coverage.revoke(false);
        let detail = format!("a leaf's response is incomplete: {reason}; {ACCEPT_PARTIAL}");
        Self::new(StatusCode::BAD_GATEWAY, ErrorCode::LeavesFailed, detail).with(coverage)
    }

    /// Merging took too long.
    pub(super) fn merge_timeout() -> Self {
        let late = "the timeout expired while merging the leaf responses";
        Self::new(StatusCode::GATEWAY_TIMEOUT, ErrorCode::MergeTimeout, late)
    }

    /// The body of the response.
    fn problem(&self) -> Value {
        let mut problem = problem::document(self.status, self.code, &self.detail);
        if let Some(coverage) = &self.coverage {
            problem["coverage"] = coverage.to_json();
        }
        problem
    }

    fn with(self, coverage: Coverage) -> Self {
        Self {
            coverage: Some(Box::new(coverage)),
            ..self
        }
    }
}

impl From<InvalidHeader> for ErrorResponse {
    fn from(error: InvalidHeader) -> Self {
        Self::bad_request(error.to_string())
    }
}

impl From<InvalidPage> for ErrorResponse {
    fn from(error: InvalidPage) -> Self {
        Self::bad_request(error.to_string())
    }
}

impl From<Overloaded> for ErrorResponse {
    fn from(error: Overloaded) -> Self {
        Self::busy(error.to_string())
    }
}

impl IntoResponse for ErrorResponse {
    fn into_response(self) -> Response<Body> {
        let problem = self.problem();
        let mut headers = HeaderMap::new();
        if let Some(coverage) = &self.coverage {
            add_coverage_headers(&mut headers, coverage);
        }
        if matches!(self.status.as_u16(), 429 | 503) && !self.exceeds_budget {
            headers.insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
        }
        if let Some(response) = self.leaf_response {
            return (self.status, headers, *response).into_response();
        }
        headers.insert(
            header::CONTENT_TYPE,
            HeaderValue::from_static(problem::CONTENT_TYPE),
        );
        (self.status, headers, problem.to_string()).into_response()
    }
}

/// The HTTP reply to clients that are refused because too many are connected.
pub(crate) fn connection_limit_response() -> String {
    let error = ErrorResponse::busy("too many clients are connected; try again later");
    let problem = error.problem().to_string();
    let length = problem.len();
    format!(
        "HTTP/1.1 429 Too Many Requests\r\ncontent-type: application/problem+json\r\nretry-after: 1\r\n\
         connection: close\r\ncontent-length: {length}\r\n\r\n{problem}"
    )
}

/// Adds the headers that report which shards are missing.
pub(super) fn add_coverage_headers(headers: &mut HeaderMap, coverage: &Coverage) {
    if let Ok(value) = HeaderValue::try_from(coverage.to_string()) {
        headers.insert("scatter-coverage", value);
    }
    if coverage.is_degraded() {
        mark_degraded(headers);
    }
}

/// Adds the headers of a response that is incomplete, or that may be wrong.
pub(super) fn mark_degraded(headers: &mut HeaderMap) {
    headers.insert("scatter-degraded", HeaderValue::from_static("?1"));
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
}

/// Merges until the time is over.
pub(super) async fn within<T>(
    end: Instant,
    coverage: Coverage,
    merging: impl Future<Output = anyhow::Result<T>>,
) -> Result<T, ErrorResponse> {
    match tokio::time::timeout_at(end.into(), merging).await {
        Ok(response) => response.map_err(|error| ErrorResponse::merge_failed(error, coverage)),
        Err(_) => Err(ErrorResponse::merge_timeout().with(coverage)),
    }
}

// === impl Gathered ===

impl Gathered {
    /// The error for a request whose responses are not enough for the policy.
    pub(super) fn error(&self) -> ErrorResponse {
        // A redirect is passed on only if all leaves send the client to the same address.
        if let Some(status) = self.declined
            && let Some(first) = self.records.first()
            && self
                .records
                .iter()
                .all(|it| location(it) == location(first))
        {
            let status = StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_REQUEST);
            let mut response = typed(&first.kind, first.body.clone());
            response.headers_mut().extend(first.headers.clone());
            let detail = format!("all leaves refused the request with status {status}");
            let error = ErrorResponse::new(status, ErrorCode::Declined, detail);
            return ErrorResponse {
                leaf_response: Some(Box::new(response)),
                ..error.with(self.coverage)
            };
        }
        self.not_enough()
    }

    /// The first shard for each way in which shards have failed, such as a timeout, status 404 and status 500.
    fn examples_of_failures(&self) -> Vec<&Record> {
        let mut examples: Vec<&Record> = Vec::new();
        for record in &self.records {
            let has_failed = record.status != Status::Ok && record.error.is_some();
            let is_alike =
                |known: &&Record| known.status == record.status && known.http == record.http;
            if has_failed && !examples.iter().any(is_alike) {
                examples.push(record);
            }
        }
        examples.truncate(EXAMPLES_MAX);
        examples
    }

    /// The error that too few shards have responded.
    fn not_enough(&self) -> ErrorResponse {
        let count = |status| self.coverage.count(status);
        // A shard is rejected without any call only if it has no address.
        let is_unknown =
            |record: &&Record| record.status == Status::Rejected && record.attempts == 0;
        let unknown = self.records.iter().filter(is_unknown).count();
        let failed = count(Status::Failed) + count(Status::TooLarge);
        let late = count(Status::Timeout);
        let rejected = count(Status::Rejected);

        // The most frequent cause counts, and of equal ones the first.
        let (status, mut code) = if failed >= late.max(rejected) {
            (StatusCode::BAD_GATEWAY, ErrorCode::LeavesFailed)
        } else if late >= rejected {
            (StatusCode::GATEWAY_TIMEOUT, ErrorCode::LeavesLate)
        } else if 2 * unknown > rejected {
            (StatusCode::SERVICE_UNAVAILABLE, ErrorCode::LeavesUnknown)
        } else {
            (StatusCode::SERVICE_UNAVAILABLE, ErrorCode::LeavesBusy)
        };
        let mut what = "too few shards responded for the policy of this route";
        if self.canary {
            code = ErrorCode::CanaryFailed;
            what = "the canary request to the first shard failed";
        }

        let mut detail = format!("{what} ({})", self.coverage);
        for record in self.examples_of_failures() {
            let error = record.error.as_deref().unwrap_or_default();
            detail.push_str(&format!("; shard {}: {error}", record.shard));
            if let Some(Ok(location)) = location(record).map(HeaderValue::to_str) {
                detail.push_str(&format!(
                    ", which redirects to {location}; use that address in `leaf`"
                ));
            }
        }
        ErrorResponse::new(status, code, detail).with(self.coverage)
    }
}

/// The address to which a leaf redirects.
fn location(record: &Record) -> Option<&HeaderValue> {
    record.headers.get(header::LOCATION)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_codes_keep_their_released_spelling() {
        let codes = [
            (ErrorCode::BadRequest, "bad_request"),
            (ErrorCode::Busy, "busy"),
            (ErrorCode::CanaryFailed, "canary_failed"),
            (ErrorCode::Declined, "declined"),
            (ErrorCode::Late, "late"),
            (ErrorCode::LeavesBusy, "leaves_busy"),
            (ErrorCode::LeavesFailed, "leaves_failed"),
            (ErrorCode::LeavesLate, "leaves_late"),
            (ErrorCode::LeavesUnknown, "leaves_unknown"),
            (ErrorCode::Loop, "loop"),
            (ErrorCode::MergeFailed, "merge_failed"),
            (ErrorCode::MergeTimeout, "merge_timeout"),
            (ErrorCode::NoRoute, "no_route"),
            (ErrorCode::Paused, "paused"),
            (ErrorCode::TooLarge, "too_large"),
        ];
        for (code, expected) in codes {
            let error = ErrorResponse::new(StatusCode::BAD_GATEWAY, code, "");
            assert_eq!(error.problem()["error"], expected);
        }
    }
}
