//! `/probe`: targets named by the scraper.

use std::net::SocketAddr;
use testing::server::Server;
use testing::wait::until;

use crate::support::adapter::{Adapter, get};
use crate::web::accepted_by_promtool;

fn adapter(dir: &std::path::Path, targets: &str, more: &str) -> Adapter {
    let path = dir.join("own.yml");
    let text = format!(
        "modules:\n  stats:\n    type: json\n    path: /stats\n    username: u\n    password: p\n  \
         other:\n    type: json\n    prefix: o\ntargets: [{targets}]\n{more}"
    );
    std::fs::write(&path, text).unwrap();
    Adapter::own(&path)
}

fn server() -> Server {
    Server::start(|request| (200, format!(r#"{{"path_bytes": {}}}"#, request.path.len())))
}

#[test]
fn an_allowed_target_is_scraped_with_a_module() {
    let (server, dir) = (server(), tempfile::tempdir().unwrap());
    let SocketAddr::V4(addr) = server.address else {
        panic!("not asked for")
    };
    let adapter = adapter(dir.path(), &format!("\"127.0.0.0/8:{}\"", addr.port()), "");
    let page = adapter.get(&format!("/probe?target={addr}&module=stats"));
    assert_eq!(page.status, 200, "{}", page.text());
    let page = page.text();
    assert!(page.contains("path_bytes 6"), "{page}");
    assert!(page.contains("probe_success 1"), "{page}");
    assert!(page.contains("probe_duration_seconds "), "{page}");
    accepted_by_promtool(&page);
    let encoded = format!("/probe?module=other&target=127.0.0.1%3A{}", addr.port());
    assert!(adapter.get(&encoded).text().contains("o_path_bytes 1"));
    let ours = get(adapter.probe, "/metrics", &[]).text();
    assert!(ours.contains("metrics_adapter_probe_sessions 2"), "{ours}");
}

#[test]
fn a_target_that_is_not_allowed_gets_no_request() {
    let (server, dir) = (server(), tempfile::tempdir().unwrap());
    let port = server.address.port();
    let adapter = adapter(
        dir.path(),
        &format!("\"10.0.0.0/8:{port}\", \"a.test:{port}\""),
        "",
    );
    let table = [
        (format!("127.0.0.1:{port}"), 403),
        (format!("localhost:{port}"), 403),
        (format!("a.test.:{port}"), 403),
        (format!("b.a.test:{port}"), 403),
        (format!("10.0.0.1:{}", port.wrapping_add(1).max(1)), 403),
        (format!("[::ffff:127.0.0.1]:{port}"), 403),
        (format!("a.test@127.0.0.1:{port}"), 400),
        (format!("a.test:{port}/x"), 400),
        ("127.0.0.1".to_owned(), 400),
        (String::new(), 400),
    ];
    for (target, status) in table {
        let reply = adapter.get(&format!("/probe?target={target}&module=stats"));
        assert_eq!(reply.status, status, "{target}: {}", reply.text());
    }
    assert_eq!(
        adapter
            .get(&format!("/probe?target=10.0.0.1:{port}&module=no"))
            .status,
        400
    );
    assert_eq!(server.requests(), 0);
}

#[test]
fn a_target_that_is_down_is_reported_and_does_not_fail_the_scrape() {
    let dir = tempfile::tempdir().unwrap();
    let port = testing::free_port();
    let adapter = adapter(dir.path(), &format!("\"127.0.0.1:{port}\""), "");
    let page = adapter.get(&format!("/probe?target=127.0.0.1:{port}&module=stats"));
    assert_eq!(page.status, 200);
    assert!(page.text().contains("probe_success 0"), "{}", page.text());
}

#[test]
fn a_target_cannot_override_probe_success() {
    let server = Server::start(|_| (200, r#"{"probe_success": 7, "a": 1}"#.to_owned()));
    let dir = tempfile::tempdir().unwrap();
    let adapter = adapter(dir.path(), &format!("\"{}\"", server.address), "");
    let page = adapter
        .get(&format!("/probe?target={}", server.address))
        .text();
    assert!(
        page.contains("\nprobe_success 1\n") && page.contains("\na 1\n"),
        "{page}"
    );
    accepted_by_promtool(&page);
}

#[test]
fn without_modules_there_is_no_probe() {
    let adapter = Adapter::statsd(&[]);
    assert_eq!(adapter.get("/probe?target=127.0.0.1:1").status, 404);
}

#[test]
fn a_target_that_hangs_keeps_its_place_and_its_session() {
    let (hangs, good) = (server(), server());
    let dir = tempfile::tempdir().unwrap();
    let targets = [&hangs, &good]
        .map(|server| format!("\"{}\"", server.address))
        .join(", ");
    let path = |server: &Server| format!("/probe?target={}&module=stats", server.address);
    let brief = [("X-Prometheus-Scrape-Timeout-Seconds", "0.3")];
    for (scrapes, sessions) in [(1, 9), (9, 1)] {
        let limits = format!(
            "limits:\n  target-scrapes-max: {scrapes}\n  target-sessions-max: {sessions}\n"
        );
        let adapter = adapter(dir.path(), &targets, &limits);
        hangs.set_open(false);
        let before = hangs.requests();
        // The scraper goes, and comes again; the scrape is the same.
        for _ in 0..2 {
            let page = get(adapter.page, &path(&hangs), &brief).text();
            assert!(page.contains("probe_success 0"), "{page}");
            let other = get(adapter.page, &path(&good), &[]);
            assert_eq!(other.status, 503, "{limits}");
        }
        assert_eq!(hangs.requests(), before + 1, "{limits}");
        hangs.set_open(true);
        until("there is place again", || {
            get(adapter.page, &path(&good), &[]).status == 200
        });
    }
}

#[test]
fn concurrent_probes_and_kept_sessions_are_limited() {
    let (server, dir) = (server(), tempfile::tempdir().unwrap());
    let other = self::server();
    let targets = format!(
        "\"127.0.0.1:{}\", \"127.0.0.1:{}\"",
        server.address.port(),
        other.address.port()
    );
    let limits = "limits:\n  target-scrapes-max: 1\n  target-sessions-max: 1\n";
    let adapter = adapter(dir.path(), &targets, limits);
    let path = |server: &Server| format!("/probe?target={}&module=stats", server.address);
    server.set_open(false);
    let (page, first) = (adapter.page, path(&server));
    let waiting = std::thread::spawn(move || get(page, &first, &[]));
    until("the first is asked", || server.requests() == 1);
    assert_eq!(adapter.get(&path(&other)).status, 503);
    server.set_open(true);
    assert!(waiting.join().unwrap().text().contains("probe_success 1"));
    assert!(
        adapter
            .get(&path(&other))
            .text()
            .contains("probe_success 1")
    );
    let ours = get(adapter.probe, "/metrics", &[]).text();
    assert!(ours.contains("metrics_adapter_probe_sessions 1"), "{ours}");
}
