//! Tests `--forward-udp`.

use std::net::{Ipv4Addr, UdpSocket};
use std::time::Duration;

use tempfile::tempdir;
use testing::dns::NameServer;
use testing::wait::{LONGEST, until};
use testing::{Child, Rng, child, free_port, needs};

use crate::wrapped::{BINARY, Wrapped};

const DROPPED: &str = "container_init_udp_dropped_total";

fn receive(socket: &UdpSocket, timeout: Duration) -> Option<Vec<u8>> {
    socket.set_read_timeout(Some(timeout)).unwrap();
    let mut buffer = vec![0; 65_535];
    let length = socket.recv(&mut buffer).ok()?;
    Some(buffer[..length].to_vec())
}

fn send(port: u16, datagram: &[u8]) {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    socket.send_to(datagram, ("127.0.0.1", port)).unwrap();
}

#[test]
fn the_datagrams_of_a_short_program_all_arrive() {
    let target = UdpSocket::bind("127.0.0.1:0").unwrap();
    let port = free_port();
    let rule = format!("--forward-udp={port}={}", target.local_addr().unwrap());
    let script = format!("for i in {{1..50}}; do echo $i > /dev/udp/localhost/{port}; done");
    let mut command = child::command(BINARY, &["--interface=off", &rule, "--"]);
    command.arg(needs::program("bash")).args(["-c", &script]);
    assert!(command.status().unwrap().success());

    for number in 1..=50 {
        assert_eq!(
            receive(&target, LONGEST),
            Some(format!("{number}\n").into_bytes())
        );
    }
}

#[test]
fn datagrams_follow_the_name_and_drops_are_counted() {
    let Some(dns) = NameServer::start(&mut Rng::from_environment()) else {
        return;
    };
    let dir = tempdir().unwrap();
    let [port, target_port] = [free_port(), free_port()];
    let rule = format!("--forward-udp={port}=metrics.test:{target_port}");
    let start = |command| Some(Child::start(dns.used_by(&command)));
    let wrapped = Wrapped::start_by(dir.path(), &[&rule, "--", "sleep", "1000"], start).unwrap();
    wrapped.until_status("/readyz", 200);

    for _ in 0..3 {
        send(port, b"early");
    }
    until("the drops are counted", || {
        wrapped.metric(DROPPED) == Some(3.0)
    });
    let status = wrapped.ctl_command("status").output().unwrap();
    let status = String::from_utf8(status.stdout).unwrap();
    assert!(
        status.contains("3 datagrams were dropped: metrics.test"),
        "{status}"
    );

    // The first server stays, and would hide the move from a client that waits for a refusal.
    let mut servers = Vec::new();
    for address in [Ipv4Addr::new(127, 0, 0, 2), Ipv4Addr::new(127, 0, 0, 3)] {
        let server = UdpSocket::bind((address, target_port)).unwrap();
        dns.set_addresses(&[address]);
        until("datagrams arrive", || {
            send(port, b"probe");
            receive(&server, Duration::from_millis(100)).is_some()
        });
        let largest = vec![0xff; 65_507];
        send(port, &largest);
        until("the largest datagram arrives", || {
            receive(&server, LONGEST).unwrap() == largest
        });
        servers.push(server);
    }

    let dropped = wrapped.metric(DROPPED);
    servers.clear();
    until("refusals are counted", || {
        send(port, b"refused");
        wrapped.metric(DROPPED) > dropped
    });
}

#[test]
fn an_overflow_is_counted() {
    let dir = tempdir().unwrap();
    let target = UdpSocket::bind("127.0.0.1:0").unwrap();
    let port = free_port();
    let rule = format!("--forward-udp={port}={}", target.local_addr().unwrap());
    let wrapped = Wrapped::ready(dir.path(), &[&rule, "--", "sleep", "1000"]);

    wrapped.child.freeze();
    let mut sent = 1000.0;
    for _ in 0..1000 {
        send(port, &[0; 10_000]);
    }
    wrapped.child.signal(testing::Signal::SIGCONT);
    until("the next datagram shows the overflow", || {
        send(port, b"probe");
        sent += 1.0;
        wrapped.metric("container_init_udp_received_total") == Some(sent)
    });
    assert!(wrapped.metric(DROPPED) > Some(500.0));
}

#[test]
fn a_port_that_is_taken_fails_the_start() {
    let taken = UdpSocket::bind("127.0.0.1:0").unwrap();
    let rule = format!(
        "--forward-udp={}=metrics:9125",
        taken.local_addr().unwrap().port()
    );
    let mut command = child::command(BINARY, &["--interface=off", &rule, "--", "true"]);
    let output = command.output().unwrap();
    assert_eq!(output.status.code(), Some(125));
    assert!(String::from_utf8_lossy(&output.stderr).contains("choose a free port"));
}
