//! The calls with which `exec` looks for a living leader, and reports interruptions and scheduled runs.

use std::sync::{Arc, LazyLock};

use axum::body::Body;
use axum::http::request::Parts;
use axum::response::Response;
use management::duration::millis;
use raft_leases::{Boottime, FencingToken};
use serde::{Deserialize, Serialize};

use super::Api;
use super::body::{self, ok};
use super::problem::Problem;
use super::request::{BODY_BYTES_MAX, parse};
use super::route::parameter;
use crate::agent::JobReport;
use crate::backend::Expiry;
use crate::names::is_name;

/// Tells this process from an earlier sidecar at the same address.
static INCARNATION: LazyLock<Boottime> = LazyLock::new(Boottime::now);

/// When the current lease expires, unless it is renewed.
#[derive(Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Countdown {
    /// While this text stays the same, only a renewal postpones the expiry.
    pub(crate) id: String,
    pub(crate) remaining_ms_min: u64,
    pub(crate) remaining_ms_max: u64,
}

/// The expiry of an election's lease.
#[derive(Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct LeaseExpiry {
    /// The name of the election.
    pub(crate) election: String,
    /// Null if the election has no leader.
    pub(crate) countdown: Option<Countdown>,
}

/// A command of `exec` has crashed or lost its lease.
#[derive(Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct FailureBody {
    /// The default is the first `--election`.
    pub(crate) election: Option<String>,
    /// The token of the lease, if the command had one.
    pub(crate) token: Option<u64>,
    /// The name of the pod or container.
    pub(crate) container: String,
    /// The exit code after a crash. Without it, the lease was lost.
    pub(crate) exit_code: Option<u8>,
}

/// Confirms that a report has arrived.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct Received {
    /// Always true.
    received: bool,
}

impl Api {
    pub(super) async fn lease_expiry(&self, parts: &Parts) -> Result<Response, Problem> {
        let election = self.election_or_default(parameter(parts.uri.query(), "election"))?;
        let backend = self.agent.backend();
        let held_lease = self.agent.held_lease(&election);
        let expiry = match &held_lease {
            Some(held) => Some(Expiry::exact(&held.lease, held.valid_for(Boottime::now()))),
            None => backend.expiry(&election).await?,
        };

        // A new sidecar or Raft leader starts each lease anew, and a holder's deadline is before the backend's.
        let incarnation = INCARNATION.as_nanos();
        let term = backend.cluster().term;
        let is_held = held_lease.is_some();
        let countdown = expiry.map(|expiry| Countdown {
            id: format!("{}-{incarnation}-{term}-{is_held}", expiry.token),
            remaining_ms_min: millis(expiry.remaining_min),
            remaining_ms_max: millis(expiry.remaining_max),
        });
        Ok(ok(&LeaseExpiry {
            election: election.to_string(),
            countdown,
        }))
    }

    pub(super) async fn note_failure(&self, body: Body) -> Result<Response, Problem> {
        let failure: FailureBody = parse(&body::read(body, BODY_BYTES_MAX).await?)?;
        let election = self.election_or_default(failure.election.as_deref())?;
        let container = failure.container.escape_debug().to_string();
        let token = failure.token.map(FencingToken);

        let setbacks = self.agent.setbacks();
        if let Some(exit_code) = failure.exit_code {
            setbacks.note_crash(&election, token, &container, exit_code);
        } else if let Some(token) = token {
            setbacks.note_loss(&election, token, &container);
        } else {
            return Err(Problem::invalid("the body needs token or exit_code"));
        }
        Ok(ok(&Received { received: true }))
    }

    pub(super) async fn note_runs(&self, body: Body) -> Result<Response, Problem> {
        let report: JobReport = parse(&body::read(body, BODY_BYTES_MAX).await?)?;
        if !is_name(&report.election) {
            return Err(Problem::bad_election());
        }
        match self.agent.jobs().note(report, Boottime::now()) {
            Ok(()) => Ok(ok(&Received { received: true })),
            Err(error) => Err(Problem::invalid(error.to_string())),
        }
    }

    fn election_or_default(&self, name: Option<&str>) -> Result<Arc<str>, Problem> {
        match name {
            None => Ok(self.agent.default_election()),
            Some(name) if is_name(name) => Ok(name.into()),
            Some(_) => Err(Problem::bad_election()),
        }
    }
}
