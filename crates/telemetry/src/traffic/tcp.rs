//! Queries the kernel for the round-trip times and retransmissions of this process's TCP connections.
//!
//! The kernel measures both anyway, so the code that serves requests pays nothing for them. See sock_diag(7).

use std::collections::{BTreeMap, HashSet};
use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::time::Duration;

use netlink_packet_core::{
    NLM_F_DUMP, NLM_F_REQUEST, NetlinkHeader, NetlinkMessage, NetlinkPayload,
};
use netlink_packet_sock_diag::SockDiagMessage;
use netlink_packet_sock_diag::constants::{AF_INET, AF_INET6, IPPROTO_TCP, TCP_LISTEN};
use netlink_packet_sock_diag::inet::nlas::Nla;
use netlink_packet_sock_diag::inet::{
    ExtensionFlags, InetRequest, InetResponse, SocketId, StateFlags,
};
use rustix::net::sockopt::{Timeout, set_socket_timeout};
use rustix::net::{AddressFamily, SocketFlags, SocketType, netlink};
use serde::{Deserialize, Serialize};

use super::TrafficKind;

/// Positions of `tcpi_rtt` and `tcpi_total_retrans` in the kernel's `struct tcp_info`, which only ever grows at its
/// end.
const RTT_OFFSET: usize = 68;
const RETRANSMITS_OFFSET: usize = 100;

/// The open connections of one listener, or to one upstream server.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct TcpReport {
    /// `listener` or `upstream`.
    pub kind: String,
    /// The address of the listener or of the upstream server.
    pub address: String,
    /// The number of connections.
    pub connections: u64,
    /// The median of the connections' smoothed round-trip times, in microseconds.
    pub rtt_us_median: u64,
    /// The longest of these times.
    pub rtt_us_max: u64,
    /// Segments that these connections have retransmitted.
    pub retransmits: u64,
}

/// A socket of this process.
struct Socket {
    is_listening: bool,
    local: SocketAddr,
    remote: SocketAddr,
    rtt_us: u32,
    retransmits: u32,
}

/// The open connections of this process and of the other ones, by listener and by upstream server.
pub(super) fn groups(other_processes: &[u32]) -> io::Result<Vec<TcpReport>> {
    let mut inodes = sockets_of("self")?;
    for pid in other_processes {
        // A process may have exited, or belong to another user.
        inodes.extend(sockets_of(&pid.to_string()).unwrap_or_default());
    }
    let mut sockets = list(AF_INET, &inodes)?;
    // A kernel without IPv6 refuses this request.
    sockets.extend(list(AF_INET6, &inodes).unwrap_or_default());
    Ok(group(&sockets))
}

fn group(sockets: &[Socket]) -> Vec<TcpReport> {
    let listeners: Vec<&Socket> = sockets.iter().filter(|it| it.is_listening).collect();
    let mut grouped: BTreeMap<_, Vec<&Socket>> = BTreeMap::new();
    for socket in sockets.iter().filter(|it| !it.is_listening) {
        let has_accepted = |listener: &SocketAddr| {
            let has_address = listener.ip().is_unspecified() || listener.ip() == socket.local.ip();
            has_address && listener.port() == socket.local.port()
        };
        let key = match listeners.iter().map(|it| it.local).find(has_accepted) {
            Some(listener) => (TrafficKind::Listener, listener),
            None => (TrafficKind::Upstream, socket.remote),
        };
        grouped.entry(key).or_default().push(socket);
    }

    let groups = grouped.into_iter().map(|((kind, address), mut members)| {
        members.sort_by_key(|socket| socket.rtt_us);
        TcpReport {
            kind: kind.as_str().to_owned(),
            address: address.to_string(),
            connections: members.len() as u64,
            rtt_us_median: members[members.len() / 2].rtt_us.into(),
            rtt_us_max: members[members.len() - 1].rtt_us.into(),
            retransmits: members.iter().map(|it| u64::from(it.retransmits)).sum(),
        }
    });
    groups.collect()
}

