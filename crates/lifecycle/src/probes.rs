//! Decides whether the process has started, is alive and is ready, from its lifecycle, heartbeats and health checks.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use telemetry::Families;
use tokio::time::Instant;

use crate::control::Lifecycle;
use crate::health::{
    Check, CheckReport, CheckResult, Critical, Heartbeat, Heartbeats, Outcomes, Status, moment,
};
use crate::sequence::State;

/// Error of `/livez` and `/readyz` while the network is lost. The log has the same text.
pub(crate) const NETWORK_LOST: &str = "this container has lost its network, probably because the \
    container whose network it uses was restarted or replaced; to connect this container again, \
    create it anew: docker compose up -d --force-recreate SERVICE";

type LivenessCheck = Arc<dyn Fn() -> anyhow::Result<()> + Send + Sync>;

type PodCheck = Arc<dyn Fn() -> PodReadiness + Send + Sync>;

/// Whether a sidecar lets the application's pod receive traffic, which is the result of `/pod-readyz`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PodReadiness {
    /// The pod may receive traffic, whatever the state of the sidecar is.
    Ready,
    /// The pod must wait for this reason.
    Waiting(String),
    /// The application depends on this process, so `/readyz` decides.
    SameAsProcess,
}

/// The health of this process, as the probes report it.
pub struct Health {
    pub(crate) lifecycle: Arc<Lifecycle>,
    pub(crate) heartbeats: Heartbeats,
    pub(crate) outcomes: Outcomes,
    ever_ready: AtomicBool,
    /// Why the image has not declared itself ready, if it has given a reason. `/readyz` shows it.
    not_ready_reason: Mutex<Option<String>>,
    /// Whether the process has lost its network. `/livez` then fails.
    pub(crate) network_lost: AtomicBool,
    /// An extra liveness check of the image.
    liveness: Mutex<Option<LivenessCheck>>,
    pod_check: Mutex<Option<PodCheck>>,
}

/// The response of `/readyz`.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct ReadinessReport {
    /// `pass`, `fail`, or `warn` if only checks fail that are not critical.
    pub status: String,
    /// The lifecycle state, as in [`State::as_str`].
    pub state: String,
    /// Whether the image accepts work.
    pub accepting: bool,
    /// Whether the image has declared itself ready.
    pub ready: bool,
    /// Reasons against readiness, other than failed checks.
    pub errors: Vec<String>,
    /// The health checks, by their names.
    pub checks: BTreeMap<String, CheckReport>,
}

// === impl Health ===

impl Health {
    /// Creates the health of a process without checks. A heartbeat that is older than `stall` makes `/livez` fail.
    #[must_use]
    pub fn new(lifecycle: Arc<Lifecycle>, stall: Duration) -> Self {
        Self {
            lifecycle,
            heartbeats: Heartbeats::new(stall),
            outcomes: Outcomes::default(),
            ever_ready: AtomicBool::new(false),
            not_ready_reason: Mutex::default(),
            network_lost: AtomicBool::new(false),
            liveness: Mutex::default(),
            pod_check: Mutex::default(),
        }
    }

    /// Registers a health check, which has no result until the returned future runs. That future never ends.
    pub fn add_check(self: &Arc<Self>, check: Check) -> impl Future<Output = ()> + use<> {
        self.outcomes
            .set(&check.name, check.critical, CheckResult::Unknown);
        let health = Arc::clone(self);
        async move { check.run(&health.outcomes, health.lifecycle.started).await }
    }

    /// Registers a heartbeat.
    pub fn heartbeat(&self, name: &str) -> Heartbeat {
        self.heartbeats.register(name, Instant::now())
    }

    /// Watches the calling thread, which counts as alive while it sleeps. Returns `None` without `/proc`.
    pub fn watch_waiting_thread(&self, name: &str) -> Option<Heartbeat> {
        self.heartbeats.register_waiting(name, Instant::now())
    }

    /// Samples the heartbeats at intervals, forever.
    pub async fn sample_heartbeats(self: Arc<Self>) {
        loop {
            moment(self.lifecycle.started, self.heartbeats.interval()).await;
            self.heartbeats.sample(Instant::now());
        }
    }

    /// Sets an extra liveness check, which returns `Err` with a reason to make `/livez` fail.
    pub fn set_liveness(&self, check: impl Fn() -> anyhow::Result<()> + Send + Sync + 'static) {
        *self.liveness.lock() = Some(Arc::new(check));
    }

    /// Sets the check behind `/pod-readyz`.
    pub fn set_pod_readiness(&self, check: impl Fn() -> PodReadiness + Send + Sync + 'static) {
        *self.pod_check.lock() = Some(Arc::new(check));
    }

    /// The result of `/pod-readyz`.
    pub fn pod_readiness(&self) -> PodReadiness {
        let check = self.pod_check.lock().clone();
        check.map_or(PodReadiness::SameAsProcess, |check| check())
    }

