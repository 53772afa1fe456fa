//! Decides which requests may use the admin interface.
//!
//! Listening on loopback is not enough, because a web page can make a browser on the same machine send requests there.
//! So requests with an `Origin` header or a foreign `Host` (DNS rebinding) are refused, and a request that changes
//! something needs a header that an HTML form cannot set. If a token file is configured, everything but the probes
//! needs the token. [`crate::login`] asks browsers for it.

use std::net::IpAddr;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::uri::Authority;
use axum::http::{HeaderMap, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use crate::core::Core;
use crate::login;
use crate::problem::Problem;
use crate::server::Peer;

/// The paths that need no token: the probes and the metrics.
const OPEN_PATHS: &[&str] = &["/livez", "/healthz", "/readyz", "/startupz", "/metrics"];

/// Middleware that refuses a request to the admin listener unless it meets the rules of this module.
pub(crate) async fn guard(State(core): State<Arc<Core>>, request: Request, next: Next) -> Response {
    match refusal(&core, &request) {
        Some(refusal) => refusal,
        None => next.run(request).await,
    }
}

fn refusal(core: &Core, request: &Request) -> Option<Response> {
    let headers = request.headers();
    let refuse = |status, detail| Some(Problem::new(status, detail).into_response());
    let loopback = core.admin_addr.ip().is_loopback();
    // People who know the token may use the interface in a browser, so its own pages may send requests.
    let allowed = if core.token.is_some() && login::is_own_page(headers) {
        refuse_foreign_hosts(headers, loopback)
    } else {
        refuse_browsers(headers, loopback)
    };
    if let Err((status, detail)) = allowed {
        return refuse(status, detail);
    }
    let peer = request.extensions().get::<Peer>().copied();
    let path = request.uri().path();
    if path == login::PATH {
        return None;
    }
    let by_socket = matches!(peer, Some(Peer::Unix));
    let needs_token = !by_socket && !OPEN_PATHS.contains(&path);
    if needs_token && let Some(token) = &core.token {
        let given = bearer(headers);
        let admitted = match given {
            Some(given) => token.admits(given),
            None => login::has_cookie(core, headers),
        };
        if !admitted && given.is_none() && login::wants_page(request.method(), headers) {
            return Some(login::form(core, request.uri(), ""));
        }
        if !admitted {
            let detail =
                "the token is missing or wrong; send the header Authorization: Bearer TOKEN";
            let problem = Problem::new(StatusCode::UNAUTHORIZED, detail);
            let problem = problem.header(header::WWW_AUTHENTICATE, "Bearer");
            return Some(problem.into_response());
        }
    }
    let reading = [Method::GET, Method::HEAD, Method::OPTIONS].contains(request.method());
    // Existing scripts post to this path without any header. Browsers were already refused by their `Origin`.
    if path == "/quitquitquit" {
        let is_local = by_socket || matches!(peer, Some(Peer::Tcp(a)) if a.ip().is_loopback());
        let detail = "this endpoint accepts requests from its own machine only";
        return if is_local {
            None
        } else {
            refuse(StatusCode::FORBIDDEN, detail)
        };
    }
    if !reading && !intended(headers) {
        let detail = "requests that change something need the header X-Mgmt: 1 or Content-Type: \
                      application/json";
        return refuse(StatusCode::UNSUPPORTED_MEDIA_TYPE, detail);
    }
    None
}

/// Refuses requests that a web page can make a browser send to a local port: those with an `Origin` header and, if
/// `loopback` is set, those whose `Host` does not name this machine (DNS rebinding).
///
/// # Errors
/// Returns the status and the message with which to refuse the request.
pub fn refuse_browsers(
    headers: &HeaderMap,
    loopback: bool,
) -> Result<(), (StatusCode, &'static str)> {
    if headers.contains_key(header::ORIGIN) {
        return Err((
            StatusCode::FORBIDDEN,
            "requests of web pages are refused; this one has an Origin header",
        ));
    }
    refuse_foreign_hosts(headers, loopback)
}

fn refuse_foreign_hosts(
    headers: &HeaderMap,
    loopback: bool,
) -> Result<(), (StatusCode, &'static str)> {
    if headers.get_all(header::HOST).iter().count() > 1 {
        return Err((
            StatusCode::BAD_REQUEST,
            "the request has more than one Host header",
        ));
    }
    if loopback && !own_host(headers) {
        return Err((
            StatusCode::FORBIDDEN,
            "the Host header must name this machine: localhost or a loopback address",
        ));
    }
    Ok(())
}

/// Returns the bearer token from the `Authorization` header, if there is one.
#[must_use]
pub fn bearer(headers: &HeaderMap) -> Option<&str> {
    let value = headers.get(header::AUTHORIZATION)?.to_str().ok()?;
    let (scheme, token) = value.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
}

/// Whether the request has a header that a browser sends to another site only after a CORS preflight.
fn intended(headers: &HeaderMap) -> bool {
    is_json(headers) || headers.get("x-mgmt").is_some_and(|value| value == "1")
}

/// Whether the `Content-Type` is `application/json`.
pub(crate) fn is_json(headers: &HeaderMap) -> bool {
    let kind = headers
        .get(header::CONTENT_TYPE)
        .and_then(|value| value.to_str().ok());
    let kind = kind
        .and_then(|kind| kind.split(';').next())
        .unwrap_or_default();
    kind.trim().eq_ignore_ascii_case("application/json")
}

/// Whether the `Host` header is `localhost`, a loopback address or missing. A missing header is safe, because DNS
/// rebinding needs the attacker's host name; HTTP/1.0 clients and clients of the Unix socket may send none.
fn own_host(headers: &HeaderMap) -> bool {
    let Some(host) = headers.get(header::HOST) else {
        return true;
    };
    let Ok(authority) = Authority::try_from(host.as_bytes()) else {
        return false;
    };
    let name = authority.host().trim_matches(['[', ']']);
    let address = name.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
    address || name.eq_ignore_ascii_case("localhost")
}
