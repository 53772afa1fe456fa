//! Lets web pages of other origins read the responses of a route (CORS, in the Fetch standard).

use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, header};

use crate::config::ANY_ORIGIN;

/// Response headers that scripts of the page may read.
const EXPOSED: HeaderValue = HeaderValue::from_static(
    "scatter-coverage, scatter-degraded, scatter-differing, server-timing, retry-after, scatter-removed-rows",
);
/// For how many seconds browsers remember what they may send.
const PREFLIGHT_MAX_AGE: HeaderValue = HeaderValue::from_static("600");

/// The CORS permission for a request from an origin that may read the responses of the route.
pub(super) struct Cors {
    allowed: HeaderValue,
}

// === impl Cors ===

impl Cors {
    /// `None` if the request comes from no other origin, or from one that may not read the response.
    pub(super) fn of(origins: &[String], headers: &HeaderMap) -> Option<Self> {
        let requested = headers.get(header::ORIGIN)?;
        let is_allowed =
            |origin: &String| requested.as_bytes().eq_ignore_ascii_case(origin.as_bytes());
        let allowed = if origins.iter().any(is_allowed) {
            requested.clone()
        } else if origins.iter().any(|origin| origin == ANY_ORIGIN) {
            HeaderValue::from_static(ANY_ORIGIN)
        } else {
            return None;
        };
        Some(Self { allowed })
    }

    /// The response to a browser's preflight request. Leaves are not called for that.
    pub(super) fn preflight(&self, request: &Request<Body>) -> Option<Response<Body>> {
        let headers = request.headers();
        let method = headers.get(header::ACCESS_CONTROL_REQUEST_METHOD)?;
        if request.method() != Method::OPTIONS {
            return None;
        }
        let mut response = Response::new(Body::empty());
        *response.status_mut() = StatusCode::NO_CONTENT;
        let allowed = response.headers_mut();
        allowed.insert(header::ACCESS_CONTROL_ALLOW_METHODS, method.clone());
        if let Some(names) = headers.get(header::ACCESS_CONTROL_REQUEST_HEADERS) {
            allowed.insert(header::ACCESS_CONTROL_ALLOW_HEADERS, names.clone());
        }
        allowed.insert(header::ACCESS_CONTROL_MAX_AGE, PREFLIGHT_MAX_AGE);
        self.allow(allowed);
        Some(response)
    }

    /// Allows the page to read a response with these headers.
    pub(super) fn allow(&self, headers: &mut HeaderMap) {
        if self.allowed != ANY_ORIGIN {
            headers.insert(
                header::ACCESS_CONTROL_ALLOW_CREDENTIALS,
                HeaderValue::from_static("true"),
            );
            headers.append(header::VARY, HeaderValue::from_static("origin"));
        }
        headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, self.allowed.clone());
        headers.insert(header::ACCESS_CONTROL_EXPOSE_HEADERS, EXPOSED);
    }
}
