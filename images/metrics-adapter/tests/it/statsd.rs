//! statsd as its senders see it: every transport, hostile lines, relays, the end.

use std::io::{Read, Write};
use std::net::{TcpStream, UdpSocket};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixDatagram;
use std::time::Duration;

use serde_json::json;
use testing::Signal;
use testing::wait::{LONGEST, until};

use crate::support::adapter::{Adapter, get, run};
use crate::web::accepted_by_promtool;

fn has(page: &str, line: &str) -> bool {
    page.lines().any(|found| found == line)
}

#[test]
fn every_transport_is_read() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("statsd.sock");
    let flag = format!("--statsd.listen-unixgram={}", path.display());
    let mut adapter = Adapter::statsd(&[&flag, "--statsd.unixsocket-mode=722"]);
    assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o722);
    UnixDatagram::unbound()
        .unwrap()
        .send_to(b"hits:1|c\nhits:2|c\n", &path)
        .unwrap();
    let mut stream = TcpStream::connect(adapter.listener("statsd-tcp")).unwrap();
    stream.write_all(b"hits:4|c\nhits:").unwrap();
    adapter.send("hits:8|c");
    stream.write_all(b"16|c\n").unwrap();
    until("all lines are on the page", || {
        has(&adapter.metrics(), "hits 31")
    });
    let page = adapter.metrics();
    for line in [
        "statsd_exporter_udp_packets_total 1",
        "statsd_exporter_unixgram_packets_total 1",
        "statsd_exporter_tcp_connections_total 1",
        "statsd_exporter_lines_total 5",
    ] {
        assert!(has(&page, line), "{line} is not in\n{page}");
    }
    // The socket file is in use while the adapter runs.
    let second = run(&[
        "statsd_exporter",
        "--statsd.listen-udp=",
        "--statsd.listen-tcp=",
        &flag,
    ]);
    assert_ne!(second.status.code(), Some(0));
    let said = String::from_utf8_lossy(&second.stderr).into_owned();
    assert!(said.contains("exists already"), "{said}");
    adapter.child.signal(Signal::SIGTERM);
    assert_eq!(adapter.child.end().code(), Some(0));
    assert!(!path.exists());
}

#[test]
fn a_tcp_line_without_end_is_cut_off() {
    let adapter = Adapter::statsd(&[]);
    let mut stream = TcpStream::connect(adapter.listener("statsd-tcp")).unwrap();
    stream.set_read_timeout(Some(LONGEST)).unwrap();
    stream.write_all(&[b'x'; 5000]).unwrap();
    // Closed with bytes unread, it may say so in either way.
    assert!(matches!(stream.read(&mut [0; 1]), Ok(0) | Err(_)));
    let page = adapter.metrics();
    assert!(
        has(&page, "statsd_exporter_tcp_too_long_lines_total 1"),
        "{page}"
    );
}

/// Web pages can send requests to any port of this machine, with lines of statsd as their body.
#[test]
fn the_body_of_an_http_request_is_not_counted() {
    let adapter = Adapter::statsd(&[]);
    let mut stream = TcpStream::connect(adapter.listener("statsd-tcp")).unwrap();
    stream.set_read_timeout(Some(LONGEST)).unwrap();
    let request = "POST / HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: 10\r\n\r\nforged:1|c\n";
    stream.write_all(request.as_bytes()).unwrap();
    assert!(matches!(stream.read(&mut [0; 1]), Ok(0) | Err(_)));
    let page = adapter.metrics();
    assert!(!page.contains("forged"), "{page}");
    assert!(
        has(&page, "statsd_exporter_tcp_connection_errors_total 1"),
        "{page}"
    );
}

/// Lines that end `statsd_exporter`, spoil its page, or cost it seconds.
#[test]
fn no_line_harms_the_page() {
    let adapter = Adapter::statsd(&[]);
    adapter.send("fine:1|c\nx:1|ms|#quantile:5\ny:1|c|#__name__:z,le:1\nn:1|c\nn:nan|c\nn:inf|c");
    adapter.send("w:1|ms|@0.0000002\na]b[c:1|c\n,a=b:1|c\nlast:1|c\nn:1|c");
    let page = adapter.metrics();
    accepted_by_promtool(&page);
    for line in [
        "fine 1",
        "n 2",
        "last 1",
        "x_count{exported_quantile=\"5\"} 1",
        "y{exported___name__=\"z\",le=\"1\"} 1",
        "w_count 5000000",
        "statsd_exporter_sample_errors_total{reason=\"not_finite\"} 2",
    ] {
        assert!(has(&page, line), "{line} is not in\n{page}");
    }
}

