//! Lets web pages of other sites read the answers of a route (CORS, in the Fetch standard).

use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, header};

use crate::config::ANY_SITE;

/// Answer headers that scripts of the page may read.
const EXPOSED: HeaderValue = HeaderValue::from_static(
    "scatter-coverage, scatter-degraded, scatter-differing, server-timing, retry-after",
);
/// For how many seconds browsers remember what they may send.
const REMEMBERED_FOR: HeaderValue = HeaderValue::from_static("600");

/// The sites whose pages may read the answers of a route, and the site that asks.
pub(super) struct Cors {
    allowed: HeaderValue,
}

// === impl Cors ===

impl Cors {
    /// `None` if the request comes from no other site, or from one that may not read the answer.
    pub(super) fn of(sites: &[String], headers: &HeaderMap) -> Option<Self> {
        let origin = headers.get(header::ORIGIN)?;
        let is_allowed = |site: &String| origin.as_bytes().eq_ignore_ascii_case(site.as_bytes());
        let allowed = if sites.iter().any(is_allowed) {
            origin.clone()
        } else if sites.iter().any(|site| site == ANY_SITE) {
            HeaderValue::from_static(ANY_SITE)
        } else {
            return None;
        };
        Some(Self { allowed })
    }

    /// The answer if a browser only asks what it may send. Leaves are not called for that.
    pub(super) fn preflight(&self, request: &Request<Body>) -> Option<Response<Body>> {
        let headers = request.headers();
        let method = headers.get(header::ACCESS_CONTROL_REQUEST_METHOD)?;
        if request.method() != Method::OPTIONS {
            return None;
        }
        let mut answer = Response::new(Body::empty());
        *answer.status_mut() = StatusCode::NO_CONTENT;
        let allowed = answer.headers_mut();
        allowed.insert(header::ACCESS_CONTROL_ALLOW_METHODS, method.clone());
        if let Some(names) = headers.get(header::ACCESS_CONTROL_REQUEST_HEADERS) {
            allowed.insert(header::ACCESS_CONTROL_ALLOW_HEADERS, names.clone());
        }
        allowed.insert(header::ACCESS_CONTROL_MAX_AGE, REMEMBERED_FOR);
        self.allow(allowed);
        Some(answer)
    }

    /// Allows the page to read an answer with these headers.
    pub(super) fn allow(&self, headers: &mut HeaderMap) {
        if self.allowed != ANY_SITE {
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
