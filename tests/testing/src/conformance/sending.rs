//! Tests that an image completes requests when it is stopped: responses that it is sending, and bodies
//! that it is receiving.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use anyhow::Context;
use netlink_packet_core::{NLM_F_REQUEST, NetlinkHeader, NetlinkMessage, NetlinkPayload};
use netlink_packet_sock_diag::SockDiagMessage;
use netlink_packet_sock_diag::constants::{AF_INET, IPPROTO_TCP, TCP_LISTEN};
use netlink_packet_sock_diag::inet::{ExtensionFlags, InetRequest, SocketId, StateFlags};
use nix::libc::{AF_NETLINK, NETLINK_SOCK_DIAG};
use socket2::{Domain, SockRef, Socket, Type};

use super::instance::Visit;
use super::{Port, Subject};
use crate::http::{self, header};
use crate::{Child, Signal, wait};

/// Time within which a stopped process exits if it has no request to wait for.
const TIME_TO_END: Duration = Duration::from_millis(500);
/// Number of other clients that are served before a response counts as stuck. By then, the server would also have
/// responded to the slow client if the buffers had room.
const OTHERS: usize = 3;
/// Least time for which the buffers are watched before a response counts as stuck. The kernel may hold back the small
/// segments of a request until an acknowledgement arrives, which it delays for up to 200 ms.
const STUCK_AFTER: Duration = Duration::from_millis(500);
/// Size of the client's segments, from which the kernel computes how much it buffers.
const SEGMENT_BYTES: u32 = 88;
/// Number of requests that a client sends together. The server reads them together, too. After a stop request, it may
/// respond to only some of them.
const REQUESTS_AT_ONCE: u64 = 8;

/// Size of the client's receive buffer when it begins to read.
const RECEIVE_BYTES: usize = 64 * 1024;

/// A client that reads none of its responses until the test lets it.
struct SlowReader {
    stream: TcpStream,
    /// Number of requests whose responses were not read.
    requests: u64,
}

/// Bytes that the kernel keeps for a connection.
#[derive(Clone, Copy, Debug, Default)]
struct Buffered {
    /// Bytes of responses that the client has not read.
    responses: u64,
    /// Bytes of requests that the server has not read.
    requests: u64,
}

/// A response that is being sent at the time of a stop request arrives completely, on every port with
/// HTTP. The process then ends with exit code 0.
///
/// # Panics
/// A response is cut off, or the process exits in another way.
pub fn stop_while_a_response_is_sent(subject: &Subject) {
    let instance = subject.instance();
    let ports = instance.ports();
    for port in ports
        .iter()
        .filter(|port| port.response.starts_with("HTTP/"))
    {
        let mut child = instance.start();
        let client = SlowReader::get_stuck(port, 100);
        stop(&child);

        let requests = client.requests;
        let responses = complete_responses(&client.read_all());
        let expected = requests - REQUESTS_AT_ONCE + 1..=requests;
        let name = port.name;
        assert!(
            responses
                .as_ref()
                .is_ok_and(|count| expected.contains(count)),
            "{responses:?} on port {name}, expected {expected:?}"
        );
        assert_eq!(child.end().code(), Some(0), "exit code after port {name}");
        child.logged("all work is finished");
    }
}

/// A client that never reads its response delays the exit of the process, but not longer than `--grace`. The
/// log then reports that a response was cut off, and on which port.
///
/// # Panics
/// The image does not behave like this.
pub fn stop_while_a_response_is_not_read(subject: &Subject) {
    let instance = subject.instance();
    let mut child = Child::start(instance.command_with(&["--grace", "2s"]));
    instance.until_ready();
    let ports = instance.ports();
    let port = ports.iter().find(|port| port.name == "probe").unwrap();
    let _client = SlowReader::get_stuck(port, 75);

    child.signal(Signal::SIGTERM);

    let cut = child.logged("grace period expired: closing connections with incomplete responses");
    assert_eq!(cut["listener"], port.name);
    assert_eq!(child.end().code(), Some(0));
}

/// A request whose body is being received at the time of a stop request gets its response.
///
/// # Panics
/// There is no response, or the process does not exit with exit code 0.
pub fn stop_while_a_body_is_received(subject: &Subject) {
    let instance = subject.instance();
    let mut child = instance.start();
    let request = http::request("PUT", "/mgmt/v1/log-level", &[("X-Mgmt", "1")], "info");
    let (begun, rest) = request.split_at(request.len() - 2);
    let mut client = http::connect(instance.admin, wait::LONGEST).unwrap();
    client.write_all(begun).unwrap();
    wait::until("the server has read the beginning", || {
        Buffered::of(&client).requests == 0
    });
    stop(&child);

    let response = http::exchange(client, rest).unwrap();

    assert_eq!(response.status, 200, "{response:?}");
    assert_eq!(child.end().code(), Some(0));
}