    /// Makes `/startupz` pass, although the process may not be ready yet.
    pub fn set_started(&self) {
        self.ever_ready.store(true, Ordering::Relaxed);
    }

    /// Sets the reason that `/readyz` shows while the image has not declared itself ready.
    pub fn explain_not_ready(&self, reason: String) {
        *self.not_ready_reason.lock() = Some(reason);
    }

    /// Whether the process is ready, and the body of `/readyz`.
    pub fn readiness_report(&self) -> (bool, ReadinessReport) {
        let lifecycle = &self.lifecycle;
        let status = self.readiness();
        let mut errors = self.stalled(Instant::now());
        errors.extend(lifecycle.undrain_error.lock().clone());
        if !lifecycle.is_ready() {
            errors.extend(self.not_ready_reason.lock().clone());
        }
        let body = ReadinessReport {
            status: status.as_str().to_owned(),
            state: lifecycle.state().as_str().to_owned(),
            accepting: lifecycle.is_accepting(),
            ready: lifecycle.is_ready(),
            errors,
            checks: self.outcomes.reports(Instant::now()),
        };
        (status != Status::Fail, body)
    }

    /// Computes the readiness of the process. Also records for `/startupz` that the process has been ready.
    fn readiness(&self) -> Status {
        let accepting = self
            .lifecycle
            .with_machine(|machine, _| machine.state() == State::Running && machine.accepting());
        let serving =
            accepting && self.lifecycle.is_ready() && self.stalled(Instant::now()).is_empty();
        let status = if serving {
            self.outcomes.status()
        } else {
            Status::Fail
        };
        if status != Status::Fail {
            self.ever_ready.store(true, Ordering::Relaxed);
        }
        status
    }

    /// Whether the process has ever been ready, which is the result of `/startupz`.
    pub fn was_ready(&self) -> bool {
        self.readiness() != Status::Fail || self.ever_ready.load(Ordering::Relaxed)
    }

    /// Whether the container has lost its network.
    pub fn has_lost_network(&self) -> bool {
        self.network_lost.load(Ordering::Relaxed)
    }

    /// Whether a thread has missed its heartbeat.
    pub fn has_stalled_thread(&self) -> bool {
        !self.heartbeats.stalled(Instant::now()).is_empty()
    }

    /// Returns the reasons why `/livez` fails. The list is empty if the process is alive.
    pub fn stalled(&self, now: Instant) -> Vec<String> {
        if self.lifecycle.state() == State::Failed {
            return vec!["the process has failed and is exiting".to_owned()];
        }
        let stalled = self.heartbeats.stalled(now);
        let describe = |(name, age): (String, Duration)| {
            let seconds = age.as_secs_f64();
            format!("no heartbeat of {name} for {seconds:.1}s: it hangs or is overloaded")
        };
        let network_lost = self.network_lost.load(Ordering::Relaxed);
        let network_lost = network_lost.then(|| NETWORK_LOST.to_owned());
        let image_error = self.liveness.lock().clone().and_then(|check| check().err());
        stalled
            .into_iter()
            .map(describe)
            .chain(network_lost)
            .chain(image_error.map(|error| format!("{error:#}")))
            .collect()
    }

    /// Adds the metrics of the state, the probes, the heartbeats and the health checks.
    pub fn add_metrics(&self, all: &mut Families) {
        let now = Instant::now();
        all.gauges(
            "mgmt_state",
            &["state"],
            "Always 1, labelled with the lifecycle state: starting, running, paused, draining, \
             saving, stopped or failed",
            [([self.lifecycle.state().as_str()], 1.0)],
        );
        all.gauge(
            "mgmt_live",
            "1 if /livez passes, otherwise 0",
            self.stalled(now).is_empty(),
        );
        all.gauge(
            "mgmt_ready",
            "1 if /readyz passes, otherwise 0",
            self.readiness() != Status::Fail,
        );
        all.gauge(
            "mgmt_in_flight",
            "In-flight requests and other work that a shutdown waits for",
            self.lifecycle.load().in_flight,
        );
        all.gauges(
            "mgmt_heartbeat_age_seconds",
            &["name"],
            "Seconds since the thread's last heartbeat. /livez fails above 10",
            self.heartbeats
                .sample(now)
                .into_iter()
                .map(|(name, age)| ([name], age.as_secs_f64())),
        );
        let checks = self.outcomes.all().into_iter().map(|(name, outcome)| {
            let is_critical = outcome.critical == Critical::Yes;
            let passes = outcome.result == CheckResult::Pass;
            ([name, is_critical.to_string()], passes)
        });
        let help = "1 if the health check passes, otherwise 0. Only critical checks fail /readyz";
        all.gauges("mgmt_check_passing", &["check", "critical"], help, checks);
    }
}
