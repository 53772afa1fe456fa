//! Errors of the interface as `application/problem+json` (RFC 9457).

use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde_json::json;

/// An error response. An image's own admin endpoints use it too.
#[derive(Clone, Debug)]
pub struct Problem {
    status: StatusCode,
    detail: String,
    code: Option<&'static str>,
    headers: Box<HeaderMap>,
}

/// The `detail` of a problem, as an extension of its response.
#[derive(Clone, Debug)]
pub struct Detail(pub String);

// === impl Problem ===

impl Problem {
    /// Creates an error response. `detail` explains the error in one sentence.
    #[must_use]
    pub fn new(status: StatusCode, detail: impl Into<String>) -> Self {
        Self {
            status,
            detail: detail.into(),
            code: None,
            headers: Box::default(),
        }
    }

    /// Creates a response with status 400 Bad Request.
    #[must_use]
    pub fn bad_request(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, detail)
    }

    /// Creates a response with status 409 Conflict.
    #[must_use]
    pub fn conflict(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::CONFLICT, detail)
    }

    /// Creates a response with status 422 Unprocessable Content.
    #[must_use]
    pub fn unprocessable(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::UNPROCESSABLE_ENTITY, detail)
    }

    /// Creates a problem with status 501, for something that this image or this system cannot do.
    #[must_use]
    pub fn unsupported(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_IMPLEMENTED, detail)
    }

    /// Creates a problem with status 500.
    #[must_use]
    pub fn internal(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, detail)
    }

    /// The response of an image's own port during a pause: status 503, with the advice to retry.
    #[must_use]
    pub fn paused() -> Self {
        let detail = "the process is paused; try again later";
        Self::new(StatusCode::SERVICE_UNAVAILABLE, detail).header(header::RETRY_AFTER, "1")
    }

    /// The sentence that explains the error.
    pub fn detail(&self) -> &str {
        &self.detail
    }

    /// Adds the member `code`, by which programs recognise the error.
    #[must_use]
    pub fn code(mut self, code: &'static str) -> Self {
        self.code = Some(code);
        self
    }

    /// Adds a header to the response.
    pub fn header(mut self, name: HeaderName, value: &'static str) -> Self {
        self.headers.insert(name, HeaderValue::from_static(value));
        self
    }

    /// Replaces the body of an error response with a problem document, unless it is already JSON or HTML. Headers such
    /// as `Allow` are kept.
    pub fn wrap(response: Response) -> Response {
        let status = response.status();
        let kind = response.headers().get(header::CONTENT_TYPE);
        let error = status.is_client_error() || status.is_server_error();
        // A failing health check explains itself in JSON, and a browser gets a page.
        let has_explanation = kind.is_some_and(|kind| {
            kind.as_bytes().ends_with(b"json") || kind.as_bytes().starts_with(b"text/html")
        });
        if !error || has_explanation {
            return response;
        }
        let mut headers = Box::new(response.headers().clone());
        headers.remove(header::CONTENT_TYPE);
        headers.remove(header::CONTENT_LENGTH);
        let detail = match status {
            StatusCode::NOT_FOUND => {
                "there is no such endpoint; GET /mgmt/v1 on the admin port lists all"
            }
            StatusCode::METHOD_NOT_ALLOWED => {
                "this endpoint does not accept the method; the header Allow lists those it accepts"
            }
            StatusCode::PAYLOAD_TOO_LARGE => "the body is longer than 64 KiB",
            StatusCode::BAD_REQUEST => "the query or the body of the request is not valid",
            _ => "the request was refused",
        };
        Self {
            status,
            detail: detail.to_owned(),
            code: None,
            headers,
        }
        .into_response()
    }
}

/// A task that panicked or was cancelled is an internal error.
impl From<tokio::task::JoinError> for Problem {
    fn from(error: tokio::task::JoinError) -> Self {
        Self::internal(error.to_string())
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let mut body = json!({
            "type": "about:blank",
            "title": self.status.canonical_reason().unwrap_or("Error"),
            "status": self.status.as_u16(),
            "detail": self.detail,
        });
        if let Some(code) = self.code {
            body["code"] = code.into();
        }
        let kind = [(header::CONTENT_TYPE, "application/problem+json")];
        let detail = axum::Extension(Detail(self.detail));
        (self.status, *self.headers, kind, detail, body.to_string()).into_response()
    }
}