/// Requests that have arrived before a stop request, but that the process has not read yet, get their responses. One
/// of the two clients of each port is connected already, the other one is still to be accepted.
///
/// # Panics
/// There is no response, or the process does not exit with exit code 0.
pub fn stop_while_requests_are_unread(subject: &Subject) {
    let instance = subject.instance();
    let ports = instance.ports();
    let ports: Vec<&Port> = ports
        .iter()
        .filter(|port| !port.response.is_empty())
        .collect();
    let connect = |port: &&Port| (**port, http::connect(port.at, wait::LONGEST).unwrap());
    let mut child = instance.start();
    let mut clients: Vec<_> = ports.iter().map(connect).collect();
    for port in &ports {
        assert_eq!(port.visit(), Visit::Served, "{}", port.name);
    }

    child.freeze();
    clients.extend(ports.iter().map(connect));
    for (port, client) in &mut clients {
        client.write_all(port.request.as_bytes()).unwrap();
    }
    child.signal(Signal::SIGTERM);
    child.signal(Signal::SIGCONT);

    for (number, (port, client)) in clients.iter_mut().enumerate() {
        let responded = port.gets_response(client);
        let name = port.name;
        assert!(
            matches!(responded, Ok(true)),
            "client {number}, port {name}: {responded:?}"
        );
    }
    drop(clients);
    assert_eq!(child.end().code(), Some(0));
}

/// A client that follows the log does not delay the exit of the process, although its response never ends.
///
/// # Panics
/// The process does not exit in time.
pub fn stop_while_the_log_is_followed(subject: &Subject) {
    let instance = subject.instance();
    for accept in ["application/x-ndjson", "text/event-stream"] {
        let mut child = Child::start(instance.command_with(&["--grace", "1h"]));
        instance.until_ready();
        let follow = http::request("GET", "/mgmt/v1/logs?follow=1", &[("Accept", accept)], "");
        let mut client = http::connect(instance.admin, wait::LONGEST).unwrap();
        client.write_all(&follow).unwrap();
        client.read_exact(&mut [0; 12]).unwrap();

        child.signal(Signal::SIGTERM);

        assert_eq!(child.end().code(), Some(0), "with a reader of {accept}");
    }
}

/// Sends a stop request, and gives the process the time to exit if it waits for nothing.
fn stop(child: &Child) {
    child.signal(Signal::SIGTERM);
    let start = Instant::now();
    wait::until("the process has ended or waits for a request", || {
        child.log_ended() || start.elapsed() > TIME_TO_END
    });
}

/// Counts the responses in these bytes. Fails if one of them is incomplete.
fn complete_responses(mut bytes: &[u8]) -> anyhow::Result<u64> {
    let mut count = 0;
    while !bytes.is_empty() {
        let cut = || format!("{} bytes are left after {count} responses", bytes.len());
        let end = bytes.windows(4).position(|four| four == b"\r\n\r\n");
        let (head, rest) = bytes.split_at(end.with_context(cut)? + 4);
        let head = String::from_utf8_lossy(head);
        let length = header(&head, "content-length").and_then(|length| length.parse().ok());
        let length: usize = length.with_context(|| format!("no length in {head}"))?;
        bytes = rest.get(length..).with_context(cut)?;
        count += 1;
    }
    Ok(count)
}

// === impl SlowReader ===

impl SlowReader {
    /// Sends requests until their responses do not fit into the buffers of the kernel. On a slow machine, the server
    /// may have closed the connection by then, because its client does not read.
    ///
    /// Later responses may be shorter, because their numbers have fewer digits. `percent` of the expected bytes in the
    /// buffers are enough to show that no response is stuck.
    fn get_stuck(port: &Port, percent: u64) -> Self {
        wait::until_some("the buffers of a connection are full", || {
            let client = Self::fill_buffers(port, percent);
            client.stream.peer_addr().is_ok().then_some(client)
        })
    }

    fn fill_buffers(port: &Port, percent: u64) -> Self {
        let socket = Socket::new(Domain::for_address(port.at), Type::STREAM, None).unwrap();
        socket.set_recv_buffer_size(1).unwrap();
        socket.set_tcp_mss(SEGMENT_BYTES).unwrap();
        socket.connect(&port.at.into()).unwrap();
        let mut client = Self {
            stream: socket.into(),
            requests: 0,
        };
        let timeout = Some(wait::LONGEST);
        client.stream.set_read_timeout(timeout).unwrap();

        let old = "HTTP/1.0\r\n";
        let request = port.request.replace(old, "HTTP/1.1\r\nHost: localhost\r\n");
        let response_bytes = client.measure(&request);

        client.send(&request, REQUESTS_AT_ONCE);
        loop {
            let all_bytes = client.requests * response_bytes - response_bytes / 2;
            if !client.is_buffered(port, all_bytes * percent / 100) {
                return client;
            }
            client.send(&request, REQUESTS_AT_ONCE);
        }
    }