/// Lines that have arrived before a stop request are read and relayed before the adapter exits.
#[test]
fn a_shutdown_loses_no_received_line() {
    let target = UdpSocket::bind("127.0.0.1:0").unwrap();
    target.set_read_timeout(Some(LONGEST)).unwrap();
    let flag = format!("--statsd.relay.address={}", target.local_addr().unwrap());
    let mut adapter = Adapter::statsd(&[&flag, "--statsd.relay.packet-length=100"]);
    let to = adapter.listener("statsd-udp");
    adapter.send("first:1|c");
    let mut room = [0; 200];
    assert_eq!(
        target
            .recv(&mut room)
            .map(|bytes| room[..bytes].to_vec())
            .unwrap(),
        b"first:1|c\n"
    );
    adapter.child.signal(Signal::SIGSTOP);
    let sender = UdpSocket::bind("127.0.0.1:0").unwrap();
    for index in 0..50 {
        sender
            .send_to(format!("late.{index}:1|c").as_bytes(), to)
            .unwrap();
    }
    adapter.child.signal(Signal::SIGTERM);
    adapter.child.signal(Signal::SIGCONT);
    assert_eq!(adapter.child.end().code(), Some(0));
    target
        .set_read_timeout(Some(Duration::from_millis(1)))
        .unwrap();
    let mut passed = String::new();
    while let Ok(bytes) = target.recv(&mut room) {
        assert!(bytes <= 100);
        passed += std::str::from_utf8(&room[..bytes]).unwrap();
    }
    let expected: String = (0..50).map(|index| format!("late.{index}:1|c\n")).collect();
    assert_eq!(passed, expected);
}

/// The kernel reports a port without a listener only with the next packet, so sending seems to work every other time.
#[test]
fn a_relay_target_that_refuses_packets_is_logged_once() {
    const FAILED: &str = "relaying statsd lines failed; retrying";
    let flag = format!("--statsd.relay.address={}", testing::free_address());
    let adapter = Adapter::statsd(&[&flag]);
    let errors = || {
        let page = get(adapter.probe, "/metrics", &[]).text();
        let name = "metrics_adapter_relay_errors_total{";
        let line = page.lines().find(|line| line.starts_with(name)).unwrap();
        line.rsplit(' ').next().unwrap().parse::<f64>().unwrap()
    };
    until("several packets are refused", || {
        adapter.send("hits:1|c");
        errors() >= 3.0
    });
    let line = adapter.child.logged(FAILED);
    assert!(line["error"].to_string().contains("refused"), "{line}");
    let log = adapter.child.log();
    let failures = log.iter().filter(|line| line.contains(FAILED));
    assert_eq!(failures.count(), 1, "{log:#?}");
}

/// `pushed` was an object with the members `statsd` and `graphite`, and is a list of sockets. Both members stand beside
/// it.
#[test]
fn inputs_are_shown_as_sockets_and_as_configured() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(
        dir.path().join("map.yml"),
        "mappings: [{match: a, name: b}]",
    )
    .unwrap();
    let file = dir.path().join("own.yml");
    let inputs = "inputs:\n\
                  - {type: statsd, udp: \"127.0.0.1:0\", mapping: map.yml, relay: \"udp://127.0.0.1:1\"}\n\
                  - {type: graphite, tcp: \"127.0.0.1:0\"}\n";
    std::fs::write(&file, inputs).unwrap();
    let adapter = Adapter::own(&file);

    let config = get(adapter.admin, "/mgmt/v1/config", &[]).json();
    let shown = &config["values"]["inputs"]["value"];
    assert_eq!(shown["pushed"][0]["protocol"], "statsd", "{config}");
    let statsd = json!({
        "udp": ["127.0.0.1:0"],
        "tcp": [],
        "unixgram": null,
        "relay": ["udp://127.0.0.1:1"],
        "rules": 1,
    });
    assert_eq!(shown["statsd"], statsd);
    let graphite = json!({"udp": [], "tcp": ["127.0.0.1:0"], "rules": 0});
    assert_eq!(shown["graphite"], graphite);
}

#[test]
fn a_rejected_line_is_shown_in_the_status_and_the_log() {
    let adapter = Adapter::statsd(&["--log.level=debug"]);
    let status = || get(adapter.admin, "/mgmt/v1/status", &[]).json()["service"].clone();
    adapter.send("orders:1|c");
    assert_eq!(status()["level"], "ok");

    adapter.send("orders=1\norders=1");
    let warning = "lines are being rejected; `ctl status` and the debug log show examples";
    assert_eq!(adapter.child.logged(warning)["reason"], "malformed_line");
    assert_eq!(adapter.child.logged("rejected a line")["line"], "orders=1");
    until("the status has the line", || {
        status().to_string().contains("orders=1 (malformed_line)")
    });

    let status = status();
    assert_eq!(status["level"], "warning");
    let rows = &status["tables"][0]["rows"];
    assert_eq!(rows[0]["cells"][0], "statsd over udp");
    assert_eq!(rows[0]["cells"][1], "rejecting lines");
    assert_eq!(rows[0]["cells"][4], "2");
    assert_eq!(rows[1]["level"], "ok");
}
