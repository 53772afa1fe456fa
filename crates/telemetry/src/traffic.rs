//! Network statistics that an image counts for each listener and each upstream server.

use std::collections::HashMap;
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

mod report;
mod tcp;

pub use report::{HostCounters, NetworkReport, TrafficReport, report};
pub use tcp::TcpReport;

/// Provides an image's traffic counters for `/mgmt/v1/network` and `/metrics`. The management interface calls it from
/// its own threads.
pub trait TrafficSource: Send + Sync {
    /// Returns the current counters of every listener and upstream.
    fn snapshot(&self) -> Vec<Traffic>;

    /// The IP address and port for each [`Traffic::address`] that is a host name. The kernel's round-trip times are
    /// found by these.
    fn resolved_addresses(&self) -> HashMap<String, SocketAddr> {
        HashMap::new()
    }
}

/// Whether traffic counters belong to a listener or to an upstream server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum TrafficKind {
    /// A socket on which the image accepts clients.
    #[default]
    Listener,
    /// A server to which the image connects.
    Upstream,
}

/// The counters of one listener or upstream, since the start of the process.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub struct Traffic {
    /// Whether the counters belong to a listener or to an upstream server.
    pub kind: TrafficKind,
    /// The name in the image's configuration. It becomes a metric label, so there should be few different names.
    pub name: String,
    /// Address listened on or connected to.
    pub address: String,
    /// Connections open now.
    pub open: u64,
    /// Connections accepted or established.
    pub connections: u64,
    /// Bytes received.
    pub bytes_in: u64,
    /// Bytes sent.
    pub bytes_out: u64,
    /// Messages received: requests of a listener, replies of an upstream.
    pub messages_in: u64,
    /// Messages sent.
    pub messages_out: u64,
    /// Connections refused, reset or timed out, and messages that could not be served.
    pub errors: u64,
}

impl TrafficKind {
    /// The name of the kind in responses and metrics.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Listener => "listener",
            Self::Upstream => "upstream",
        }
    }
}
