//! The request for replicas and its response, which the server and `ctl` share.

use serde::{Deserialize, Serialize};

/// The body of `POST /mgmt/v1/replicate`.
#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields, expecting = "struct Request")]
pub(crate) struct Replicate {
    /// The wanted number of containers, including this one.
    pub(crate) replicas: u64,
    /// Why the number changes, for the log and the webhook.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) reason: Option<String>,
    /// Whether the request is only checked.
    #[serde(default)]
    pub(crate) dry_run: bool,
}

/// The response of `/mgmt/v1/replicate`.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub(crate) struct Replicas {
    /// `webhook`, `kubernetes` or `docker`.
    pub(crate) executor: String,
    /// The previous number of replicas, if the platform reports it.
    pub(crate) from: Option<u64>,
    pub(crate) to: u64,
    pub(crate) dry_run: bool,
}
