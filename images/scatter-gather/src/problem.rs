//! The body of an error response (RFC 9457).

use axum::http::StatusCode;
use serde::Serialize;
use serde_json::{Value, json};

pub(crate) const CONTENT_TYPE: &str = "application/problem+json";

/// `error` is a stable code for programs, and `detail` a message for people.
pub(crate) fn document(status: StatusCode, error: impl Serialize, detail: &str) -> Value {
    json!({
        "type": "about:blank",
        "title": status.canonical_reason(),
        "status": status.as_u16(),
        "error": error,
        "detail": detail,
    })
}
