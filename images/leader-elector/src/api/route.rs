//! Routes each request to a call of the table.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::Router;
use axum::extract::rejection::RawPathParamsRejection;
use axum::extract::{RawPathParams, Request};
use axum::http::Method;
use axum::response::Response;
use axum::routing::any;

use super::call::Call;
use super::problem::Problem;
use super::table::{Access, CALLS, ELECTION, Handler, Row};
use crate::names::is_name;

/// The call that a request makes and the clients that may make it, or why there is no such call.
pub(super) type Routed = Result<(Call, Access), Problem>;

/// The decoded parts of a path that stand in place of a name in braces.
type PathParameters = Result<RawPathParams, RawPathParamsRejection>;

/// Makes a router that passes each request to `respond`, together with its call.
pub(super) fn router<A, F>(respond: A) -> Router
where
    A: Fn(Routed, Request) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = Response> + Send + 'static,
{
    let mut router = Router::new();
    // The table has two rows for a call with two kinds of response.
    let mut paths = BTreeSet::new();
    for row in CALLS.iter().filter(|row| paths.insert(row.path)) {
        let respond = respond.clone();
        let handler = any(move |parameters: PathParameters, request: Request| {
            respond(call_of(row, request.method(), parameters), request)
        });
        // An empty name is an invalid name, and not an unknown path.
        if let Some(without_name) = row.path.strip_suffix(ELECTION) {
            router = router.route(without_name, handler.clone());
        }
        router = router.route(row.path, handler);
    }
    router.fallback(move |request: Request| respond(Err(Problem::no_such_path()), request))
}

/// Makes the call for a request whose path is that of `row`.
fn call_of(row: &Row, method: &Method, parameters: PathParameters) -> Routed {
    let call = match row.handler {
        Handler::Named(make) => make(election(parameters)?),
        Handler::Plain(make) => make(),
    };

    let is_read = row.method == Method::GET;
    if method == row.method || (is_read && method == Method::HEAD) {
        return Ok((call, row.access));
    }
    let allowed = if is_read { "GET, HEAD" } else { row.method };
    Err(Problem::method_not_allowed(allowed))
}

/// Reads the name of an election in a path.
fn election(parameters: PathParameters) -> Result<Arc<str>, Problem> {
    let parameters = parameters.map_err(|_| Problem::invalid("the path is not well formed"))?;
    match parameters.iter().next() {
        Some((_, name)) if is_name(name) => Ok(name.into()),
        _ => Err(Problem::bad_election()),
    }
}

/// Returns a parameter of a query. The values of this API are never encoded.
#[must_use]
pub fn parameter<'q>(query: Option<&'q str>, name: &str) -> Option<&'q str> {
    query?
        .split('&')
        .map(|pair| pair.split_once('=').unwrap_or((pair, "")))
        .find(|(key, _)| *key == name)
        .map(|(_, value)| value)
}

#[cfg(test)]
mod tests {
    use axum::body::Body;
    use futures_util::FutureExt;
    use raft_leases::election::NAME_BYTES_MAX;
    use tower::ServiceExt;

    use super::*;

    fn find(method: Method, path: &str) -> Result<Call, u16> {
        let router = router(async |routed: Routed, _| {
            let mut response = Response::default();
            response.extensions_mut().insert(routed);
            response
        });
        let request = Request::builder().method(method).uri(path);
        let pending_response = router.oneshot(request.body(Body::empty()).unwrap());
        let mut response = pending_response.now_or_never().unwrap().unwrap();

        let routed: Routed = response.extensions_mut().remove().unwrap();
        routed
            .map(|(call, _)| call)
            .map_err(|problem| problem.status().as_u16())
    }

    #[test]
    fn election_names_in_paths_are_decoded_and_validated() {
        let read = |name: &str| Ok(Call::Read(name.into()));
        assert_eq!(
            find(Method::GET, "/v1/elections/a-b_c.d:e@f"),
            read("a-b_c.d:e@f")
        );
        assert_eq!(find(Method::GET, "/v1/elections/a%3ab"), read("a:b"));
        for bad in [
            "%2f", "a%20b", "", "%zz", "%", "..", "%ff", "a%00", "\u{e4}",
        ] {
            let path = format!("/v1/elections/{bad}");
            assert_eq!(find(Method::GET, &path), Err(422), "{path}");
        }
        assert_eq!(find(Method::POST, "/v1/elections//renew"), Err(422));
        let longest = "a".repeat(NAME_BYTES_MAX);
        assert_eq!(
            find(Method::GET, &format!("/v1/elections/{longest}")),
            read(&longest)
        );
        assert_eq!(
            find(Method::GET, &format!("/v1/elections/{longest}a")),
            Err(422)
        );
    }

    #[test]
    fn unknown_paths_and_methods() {
        for path in [
            "/v1",
            "/v1/elections/",
            "/v1/elections/a/",
            "/v1/elections/a/b",
            "/x",
            "*",
        ] {
            let expected = if path == "/v1/elections/" { 422 } else { 404 };
            let call = find(Method::GET, path);
            assert!(
                call == Err(404) || call == Err(expected),
                "{path}: {call:?}"
            );
        }
        assert_eq!(find(Method::GET, "/v1/elections/a/renew"), Err(405));
        assert_eq!(find(Method::POST, "/v1/elections/a/watch"), Err(405));
        assert_eq!(find(Method::DELETE, "/v1/elections/a"), Err(405));
        assert_eq!(find(Method::HEAD, "/healthz"), Ok(Call::Health));
    }

    #[test]
    fn only_health_checks_need_no_token() {
        let paths: Vec<&str> = CALLS
            .iter()
            .filter(|row| row.access == Access::Open)
            .map(|row| row.path)
            .collect();
        assert_eq!(paths, ["/healthz", "/readyz"]);
    }

    #[test]
    fn parameters() {
        let query = Some("since=5&wait_ms=&x");
        assert_eq!(parameter(query, "since"), Some("5"));
        assert_eq!(parameter(query, "wait_ms"), Some(""));
        assert_eq!(parameter(query, "x"), Some(""));
        assert_eq!(parameter(query, "y"), None);
        assert_eq!(parameter(None, "since"), None);
    }
}
