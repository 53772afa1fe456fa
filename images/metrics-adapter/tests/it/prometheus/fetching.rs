//! Tests redirects, headers and the timeouts of concurrent scrapers.

use std::net::SocketAddr;

use testing::server::{Server, respond};
use testing::wait::until;

use super::start;
use crate::support::adapter::{Adapter, get};

const TIMEOUT: &str = "x-prometheus-scrape-timeout-seconds";

fn scrape(adapter: SocketAddr, seconds: &str) -> String {
    get(adapter, "/metrics", &[(TIMEOUT, seconds)]).text()
}

#[test]
fn redirects_keep_the_headers_and_stay_on_their_origin() {
    let other = Server::start(|_| (200, "leaked 1\n".to_owned()));
    let away = format!("Location: http://{}/\r\n", other.address);
    let server = Server::streaming(move |request, stream| match &*request.path {
        "/near" => respond(stream, 302, "Location: near/\r\n", ""),
        "/away" => respond(stream, 307, &away, ""),
        "/circle" => respond(stream, 308, "Location: /circle\r\n", ""),
        _ => {
            let [agent, login, timeout] =
                ["user-agent", "authorization", TIMEOUT].map(|name| request.header(name).unwrap());
            respond(
                stream,
                200,
                "",
                format!("x{{agent={agent:?},login={login:?}}} {timeout}\n"),
            )
        }
    });
    let address = server.address;
    let inputs = ["near", "away", "circle"].map(|name| format!("- {{type: prometheus, name: {name}, url: 'http://{address}/{name}', username: a, password: b}}\n"));
    let dir = tempfile::tempdir().unwrap();
    let adapter = Adapter::configured(dir.path(), &format!("inputs:\n{}", inputs.concat()));

    let page = scrape(adapter.page, "30");
    assert!(page.contains("x{agent=\"metrics-adapter/"), "{page}");
    assert!(page.contains("login=\"Basic YTpi\"} 29.5\n"), "{page}");
    assert_eq!(other.requests(), 0);
    let status = get(adapter.admin, "/mgmt/v1/status", &[]).text();
    assert!(
        status.contains(&format!("another origin, http://{}", other.address)),
        "{status}"
    );
    assert!(status.contains("more than 10 times"), "{status}");
}

#[test]
fn a_short_timeout_does_not_fail_a_patient_scraper() {
    for heeds_header in [false, true] {
        let server = Server::start(move |request| {
            let gives_up = heeds_header && request.header(TIMEOUT) == Some("1");
            (if gives_up { 503 } else { 200 }, "x 1\n".to_owned())
        });
        server.set_open(false);
        let adapter = start(&[format!("--prometheus=app=http://{}", server.address)]);
        let page = adapter.page;

        let hasty = std::thread::spawn(move || scrape(page, "1.5"));
        until("the scrape has begun", || {
            server.requests() > 0 || hasty.is_finished()
        });
        let patient = std::thread::spawn(move || scrape(page, "60"));
        assert!(hasty.join().unwrap().contains("up{input=\"app\"} 0"));
        server.set_open(true);
        assert!(patient.join().unwrap().contains("x{input=\"app\"} 1"));
    }
}
