//! Tests that green means working. Each image supplies a [`Scene`] and a table of [`Fault`]s.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::{http, needs, wait};

/// The variables with which a scene starts its image, so that findings about events expire within a test.
pub const VARIABLES: [(&str, &str); 2] = [
    ("TEST_EVENT_LIFETIME", "3s"),
    ("TEST_VERDICT_INTERVAL", "250ms"),
];
/// The manual promises that a fault shows within this time.
const NOTICED_WITHIN: Duration = Duration::from_secs(30);
/// How often a healthy scene is disturbed.
const DISTURBANCES: usize = 5;

/// A running image with its dependencies and a user.
pub trait Scene {
    /// The address of the image's admin port.
    fn admin(&self) -> SocketAddr;

    /// Tries the user's job once, and returns whether it has worked. It is called repeatedly.
    fn job_works(&mut self) -> bool;

    /// Does what happens in every healthy system, such as a log rotation or a client's invalid request.
    fn disturb(&mut self);
}

/// A broken dependency or piece of configuration.
pub struct Fault<S> {
    /// What is broken.
    pub name: &'static str,
    /// Whether the user's job fails. After a rejected reload, for example, it goes on.
    pub stops_job: bool,
    /// A text that the cause or the remedy of a finding must contain.
    pub finding: &'static str,
    /// Breaks the scene.
    pub inject: fn(&mut S),
    /// Undoes `inject`.
    pub repair: fn(&mut S),
}

/// Checks a healthy run and each fault, each in a scene of its own and all at the same time.
///
/// # Panics
/// The level is not `ok` in the healthy run or after a repair, or is `ok` during a fault.
pub fn check<S: Scene>(start: fn() -> S, faults: &[Fault<S>]) {
    needs::debug_build();
    std::thread::scope(|scope| {
        for fault in faults {
            let thread = std::thread::Builder::new().name(fault.name.to_owned());
            thread
                .spawn_scoped(scope, move || check_fault(&mut start(), fault))
                .unwrap();
        }
        check_healthy(&mut start());
    });
}

fn check_healthy(scene: &mut impl Scene) {
    wait_until_green(scene, "at the start");
    for _ in 0..DISTURBANCES {
        scene.disturb();
        wait::until("the job works", || scene.job_works());
        let service = service(scene);
        assert_eq!(service["level"], "ok", "in a healthy run: {service}");
    }
}

fn check_fault<S: Scene>(scene: &mut S, fault: &Fault<S>) {
    wait_until_green(scene, "at the start");
    (fault.inject)(scene);
    if fault.stops_job {
        wait::until("the job fails", || !scene.job_works());
    }

    // The metric is read first, because it must change without a request for the status.
    let deadline = Instant::now() + NOTICED_WITHIN;
    wait::until("a finding", || {
        scene.job_works();
        assert!(Instant::now() < deadline, "not noticed: {}", service(scene));
        !metric_is_ok(scene)
            && service(scene)["findings"]
                .to_string()
                .contains(fault.finding)
    });

    (fault.repair)(scene);
    wait_until_green(scene, "after the repair");
}

fn wait_until_green(scene: &mut impl Scene, when: &str) {
    let is_green =
        wait::came(|| scene.job_works() && metric_is_ok(scene) && service(scene)["level"] == "ok");
    assert!(
        is_green,
        "{when}, the job fails or the status is {}",
        service(scene)
    );
}

fn metric_is_ok(scene: &impl Scene) -> bool {
    let metrics = http::get(scene.admin(), "/metrics").unwrap().text();
    let value = metrics
        .lines()
        .find_map(|line| line.strip_prefix("mgmt_service_level "));
    value.expect("the metric") == "0"
}

/// Reads the status, whose level must be explained by a finding with a cause and a remedy.
fn service(scene: &impl Scene) -> Value {
    let service = http::get(scene.admin(), "/mgmt/v1/status").unwrap().json()["service"].take();
    let findings = service["findings"].as_array().unwrap();
    let worst = findings
        .first()
        .map_or("ok", |finding| finding["level"].as_str().unwrap());
    assert_eq!(service["level"], worst, "{service}");
    for finding in findings {
        assert!(
            finding["cause"] != "" && finding["remedy"] != "",
            "{finding}"
        );
    }
    service
}