    /// Sends a request, reads the response and returns its length.
    fn measure(&mut self, request: &str) -> u64 {
        self.stream.write_all(request.as_bytes()).unwrap();
        let mut response = Vec::new();
        while complete_responses(&response).ok() != Some(1) {
            let mut byte = [0];
            self.stream.read_exact(&mut byte).unwrap();
            response.extend(byte);
        }
        response.len() as u64
    }

    fn send(&mut self, request: &str, count: u64) {
        let requests = request.repeat(usize::try_from(count).unwrap());
        self.stream.write_all(requests.as_bytes()).unwrap();
        self.requests += count;
    }

    /// Whether the kernel's buffers hold this many bytes of responses while the client does not read.
    fn is_buffered(&self, port: &Port, bytes: u64) -> bool {
        let is_closed = || self.stream.peer_addr().is_err();
        let has_bytes = || !is_closed() && Buffered::of(&self.stream).responses >= bytes;

        let start = Instant::now();
        wait::until("the responses are buffered, or their time is over", || {
            has_bytes() || is_closed() || start.elapsed() >= STUCK_AFTER
        });
        for _ in 0..OTHERS {
            if has_bytes() || is_closed() {
                break;
            }
            assert_eq!(port.visit(), Visit::Served, "{}", port.name);
        }
        has_bytes()
    }

    /// Reads until the server closes the connection.
    fn read_all(mut self) -> Vec<u8> {
        // With the small buffer, the kernel would send the responses in tiny pieces.
        let socket = SockRef::from(&self.stream);
        socket.set_recv_buffer_size(RECEIVE_BYTES).unwrap();

        let mut bytes = Vec::new();
        // Bytes that arrived before a reset count.
        let _ = self.stream.read_to_end(&mut bytes);
        bytes
    }
}

// === impl Buffered ===

impl Buffered {
    /// Reads the buffers of both ends of a connection. Both are on this machine.
    fn of(client: &TcpStream) -> Self {
        let client_end = client.local_addr().unwrap();
        let server_end = client.peer_addr().unwrap();
        let (client_sends, client_has) = queues(client_end, server_end);
        let (server_sends, server_has) = queues(server_end, client_end);
        Self {
            responses: server_sends + client_has,
            requests: client_sends + server_has,
        }
    }
}

/// Returns how many bytes a socket has sent without confirmation, and how many it has received that its
/// process has not read.
///
/// The kernel is queried for this one socket. `/proc/net/tcp` has the sockets of all tests, and reading it can take so
/// long that the server closes the connection before its buffers are full.
fn queues(local: SocketAddr, remote: SocketAddr) -> (u64, u64) {
    let request = InetRequest {
        family: AF_INET,
        protocol: IPPROTO_TCP,
        extensions: ExtensionFlags::empty(),
        states: StateFlags::all(),
        socket_id: SocketId {
            source_address: local.ip(),
            source_port: local.port(),
            destination_address: remote.ip(),
            destination_port: remote.port(),
            interface_id: 0,
            // This value matches the cookie of any socket.
            cookie: [0xff; 8],
        },
    };
    let mut header = NetlinkHeader::default();
    header.flags = NLM_F_REQUEST;
    let mut message = NetlinkMessage::new(header, SockDiagMessage::InetRequest(request).into());
    message.finalize();
    let mut bytes = vec![0; message.buffer_len()];
    message.serialize(&mut bytes);

    let protocol = Some(NETLINK_SOCK_DIAG.into());
    let mut kernel = Socket::new(AF_NETLINK.into(), Type::DGRAM, protocol).unwrap();
    kernel.write_all(&bytes).unwrap();
    let mut response = [0; 4096];
    let length = kernel.read(&mut response).unwrap();

    match NetlinkMessage::deserialize(&response[..length])
        .unwrap()
        .payload
    {
        // If the connection has ended, the kernel responds with an error or with the listener.
        NetlinkPayload::InnerMessage(SockDiagMessage::InetResponse(socket))
            if socket.header.state != TCP_LISTEN =>
        {
            (
                socket.header.send_queue.into(),
                socket.header.recv_queue.into(),
            )
        }
        _ => (0, 0),
    }
}
