//! Authenticates browsers, which cannot send the header `Authorization`, to the web UI of the admin interface.
//!
//! A browser without a valid token gets a login form. The token itself stays out of the browser's
//! cookies, because browsers send the cookies of a host to all of its ports. The cookie holds a code that is computed
//! from the token, so it is valid until the token changes.

use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::{Query, State};
use axum::http::header::{
    ACCEPT, CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, COOKIE, HOST, LOCATION, ORIGIN,
    REFERRER_POLICY, SET_COOKIE, WWW_AUTHENTICATE,
};
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Redirect, Response};
use serde::Deserialize;

use crate::html::escape_html;
use crate::page::BASE_STYLE;
use crate::problem::Problem;
use crate::token::{Access, Scope, Tokens};

/// The path to which the login form is posted.
pub const PATH: &str = "/mgmt/v1/login";

/// The path below which all admin pages are. The browser sends the cookie only with requests below it.
const PAGES: &str = "/mgmt/v1";

const PAGE: &str = include_str!("login/page.html");
const TOKEN_IN_FILE: &str = "This page needs the access token of the admin interface. Use the token from \
    <code>--read-token-file</code>, <code>--operate-token-file</code> or <code>--admin-token-file</code>.";
const TOKEN_IN_LOG: &str = "This page needs the token from the last link in the pod's log: run \
    <code>docker compose logs pod</code>, and copy the text after <code>token=</code>.";

/// The content security policy of the login page: it runs no scripts, and no other page may frame it.
const POLICY: &str = "default-src 'none'; style-src 'unsafe-inline'; form-action 'self'; \
                      base-uri 'none'; frame-ancestors 'none'";

/// The fields of the login form.
#[derive(Deserialize)]
struct Login {
    token: String,
    /// Path and query of the page that the user wanted to open.
    page: String,
}

/// The query of a link that logs in.
#[derive(Deserialize)]
struct Link {
    token: String,
}

/// Whether the request is a `GET` that accepts HTML, as when a user opens a page in a browser.
pub(crate) fn wants_page(method: &Method, headers: &HeaderMap) -> bool {
    let accepts = |value: &axum::http::HeaderValue| {
        value
            .to_str()
            .is_ok_and(|kinds| kinds.contains("text/html"))
    };
    method == Method::GET && headers.get_all(ACCEPT).iter().any(accepts)
}

/// The login form, which redirects to `page` afterwards.
pub(crate) fn form(access: &Access, page: &Uri, problem: &str) -> Response {
    // The cookie is not sent to aliases such as `/debug/threads`, so these lead to the web UI.
    let page = page
        .path_and_query()
        .map(|page| page.as_str())
        .filter(|page| own_page(page).is_some())
        .unwrap_or("/mgmt/v1/ui/");
    let is_generated = access.tokens.as_ref().is_some_and(Tokens::are_generated);
    let hint = if is_generated {
        TOKEN_IN_LOG
    } else {
        TOKEN_IN_FILE
    };
    let text = PAGE
        .replace("{hint}", hint)
        .replace("{style}", BASE_STYLE)
        .replace("{image}", access.image)
        .replace("{problem}", problem)
        .replace("{page}", &escape_html(page));
    let headers = [
        (CONTENT_TYPE, "text/html; charset=utf-8"),
        (CONTENT_SECURITY_POLICY, POLICY),
        // With `no-referrer`, the browser would not send the origin of the form.
        (REFERRER_POLICY, "same-origin"),
        (CACHE_CONTROL, "no-store"),
        (WWW_AUTHENTICATE, "Bearer"),
    ];
    (StatusCode::UNAUTHORIZED, headers, text).into_response()
}

/// The scope of the token with which a browser has logged in, from its cookie.
pub(crate) fn scope_of_cookie(access: &Access, headers: &HeaderMap) -> Option<Scope> {
    let name = cookie_name(access);
    let codes = headers
        .get_all(COOKIE)
        .iter()
        .filter_map(|value| value.to_str().ok())
        .flat_map(|value| value.split(';'))
        .filter_map(|pair| pair.trim().split_once('='))
        .filter(|(key, _)| *key == name)
        .map(|(_, code)| code);
    let tokens = access.tokens.as_ref()?;
    codes.filter_map(|code| tokens.scope_of_code(code)).max()
}

/// Whether the request comes from a page of this interface itself, and not from another site.
pub(crate) fn is_own_page(headers: &HeaderMap) -> bool {
    let text = |name| {
        headers
            .get(name)
            .and_then(|value: &axum::http::HeaderValue| value.to_str().ok())
    };
    let origin = text(ORIGIN).and_then(|origin| origin.split_once("://"));
    let host = text(HOST);
    origin
        .zip(host)
        .is_some_and(|((_, origin), host)| origin.eq_ignore_ascii_case(host))
}

/// Checks the token from the form, and gives the browser a cookie.
pub async fn log_in(
    State(access): State<Arc<Access>>,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    if access.tokens.is_none() {
        return Problem::conflict("this admin interface needs no token").into_response();
    }
    let Some(Login { token: given, page }) = parse(&body) else {
        return Problem::bad_request("expected a form with the fields token and page")
            .into_response();
    };
    let Some(page) = own_page(&page) else {
        return Problem::bad_request(format!("page: expected a path that begins with {PAGES}"))
            .into_response();
    };
    let is_encrypted = headers
        .get(ORIGIN)
        .is_some_and(|origin| origin.as_bytes().starts_with(b"https://"));
    admit(&access, &given, &page, is_encrypted)
}

/// Exchanges `?token=…` for a cookie. The redirect to `page` removes the token from the browser's address bar.
pub fn follow_link(State(access): State<Arc<Access>>, link: &Uri, page: &'static str) -> Response {
    match Query::try_from_uri(link) {
        Ok(Query(Link { token })) => admit(&access, &token, &Uri::from_static(page), false),
        Err(_) => Redirect::temporary(page).into_response(),
    }
}

/// Redirects to `page` with a cookie if the token is valid, and shows the form otherwise.
fn admit(access: &Access, token: &str, page: &Uri, is_encrypted: bool) -> Response {
    let tokens = access.tokens.as_ref();
    let Some(code) = tokens.and_then(|tokens| tokens.code_of(token.trim())) else {
        return form(access, page, "This token is not valid. Please try again.");
    };

    let secure = if is_encrypted { "; Secure" } else { "" };
    let name = cookie_name(access);
    let cookie = format!("{name}={code}; Path={PAGES}; HttpOnly; SameSite=Strict{secure}");
    let headers = [
        (LOCATION, page.to_string()),
        (SET_COOKIE, cookie),
        (CACHE_CONTROL, "no-store".to_owned()),
    ];
    (StatusCode::SEE_OTHER, headers).into_response()
}

/// Reads the fields of a form, which are encoded like a query.
fn parse(body: &[u8]) -> Option<Login> {
    let query = std::str::from_utf8(body).ok()?;
    let uri: Uri = format!("/?{query}").parse().ok()?;
    let Query(login) = Query::try_from_uri(&uri).ok()?;
    Some(login)
}

/// Parses `page` if it is a path of this interface. This keeps the login form from redirecting to another site.
fn own_page(page: &str) -> Option<Uri> {
    let uri: Uri = page.parse().ok()?;
    let rest = uri.path().strip_prefix(PAGES)?;
    let is_own = uri.host().is_none() && (rest.is_empty() || rest.starts_with('/'));
    is_own.then_some(uri)
}

/// Returns the name of the login cookie. It contains the image's name, because several images may run on one host.
fn cookie_name(access: &Access) -> String {
    format!("{}-login", access.image)
}
