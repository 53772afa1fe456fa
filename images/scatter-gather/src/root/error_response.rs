//! Errors that clients get, as `application/problem+json`.

use std::time::Instant;

use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, Response, StatusCode, header};
use axum::response::IntoResponse;
use gathering::policy::{Coverage, Status};
use gathering::record::Record;
use serde_json::Value;

use super::fan_out::Gathered;
use super::typed;
use crate::problem;

/// Highest number of shards whose errors are named in `detail`.
const EXAMPLES_MAX: usize = 5;
/// The error that this process has too much to do.
pub(super) const BUSY: &str = "busy";
/// The error that shards are missing because their leaves, or this process, had too much to do.
pub(super) const LEAVES_BUSY: &str = "leaves_busy";

/// Why there is no response.
pub(super) struct ErrorResponse {
    pub(super) status: StatusCode,
    /// A word for programs.
    pub(super) kind: &'static str,
    pub(super) detail: String,
    pub(super) coverage: Option<Box<Coverage>>,
    /// The response of a leaf, if all of them refuse the request. The client gets it instead of ours.
    pub(super) leaf_response: Option<Box<Response<Body>>>,
}

// === impl ErrorResponse ===

impl ErrorResponse {
    pub(super) fn new(status: StatusCode, kind: &'static str, detail: impl Into<String>) -> Self {
        Self {
            status,
            kind,
            detail: detail.into(),
            coverage: None,
            leaf_response: None,
        }
    }

    /// The client has to change its request.
    pub(super) fn bad_request(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "bad_request", detail)
    }

    /// There is too much to do, and the client may try again.
    pub(super) fn busy(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::TOO_MANY_REQUESTS, BUSY, detail)
    }

    /// The body of the request, or a copy of it, does not fit into the memory budget.
    pub(super) fn no_memory_for_body(error: &str) -> Self {
        Self::busy(format!(
            "not enough memory for the body of the request: {error}"
        ))
    }

    /// An operator has paused the process, and the client may try again.
    pub(super) fn paused() -> Self {
        let detail = "the process is paused; try again later";
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "paused", detail)
    }

    /// The responses of the leaves could not be merged.
    pub(super) fn merge_failed(error: &str, coverage: Coverage) -> Self {
        let detail = format!("merging the leaf responses failed: {error}");
        let error = Self::new(StatusCode::BAD_GATEWAY, "merge_failed", detail);
        error.with(coverage)
    }

    /// Merging took too long.
    pub(super) fn merge_timeout() -> Self {
        let late = "the timeout expired while merging the leaf responses";
        Self::new(StatusCode::GATEWAY_TIMEOUT, "merge_timeout", late)
    }

    /// The body of the response.
    fn problem(&self) -> Value {
        let mut problem = problem::document(self.status, self.kind, &self.detail);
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

impl IntoResponse for ErrorResponse {
    fn into_response(self) -> Response<Body> {
        let problem = self.problem();
        let mut headers = HeaderMap::new();
        if let Some(coverage) = &self.coverage {
            add_coverage_headers(&mut headers, coverage);
        }
        if matches!(self.status.as_u16(), 429 | 503) {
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

/// Adds the headers that say which shards are missing.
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
    merging: impl Future<Output = Result<T, String>>,
) -> Result<T, ErrorResponse> {
    match tokio::time::timeout_at(end.into(), merging).await {
        Ok(response) => response.map_err(|error| ErrorResponse::merge_failed(&error, coverage)),
        Err(_) => Err(ErrorResponse::merge_timeout().with(coverage)),
    }
}

// === impl Gathered ===

impl Gathered {
    /// The records, if they are enough for a response.
    pub(super) fn check(self) -> Result<Vec<Record>, ErrorResponse> {
        if self.enough {
            return Ok(self.records);
        }
        if let Some(status) = self.declined
            && let Some(first) = self.records.first()
            && self.has_one_location()
        {
            let status = StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_REQUEST);
            let mut response = typed(&first.kind, first.body.clone());
            response.headers_mut().extend(first.headers.clone());
            let error = ErrorResponse::new(status, "declined", "all leaves refused the request");
            return Err(ErrorResponse {
                leaf_response: Some(Box::new(response)),
                ..error.with(self.coverage)
            });
        }
        Err(self.not_enough())
    }

    /// Whether the leaves send the client to the same address, or nowhere.
    fn has_one_location(&self) -> bool {
        let mut locations = self
            .records
            .iter()
            .map(|record| record.headers.get(header::LOCATION));
        let first = locations.next().flatten();
        locations.all(|location| location == first)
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
    fn not_enough(self) -> ErrorResponse {
        let count = |status| self.coverage.count(status);
        // A shard is rejected without any call only if it has no address.
        let is_unknown =
            |record: &&Record| record.status == Status::Rejected && record.attempts == 0;
        let unknown = self.records.iter().filter(is_unknown).count();
        let rejection = if 2 * unknown > count(Status::Rejected) {
            "leaves_unknown"
        } else {
            LEAVES_BUSY
        };
        let causes = [
            (
                count(Status::Failed) + count(Status::TooLarge),
                StatusCode::BAD_GATEWAY,
                "leaves_failed",
            ),
            (
                count(Status::Timeout),
                StatusCode::GATEWAY_TIMEOUT,
                "leaves_late",
            ),
            (
                count(Status::Rejected),
                StatusCode::SERVICE_UNAVAILABLE,
                rejection,
            ),
        ];
        // The most frequent one, and of equal ones the first.
        let cause = causes.into_iter().rev().max_by_key(|(count, ..)| *count);
        let (_, status, mut kind) = cause.unwrap_or((0, StatusCode::BAD_GATEWAY, "leaves_failed"));
        let mut what = "too few shards responded for the policy of this route";
        if self.canary {
            kind = "canary_failed";
            what = "the canary request to the first shard failed";
        }

        let mut detail = format!("{what} ({})", self.coverage);
        for record in self.examples_of_failures() {
            let error = record.error.as_deref().unwrap_or_default();
            detail.push_str(&format!("; shard {}: {error}", record.shard));
            if let Some(Ok(location)) = record
                .headers
                .get(header::LOCATION)
                .map(HeaderValue::to_str)
            {
                detail.push_str(&format!(
                    ", which redirects to {location}; use that address in `leaf`"
                ));
            }
        }
        ErrorResponse::new(status, kind, detail).with(self.coverage)
    }
}
