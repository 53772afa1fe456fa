//! Tests pauses and preemption.

use super::Subject;
use super::instance::Visit;
use crate::{Signal, http, wait};

/// A paused process is live but not ready, and keeps its ports. The pause ends by itself, and also with a shutdown.
///
/// # Panics
/// The process behaves in another way.
pub fn pause_that_ends_by_itself(subject: &Subject) {
    let instance = subject.instance();
    let mut child = instance.start();

    let paused = instance.change("/mgmt/v1/lifecycle/pause", r#"{"for":"10m"}"#);
    assert_eq!(paused.json()["state"], "paused");
    child.logged("paused: no new work is started");
    assert_eq!(instance.status("/readyz"), Some(503));
    assert_eq!(instance.status("/livez"), Some(200));
    assert_eq!(instance.metric(r#"mgmt_state{state="paused"}"#), Some(1.0));
    for port in instance.ports() {
        assert!(
            http::connect(port.at, wait::LONGEST).is_ok(),
            "{} is closed",
            port.name
        );
    }

    instance.change("/mgmt/v1/lifecycle/pause?for=50ms", "");
    child.logged("the pause has ended");
    instance.until_ready();
    for port in instance.ports() {
        assert_eq!(port.visit(), Visit::Served, "{}", port.name);
    }

    instance.change("/mgmt/v1/lifecycle/pause", r#"{"for":"10m"}"#);
    child.signal(Signal::SIGTERM);
    assert!(child.end().success());
}

/// A preempted process exits with code 0 at its deadline, although its own settings would keep it for an hour.
///
/// # Panics
/// The process does not exit, or ends with an error.
pub fn preemption_shortens_the_grace(subject: &Subject) {
    let instance = subject.instance();
    let command = instance.command_with(&["--grace=1h", "--pre-drain=50m"]);
    let mut child = crate::Child::start(command);
    instance.until_ready();

    let preempt = |deadline: &str| {
        let body = format!(r#"{{"deadline":"{deadline}","reason":"a test"}}"#);
        instance.change("/mgmt/v1/lifecycle/preempt", &body)
    };
    assert_eq!(preempt("40m").status, 202);
    let later = preempt("1h");
    assert_eq!(later.status, 200);
    assert!(later.json()["ends_within_s"].as_f64() <= Some(2400.0));
    assert_eq!(instance.status("/readyz"), Some(503));

    instance.ctl_text("preempt --deadline 8s");
    assert!(child.end().success());
}
