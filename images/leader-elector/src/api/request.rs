//! Requests of the API, parsed from JSON and checked against their limits.

use std::sync::Arc;
use std::time::Duration;

use raft_leases::FencingToken;
use raft_leases::election::{METADATA_BYTES_MAX, REQUEST_ID_BYTES_MAX};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use serde_json::value::RawValue;

use super::problem::Problem;
use super::response::SessionText;
use crate::agent::Candidacy;
use crate::backend::Claim;
use crate::config::TTL_MAX;
use crate::names::{is_holder, is_name};

/// Longest body of a call.
pub const BODY_BYTES_MAX: usize = 8 * 1024;
/// Maximum number of renewals in one request.
pub const RENEWALS_MAX: usize = 1000;
/// Maximum size of a request with several renewals. Each renewal has a name, a session, a token and their keys.
pub const RENEWALS_BYTES_MAX: usize = RENEWALS_MAX * 384;
/// Longest wait for a lease or a change.
pub const WAIT_MAX: Duration = Duration::from_secs(3600);

/// The body of `acquire`.
#[derive(Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct AcquireBody {
    /// Name of the candidate. The default is `--id`.
    holder: Option<Box<str>>,
    /// Time to live of the lease. The default is `--ttl`.
    ttl_ms: Option<u64>,
    /// How long to wait for the lease while another candidate leads.
    wait_ms: Option<u64>,
    /// Any JSON, which other clients see beside the name of the leader.
    #[cfg_attr(test, schemars(with = "Option<Value>"))]
    metadata: Option<Box<RawValue>>,
    /// Identifies this request, so that a repetition gets the same lease.
    request_id: Option<Box<str>>,
    /// The session of an earlier response, to continue its lease.
    session: Option<SessionText>,
    /// Whether a pause, a drain or a shutdown of the sidecar keeps the lease until the application
    /// has resigned or its deadline has passed. The default is `--await-resign`.
    pub await_resign: Option<bool>,
}

/// The body of `renew`.
#[derive(Clone, Copy, Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct RenewBody {
    /// The session of the candidacy.
    pub session: SessionText,
    /// The token of the lease. 0 stands for any token of the session.
    pub token: u64,
    /// Whether a pause, a drain or a shutdown of the sidecar keeps the lease until the application
    /// has resigned or its deadline has passed. The default is `--await-resign`.
    pub await_resign: Option<bool>,
}

/// One of several renewals.
#[derive(Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Renewal {
    /// Name of the election.
    #[serde(deserialize_with = "shared")]
    #[cfg_attr(test, schemars(with = "String"))]
    pub election: Arc<str>,
    /// The session of the candidacy.
    pub session: SessionText,
    /// The token of the lease. 0 stands for any token of the session.
    pub token: u64,
}

/// The body of `POST /v1/renew`.
#[derive(Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct RenewalsBody {
    /// The renewals. The response has the same order.
    pub renewals: Vec<Renewal>,
}

/// The body of `resign`.
#[derive(Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct ResignBody {
    /// The session of the candidacy.
    pub session: SessionText,
    /// The token of the lease. 0 stands for any token of the session.
    pub token: u64,
    /// The waiting candidate that gets the lease.
    pub successor: Option<Box<str>>,
}

/// The body of `check`.
#[derive(Clone, Copy, Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct CheckBody {
    /// The token to check.
    pub token: u64,
}

// === impl AcquireBody, Renewal, ResignBody ===