/// The inode numbers of a process's sockets. The kernel lists the sockets of all processes in the same network.
fn sockets_of(process: &str) -> io::Result<HashSet<u32>> {
    let inode = |file: std::fs::DirEntry| {
        let target = std::fs::read_link(file.path()).ok()?;
        let number = target.to_str()?.strip_prefix("socket:[")?;
        number.strip_suffix(']')?.parse().ok()
    };
    Ok(std::fs::read_dir(format!("/proc/{process}/fd"))?
        .flatten()
        .filter_map(inode)
        .collect())
}

/// The TCP sockets of one address family that have these inode numbers.
fn list(family: u8, inodes: &HashSet<u32>) -> io::Result<Vec<Socket>> {
    let kernel = send_request(family)?;
    let mut sockets = Vec::new();
    let mut buffer = vec![0; 32 * 1024];
    loop {
        let length = rustix::io::retry_on_intr(|| rustix::io::read(&kernel, &mut buffer))?;
        let mut rest = &buffer[..length];
        while !rest.is_empty() {
            let message = NetlinkMessage::<SockDiagMessage>::deserialize(rest)
                .map_err(|error| io::Error::other(error.to_string()))?;
            match message.payload {
                NetlinkPayload::InnerMessage(SockDiagMessage::InetResponse(response)) => {
                    if inodes.contains(&response.header.inode) {
                        sockets.push(Socket::from(&*response));
                    }
                }
                NetlinkPayload::Error(error) => return Err(error.to_io()),
                NetlinkPayload::Done(done) if done.code < 0 => {
                    return Err(io::Error::from_raw_os_error(-done.code));
                }
                _ => return Ok(sockets),
            }
            let size = (message.header.length as usize).next_multiple_of(4);
            rest = rest.get(size..).unwrap_or_default();
        }
    }
}

fn send_request(family: u8) -> io::Result<OwnedFd> {
    let request = InetRequest {
        family,
        protocol: IPPROTO_TCP,
        extensions: ExtensionFlags::INFO,
        states: StateFlags::ESTABLISHED | StateFlags::LISTEN,
        socket_id: if family == AF_INET {
            SocketId::new_v4()
        } else {
            SocketId::new_v6()
        },
    };
    let mut header = NetlinkHeader::default();
    header.flags = NLM_F_REQUEST | NLM_F_DUMP;
    let mut message = NetlinkMessage::new(header, SockDiagMessage::InetRequest(request).into());
    message.finalize();
    let mut bytes = vec![0; message.buffer_len()];
    message.serialize(&mut bytes);

    let kernel = rustix::net::socket_with(
        AddressFamily::NETLINK,
        SocketType::DGRAM,
        SocketFlags::CLOEXEC,
        Some(netlink::SOCK_DIAG),
    )?;
    set_socket_timeout(&kernel, Timeout::Recv, Some(Duration::from_secs(2)))?;
    rustix::io::write(&kernel, &bytes)?;
    Ok(kernel)
}

impl From<&InetResponse> for Socket {
    fn from(response: &InetResponse) -> Self {
        let tcp_info = response.nlas.iter().find_map(|attribute| match attribute {
            Nla::TcpInfo(bytes) => Some(bytes),
            _ => None,
        });
        let number = |offset: usize| {
            let bytes = tcp_info?.get(offset..)?.first_chunk()?;
            Some(u32::from_ne_bytes(*bytes))
        };
        let id = &response.header.socket_id;
        Self {
            is_listening: response.header.state == TCP_LISTEN,
            local: SocketAddr::new(id.source_address.to_canonical(), id.source_port),
            remote: SocketAddr::new(id.destination_address.to_canonical(), id.destination_port),
            rtt_us: number(RTT_OFFSET).unwrap_or(0),
            retransmits: number(RETRANSMITS_OFFSET).unwrap_or(0),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn both_ends_of_a_connection_have_a_round_trip_time() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let _client = TcpStream::connect(address).unwrap();
        let _server = listener.accept().unwrap();

        let mut groups = groups(&[]).unwrap();
        groups.retain(|group| group.address == address.to_string());
        let kinds: Vec<_> = groups
            .iter()
            .map(|it| (it.kind.as_str(), it.connections))
            .collect();
        assert_eq!(kinds, [("listener", 1), ("upstream", 1)]);
        assert!(groups.iter().all(|it| it.rtt_us_median > 0), "{groups:?}");
    }
}
