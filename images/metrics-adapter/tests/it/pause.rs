//! A pause refuses scrapes and loses no pushed line.

use std::io::Write;
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use testing::http;
use testing::server::Server;
use testing::wait::until;

use crate::support::adapter::{Adapter, get};

fn pause(adapter: &Adapter, time: &str) {
    let path = format!("/mgmt/v1/lifecycle/pause?for={time}");
    let response = http::post(adapter.admin, &path, "").unwrap();
    assert!(matches!(response.status, 200 | 202), "{}", response.text());
}

#[test]
fn a_pause_refuses_scrapes_counts_pushed_lines_and_ends_by_itself() {
    let pulls = Arc::new(AtomicU64::new(0));
    let pulls_of_server = Arc::clone(&pulls);
    let server = Server::start(move |_| {
        pulls_of_server.fetch_add(1, Ordering::Relaxed);
        (200, r#"{"queued": 1}"#.to_owned())
    });
    let application = server.address;
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("adapter.yml");
    let config = format!(
        "inputs:\n\
         - {{type: statsd, udp: \"127.0.0.1:0\", tcp: \"127.0.0.1:0\"}}\n\
         - {{type: json, url: \"http://{application}/\"}}\n\
         modules:\n  stats: {{type: json}}\n\
         targets: [\"{application}\"]\n"
    );
    std::fs::write(&file, config).unwrap();
    let adapter = Adapter::own(&file);
    let mut stream = TcpStream::connect(adapter.listener("statsd-tcp")).unwrap();
    let lines = "hits:1|c\n".repeat(10_000);

    stream.write_all(lines.as_bytes()).unwrap();
    pause(&adapter, "10m");
    until("scrapes are refused", || {
        adapter.get("/metrics").status == 503
    });
    let pulls_before = pulls.load(Ordering::Relaxed);
    stream.write_all(lines.as_bytes()).unwrap();
    until("all lines are counted", || {
        let metrics = get(adapter.probe, "/metrics", &[]).text();
        metrics.contains("statsd_exporter_lines_total 20000\n")
    });
    adapter.send("hits:5|c");

    for path in ["/metrics", &format!("/probe?target={application}")] {
        let response = adapter.get(path);
        assert_eq!(response.status, 503, "{path}");
        assert_eq!(response.header("retry-after"), Some("1"));
    }
    for path in ["/-/healthy", "/-/ready"] {
        assert_eq!(adapter.get(path).status, 200, "{path}");
    }
    assert_eq!(pulls.load(Ordering::Relaxed), pulls_before);

    pause(&adapter, "50ms");
    until("the pause has ended", || {
        adapter.get("/metrics").status == 200
    });
    let page = adapter.metrics();
    assert!(page.contains("\nhits 20005\n"), "{page}");
    assert!(page.contains("queued"), "{page}");
}
