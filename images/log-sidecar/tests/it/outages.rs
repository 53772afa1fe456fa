//! Starts and stops while the store is unavailable. The store is a real server behind a proxy.

use std::fs;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::Duration;

use parking_lot::Mutex;
use testing::server::{Server, respond};
use testing::{Signal, free_address, http, seaweed, wait};

use crate::harness::{Rig, lines};

/// How the store fails.
#[derive(Clone, Copy)]
enum Failure {
    /// The store requests a retry delay that is longer than the grace period.
    Busy,
    /// Requests never get a response, not even when the store is back.
    Silent,
}

/// A proxy that lets requests fail until the outage is over.
struct Outage {
    proxy: Server,
    failure: Arc<Mutex<Option<Failure>>>,
    failed_requests: Arc<AtomicUsize>,
}

impl Outage {
    fn new(store: SocketAddr) -> Self {
        let failure = Arc::new(Mutex::new(None));
        let failed_requests = Arc::new(AtomicUsize::new(0));
        let proxy_failure = Arc::clone(&failure);
        let proxy_count = Arc::clone(&failed_requests);
        let proxy = Server::streaming(move |request, client| {
            let Some(failure) = *proxy_failure.lock() else {
                return request.forward(store, client);
            };
            proxy_count.fetch_add(1, Ordering::Relaxed);
            match failure {
                Failure::Busy => respond(client, 503, "Retry-After: 60\r\n", ""),
                Failure::Silent => io::copy(client, &mut io::sink()).map(drop),
            }
        });
        Self {
            proxy,
            failure,
            failed_requests,
        }
    }

    fn rig(&self, dir: &str) -> Rig {
        let endpoint = format!("http://{}", self.proxy.address);
        let settings = "cut: {age: 100ms}\ngrace: 20s";
        Rig::s3(
            &endpoint,
            &format!("{}/{dir}", seaweed::own_bucket()),
            settings,
        )
        .with_store_keys("timeout: 10m")
    }

    fn begin(&self, failure: Failure) {
        *self.failure.lock() = Some(failure);
    }

    fn end_after_a_failure(&self) {
        wait::until("a request fails", || {
            self.failed_requests.load(Ordering::Relaxed) > 0
        });
        *self.failure.lock() = None;
    }
}

#[test]
fn no_line_is_lost_at_a_start_or_a_stop_around_an_outage() {
    let dir = tempfile::tempdir().unwrap();
    let Some((_store, port)) = seaweed::share(dir.path()) else {
        return;
    };
    let store = SocketAddr::from(([127, 0, 0, 1], port));
    stop_in_a_long_pause(&Outage::new(store));
    start_with_a_silent_store(&Outage::new(store));
    stop_as_a_sidecar_of_a_pod(&Outage::new(store));
}

/// The store locks the first test object: at once, after its creation, or before the deletion.
#[test]
fn a_hanging_probe_is_repeated_within_the_grace_period() {
    let dir = tempfile::tempdir().unwrap();
    let Some((_store, port)) = seaweed::share(dir.path()) else {
        return;
    };
    for served_max in [0, 1, 2] {
        let first_path = OnceLock::new();
        let served = AtomicUsize::new(0);
        let proxy = Server::streaming(move |request, client| {
            let is_locked = request.path.contains("/.probe/")
                && *first_path.get_or_init(|| request.path.clone()) == request.path
                && served.fetch_add(1, Ordering::Relaxed) >= served_max;
            if is_locked {
                return io::copy(client, &mut io::sink()).map(drop);
            }
            request.forward(SocketAddr::from(([127, 0, 0, 1], port)), client)
        });
        let bucket = format!("{}/{served_max}", seaweed::own_bucket());
        let rig = Rig::s3(&format!("http://{}", proxy.address), &bucket, "")
            .with_store_keys("timeout: 10m");
        rig.write("a.log", &lines(0..5));
        rig.finish(rig.start(), 5);
    }
}

/// A proxy that serves one request at a time, each after a delay, and counts the requests for test objects.
#[expect(clippy::disallowed_methods, reason = "the delay makes the store slow")]
fn slow_store(port: u16, delay: Duration) -> (Server, Arc<Mutex<usize>>) {
    let test_requests = Arc::new(Mutex::new(0));
    let counter = Arc::clone(&test_requests);
    let proxy = Server::streaming(move |request, client| {
        let mut count = counter.lock();
        *count += usize::from(request.path.contains("/.probe/"));
        thread::sleep(delay);
        drop(count);
        request.forward(SocketAddr::from(([127, 0, 0, 1], port)), client)
    });
    (proxy, test_requests)
}

#[test]
fn the_test_of_a_slow_store_leaves_time_for_the_uploads() {
    let dir = tempfile::tempdir().unwrap();
    let Some((_store, port)) = seaweed::share(dir.path()) else {
        return;
    };
    let (proxy, test_requests) = slow_store(port, Duration::from_millis(600));
    let rig = Rig::s3(
        &format!("http://{}", proxy.address),
        &seaweed::own_bucket(),
        "",
    );
    rig.write("a.log", &lines(0..5));
    rig.drain();

    // The test takes three requests. On a busy machine, some of them are hedged.
    assert!(*test_requests.lock() < 10, "{test_requests:?}");
    assert_eq!(rig.text(), lines(0..5));
}

/// The kubelet may kill a sidecar at any moment of its stop, so the termination message must be true all the time.
fn stop_as_a_sidecar_of_a_pod(outage: &Outage) {
    testing::needs::debug_build();
    let file = tempfile::NamedTempFile::new().unwrap();
    let path = file.path().to_str().unwrap();
    let rig = outage
        .rig("pod")
        .with_variable("TEST_TERMINATION_LOG", path);
    let message = || fs::read_to_string(path).unwrap();
    rig.write("a.log", &lines(0..5));
    let probe = free_address();
    let child = rig.start_at(probe);
    rig.until_saved(1);

    outage.begin(Failure::Busy);
    rig.write("a.log", &lines(5..10));
    wait::until("the process is ready, and shows the outage", || {
        let response = http::get(probe, "/readyz").unwrap();
        response.status == 200 && response.json()["checks"]["store"]["status"] == "fail"
    });

    child.signal(Signal::SIGTERM);
    let loss = format!(
        "log-sidecar: {} bytes of logs are not saved",
        lines(5..10).len()
    );
    wait::until("the message names the loss", || {
        message().starts_with(&loss)
    });

    outage.end_after_a_failure();
    rig.finish(child, 10);
    assert_eq!(message(), "");
}

fn stop_in_a_long_pause(outage: &Outage) {
    let rig = outage.rig("stop");
    rig.write("a.log", &lines(0..5));
    let child = rig.start();
    rig.until_saved(1);

    outage.begin(Failure::Busy);
    rig.write("a.log", &lines(5..10));
    outage.end_after_a_failure();
    rig.finish(child, 10);
}

/// The first request never gets a response, so the lines are saved only if the stop sends another one.
fn start_with_a_silent_store(outage: &Outage) {
    let rig = outage.rig("start");
    outage.begin(Failure::Silent);
    rig.write("a.log", &lines(0..5));
    let child = rig.start();

    fs::remove_file(rig.logs().join("a.log")).unwrap();
    rig.write("a.log", &lines(5..10));
    outage.end_after_a_failure();
    rig.finish(child, 10);
}
