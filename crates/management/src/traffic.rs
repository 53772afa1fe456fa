//! Network statistics that an image counts for each listener and each upstream server.

use std::collections::HashMap;
use std::net::SocketAddr;

use serde::Serialize;
use serde_json::{Value, json};

mod tcp;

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
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum TrafficKind {
    /// A socket on which the image accepts clients.
    Listener,
    /// A server to which the image connects.
    Upstream,
}

/// The counters of one listener or upstream, since the start of the process.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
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

/// The answer of `/mgmt/v1/network`: the counters of the image, and what the kernel knows of its connections.
pub(crate) fn report(source: Option<&dyn TrafficSource>, other_processes: &[u32]) -> Value {
    let traffic = source.map(TrafficSource::snapshot).unwrap_or_default();
    let resolved = source
        .map(TrafficSource::resolved_addresses)
        .unwrap_or_default();
    let groups = tcp::groups(other_processes);
    let with_tcp = |traffic: &Traffic| {
        let mut entry = json!(traffic);
        let address = resolved
            .get(&traffic.address)
            .copied()
            .or_else(|| socket_address(&traffic.address));
        let mut all_groups = groups.iter().flatten();
        entry["tcp"] = json!(
            all_groups
                .find(|group| address.is_some_and(|address| group.is_of(traffic.kind, address)))
        );
        entry
    };
    let traffic: Vec<Value> = traffic.iter().map(with_tcp).collect();
    let mut report =
        json!({"traffic": traffic, "tcp": groups.as_deref().unwrap_or_default(), "host": host()});
    if let Err(error) = groups {
        report["tcp_error"] =
            format!("the kernel does not tell round-trip times and retransmissions: {error}")
                .into();
    }
    report
}

/// Reads `IP:PORT`, also within a URL.
fn socket_address(text: &str) -> Option<SocketAddr> {
    let rest = text.split_once("://").map_or(text, |(_, rest)| rest);
    rest.split('/').next()?.parse().ok()
}

/// Overflows of listen queues and retransmissions, for all processes of this network namespace.
fn host() -> Value {
    let snmp = std::fs::read_to_string("/proc/net/snmp").unwrap_or_default();
    let text = std::fs::read_to_string("/proc/net/netstat").unwrap_or_default();
    let read = |name| counter(&text, "TcpExt:", name);
    json!({
        "listen_overflows": read("ListenOverflows"),
        "listen_drops": read("ListenDrops"),
        "syn_retransmits": read("TCPSynRetrans"),
        "timeouts": read("TCPTimeouts"),
        "segments_sent": counter(&snmp, "Tcp:", "OutSegs"),
        "retransmits": counter(&snmp, "Tcp:", "RetransSegs"),
    })
}

/// Finds a counter in the text of `/proc/net/netstat`, where each group has a line of names and a line of values.
fn counter(text: &str, group: &str, name: &str) -> Option<u64> {
    let mut lines = text.lines().filter(|line| line.starts_with(group));
    let names = lines.next()?;
    let values = lines.next()?;
    let index = names.split_whitespace().position(|word| word == name)?;
    values.split_whitespace().nth(index)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_a_counter_by_its_header() {
        let text = "TcpExt: A ListenOverflows B\nTcpExt: 1 7 3\nIpExt: X\nIpExt: 9\n";
        assert_eq!(counter(text, "TcpExt:", "ListenOverflows"), Some(7));
        assert_eq!(counter(text, "TcpExt:", "Missing"), None);
        assert_eq!(counter("", "TcpExt:", "A"), None);
    }
}
