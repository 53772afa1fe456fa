//! Tests pauses and preemptions, and what log-sidecar adds to the management interface.

use std::fs;
use std::net::SocketAddr;

use testing::{Child, free_address, http, wait};

use crate::compressed::gzip;
use crate::harness::{Rig, assert_same, lines};

/// A running log-sidecar that is ready.
struct Sidecar {
    child: Child,
    probe: SocketAddr,
    admin: SocketAddr,
}

impl Sidecar {
    fn start(rig: &Rig) -> Self {
        let probe = free_address();
        let admin = free_address();
        let child = rig.start_with_ports(probe, admin);
        let sidecar = Self {
            child,
            probe,
            admin,
        };
        sidecar.wait_until_ready();
        sidecar
    }

    fn wait_until_ready(&self) {
        wait::until("the sidecar is ready", || {
            http::get(self.probe, "/readyz").unwrap().status == 200
        });
    }

    fn request(&self, action: &str, body: &str) {
        let path = format!("/mgmt/v1/lifecycle/{action}");
        let response = http::post(self.admin, &path, body).unwrap();
        assert_eq!(response.status, 202, "{}", response.text());
    }

    fn pause(&self) {
        self.request("pause", r#"{"for":"10m"}"#);
        self.child.logged("paused: no new work is started");
        assert_eq!(http::get(self.probe, "/readyz").unwrap().status, 503);
    }

    fn metric(&self, name: &str) -> f64 {
        let text = http::get(self.probe, "/metrics").unwrap().text();
        text.lines()
            .filter_map(|line| line.strip_prefix(name)?.strip_prefix(' '))
            .next()
            .unwrap()
            .parse()
            .unwrap()
    }

    fn wait_for_metric(&self, name: &str, least: usize) {
        wait::until(name, || self.metric(name) >= least as f64);
    }
}

#[test]
fn logs_that_are_rotated_and_deleted_during_a_pause_are_saved_afterwards() {
    let rig = Rig::new("cut: {age: 100ms}");
    rig.configure("*.log*");
    let log = rig.logs().join("a.log");
    let rotated = rig.logs().join("a.log.1");
    rig.write("a.log", &lines(0..100));
    let sidecar = Sidecar::start(&rig);
    let saved_bytes = lines(0..100).len() as u64;
    rig.until_saved(saved_bytes);

    sidecar.pause();
    // Each file is larger than what the sidecar keeps in memory.
    let mut written = 100;
    for _ in 0..3 {
        rig.write("a.log", &lines(written..written + 20_000));
        written += 20_000;
        let unsaved_bytes = lines(100..written).len();
        sidecar.wait_for_metric("log_sidecar_unsaved_bytes", unsaved_bytes);
        fs::rename(&log, &rotated).unwrap();
        fs::remove_file(&rotated).unwrap();
        sidecar.wait_for_metric("log_sidecar_pinned_bytes", unsaved_bytes);
    }
    sidecar.wait_for_metric("log_sidecar_overdue_seconds", 1);
    assert_eq!(rig.verify(&[]).bytes, saved_bytes);

    sidecar.request("pause", r#"{"for":"100ms"}"#);
    rig.until_saved(lines(0..written).len() as u64);
    sidecar.wait_until_ready();
    rig.finish(sidecar.child, written);
}

#[test]
fn a_deleted_archive_is_pinned_with_its_size_on_disk() {
    let rig = Rig::new("cut: {age: 100ms}\nmax-pinned: 2MiB");
    rig.configure("*.log*");
    let sidecar = Sidecar::start(&rig);
    sidecar.pause();
    let text = lines(0..100_000);
    let archive = gzip(&text);
    let path = rig.logs().join("a.log.1.gz");
    fs::write(&path, &archive).unwrap();
    sidecar.wait_for_metric("log_sidecar_unsaved_bytes", text.len());

    fs::remove_file(&path).unwrap();
    sidecar.wait_for_metric("log_sidecar_pinned_bytes", 1);
    let pinned = sidecar.metric("log_sidecar_pinned_bytes");
    assert_eq!(pinned as usize, archive.len());

    sidecar.request("resume", "");
    rig.finish(sidecar.child, 100_000);
}

#[test]
fn the_check_saving_does_not_count_a_pause() {
    let rig = Rig::new("cut: {age: 100ms}\nspare: {max-lag: 1s}");
    let sidecar = Sidecar::start(&rig);
    sidecar.pause();
    rig.write("a.log", &lines(0..100));
    sidecar.wait_for_metric("log_sidecar_overdue_seconds", 4);

    let readiness = http::get(sidecar.probe, "/readyz").unwrap().text();
    assert!(readiness.contains("saving"), "{readiness}");
    assert!(!readiness.contains("lines have waited"), "{readiness}");

    sidecar.request("resume", "");
    rig.until_saved(lines(0..100).len() as u64);
    rig.finish(sidecar.child, 100);
}

#[test]
fn a_preemption_uploads_the_last_lines_and_exits_with_0() {
    for is_paused in [false, true] {
        let rig = Rig::new("cut: {age: 10m}");
        rig.write("a.log", &lines(0..100));
        let mut sidecar = Sidecar::start(&rig);
        if is_paused {
            sidecar.pause();
        }
        rig.write("a.log", &lines(100..200));
        assert_eq!(rig.verify(&[]).bytes, 0);

        sidecar.request("preempt", r#"{"deadline":"10s"}"#);
        assert_eq!(sidecar.child.end().code(), Some(0));
        assert_same(&rig.text(), &lines(0..200), "after a preemption");
    }
}

#[test]
fn charts_locks_and_state_are_described() {
    let rig = Rig::new("");
    let sidecar = Sidecar::start(&rig);

    let charts = http::get(sidecar.admin, "/mgmt/v1/charts").unwrap().json();
    let charts = charts["charts"].as_array().unwrap();
    assert_eq!(charts[0]["title"], "Bytes saved");
    for chart in charts {
        let name = chart["metric"].as_str().unwrap();
        wait::until(name, || {
            let metrics = http::get(sidecar.probe, "/metrics").unwrap().text();
            metrics.contains(&format!("# TYPE {name} "))
        });
    }

    let locks = http::get(sidecar.admin, "/mgmt/v1/locks").unwrap().text();
    for name in ["logs", "statistics", "journal"] {
        assert!(locks.contains(&format!("\"{name}\"")), "{locks}");
    }

    let state = http::get(sidecar.admin, "/mgmt/v1/state").unwrap();
    assert_eq!(state.status, 501);
    assert!(
        state.text().contains("recovered from the store"),
        "{}",
        state.text()
    );
}
