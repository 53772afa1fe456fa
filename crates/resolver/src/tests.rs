//! Tests the rule for stale addresses with a scripted DNS and a paused clock. Each test has a port of its own.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::time::{Instant, sleep, timeout};

use super::*;

const WAIT: Duration = Duration::from_millis(500);

/// The names of a process affect each other, so the tests take turns.
static TURNS: Mutex<()> = Mutex::new(());

thread_local! {
    /// Held until the test's thread exits, because tasks keep their names until the runtime is dropped.
    static TURN: MutexGuard<'static, ()> = TURNS.lock();
    /// The lookup of any other name hangs, as that of a stopped container does.
    static RECORDS: RefCell<HashMap<String, SocketAddr>> = RefCell::default();
    static QUERIES: Cell<u32> = const { Cell::new(0) };
    /// How long the lookup of a known name takes.
    static DELAY: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

fn set_records(records: &[(&str, SocketAddr)]) {
    let records = records.iter().map(|&(name, it)| (name.to_owned(), it));
    RECORDS.set(records.collect());
}

async fn scripted_lookup(name: String) -> io::Result<Vec<SocketAddr>> {
    QUERIES.set(QUERIES.get() + 1);
    if let Some(address) = RECORDS.with_borrow(|records| records.get(&name).copied()) {
        if !DELAY.get().is_zero() {
            sleep(DELAY.get()).await;
        }
        return Ok(vec![address]);
    }
    sleep(LOOKUP_WITHIN).await;
    Err(io::ErrorKind::TimedOut.into())
}

fn scripted(text: &str) -> Arc<Name> {
    TURN.with(|_| ());
    Name::with_lookup(text, |name| Box::pin(scripted_lookup(name)))
}

async fn resolved(text: &str) -> Arc<Name> {
    let name = scripted(text);
    name.resolve(WAIT).await.unwrap();
    name
}

fn addresses(port: u16) -> [SocketAddr; 2] {
    [1, 2].map(|host| SocketAddr::from(([10, 0, 0, host], port)))
}

#[tokio::test(start_paused = true)]
async fn a_move_between_lookup_and_connection_is_noticed() {
    let [old, new] = addresses(1);
    set_records(&[("a:1", old)]);
    let name = resolved("a:1").await;

    name.lose(old);
    assert_eq!(name.resolve(WAIT).await.unwrap(), [old]);
    set_records(&[("a:1", new)]);
    assert!(!name.confirm(old, WAIT).await);
    assert_eq!(name.addresses(), [new]);
}

#[tokio::test(start_paused = true)]
async fn an_address_is_dropped_when_another_name_takes_it_while_both_lookups_hang() {
    let [first, second] = addresses(2);
    set_records(&[("a:2", first), ("b:2", second)]);
    let a = resolved("a:2").await;
    let b = resolved("b:2").await;

    set_records(&[]);
    a.lose(first);
    b.lose(second);
    assert_eq!(a.resolve(WAIT).await.unwrap(), [first]);
    assert_eq!(b.resolve(WAIT).await.unwrap(), [second]);

    set_records(&[("b:2", first)]);
    assert!(!a.confirm(first, WAIT).await);
    assert!(a.resolve(WAIT).await.is_err());
    assert!(b.confirm(first, WAIT).await);
}

#[tokio::test(start_paused = true)]
async fn names_that_share_a_server_keep_it_through_a_dns_outage() {
    let [shared, _] = addresses(3);
    set_records(&[("a:3", shared), ("b:3", shared)]);
    let names = [resolved("a:3").await, resolved("b:3").await];
    sleep(WAIT).await;

    set_records(&[]);
    for wait_max in [3 * WAIT, WAIT] {
        for name in &names {
            let start = Instant::now();
            name.lose(shared);
            assert_eq!(name.resolve(WAIT).await.unwrap(), [shared]);
            assert!(name.confirm(shared, WAIT).await);
            assert!(start.elapsed() <= wait_max);
        }
        sleep(2 * LOOKUP_WITHIN).await;
    }
}

#[tokio::test(start_paused = true)]
async fn neither_a_busy_nor_a_dead_server_floods_dns() {
    let [address, _] = addresses(4);
    set_records(&[("a:4", address)]);
    let name = resolved("a:4").await;

    for _ in 0..100 {
        sleep(Duration::from_millis(10)).await;
        assert!(name.confirm(address, WAIT).await);
    }
    assert_eq!(QUERIES.get(), 1);

    for _ in 0..100 {
        sleep(Duration::from_millis(10)).await;
        name.lose(address);
        name.resolve(WAIT).await.unwrap();
    }
    assert_eq!(QUERIES.get(), 5);
}

#[tokio::test(start_paused = true)]
async fn a_followed_name_reports_a_change_after_the_interval() {
    let [old, new] = addresses(5);
    set_records(&[("a:5", old)]);
    let name = resolved("a:5").await;
    set_records(&[("a:5", new)]);

    let reports = RefCell::new(Vec::new());
    let follow = name.follow(Duration::from_secs(30), |it| {
        reports.borrow_mut().extend(it)
    });
    tokio::pin!(follow);
    for (seconds, expected) in [(26, &[old][..]), (5, &[old, new]), (60, &[old, new])] {
        assert!(
            timeout(Duration::from_secs(seconds), &mut follow)
                .await
                .is_err()
        );
        assert_eq!(*reports.borrow(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn the_next_attempt_gets_a_late_response_although_it_creates_the_name_again() {
    let [address, _] = addresses(6);
    // glibc waits 5 seconds for each silent name server.
    for (text, seconds) in [("a:6", 5.001), ("b:6", 10.001), ("c:6", 28.0)] {
        set_records(&[(text, address)]);
        DELAY.set(Duration::from_secs_f64(seconds));

        let start = Instant::now();
        while scripted(text).resolve(LOOKUP_WITHIN).await.is_err() {
            assert!(start.elapsed() < DELAY.get() + LOOKUP_WITHIN, "{text}");
            sleep(WAIT).await;
        }
        assert!(start.elapsed() <= DELAY.get() + LOOKUP_WITHIN, "{text}");
        assert!(scripted(text).confirm(address, WAIT).await, "{text}");
        sleep(Duration::from_mins(5)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn slow_lookups_find_a_moved_server_and_delay_only_the_first_caller() {
    let [old, new] = addresses(7);
    set_records(&[("a:7", old)]);
    let name = resolved("a:7").await;
    sleep(WAIT).await;

    set_records(&[("a:7", new)]);
    DELAY.set(LOOKUP_WITHIN + WAIT);
    assert_eq!(name.resolve(WAIT).await.unwrap(), [old]);
    for _ in 0..100 {
        sleep(WAIT).await;
        let start = Instant::now();
        name.resolve(WAIT).await.unwrap();
        assert!(start.elapsed() <= lookup::OUTAGE_WAIT_MAX);
    }
    assert_eq!(name.addresses(), [new]);
}

#[tokio::test(start_paused = true)]
async fn a_late_response_does_not_replace_a_newer_one() {
    let [old, new] = addresses(8);
    set_records(&[("a:8", old)]);
    DELAY.set(3 * LOOKUP_WITHIN);
    let name = scripted("a:8");
    name.resolve(LOOKUP_WITHIN).await.unwrap_err();
    sleep(WAIT).await;

    set_records(&[("a:8", new)]);
    DELAY.set(Duration::ZERO);
    assert_eq!(name.resolve(WAIT).await.unwrap(), [new]);
    sleep(3 * LOOKUP_WITHIN).await;
    assert_eq!(name.addresses(), [new]);
}
