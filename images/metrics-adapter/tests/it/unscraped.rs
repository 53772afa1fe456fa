//! The log says when the adapter exits with pushed samples that no scrape has shown.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};

use testing::Signal;
use testing::wait::until;

use crate::support::adapter::{Adapter, call};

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
    let send = |adapter: &Adapter| {
        let mut stream = TcpStream::connect(adapter.listener("statsd-tcp")).unwrap();
        stream.write_all(b"rows:7|c\n").unwrap();
        stream.shutdown(Shutdown::Write).unwrap();
        assert_eq!(stream.read(&mut [0]).unwrap(), 0);
    };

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
