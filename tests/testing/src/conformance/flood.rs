//! Tests with more clients on a port than the image can serve at once.

use std::io::Write;
use std::net::{SocketAddr, TcpStream};
use std::process::Command;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::Duration;

use super::instance::Visit;
use super::{Instance, Subject};
use crate::{Child, child, wait};

/// Number of clients in a flood. No port of the management interface accepts that many at once.
const FLOOD_CLIENTS: usize = 200;
/// Requests of the clients in a flood, in turn: nothing, an incomplete request, an incomplete request that
/// goes on with a byte at a time, and many requests whose responses they do not read.
const RUDE: [&str; 4] = [
    "",
    HEAD,
    HEAD,
    "GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n",
];
/// Clients that only connect.
const SILENT: [&str; 4] = [""; 4];
/// The beginning of a request that is never completed.
const HEAD: &str = "GET /livez HTTP/1.1\r\nX-Slow: ";
/// Number of requests that a client sends if it does not read the responses.
const PIPELINED: usize = 20;
/// Time between two bytes of a slow client.
const BYTE_EVERY: Duration = Duration::from_millis(20);
/// How many lines an image may log about a flood on one port.
const LOG_LINES_MAX: usize = 10;

/// Open connections to one port. They are closed when this value is dropped.
struct Flood {
    /// Dropping this sender ends the thread.
    stay: Option<Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

/// While a port is full of clients, the health checks still respond, and a further client is served
/// or refused at once. When the clients have gone, all ports serve again.
///
/// # Panics
/// The image does not behave like this, or logs too many lines.
pub fn connection_flood_on_every_port(subject: &Subject) {
    let instance = subject.instance();
    let child = start(&instance, instance.command());
    withstand_floods(&instance, &child, FLOOD_CLIENTS, &RUDE);
}

/// The same as [`connection_flood_on_every_port`] with more clients than the process may have open files. It starts
/// with a soft limit of 64 files, and must raise this to the hard limit of 1,024. Only container-init keeps
/// its limit, and so starts with 1,024.
///
/// # Panics
/// See [`connection_flood_on_every_port`].
pub fn more_than_1024_files(subject: &Subject) {
    let soft = if keeps_limit(subject) { 1024 } else { 64 };
    with_files(subject, soft, 1024, 1100);
}

/// The same as [`connection_flood_on_every_port`] with 100 clients and a hard limit of 64 open files.
///
/// # Panics
/// See [`connection_flood_on_every_port`].
pub fn more_connections_than_64_files(subject: &Subject) {
    with_files(subject, 64, 64, 100);
}

/// Starts the image so that it never closes a connection only because it is slow. A client that had to wait for that
/// is then left hanging, however fast the machine is.
fn start(instance: &Instance, mut command: Command) -> Child {
    command.env("TEST_HEADER_TIMEOUT", "1h");
    let child = Child::start(command);
    instance.until_ready();
    child
}

/// The program under container-init inherits the limit, and must get the one that the container was given.
fn keeps_limit(subject: &Subject) -> bool {
    subject.program.ends_with("container-init")
}

fn with_files(subject: &Subject, soft: u32, hard: u32, count: usize) {
    let instance = subject.instance();
    let limit = format!("--nofile={soft}:{hard}");
    let child = start(
        &instance,
        child::through(&["prlimit", &limit], &instance.command()),
    );
    let expected = if keeps_limit(subject) { soft } else { hard };
    assert_eq!(
        instance.metric("process_max_fds"),
        Some(expected.into()),
        "the limit of open files, after a start with {limit}"
    );
    withstand_floods(&instance, &child, count, &SILENT);
}

/// Connects `count` clients to one port after the other, and checks the image meanwhile.
fn withstand_floods(instance: &Instance, child: &Child, count: usize, requests: &[&str; 4]) {
    let lines_before = child.log().len();
    let ports = instance.ports();
    let mut wrong = Vec::new();
    for port in &ports {
        // Connections of the last flood and of visits may still be open.
        wait::until(
            &format!("{} serves before there is a flood", port.name),
            || port.visit() == Visit::Served,
        );
        let flood = Flood::connect(port.at, count, requests);
        let failed_probes = instance.failed_probes();
        let visit = port.visit();
        if !failed_probes.is_empty() || visit == Visit::LeftHanging {
            wrong.push(format!(
                "{count} clients on {}: {failed_probes:?}, {visit:?}",
                port.name
            ));
        }
        drop(flood);

        // All ports share the limit of open files, and the image closes the connections one by one.
        wait::until("all ports serve again", || {
            ports.iter().all(|port| port.visit() == Visit::Served)
        });
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    let lines = child.log().len() - lines_before;
    assert!(
        lines <= LOG_LINES_MAX * ports.len(),
        "{lines} lines in the log"
    );
}

// === impl Flood ===

impl Flood {
    /// Connects `count` clients, which send `requests` in turn.
    fn connect(at: SocketAddr, count: usize, requests: &[&str; 4]) -> Self {
        let connect = |_| TcpStream::connect_timeout(&at, wait::LONGEST).unwrap();
        let mut clients: Vec<TcpStream> = (0..count).map(connect).collect();
        for (client, request) in clients.iter_mut().zip(requests.iter().cycle()) {
            client.set_nonblocking(true).unwrap();
            let is_complete = request.ends_with('\n');
            let times = if is_complete { PIPELINED } else { 1 };
            // Writing fails if the image has refused the client.
            let _ = client.write(request.repeat(times).as_bytes());
        }

        let (stay, ended) = channel();
        let thread = std::thread::spawn(move || {
            while ended.recv_timeout(BYTE_EVERY) == Err(RecvTimeoutError::Timeout) {
                for slow_client in clients.iter_mut().skip(2).step_by(4) {
                    let _ = slow_client.write(b"x");
                }
            }
        });
        Self {
            stay: Some(stay),
            thread: Some(thread),
        }
    }
}

impl Drop for Flood {
    fn drop(&mut self) {
        drop(self.stay.take());
        // The thread never panics.
        let _ = self.thread.take().map(JoinHandle::join);
    }
}
