//! The log says when the adapter exits with pushed samples that no scrape has shown.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};

use socket2::{Domain, Socket, Type};
use testing::wait::{LONGEST, until};
use testing::{Signal, http};

use crate::support::adapter::{Adapter, call, statsd_command};

/// Sends two lines without a scrape, runs `before_exit`, and returns the warnings of the shutdown about them.
fn warnings(before_exit: impl Fn(&Adapter)) -> Vec<String> {
    let mut adapter = Adapter::statsd(&[]);
    adapter.send("scraped:1|c");
    adapter.metrics();

    let mut stream = TcpStream::connect(adapter.listener("statsd-tcp")).unwrap();
    stream.write_all(b"rows:7|c\nfailed:1|c\n").unwrap();
    stream.shutdown(Shutdown::Write).unwrap();
    assert_eq!(stream.read(&mut [0]).unwrap(), 0);
    before_exit(&adapter);

    adapter.child.signal(Signal::SIGTERM);
    assert_eq!(adapter.child.end().code(), Some(0));
    until("the log is complete", || adapter.child.log_ended());
    let mut log = adapter.child.log();
    log.retain(|line| line.contains("never scraped"));
    log
}

fn send(adapter: &Adapter) {
    let mut stream = TcpStream::connect(adapter.listener("statsd-tcp")).unwrap();
    stream.write_all(b"rows:7|c\n").unwrap();
    stream.shutdown(Shutdown::Write).unwrap();
    assert_eq!(stream.read(&mut [0]).unwrap(), 0);
}

/// Scrapes as Prometheus does, from the address `127.0.0.HOST`.
fn scrape_from(host: u8, adapter: &Adapter) -> String {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    let source = SocketAddr::from(([127, 0, 0, host], 0));
    socket.bind(&source.into()).unwrap();
    socket.set_read_timeout(Some(LONGEST)).unwrap();
    socket.connect(&adapter.page.into()).unwrap();
    let timeout = [("X-Prometheus-Scrape-Timeout-Seconds", "10")];
    let request = http::request("GET", "/metrics", &timeout, "");
    http::exchange(socket, &request).unwrap().text()
}

#[test]
fn samples_that_no_scrape_has_shown_are_logged_at_the_exit() {
    let found = warnings(|_| {});
    assert!(found[0].contains("\"lines\":2"), "{found:?}");

    let found = warnings(|adapter| {
        adapter.get("/metrics?name[]=rows");
        call(adapter.page, "HEAD", "/metrics", &[]);
    });
    assert_eq!(found.len(), 1, "partial responses do not count");
}

#[test]
fn an_exit_after_a_scrape_logs_no_loss() {
    let found = warnings(|adapter| assert!(adapter.metrics().contains("\nrows 7")));
    assert!(found.is_empty(), "{found:?}");
}

#[test]
fn await_scrape_delays_the_exit_only_until_the_last_samples_are_scraped() {
    let start = |grace| Adapter::statsd(&["--await-scrape", grace]);

    let mut unscraped = start("--grace=1h");
    send(&unscraped);
    unscraped.child.signal(Signal::SIGTERM);
    unscraped.child.logged("new work is refused");
    assert!(unscraped.metrics().contains("\nrows 7"));
    assert_eq!(unscraped.child.end().code(), Some(0));

    let mut idle = start("--grace=1h");
    idle.child.signal(Signal::SIGTERM);
    assert_eq!(idle.child.end().code(), Some(0));

    let mut forgotten = start("--grace=2s");
    send(&forgotten);
    forgotten.child.signal(Signal::SIGTERM);
    assert_eq!(forgotten.child.end().code(), Some(0));
}

#[test]
fn both_of_two_prometheus_servers_get_the_last_samples() {
    let mut adapter = Adapter::statsd(&["--await-scrape", "--grace=1h"]);
    send(&adapter);
    adapter.child.signal(Signal::SIGTERM);
    adapter.child.logged("new work is refused");
    for host in [2, 3, 2] {
        assert!(scrape_from(host, &adapter).contains("\nrows 7"));
    }
    assert_eq!(adapter.child.end().code(), Some(0));
}

#[test]
fn a_second_scraper_that_never_comes_is_no_failure() {
    let mut adapter = Adapter::statsd(&["--await-scrape", "--grace=5s"]);
    send(&adapter);
    scrape_from(2, &adapter);
    adapter.child.signal(Signal::SIGTERM);
    adapter.child.logged("all work is finished");
    assert_eq!(adapter.child.end().code(), Some(0));
}

#[test]
fn the_termination_message_names_unscraped_samples_until_a_scrape() {
    testing::needs::debug_build();
    let file = tempfile::NamedTempFile::new().unwrap();
    let message = || std::fs::read_to_string(file.path()).unwrap();
    let mut job = statsd_command(&["--await-scrape", "--grace=1h"]);
    job.env("TEST_TERMINATION_LOG", file.path());
    let mut adapter = Adapter::start(job);
    send(&adapter);

    adapter.child.signal(Signal::SIGTERM);
    until("the message", || message().contains("never scraped"));
    adapter.metrics();
    assert_eq!(adapter.child.end().code(), Some(0));
    assert_eq!(message(), "");
}
