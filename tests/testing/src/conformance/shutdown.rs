//! Tests the shutdown of an image.

use std::net::TcpStream;
use std::time::{Duration, Instant};

use super::Subject;
use super::instance::Visit;
use crate::{Child, Signal, wait};

/// A request for a forced shutdown gets a response. The process then exits with exit code 1, even if clients
/// are connected.
///
/// # Panics
/// The process exits in another way, or does not end.
pub fn forced_shutdown(subject: &Subject) {
    let instance = subject.instance();
    let mut child = instance.start();
    let connect = |port: &super::Port| TcpStream::connect(port.at).unwrap();
    let _clients: Vec<_> = instance.setup.ports.iter().map(connect).collect();
    let start = Instant::now();
    let response = instance.change("/mgmt/v1/lifecycle/shutdown", r#"{"force":true}"#);
    assert_eq!(response.status, 202);
    assert_eq!(child.end().code(), Some(1));
    println!("a forced shutdown took {:?}", start.elapsed());
}

/// In Kubernetes, an idle process exits after `--pre-drain`, with exit code 0. It does not wait until the time of
/// `--grace` is over.
///
/// # Panics
/// The process exits in another way, or does not end.
pub fn idle_shutdown_in_kubernetes(subject: &Subject) {
    let pre_drain = Duration::from_millis(200);
    assert!(stop_in_kubernetes(subject, &["--pre-drain=200ms"]) >= pre_drain);
}

/// In Kubernetes, a process accepts work for 5 seconds after SIGTERM unless `--pre-drain` is set.
///
/// # Panics
/// The process exits earlier, or in another way.
pub fn default_pre_drain_in_kubernetes(subject: &Subject) {
    assert!(stop_in_kubernetes(subject, &[]) >= Duration::from_secs(5));
}

/// Stops an idle process that runs as in a pod, and returns how long it took to end.
fn stop_in_kubernetes(subject: &Subject, flags: &[&str]) -> Duration {
    let instance = subject.instance();
    let mut command = instance.command_with(&[&["--grace=1h"], flags].concat());
    command.env("KUBERNETES_SERVICE_HOST", "127.0.0.1");
    let mut child = Child::start(command);
    instance.until_ready();

    let start = Instant::now();
    child.signal(Signal::SIGTERM);
    assert_eq!(child.end().code(), Some(0));
    start.elapsed()
}

/// Load balancers need time to notice that a process is not ready. A client that comes late in the time of
/// `--pre-drain` is served on every port, even if no other client has come since the stop request. A second signal
/// ends this time.
///
/// # Panics
/// A port does not serve, or the process does not exit with exit code 0.
pub fn late_client_before_the_drain(subject: &Subject) {
    /// An image that took silence for the end of its work would have closed its ports after this time.
    const SILENCE: Duration = Duration::from_secs(2);
    let instance = subject.instance();
    let mut child = Child::start(instance.command_with(&["--pre-drain=50m", "--grace=1h"]));
    instance.until_ready();

    child.signal(Signal::SIGTERM);
    wait::until("the process is not ready", || {
        instance.status("/readyz") == Some(503)
    });
    let start = Instant::now();
    wait::until("the silence is over", || start.elapsed() > SILENCE);
    for port in instance.ports() {
        assert_eq!(port.visit(), Visit::Served, "{}", port.name);
    }

    child.signal(Signal::SIGTERM);
    assert_eq!(child.end().code(), Some(0));
}
