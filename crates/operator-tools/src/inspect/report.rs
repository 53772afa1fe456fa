//! A CPU profile in JSON, which the helper writes and `ctl` reads.

use serde::{Deserialize, Serialize};
use stacks::Stack;

/// The response of `/mgmt/v1/profile?format=json`.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub(crate) struct ProfileReport {
    /// When the recording began, as in RFC 3339.
    pub(crate) started: String,
    pub(crate) duration_s: f64,
    pub(crate) stacks: Vec<Stack>,
}
