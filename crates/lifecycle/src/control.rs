//! The lifecycle of the running process: its state machine behind a lock, and the work that a shutdown waits for.
//!
//! The image, admin requests and signals send requests from any thread. [`crate::driver`] carries out the resulting
//! steps.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

use http_server::Requests;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use telemetry::{NamedMutex, rfc3339};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use crate::sequence::{
    Applied, Conflict, Drain, ExitReason, Load, Machine, Plan, Request, SaveTime, State,
};
use crate::termination::{self, Topic};

/// The lifecycle of this process. Any thread may use it.
pub struct Lifecycle {
    /// The name of the image, for the termination message.
    pub(crate) image: &'static str,
    pub(crate) in_kubernetes: bool,
    started_at: SystemTime,
    /// The time just before the management runtime was built. The lifecycle measures its times from here.
    pub(crate) started: Instant,
    machine: NamedMutex<Machine>,
    /// Publishes the state to tasks that wait for it to change.
    state: watch::Sender<State>,
    /// Wakes the driver after a request, or when the image has set its drain.
    pub(crate) changed: Notify,
    /// The image's shutdown hooks.
    drain: Mutex<Option<Arc<dyn Drain>>>,
    /// The HTTP listeners of the image. A shutdown waits for their requests.
    listeners: Mutex<Vec<NamedRequests>>,
    /// The probe port, the admin port and the admin socket.
    own_listeners: Mutex<Vec<NamedRequests>>,
    /// Whether the image has declared itself ready. Readiness also depends on the health checks.
    ready: AtomicBool,
    /// Why the last attempt to accept work again after a drain failed. `/readyz` shows it.
    pub(crate) undrain_error: Mutex<Option<String>>,
    /// Why the process exits, once that is known.
    exit_reason: OnceLock<ExitReason>,
    /// The exit code after a shutdown that was not forced, if the image has chosen one.
    exit_code: Mutex<Option<u8>>,
}

/// The response of `/mgmt/v1/lifecycle` and of each request that changes the state.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct LifecycleReport {
    /// The state, as in [`State::as_str`].
    pub state: String,
    /// When the process entered this state, as in RFC 3339.
    pub since: String,
    /// Whether the process is shutting down or has stopped.
    pub exiting: bool,
    /// Whether the image accepts work.
    pub accepting: bool,
    /// The work that a shutdown would wait for. `None` in the response of a version that does not count it.
    pub in_flight: Option<u64>,
    /// The longest time of a shutdown, in seconds.
    pub grace_s: f64,
    /// How that time is divided. A client reads this as `None`.
    #[serde(skip_deserializing)]
    pub plan: Option<Plan>,
    /// Whether a preemption has set the deadline.
    pub preempted: bool,
    /// During a pause: the seconds until it ends by itself.
    pub resumes_in_s: Option<f64>,
    /// During a shutdown: the seconds until its deadline, if it has one.
    pub ends_within_s: Option<f64>,
    /// See [`Drain::pause_effect`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pause_effect: Option<String>,
    /// See [`Drain::drain_effect`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub drain_effect: Option<String>,
}

