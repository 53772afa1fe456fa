//! A CPU profile in JSON, which the helper writes and `ctl` reads.

use serde::{Deserialize, Serialize};

/// The response of `/mgmt/v1/profile?format=json`.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub(crate) struct Profile {
    /// When the recording began, as in RFC 3339.
    pub(crate) started: String,
    pub(crate) duration_s: f64,
    pub(crate) stacks: Vec<ProfileStack>,
}

/// The samples of one thread that had the same stack.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub(crate) struct ProfileStack {
    pub(crate) thread: String,
    /// The names of the functions, with the innermost first.
    pub(crate) frames: Vec<String>,
    pub(crate) samples: u64,
    pub(crate) cpu_ns: u64,
}
