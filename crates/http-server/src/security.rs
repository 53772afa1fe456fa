//! Decides which requests may use the admin interface.
//!
//! Listening on loopback is not enough, because a web page can make a browser on the same machine send requests there.
//! So requests with an `Origin` header or a foreign `Host` (DNS rebinding) are refused, and a request that changes
//! something needs a header that an HTML form cannot set. If a token file is configured, everything but the probes
//! needs the token. [`crate::login`] lets browsers submit it. Without a token file, other users of the machine are
//! [`Stranger`]s.

use std::net::IpAddr;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::uri::Authority;
use axum::http::{HeaderMap, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use crate::problem::Problem;
use crate::token::{Access, Scope};
use crate::{Peer, login};

/// Paths that need no token: the health checks, the metrics, and `/`, which only leads to the web UI.
const OPEN_PATHS: &[&str] = &[
    "/",
    "/livez",
    "/healthz",
    "/readyz",
    "/pod-readyz",
    "/startupz",
    "/metrics",
];

const QUIT_PATH: &str = "/quitquitquit";

/// The scope that a request has. [`guard`] adds it to the request, and each endpoint compares it with what it needs.
#[derive(Clone, Copy, Debug)]
pub struct Granted(pub Scope);

/// Marks a request that has no token and is not known to come from root or the user of this process. It may read the
/// status, but may neither change the process nor read its data.
#[derive(Clone, Copy, Debug)]
pub struct Stranger;

impl Stranger {
    /// The response to a request that a stranger may not make. `flag` is the setting that introduces a token.
    #[must_use]
    pub fn refusal(self, flag: &str) -> Problem {
        let users = match rustix::process::geteuid().as_raw() {
            0 => "root".to_owned(),
            user => format!("root or user {user}"),
        };
        let detail = format!(
            "without a token, this is allowed only for a client that is known to run as {users}; change the client's \
             user, or start the process with {flag} and send that token"
        );
        Problem::new(StatusCode::FORBIDDEN, detail)
    }
}

/// The status and the reason with which a request is refused.
pub type Refusal = (StatusCode, &'static str);

/// The middleware that runs before every admin endpoint.
pub async fn guard(
    State(access): State<Arc<Access>>,
    mut request: Request,
    next: Next,
) -> Response {
    if let Err((status, detail)) = check_browser(&access, request.headers()) {
        return Problem::new(status, detail).into_response();
    }
    let Some(mut scope) = scope(&access, &request) else {
        return unauthorized(&access, &request);
    };
    if is_stranger(&access, &request) {
        scope = Scope::Read;
        request.extensions_mut().insert(Stranger);
    }
    if let Err(problem) = check_intent(&request) {
        return problem.into_response();
    }
    request.extensions_mut().insert(Granted(scope));
    next.run(request).await
}

/// Refuses the requests of all web pages but those of this interface.
fn check_browser(access: &Access, headers: &HeaderMap) -> Result<(), Refusal> {
    let loopback = access.is_loopback;
    // Browsers set these headers themselves, and scripts cannot change them.
    let has = |name: &str, value: &str| headers.get(name).is_some_and(|it| it == value);

    // An image on another site has no `Origin`, and could keep the profiler busy.
    if has("sec-fetch-site", "cross-site") && !has("sec-fetch-dest", "document") {
        return Err((
            StatusCode::FORBIDDEN,
            "requests of other web sites are refused",
        ));
    }
    let has_own_origin = access.tokens.is_some() && login::is_own_page(headers);
    if has("sec-fetch-site", "same-origin") || has_own_origin {
        return refuse_foreign_hosts(headers, loopback);
    }
    refuse_browsers(headers, loopback)
}

/// The scope of a request; `None` if it needs a token and has no valid one.
fn scope(access: &Access, request: &Request) -> Option<Scope> {
    let by_socket = matches!(request.extensions().get(), Some(Peer::Unix));
    let Some(tokens) = access.tokens.as_ref().filter(|_| !by_socket) else {
        return Some(Scope::Admin);
    };
    let path = request.uri().path();
    if path == login::PATH || OPEN_PATHS.contains(&path) {
        return Some(Scope::Read);
    }
    match bearer(request.headers()) {
        Some(token) => tokens.scope_of(token),
        None => login::scope_of_cookie(access, request.headers()),
    }
}

fn is_stranger(access: &Access, request: &Request) -> bool {
    let peer = request.extensions().get::<Peer>();
    // The main container of a Job stops its sidecars in this way, whatever its user is.
    let is_open = access.is_in_pod && request.uri().path() == QUIT_PATH;
    access.tokens.is_none() && !is_open && !peer.is_some_and(|peer| peer.is_own_user())
}

/// The response to a request without a valid token: a login form for browsers, an error for other clients.
fn unauthorized(access: &Access, request: &Request) -> Response {
    let headers = request.headers();
    if bearer(headers).is_none() && login::wants_page(request.method(), headers) {
        return login::form(access, request.uri(), "");
    }
    let detail = "the token is missing or wrong; send the header Authorization: Bearer TOKEN";
    let problem = Problem::new(StatusCode::UNAUTHORIZED, detail);
    problem
        .header(header::WWW_AUTHENTICATE, "Bearer")
        .into_response()
}

/// Refuses a change that a form on a web page could have sent.
fn check_intent(request: &Request) -> Result<(), Problem> {
    let path = request.uri().path();
    // Scripts post to this alias without any header, so it is limited to this machine instead.
    if path == QUIT_PATH {
        return match request.extensions().get() {
            Some(Peer::Unix) => Ok(()),
            Some(Peer::Tcp { address, .. }) if address.ip().is_loopback() => Ok(()),
            _ => Err(Problem::new(
                StatusCode::FORBIDDEN,
                "this endpoint accepts requests from its own machine only",
            )),
        };
    }
    let is_reading = [Method::GET, Method::HEAD, Method::OPTIONS].contains(request.method());
    if is_reading || path == login::PATH || intended(request.headers()) {
        return Ok(());
    }
    let detail = "requests that change something need the header X-Mgmt: 1 or Content-Type: application/json";
    Err(Problem::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, detail))
}

/// Refuses requests that a web page can make a browser send to a local port: those with an `Origin` header and, if
/// `loopback` is set, those whose `Host` does not name this machine (DNS rebinding).
///
/// # Errors
/// Returns the status and the message with which to refuse the request.
pub fn refuse_browsers(headers: &HeaderMap, loopback: bool) -> Result<(), Refusal> {
    if headers.contains_key(header::ORIGIN) {
        return Err((
            StatusCode::FORBIDDEN,
            "requests of web pages are refused; this one has an Origin header",
        ));
    }
    refuse_foreign_hosts(headers, loopback)
}

fn refuse_foreign_hosts(headers: &HeaderMap, loopback: bool) -> Result<(), Refusal> {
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
pub fn is_json(headers: &HeaderMap) -> bool {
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
