//! The table of all calls. It routes the requests, defines which ones need the token, and is printed in the reference.
//! The OpenAPI document is made from it too.

use std::sync::Arc;

use management::docs;

use super::call::{Call, Scope};

/// The part of a path that stands for the name of an election.
pub(super) const ELECTION: &str = "{e}";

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
    pub(super) method: &'static str,
    pub(super) path: &'static str,
    pub(super) access: Access,
    pub(super) handler: Handler,
    /// Body, parameters or a header of the request.
    with: &'static str,
    /// The successful response.
    pub(super) success: &'static str,
    /// The error responses.
    pub(super) otherwise: &'static str,
}

pub(super) const CALLS: &[Row] = &[
    Row {
        method: "POST",
        path: "/v1/elections/{e}/acquire",
        access: Access::Token,
        handler: Handler::Named(|name| Call::Acquire(Scope::Named(name))),
        with: "{holder?, ttl_ms?, wait_ms?, metadata?, request_id?, session?, await_resign?}",
        success: "200 with the lease",
        otherwise: "409 `held`: another candidate leads; 409 `duplicate_id`: the leader has the same name; \
                    409 `lost`: the given `session` has ended; 422 `invalid`; 503 `no_quorum`; 504 `unknown`",
    },
    Row {
        method: "POST",
        path: "/v1/elections/{e}/acquire",
        access: Access::Token,
        handler: Handler::Named(|name| Call::Acquire(Scope::Named(name))),
        with: "Accept: text/event-stream",
        success: "200; holds the lease until the connection closes. Events: `elected`, `renewed`, `lost`, `failed`",
        otherwise: "as for `acquire`",
    },
    Row {
        method: "POST",
        path: "/v1/elections/{e}/renew",
        access: Access::Token,
        handler: Handler::Named(|name| Call::Renew(Scope::Named(name))),
        with: "LEASE",
        success: "200 with the renewed lease",
        otherwise: "409 `lost`: stop leading; 503 `not_renewed`: retry within `valid_for_ms`",
    },
    Row {
        method: "POST",
        path: "/v1/renew",
        access: Access::Token,
        handler: Handler::Plain(|| Call::RenewAll),
        with: "{renewals: [LEASE, …]}",
        success: "200 with `{results: [lease or error, …]}`, in request order",
        otherwise: "422 `invalid`",
    },
    Row {
        method: "POST",
        path: "/v1/elections/{e}/resign",
        access: Access::Token,
        handler: Handler::Named(|name| Call::Resign(Scope::Named(name))),
        with: "LEASE",
        success: "200: the lease is released; idempotent",
        otherwise: "409 `not_holder`: the lease had already ended, or was resigned at another sidecar",
    },
    Row {
        method: "GET",
        path: "/v1/elections/{e}",
        access: Access::Token,
        handler: Handler::Named(Call::Read),
        with: "consistency=linearizable",
        success: "200 with `{election, leader, is_leader, valid_for_ms, version, age_ms, consistency}`; \
                  without the parameter, a local read that is `age_ms` old",
        otherwise: "503 `no_quorum`",
    },
    Row {
        method: "GET",
        path: "/v1/elections/{e}/watch",
        access: Access::Token,
        handler: Handler::Named(Call::Watch),
        with: "since=V",
        success: "200 with server-sent events carrying the full state after version V; resume with `Last-Event-ID`, \
                  or long-poll with `wait_ms`",
        otherwise: "400 `bad_request`: a parameter is not a number",
    },
    Row {
        method: "GET",
        path: "/v1/elections/{e}/is-leader",
        access: Access::Token,
        handler: Handler::Named(Call::IsLeader),
        with: "",
        success: "200: this sidecar's application leads",
        otherwise: "503 `not_leader`",
    },
    Row {
        method: "POST",
        path: "/v1/elections/{e}/check",
        access: Access::Token,
        handler: Handler::Named(Call::Check),
        with: "{token}",
        success: "200 with `{\"current\": true}`: the token belongs to the current lease",
        otherwise: "409 `stale`, with the election's `highest` token",
    },
    Row {
        method: "GET",
        path: "/v1/elections",
        access: Access::Token,
        handler: Handler::Plain(|| Call::List),
        with: "",
        success: "200 with all elections that this sidecar knows",
        otherwise: "",
    },
    Row {
        method: "GET",
        path: "/v1/exec/expiry",
        access: Access::Token,
        handler: Handler::Plain(|| Call::Expiry),
        with: "election=E",
        success: "200 with the remaining time of the lease, by which `exec` recognises a living leader",
        otherwise: "503 `no_quorum`",
    },
    Row {
        method: "POST",
        path: "/v1/exec/failures",
        access: Access::Token,
        handler: Handler::Plain(|| Call::ReportFailure),
        with: "{container, election?, token?, exit_code?}",
        success: "200: `exec` has reported a crash or a lost lease for the status",
        otherwise: "422 `invalid`",
    },
    Row {
        method: "POST",
        path: "/v1/exec/runs",
        access: Access::Token,
        handler: Handler::Plain(|| Call::ReportRuns),
        with: "{election, container, token, first_token, runs, …}",
        success: "200: `exec --schedule` has reported its runs for the status and the metrics",
        otherwise: "422 `invalid`",
    },
    Row {
        method: "GET",
        path: "/healthz",
        access: Access::Open,
        handler: Handler::Plain(|| Call::Health),
        with: "",
        success: "200",
        otherwise: "503 `not_live`: the sidecar or its application must be restarted",
    },
    Row {
        method: "GET",
        path: "/readyz",
        access: Access::Open,
        handler: Handler::Plain(|| Call::Ready),
        with: "",
        success: "200",
        otherwise: "503 `no_quorum`, only with `--ready-needs-quorum`",
    },
    Row {
        method: "POST",
        path: "/becomeLeader",
        access: Access::Token,
        handler: Handler::Plain(|| Call::Acquire(Scope::Plain)),
        with: "",
        success: "`acquire` for the first `--election`",
        otherwise: "as for `acquire`",
    },
    Row {
        method: "POST",
        path: "/renewLeadership",
        access: Access::Token,
        handler: Handler::Plain(|| Call::Renew(Scope::Plain)),
        with: "LEASE",
        success: "`renew` for the first `--election`; an empty body is safe only with one process for each sidecar",
        otherwise: "as for `renew`; 409 `not_holder`: the body is empty, and this sidecar holds no lease",
    },
    Row {
        method: "POST",
        path: "/resign",
        access: Access::Token,
        handler: Handler::Plain(|| Call::Resign(Scope::Plain)),
        with: "LEASE",
        success: "`resign` for the first `--election`; an empty body releases nothing after a refused `/becomeLeader`",
        otherwise: "as for `resign`",
    },
    Row {
        method: "GET",
        path: "/",
        access: Access::Token,
        handler: Handler::Plain(|| Call::Name),
        with: "",
        success: "200 with `{name}`, like the Kubernetes leader-elector",
        otherwise: "",
    },
    Row {
        method: "GET",
        path: "/isLeader",
        access: Access::Token,
        handler: Handler::Plain(|| Call::IsLeaderCompat),
        with: "",
        success: "200 with `{isLeader}`, like the Kubernetes leader-elector",
        otherwise: "",
    },
    Row {
        method: "GET",
        path: "/sse",
        access: Access::Token,
        handler: Handler::Plain(|| Call::Sse),
        with: "",
        success: "200 with an event for each new leader, like nais/elector",
        otherwise: "",
    },
];

/// The table of all calls, for the reference page.
pub fn markdown() -> String {
    let cells = |row: &Row| {
        let mut request = format!("`{} {}`", row.method, row.path);
        if !row.with.is_empty() {
            request = format!("{request} `{}`", row.with);
        }
        vec![request, row.success.to_owned(), row.otherwise.to_owned()]
    };
    docs::table(&["Endpoint", "Success", "Errors"], CALLS.iter().map(cells))
}
