//! The operations of the API, as the router identifies them in a request.

use std::sync::Arc;

/// A call of the API.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Call {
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
    /// `GET /v1/exec/expiry`.
    Expiry,
    /// `POST /v1/exec/failures`.
    ReportFailure,
    /// `POST /v1/exec/runs`.
    ReportRuns,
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
pub(super) enum Scope {
    /// The election in the path.
    Named(Arc<str>),
    /// The default election. The path has no name, as in `POST /becomeLeader`.
    Plain,
}

// === impl Call ===

impl Call {
    /// Finds the call under `--http-names-only`. Like the original, this accepts every path.
    pub(super) fn name_of(path: &str) -> Self {
        if path == "/isLeader" {
            Self::IsLeaderCompat
        } else {
            Self::Name
        }
    }
}
