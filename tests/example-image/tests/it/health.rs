//! Tests the probe port: health checks, heartbeats and metrics.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use management::{Critical, Traffic, TrafficKind, TrafficSource, Unhealthy};
use parking_lot::Mutex;
use testing::wait::until;

use crate::support::{builder, get, send, shared, start};

const MOMENT: Duration = Duration::from_millis(10);

#[test]
fn liveness_fails_while_a_heartbeat_is_stalled() {
    let (handle, _signals) = start(builder(&shared()).live_stall(Duration::from_millis(200)));
    let addr = handle.probe_addr();
    assert_eq!(
        get(addr, "/livez").json(),
        serde_json::json!({"status": "pass"})
    );
    let beating = Arc::new(AtomicBool::new(true));
    let beat = handle.heartbeat("worker-0");
    let is_beating = Arc::clone(&beating);
    thread::spawn(move || {
        loop {
            if is_beating.load(Ordering::SeqCst) {
                beat.beat();
            }
            #[expect(clippy::disallowed_methods, reason = "paces the heartbeats")]
            thread::sleep(MOMENT);
        }
    });
    until("live", || get(addr, "/livez").status == 200);
    beating.store(false, Ordering::SeqCst);
    until("stalled", || get(addr, "/livez").status == 503);
    let response = get(addr, "/healthz");
    assert!(
        response.text().contains("no heartbeat of worker-0 for"),
        "{response:?}"
    );
    assert!(get(addr, "/metrics").text().contains("\nmgmt_live 0\n"));
    beating.store(true, Ordering::SeqCst);
    until("live again", || get(addr, "/livez").status == 200);
}

#[test]
fn readiness_follows_the_image_and_its_critical_checks() {
    let upstream = Arc::new(AtomicBool::new(true));
    let cache = Arc::new(AtomicBool::new(true));
    let check = |flag: &Arc<AtomicBool>| {
        let flag = Arc::clone(flag);
        move || {
            let up = flag.load(Ordering::SeqCst);
            async move {
                if up {
                    Ok(())
                } else {
                    Err(Unhealthy::new("redis://u:canary@h refused"))
                }
            }
        }
    };
    let hour = Duration::from_hours(1);
    let (handle, _signals) = start(builder(&shared()));
    handle.check(
        "upstream",
        Critical::Yes,
        MOMENT,
        MOMENT * 100,
        check(&upstream),
    );
    handle.check("cache", Critical::No, MOMENT, MOMENT * 100, check(&cache));
    handle.check("hangs", Critical::No, MOMENT, hour, std::future::pending);
    let addr = handle.probe_addr();
    let starting = get(addr, "/readyz");
    assert_eq!(starting.status, 503);
    assert_eq!(starting.json()["state"], "starting");
    assert_eq!(get(addr, "/startupz").status, 503);
    handle.set_ready(true);
    until("ready", || get(addr, "/readyz").status == 200);
    assert_eq!(get(addr, "/startupz").status, 200);
    cache.store(false, Ordering::SeqCst);
    until("warns", || get(addr, "/readyz").json()["status"] == "warn");
    let response = get(addr, "/readyz");
    assert_eq!(response.status, 200);
    assert_eq!(
        response.json()["checks"]["cache"]["error"],
        "redis://***@h refused"
    );
    assert_eq!(response.json()["checks"]["hangs"]["status"], "unknown");
    upstream.store(false, Ordering::SeqCst);
    until("fails", || get(addr, "/readyz").status == 503);
    assert_eq!(
        get(addr, "/livez").status,
        200,
        "a dependency is no matter of life"
    );
    assert_eq!(
        get(addr, "/startupz").status,
        200,
        "started once is started"
    );
    upstream.store(true, Ordering::SeqCst);
    until("ready again", || get(addr, "/readyz").status == 200);
    handle.set_ready(false);
    assert_eq!(get(addr, "/readyz").status, 503);
}

#[test]
fn the_probe_listener_serves_probes_only() {
    let (handle, _signals) = start(builder(&shared()));
    let addr = handle.probe_addr();
    for path in ["/mgmt/v1", "/mgmt/v1/config", "/quitquitquit", "/"] {
        let response = get(addr, path);
        assert_eq!(response.status, 404, "{path}");
        assert_eq!(
            response.header("content-type").unwrap(),
            "application/problem+json"
        );
    }
    let response = send(addr, "POST", "/livez", &[("X-Mgmt", "1")], "");
    assert_eq!(response.status, 405);
    assert_eq!(response.header("allow").unwrap(), "GET,HEAD,OPTIONS");
}

struct Counters;

impl TrafficSource for Counters {
    fn snapshot(&self) -> Vec<Traffic> {
        vec![Traffic {
            kind: TrafficKind::Listener,
            name: "alpha".to_owned(),
            address: "127.0.0.1:1".to_owned(),
            open: 2,
            connections: 9,
            bytes_in: 100,
            bytes_out: 200,
            messages_in: 3,
            messages_out: 4,
            errors: 1,
        }]
    }
}

#[test]
fn the_metrics_page_has_the_images_metrics_and_all_shared_ones() {
    let (handle, _signals) = start(builder(&shared()));
    handle.set_metrics(|all| all.counter("example_things_total", "Things", 7_u64));
    handle.set_network(Arc::new(Counters));
    let _beat = handle.heartbeat("worker");
    let response = get(handle.probe_addr(), "/metrics");
    assert_eq!(
        response.header("content-type").unwrap(),
        "text/plain; version=0.0.4; charset=utf-8"
    );
    let page = response.text();
    for line in [
        "example_things_total 7",
        "net_bytes_total{kind=\"listener\",name=\"alpha\",direction=\"out\"} 200",
        "net_connections_open{kind=\"listener\",name=\"alpha\"} 2",
        "mgmt_state{state=\"starting\"} 1",
        "mgmt_ready 0",
    ] {
        assert!(page.lines().any(|l| l == line), "{line} not in {page}");
    }
    for metric in management::metrics() {
        let line = format!("# TYPE {} {}", metric.name, metric.kind);
        assert_eq!(page.lines().filter(|l| **l == line).count(), 1, "{line}");
    }
    let rss = page
        .lines()
        .find_map(|l| l.strip_prefix("process_resident_memory_bytes "));
    assert!(rss.unwrap().parse::<f64>().unwrap() > 100_000.0);
    let network = get(handle.admin_addr(), "/mgmt/v1/network").json();
    assert_eq!(network["traffic"][0]["messages_in"], 3);
    assert!(network["host"]["listen_overflows"].is_u64(), "{network}");
}

#[test]
fn a_slow_metrics_page_does_not_delay_probes() {
    let (handle, _signals) = start(builder(&shared()));
    let (go_on, wait) = mpsc::channel::<()>();
    let wait = Mutex::new(wait);
    let begun = Arc::new(AtomicUsize::new(0));
    let making = Arc::clone(&begun);
    handle.set_metrics(move |_| {
        making.fetch_add(1, Ordering::SeqCst);
        // This blocks until the test drops the sender.
        let _ = wait.lock().recv();
    });
    let addr = handle.probe_addr();
    let send = |_| thread::spawn(move || get(addr, "/metrics").status);
    let pages: Vec<_> = (0..3).map(send).collect();
    until("a page is being made", || begun.load(Ordering::SeqCst) > 0);
    for path in ["/livez", "/startupz"] {
        assert_ne!(get(addr, path).status, 404, "{path} is served");
    }
    assert_eq!(begun.load(Ordering::SeqCst), 1, "one at a time");
    drop(go_on);
    for page in pages {
        assert_eq!(page.join().unwrap(), 200);
    }
}
