//! The table of all calls. It routes the requests, defines which ones need the token, and is printed in the reference.
//! The OpenAPI document is made from it too.

use std::sync::Arc;

use management::{calls, docs};

use super::call::{Call, Scope};

/// The part of a path that stands for the name of an election.
pub(super) const ELECTION: &str = "{e}";

/// A call whose description is its successful response.
pub(super) type Entry = calls::Call<Access, Handler>;

/// The clients that may make a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// All clients, because the call is a health check.
    Open,
    /// Clients with the token of `--http-token-file`, if that flag is set.
    Token,
}

/// Makes the [`Call`] for a request.
#[derive(Clone, Copy)]
pub(super) enum Handler {
    /// The path has the name of an election.
    Named(fn(Arc<str>) -> Call),
    Plain(fn() -> Call),
}

/// A call, with what the reference page says about it.
pub(super) struct Row {
    pub(super) call: Entry,
    /// Body, parameters or a header of the request.
    with: &'static str,
    /// The error responses.
    pub(super) otherwise: &'static str,
}

pub(super) const CALLS: &[Row] = &[
    Row {
        call: Entry::post(
            "/v1/elections/{e}/acquire",
            Access::Token,
            "200 with the lease",
            Handler::Named(|name| Call::Acquire(Scope::Named(name))),
        ),
        with: "{holder?, ttl_ms?, wait_ms?, metadata?, request_id?, session?, await_resign?}",
        otherwise: "409 `held`: another candidate leads; 409 `duplicate_id`: the leader has the same name; \
                    409 `lost`: the given `session` has ended; 422 `invalid`; 503 `no_quorum`; 504 `unknown`",
    },
    Row {
        call: Entry::post(
            "/v1/elections/{e}/acquire",
            Access::Token,
            "200; holds the lease until the connection closes. Events: `elected`, `renewed`, `lost`, `failed`",
            Handler::Named(|name| Call::Acquire(Scope::Named(name))),
        ),
        with: "Accept: text/event-stream",
        otherwise: "as for `acquire`",
    },
    Row {
        call: Entry::post(
            "/v1/elections/{e}/renew",
            Access::Token,
            "200 with the renewed lease",
            Handler::Named(|name| Call::Renew(Scope::Named(name))),
        ),
        with: "{session, token, await_resign?}",
        otherwise: "409 `lost`: stop leading; 503 `not_renewed`: retry within `valid_for_ms`",
    },
    Row {
        call: Entry::post(
            "/v1/renew",
            Access::Token,
            "200 with `{results: [lease or error, …]}`, in request order",
            Handler::Plain(|| Call::RenewAll),
        ),
        with: "{renewals: [{election, session, token}, …]}",
        otherwise: "422 `invalid`",
    },
    Row {
        call: Entry::post(
            "/v1/elections/{e}/resign",
            Access::Token,
            "200: the lease is released; idempotent",
            Handler::Named(|name| Call::Resign(Scope::Named(name))),
        ),
        with: "{session, token, successor?}",
        otherwise: "409 `not_holder`: the lease had already ended, or was resigned at another sidecar",
    },
    Row {
        call: Entry::get(
            "/v1/elections/{e}",
            Access::Token,
            "200 with `{election, leader, is_leader, valid_for_ms, version, age_ms, consistency}`; \
             without the parameter, a local read that is `age_ms` old",
            Handler::Named(Call::Read),
        ),
        with: "consistency=linearizable",
        otherwise: "503 `no_quorum`",
    },
    Row {
        call: Entry::get(
            "/v1/elections/{e}/watch",
            Access::Token,
            "200 with server-sent events carrying the full state after version V; resume with `Last-Event-ID`, \
             or long-poll with `wait_ms`",
            Handler::Named(Call::Watch),
        ),
        with: "since=V",
        otherwise: "400 `bad_request`: a parameter is not a number",
    },
    Row {
        call: Entry::get(
            "/v1/elections/{e}/is-leader",
            Access::Token,
            "200: this sidecar's application leads",
            Handler::Named(Call::IsLeader),
        ),
        with: "",
        otherwise: "503 `not_leader`",
    },
    Row {
        call: Entry::post(
            "/v1/elections/{e}/check",
            Access::Token,
            "200 with `{\"current\": true}`: the token belongs to the current lease",
            Handler::Named(Call::Check),
        ),
        with: "{token}",
        otherwise: "409 `stale`, with the election's `highest` token",
    },
    Row {
        call: Entry::get(
            "/v1/elections",
            Access::Token,
            "200 with all elections that this sidecar knows",
            Handler::Plain(|| Call::List),
        ),
        with: "",
        otherwise: "",
    },
    Row {
        call: Entry::get(
            "/healthz",
            Access::Open,
            "200",
            Handler::Plain(|| Call::Health),
        ),
        with: "",
        otherwise: "503 `not_live`: the sidecar or its application must be restarted",
    },
    Row {
        call: Entry::get(
            "/readyz",
            Access::Open,
            "200",
            Handler::Plain(|| Call::Ready),
        ),
        with: "",
        otherwise: "503 `no_quorum`, only with `--ready-needs-quorum`",
    },
    Row {
        call: Entry::post(
            "/becomeLeader",
            Access::Token,
            "`acquire` for the first `--election`",
            Handler::Plain(|| Call::Acquire(Scope::Plain)),
        ),
        with: "",
        otherwise: "as for `acquire`",
    },
    Row {
        call: Entry::post(
            "/renewLeadership",
            Access::Token,
            "`renew` for the first `--election`; the body can be empty",
            Handler::Plain(|| Call::Renew(Scope::Plain)),
        ),
        with: "",
        otherwise: "as for `renew`",
    },
    Row {
        call: Entry::post(
            "/resign",
            Access::Token,
            "`resign` for the first `--election`; the body can be empty",
            Handler::Plain(|| Call::Resign(Scope::Plain)),
        ),
        with: "",
        otherwise: "as for `resign`",
    },
    Row {
        call: Entry::get(
            "/",
            Access::Token,
            "200 with `{name}`, like the Kubernetes leader-elector",
            Handler::Plain(|| Call::Name),
        ),
        with: "",
        otherwise: "",
    },
    Row {
        call: Entry::get(
            "/isLeader",
            Access::Token,
            "200 with `{isLeader}`, like the Kubernetes leader-elector",
            Handler::Plain(|| Call::IsLeaderCompat),
        ),
        with: "",
        otherwise: "",
    },
    Row {
        call: Entry::get(
            "/sse",
            Access::Token,
            "200 with an event for each new leader, like nais/elector",
            Handler::Plain(|| Call::Sse),
        ),
        with: "",
        otherwise: "",
    },
];

/// The table of all calls, for the reference page.
pub fn markdown() -> String {
    let cells = |row: &Row| {
        let mut request = format!("`{} {}`", row.call.method, row.call.path);
        if !row.with.is_empty() {
            request = format!("{request} `{}`", row.with);
        }
        vec![request, row.call.about.to_owned(), row.otherwise.to_owned()]
    };
    docs::table(&["Endpoint", "Success", "Errors"], CALLS.iter().map(cells))
}
