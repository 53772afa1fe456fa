//! Requests of the API, parsed from JSON and checked against their limits.

use std::sync::Arc;
use std::time::Duration;

use raft_leases::FencingToken;
use raft_leases::election::{METADATA_BYTES_MAX, REQUEST_ID_BYTES_MAX};
use serde::de::{DeserializeOwned, IgnoredAny};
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
    /// has resigned or the lease has expired. The default is true.
    pub await_resign: Option<bool>,
}

/// Defines a body that accepts all members of [`super::response::Held`], so that a client can send that response back.
/// `serde(flatten)` cannot do this, because it does not support `deny_unknown_fields`.
macro_rules! lease_body {
    ($(#[$doc:meta])* $name:ident { $($fields:tt)* }) => {
        $(#[$doc])*
        #[derive(Debug, Deserialize)]
        #[cfg_attr(test, derive(schemars::JsonSchema))]
        #[serde(deny_unknown_fields)]
        pub struct $name {
            /// The session of the candidacy.
            pub session: SessionText,
            /// The token of the lease. 0 stands for any token of the session.
            pub token: u64,
            $($fields)*
            leader: Option<Echoed>,
            ttl_ms: Option<Echoed>,
            #[serde(rename = "holder")]
            _holder: Option<Echoed>,
            #[serde(rename = "valid_for_ms")]
            _valid_for_ms: Option<Echoed>,
            #[serde(rename = "deadline_boottime_ns")]
            _deadline_boottime_ns: Option<Echoed>,
            #[serde(rename = "renew_after_ms")]
            _renew_after_ms: Option<Echoed>,
        }

        impl $name {
            /// Refuses a `ttl_ms` that is not part of a response, because its sender expects it to have an effect.
            fn check_ttl(&self) -> Result<(), Problem> {
                if self.ttl_ms.is_some() && self.leader.is_none() {
                    return Err(Problem::invalid(
                        "only acquire can set ttl_ms; leave it out, or send the last successful response unchanged",
                    ));
                }
                Ok(())
            }
        }
    };
}

/// A member of the last response, which is accepted and ignored.
#[derive(Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct Echoed(#[cfg_attr(test, schemars(with = "Value"))] IgnoredAny);

lease_body! {
    /// The body of `renew`: the last successful response, or its `session` and `token`.
    RenewBody {
        /// Name of the election, which must be that of the endpoint.
        election: Option<Box<str>>,
        /// Whether a pause, a drain or a shutdown of the sidecar keeps the lease until the application
        /// has resigned or the lease has expired. The default is true.
        pub await_resign: Option<bool>,
    }
}

lease_body! {
    /// One of several renewals: the last successful response, or its `election`, `session` and `token`.
    Renewal {
        /// Name of the election.
        #[serde(deserialize_with = "shared")]
        #[cfg_attr(test, schemars(with = "String"))]
        pub election: Arc<str>,
    }
}

/// The body of `POST /v1/renew`.
#[derive(Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct RenewalsBody {
    /// The renewals. The response has the same order.
    pub renewals: Vec<Renewal>,
}

lease_body! {
    /// The body of `resign`: the last successful response, or its `session` and `token`.
    ResignBody {
        /// Name of the election, which must be that of the endpoint.
        election: Option<Box<str>>,
        /// The waiting candidate that gets the lease.
        pub successor: Option<Box<str>>,
    }
}

/// The body of `check`.
#[derive(Clone, Copy, Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct CheckBody {
    /// The token to check.
    pub token: u64,
}

// === impl AcquireBody, RenewBody, Renewal, ResignBody ===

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

impl RenewBody {
    /// Checks the body of a request to the endpoint of this election.
    ///
    /// # Errors
    /// The body names another election, or tries to set the time to live.
    pub fn check(&self, election: &str) -> Result<(), Problem> {
        check_election(self.election.as_deref(), election)?;
        self.check_ttl()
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
        self.renewals.iter().try_for_each(Renewal::check_ttl)
    }
}

impl ResignBody {
    /// Checks the body of a request to the endpoint of this election.
    ///
    /// # Errors
    /// The body names another election or an invalid successor, or tries to set the time to live.
    pub fn check(&self, election: &str) -> Result<(), Problem> {
        check_election(self.election.as_deref(), election)?;
        self.check_ttl()?;
        check_holder(self.successor.as_deref())
    }
}

/// Whether a text can be the id of a request.
fn is_request_id(id: &str) -> bool {
    (1..=REQUEST_ID_BYTES_MAX).contains(&id.len()) && id.bytes().all(|byte| byte.is_ascii_graphic())
}

fn check_election(in_body: Option<&str>, of_endpoint: &str) -> Result<(), Problem> {
    match in_body {
        Some(name) if name != of_endpoint => Err(Problem::invalid(format!(
            "the body is a lease of the election {name:?}, but this endpoint is for {of_endpoint:?}; use the \
             endpoint of that election under /v1/elections/"
        ))),
        _ => Ok(()),
    }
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