/// The name of a listener, and its request counters.
pub type NamedRequests = (&'static str, Arc<Requests>);

// === impl Lifecycle ===

impl Lifecycle {
    /// Creates the lifecycle in [`State::Starting`]. Take `started` just before the runtime of the driver is built;
    /// see [`crate::moment`] for the reason.
    #[must_use]
    pub fn new(image: &'static str, plan: Plan, in_kubernetes: bool, started: Instant) -> Self {
        Self {
            image,
            in_kubernetes,
            started_at: SystemTime::now(),
            started,
            machine: NamedMutex::new("lifecycle", Machine::new(plan)),
            state: watch::Sender::new(State::Starting),
            changed: Notify::new(),
            drain: Mutex::default(),
            listeners: Mutex::default(),
            own_listeners: Mutex::default(),
            ready: AtomicBool::new(false),
            undrain_error: Mutex::default(),
            exit_reason: OnceLock::new(),
            exit_code: Mutex::default(),
        }
    }

    /// The time at which the process started.
    pub fn started_at(&self) -> SystemTime {
        self.started_at
    }

    /// Returns the time since the start, which is the only clock that the lifecycle uses.
    pub fn now(&self) -> Duration {
        self.started.elapsed()
    }

    /// Returns the current state.
    pub fn state(&self) -> State {
        self.machine.lock().state()
    }

    /// Returns a receiver that is notified when the state changes.
    pub fn states(&self) -> watch::Receiver<State> {
        self.state.subscribe()
    }

    /// Whether the process is shutting down or has stopped.
    pub fn is_ending(&self) -> bool {
        self.machine.lock().ending()
    }

    /// The state, and whether the process is exiting, at the same moment. A drain and a shutdown differ only in the
    /// second value.
    pub fn phase(&self) -> (State, bool) {
        let machine = self.machine.lock();
        (machine.state(), machine.ending())
    }

    /// Whether the shutdown waits for work that would be lost, even beyond the default grace period.
    pub fn outlasts_grace(&self) -> bool {
        let can_postpone = self.machine.lock().can_postpone();
        can_postpone && self.drain().is_some_and(|drain| drain.would_lose_work())
    }

    /// Whether the image accepts work.
    pub(crate) fn is_accepting(&self) -> bool {
        self.machine.lock().accepting()
    }

    /// Describes the state and the work in flight.
    pub fn report(&self) -> LifecycleReport {
        let in_flight = self.load().in_flight;
        let drain = self.drain();
        let pause_effect = drain.as_ref().and_then(|drain| drain.pause_effect());
        let drain_effect = drain.as_ref().and_then(|drain| drain.drain_effect());
        let has_deadline = !self.outlasts_grace();
        let machine = self.machine.lock();
        let deadline = machine.deadline().filter(|_| has_deadline);
        let now = self.now();
        let seconds_until = |time: Duration| time.saturating_sub(now).as_secs_f64();
        LifecycleReport {
            state: machine.state().as_str().to_owned(),
            since: rfc3339(self.started_at + machine.since()),
            exiting: machine.ending(),
            accepting: machine.accepting(),
            in_flight: Some(in_flight),
            grace_s: machine.plan().grace().as_secs_f64(),
            plan: Some(machine.plan()),
            preempted: machine.preempted_until().is_some(),
            resumes_in_s: machine.paused_until().map(seconds_until),
            ends_within_s: deadline.map(seconds_until),
            pause_effect: pause_effect.map(str::to_owned),
            drain_effect: drain_effect.map(str::to_owned),
        }
    }

    /// Makes a shutdown save the state of the image at this time.
    pub fn save_at(&self, time: SaveTime) {
        self.with_machine(|machine, _| {
            machine.save_at(time);
            if self.in_kubernetes {
                machine.save_first_too();
            }
        });
    }

    pub(crate) fn with_machine<T>(&self, act: impl FnOnce(&mut Machine, Duration) -> T) -> T {
        let mut machine = self.machine.lock();
        let result = act(&mut machine, self.now());
        let state = machine.state();
        let changed = self
            .state
            .send_if_modified(|published| std::mem::replace(published, state) != state);
        if changed {
            self.update_listeners();
        }
        result
    }

    /// Registers a listener of the image, so that a shutdown waits for its requests.
    pub fn add_listener(&self, listening: NamedRequests) {
        self.listeners.lock().push(listening);
        self.update_listeners();
    }

    /// Registers a socket of the management interface. A shutdown waits for its requests once work is refused.
    pub fn add_own_listener(&self, listening: NamedRequests) {
        self.own_listeners.lock().push(listening);
    }

    /// Passes the drain state on to the image's listeners. From the start of a drain, each response closes its
    /// connection, so that clients and load balancers with keep-alive send their next request elsewhere.
    fn update_listeners(&self) {
        let listeners = self.listeners.lock();
        let draining = !matches!(
            *self.state.borrow(),
            State::Starting | State::Running | State::Paused
        );
        for (_, requests) in &*listeners {
            requests.set_draining(draining);
        }
    }

    /// Applies a lifecycle request and wakes the driver.
    ///
    /// # Errors
    /// The current state does not allow the request.
    pub fn request(&self, request: Request) -> Result<Applied, Conflict> {
        let result = self.with_machine(|machine, now| machine.apply(now, request));
        self.changed.notify_one();
        result
    }

    /// Logs `reason`, writes it to the termination message, and makes the process exit with code 1.
    pub fn fail(&self, reason: String) {
        tracing::error!(
            target: "management",
            reason,
            "fatal error; exiting"
        );
        termination::set(self.image, Topic::Error, Some(&reason));
        // `Request::Fail` is allowed in every state, so there is no error to handle.
        let _ = self.request(Request::Fail(reason));
    }

    /// Reports that a watched task or thread has ended. This fails the process unless it is already shutting down.
    pub fn ended(&self, what: &str) {
        if !self.is_ending() {
            self.fail(format!("{what} ended unexpectedly"));
        }
    }

    /// Stores whether the image has declared itself ready. The first `true` ends [`State::Starting`].
    pub fn set_ready(&self, ready: bool) {
        self.ready.store(ready, Ordering::Release);
        if ready {
            // `Request::Started` is allowed in every state, so there is no error to handle.
            let _ = self.request(Request::Started);
        }
    }

    pub(crate) fn is_ready(&self) -> bool {
        self.ready.load(Ordering::Acquire)
    }

    /// Returns the work that a shutdown would wait for. An image that is ready but has not set its drain yet may
    /// already be serving, so it counts as one request in flight.
    pub fn load(&self) -> Load {
        let drain = self.drain();
        let assumed_load = Load {
            in_flight: u64::from(self.is_ready()),
            taken: 0,
        };
        let mut load = drain.map_or(assumed_load, |drain| drain.load());
        for (_, requests) in &*self.listeners.lock() {
            let Load { in_flight, taken } = requests.load();
            load.in_flight += in_flight;
            load.taken += taken;
        }
        load
    }

    /// Returns the name and number of open requests of each listener that has any, management's listeners included.
    pub(crate) fn open_requests(&self) -> Vec<(&'static str, u64)> {
        let mut listeners = self.listeners.lock().clone();
        listeners.extend(self.own_listeners.lock().iter().cloned());
        listeners
            .iter()
            .map(|(name, requests)| (*name, requests.load().in_flight))
            .filter(|(_, in_flight)| *in_flight > 0)
            .collect()
    }

    /// Requests in flight on the probe port, the admin port and the admin socket.
    pub(crate) fn own_in_flight(&self) -> u64 {
        let listeners = self.own_listeners.lock();
        listeners
            .iter()
            .map(|(_, requests)| requests.load())
            .map(|load| load.in_flight)
            .sum()
    }

    /// Stores the exit reason and wakes all waiting threads. Only the first call has an effect.
    pub(crate) fn finish(&self, reason: &ExitReason) {
        self.exit_reason.get_or_init(|| reason.clone());
    }

    /// Blocks until the exit reason is known.
    pub fn wait(&self) -> ExitReason {
        self.exit_reason.wait().clone()
    }

    /// Sets the exit code for the case that `main` does not return in time after a shutdown.
    pub fn set_exit_code(&self, exit_code: u8) {
        *self.exit_code.lock() = Some(exit_code);
    }

    /// The exit code that the image has chosen, if any.
    pub(crate) fn exit_code(&self) -> Option<u8> {
        *self.exit_code.lock()
    }

    /// Sets or removes the line about lost data in the termination message.
    pub fn report_loss(&self, loss: Option<&str>) {
        termination::set(self.image, Topic::Data, loss);
    }

    /// The image's shutdown hooks, once it has set them.
    pub fn drain(&self) -> Option<Arc<dyn Drain>> {
        self.drain.lock().clone()
    }

    /// Stores the image's drain. If the process already refuses work, [`Drain::stop_accepting`] is called at once.
    pub fn set_drain(&self, drain: Arc<dyn Drain>) {
        *self.drain.lock() = Some(Arc::clone(&drain));
        if !self.is_accepting() {
            drain.stop_accepting();
        }
        self.changed.notify_one();
    }
}