impl AcquireBody {
    /// Returns the candidacy, and how long to wait if the client has set `wait_ms`.
    ///
    /// # Errors
    /// A value is above its limit.
    pub fn candidacy(
        self,
        election: Arc<str>,
        ttl_min: Duration,
    ) -> Result<(Candidacy, Option<Duration>), Problem> {
        check_holder(self.holder.as_deref())?;
        let ttl = self.ttl_ms.map(Duration::from_millis);
        if ttl.is_some_and(|ttl| ttl < ttl_min || ttl > TTL_MAX) {
            let min = ttl_min.as_millis();
            let max = TTL_MAX.as_millis();
            return Err(Problem::invalid(format!(
                "ttl_ms must be from {min} to {max}"
            )));
        }
        let wait = self.wait_ms.map(Duration::from_millis);
        if wait.is_some_and(|wait| wait > WAIT_MAX) {
            let max = WAIT_MAX.as_millis();
            return Err(Problem::invalid(format!("wait_ms must be at most {max}")));
        }
        let metadata = self.metadata.as_deref().map(RawValue::get);
        if metadata.is_some_and(|json| json.len() > METADATA_BYTES_MAX) {
            let message = format!("metadata must be at most {METADATA_BYTES_MAX} bytes of JSON");
            return Err(Problem::invalid(message));
        }
        // Other clients get the metadata exactly as this client has written them, and half a surrogate pair
        // would break their JSON parsers.
        if let Some(json) = metadata
            && let Err(error) = serde_json::from_str::<Value>(json)
        {
            return Err(Problem::invalid(format!(
                "metadata contains text that other JSON parsers refuse: {error}"
            )));
        }
        if let Some(id) = &self.request_id
            && !is_request_id(id)
        {
            let message = format!(
                "request_id must be 1 to {REQUEST_ID_BYTES_MAX} printable ASCII characters without \
                 spaces"
            );
            return Err(Problem::invalid(message));
        }
        let candidacy = Candidacy {
            election,
            holder: self.holder.map(Arc::from),
            ttl,
            wait: wait.unwrap_or_default(),
            // `null` means the same as no metadata.
            metadata: metadata.filter(|json| *json != "null").map(Arc::from),
            request_id: self.request_id.map(Arc::from),
            session: self.session.map(|SessionText(session)| session),
            bound: false,
        };
        Ok((candidacy, wait))
    }
}

impl Renewal {
    /// The lease that is to be renewed.
    #[must_use]
    pub fn claim(&self) -> Claim<'_> {
        Claim {
            election: &self.election,
            session: self.session.0,
            token: FencingToken(self.token),
        }
    }
}

impl RenewalsBody {
    /// Checks the names and the number of renewals.
    ///
    /// # Errors
    /// A value is above its limit.
    pub fn check(&self) -> Result<(), Problem> {
        if self.renewals.len() > RENEWALS_MAX {
            return Err(Problem::invalid(format!(
                "one request can have at most {RENEWALS_MAX} renewals"
            )));
        }
        if !self.renewals.iter().all(|it| is_name(&it.election)) {
            return Err(Problem::bad_election());
        }
        Ok(())
    }
}

impl ResignBody {
    /// Checks the name of the successor.
    ///
    /// # Errors
    /// The name is invalid.
    pub fn check(&self) -> Result<(), Problem> {
        check_holder(self.successor.as_deref())
    }
}

/// Whether a text can be the id of a request.
fn is_request_id(id: &str) -> bool {
    (1..=REQUEST_ID_BYTES_MAX).contains(&id.len()) && id.bytes().all(|byte| byte.is_ascii_graphic())
}

fn check_holder(holder: Option<&str>) -> Result<(), Problem> {
    match holder {
        Some(holder) if !is_holder(holder) => Err(Problem::invalid(
            "invalid name in holder or successor: use 1 to 253 letters, digits and any of - _ . : \
             @ /",
        )),
        _ => Ok(()),
    }
}

fn shared<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Arc<str>, D::Error> {
    Box::<str>::deserialize(deserializer).map(Arc::from)
}

/// Parses a body. An empty body counts as an empty object.
///
/// # Errors
/// The body is not JSON, or has wrong members.
pub fn parse<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Problem> {
    use serde_json::error::Category;
    // The parser also accepts structs as lists, in the order of their fields. Clients must not rely on
    // that order.
    if bytes.trim_ascii_start().first() == Some(&b'[') {
        return Err(Problem::invalid(
            "the body of the request must be a JSON object",
        ));
    }
    let bytes = if bytes.is_empty() { b"{}" } else { bytes };
    serde_json::from_slice(bytes).map_err(|error| match error.classify() {
        Category::Data => Problem::invalid(error.to_string()),
        _ => Problem::bad_request(error.to_string()),
    })
}
