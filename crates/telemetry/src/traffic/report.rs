//! Combines the traffic counters of an image with the kernel's statistics of its connections.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};
use settings::secret::redact_one;

use super::tcp::{self, TcpReport};
use super::{Traffic, TrafficSource};

/// The response of `/mgmt/v1/network`.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct NetworkReport {
    /// The counters of the image.
    pub traffic: Vec<TrafficReport>,
    /// The open TCP connections, as the kernel measures them.
    pub tcp: Vec<TcpReport>,
    /// Why `tcp` is empty, if the kernel has refused to list the connections.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tcp_error: Option<String>,
    /// The counters of the whole network namespace.
    pub host: HostCounters,
}

/// The counters and the open connections of one listener or upstream server.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct TrafficReport {
    /// The counters of the image.
    #[serde(flatten)]
    pub traffic: Traffic,
    /// The open connections that have this address.
    pub tcp: Option<TcpReport>,
}

/// TCP counters of all processes in this network namespace. A counter that the kernel does not show is `None`.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct HostCounters {
    /// How often the queue of a listener was full.
    pub listen_overflows: Option<u64>,
    /// Connection attempts that listeners have dropped for any reason.
    pub listen_drops: Option<u64>,
    /// Segments that were retransmitted during a handshake.
    pub syn_retransmits: Option<u64>,
    /// How often the retransmission timer has expired.
    pub timeouts: Option<u64>,
    /// Segments that were sent.
    pub segments_sent: Option<u64>,
    /// Segments that were retransmitted.
    pub retransmits: Option<u64>,
}

/// Reads the counters of the image, and the connections of this process and of `other_processes`.
#[must_use]
pub fn report(source: Option<&dyn TrafficSource>, other_processes: &[u32]) -> NetworkReport {
    let traffic = source.map_or_default(TrafficSource::snapshot);
    let resolved = source.map_or_default(TrafficSource::resolved_addresses);
    let groups = tcp::groups(other_processes);
    let tcp_error = groups.as_ref().err().map(|error| {
        format!("the kernel does not report round-trip times and retransmissions: {error}")
    });
    let groups = groups.unwrap_or_default();

    let with_tcp = |mut traffic: Traffic| {
        let address = resolved
            .get(&traffic.address)
            .copied()
            .or_else(|| socket_address(&traffic.address));
        let group = address.and_then(|address| {
            let address = address.to_string();
            groups
                .iter()
                .find(|group| group.kind == traffic.kind.as_str() && group.address == address)
        });
        let tcp = group.cloned();
        traffic.address = redact_one(&traffic.address);
        TrafficReport { traffic, tcp }
    };
    NetworkReport {
        traffic: traffic.into_iter().map(with_tcp).collect(),
        tcp: groups,
        tcp_error,
        host: host_counters(),
    }
}

/// Reads `IP:PORT`, also within a URL.
fn socket_address(text: &str) -> Option<SocketAddr> {
    let rest = text.split_once("://").map_or(text, |(_, rest)| rest);
    rest.split('/').next()?.parse().ok()
}

fn host_counters() -> HostCounters {
    let snmp = std::fs::read_to_string("/proc/net/snmp").unwrap_or_default();
    let netstat = std::fs::read_to_string("/proc/net/netstat").unwrap_or_default();
    let read = |name| counter(&netstat, "TcpExt:", name);
    HostCounters {
        listen_overflows: read("ListenOverflows"),
        listen_drops: read("ListenDrops"),
        syn_retransmits: read("TCPSynRetrans"),
        timeouts: read("TCPTimeouts"),
        segments_sent: counter(&snmp, "Tcp:", "OutSegs"),
        retransmits: counter(&snmp, "Tcp:", "RetransSegs"),
    }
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
