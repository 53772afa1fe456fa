//! Finds the call for a method and a path.

use std::borrow::Cow;
use std::sync::Arc;

use axum::http::Method;
use raft_leases::election::NAME_BYTES_MAX;

use super::problem::Problem;
use super::table::{Access, CALLS, ELECTION, Handler};
use crate::config::is_name;

/// A call of the API.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Call {
    /// `POST …/acquire`.
    Acquire(Scope),
    /// `POST …/renew`.
    Renew(Scope),
    /// `POST /v1/renew`.
    RenewAll,
    /// `POST …/resign`.
    Resign(Scope),
    /// `POST …/check`.
    Check(Arc<str>),
    /// `GET /v1/elections/{e}`.
    Read(Arc<str>),
    /// `GET …/watch`.
    Watch(Arc<str>),
    /// `GET …/is-leader`.
    IsLeader(Arc<str>),
    /// `GET /v1/elections`.
    List,
    /// `GET /`, as in the Kubernetes leader-elector.
    Name,
    /// `GET /isLeader`, as in the Kubernetes leader-elector.
    IsLeaderCompat,
    /// `GET /sse`, as in its successors.
    Sse,
    /// `GET /healthz`.
    Health,
    /// `GET /readyz`.
    Ready,
}

/// The election of a call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Scope {
    /// The election in the path.
    Named(Arc<str>),
    /// The default election. The path has no name, as in `POST /becomeLeader`.
    Plain,
}

// === impl Call ===

impl Call {
    /// Finds the call for a method and a path, and the clients that may make it.
    ///
    /// # Errors
    /// The path is unknown, does not allow the method, or has an invalid election name.
    pub fn of(method: &Method, path: &str) -> Result<(Self, Access), Problem> {
        let found = CALLS
            .iter()
            .find_map(|row| Some((&row.call, name_in(path, row.call.path)?)));
        let (entry, name) = found.ok_or_else(Problem::no_such_path)?;
        let call = match entry.handler {
            Handler::Named(make) => make(election(name)?),
            Handler::Plain(make) => make(),
        };

        let is_read = entry.method == Method::GET;
        if method == entry.method || (is_read && method == Method::HEAD) {
            return Ok((call, entry.scope));
        }
        let allowed = if is_read { "GET, HEAD" } else { entry.method };
        Err(Problem::method_not_allowed(allowed))
    }

    /// Finds the call if only names are answered. Like the original, this accepts every path.
    pub(super) fn name_of(path: &str) -> Self {
        if path == "/isLeader" {
            Self::IsLeaderCompat
        } else {
            Self::Name
        }
    }
}

/// Compares a path with one of the table. Returns the part in place of the election's name, which is empty if the path
/// of the table has no name; `None` if the paths differ.
fn name_in<'p>(path: &'p str, pattern: &str) -> Option<&'p str> {
    let Some((before, after)) = pattern.split_once(ELECTION) else {
        return (path == pattern).then_some("");
    };
    let name = path.strip_prefix(before)?.strip_suffix(after)?;
    (!name.contains('/')).then_some(name)
}

/// Reads the name of an election in a path.
fn election(segment: &str) -> Result<Arc<str>, Problem> {
    let name = decode(segment).ok_or_else(|| Problem::invalid("the path is not well formed"))?;
    if is_name(&name) {
        Ok(name.as_ref().into())
    } else {
        Err(Problem::bad_election())
    }
}

/// Whether a text can be the name of a holder. In contrast to elections, slashes are allowed, as in
/// `namespace/pod`.
#[must_use]
pub fn is_holder(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.:@/".contains(&byte);
    (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_allowed)
}

/// Decodes percent encoding.
fn decode(text: &str) -> Option<Cow<'_, str>> {
    if !text.contains('%') {
        return Some(Cow::Borrowed(text));
    }
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    while let Some((&byte, tail)) = rest.split_first() {
        rest = tail;
        if byte != b'%' {
            bytes.push(byte);
            continue;
        }
        let (digits, tail) = rest.split_at_checked(2)?;
        let digit = |byte: u8| char::from(byte).to_digit(16);
        let value = digit(digits[0])? * 16 + digit(digits[1])?;
        bytes.push(u8::try_from(value).ok()?);
        rest = tail;
    }
    String::from_utf8(bytes).ok().map(Cow::Owned)
}

/// Returns a parameter of a query. The values of this API are never encoded.
#[must_use]
pub fn parameter<'q>(query: Option<&'q str>, name: &str) -> Option<&'q str> {
    let mut pairs = query?
        .split('&')
        .map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    pairs.find(|(key, _)| *key == name).map(|(_, value)| value)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn find(method: Method, path: &str) -> Result<Call, u16> {
        let found = Call::of(&method, path).map(|(call, _)| call);
        found.map_err(|problem| problem.status().as_u16())
    }

    #[test]
    fn names_in_paths() {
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
        let open = CALLS.iter().filter(|row| row.call.scope == Access::Open);
        let paths: Vec<&str> = open.map(|row| row.call.path).collect();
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
