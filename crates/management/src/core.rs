//! State that the management thread shares with the handles of the image.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use axum::Router;
use prometheus::Registry;
use serde_json::Value;
use tokio::runtime;
use tokio::sync::{Notify, oneshot, watch};
use tokio::time::Instant;
use tokio_util::task::TaskTracker;

use crate::exchange;
use crate::health::{Heartbeats, Outcomes, Status, lock};
use crate::inspect::Inspector;
use crate::lifecycle::{Applied, Conflict, Drain, ExitReason, Load, Machine, Request, State};
use crate::logging::Logging;
use crate::network_loss::NETWORK_LOST;
use crate::reload::Reloads;
use crate::replicate::Replicator;
use crate::saved_state::Keeper;
use crate::settings::{Effective, EffectiveValue, Source};
use crate::signals::Signal;
use crate::token::Tokens;
use crate::traffic::TrafficSource;
use crate::{Chart, Endpoint, Image, NamedMutex, Pages};

pub(crate) type Action = Arc<dyn Fn() + Send + Sync>;
pub(crate) type Shown = Arc<dyn Fn() -> Value + Send + Sync>;
pub(crate) type Liveness = Arc<dyn Fn() -> Result<(), String> + Send + Sync>;

/// The state that the management thread and every [`crate::Handle`] share.
pub(crate) struct Core {
    pub(crate) image: Image,
    pub(crate) started_at: SystemTime,
    /// The time just before the management runtime was built. The lifecycle measures its times from here.
    pub(crate) started: Instant,
    pub(crate) logs: Logging,
    /// The tokio runtime of the management thread.
    pub(crate) runtime: runtime::Handle,
    /// The image's own metrics.
    pub(crate) registry: Registry,
    /// Renders and sends the answers of `/metrics`, with one entry for each metrics format.
    pub(crate) pages: [Pages; 2],
    pub(crate) network_pages: Pages,
    pub(crate) config_pages: Pages,
    pub(crate) log_pages: Pages,
    pub(crate) network: Mutex<Option<Arc<dyn TrafficSource>>>,
    /// The admin endpoints that the image has added, and the router that serves them.
    pub(crate) own: Mutex<(Vec<Endpoint>, Router)>,
    pub(crate) probe_addr: SocketAddr,
    pub(crate) admin_addr: SocketAddr,
    /// `None` if the admin interface needs no token.
    pub(crate) tokens: Option<Tokens>,
    pub(crate) inspector: Inspector,
    pub(crate) saved_state: Keeper,
    /// `None` unless `--replicate` is set.
    pub(crate) replicator: Option<Replicator>,
    /// The program that the image stands for, if it has one.
    pub(crate) wrapped: std::sync::OnceLock<Arc<dyn crate::Wrapped>>,
    /// The image's own charts on the page for people.
    pub(crate) charts: Mutex<&'static [Chart]>,
    pub(crate) heartbeats: Heartbeats,
    pub(crate) outcomes: Outcomes,
    pub(crate) requests: Requests,
    pub(crate) log_streams: Arc<tokio::sync::Semaphore>,
    pub(crate) tasks: TaskTracker,
    /// The current value and source of every flag. A reload updates them.
    pub(crate) effective: Mutex<Effective>,
    /// Named callbacks that add the image's other settings to `/mgmt/v1/config`.
    pub(crate) shown: Mutex<Vec<(&'static str, Shown)>>,
    pub(crate) reloads: Reloads,
    /// A hash of the configuration file's content at the start, by which a reload detects changes.
    pub(crate) file_at_start: Option<u64>,
    /// The lifecycle state machine. The image, admin requests and the supervisor all change it.
    pub(crate) machine: NamedMutex<Machine>,
    /// Publishes the lifecycle state to tasks that wait for it to change.
    pub(crate) state: watch::Sender<State>,
    /// Wakes the supervisor after a lifecycle request, or when the image has set its drain.
    pub(crate) changed: Notify,
    /// The image's shutdown hooks, set by [`crate::Handle::run`] or [`crate::Handle::set_drain`].
    pub(crate) drain: Mutex<Option<Arc<dyn Drain>>>,
    /// The HTTP listeners of the image. A shutdown waits for their requests.
    pub(crate) listeners: Mutex<Vec<Listening>>,
    /// The probe port, the admin port and the admin socket.
    pub(crate) own_listeners: Mutex<Vec<Listening>>,
    /// Whether the image has declared itself ready. Readiness also depends on the health checks.
    pub(crate) ready: AtomicBool,
    pub(crate) ever_ready: AtomicBool,
    /// Why the last attempt to accept work again after a drain failed. `/readyz` shows it.
    pub(crate) in_the_way: Mutex<Option<String>>,
    /// Why the image has not declared itself ready, if it has said so. `/readyz` shows it.
    pub(crate) not_ready_reason: Mutex<Option<String>>,
    /// The exit code after a shutdown that was not forced, if the image has chosen one.
    pub(crate) exit_code: Mutex<Option<u8>>,
    /// Whether the process runs in Kubernetes, judged by a variable that Kubernetes sets in every container.
    pub(crate) in_kubernetes: bool,
    /// Whether [`crate::network_loss`] has found that the process lost its network. `/livez` then fails.
    pub(crate) network_lost: AtomicBool,
    /// An extra liveness check, set by [`crate::Handle::set_liveness`].
    pub(crate) liveness: Mutex<Option<Liveness>>,
    pub(crate) actions: Mutex<HashMap<Signal, Action>>,
    pub(crate) end: Mutex<End>,
    /// The threads registered with [`crate::Handle::watch`].
    pub(crate) watched: Mutex<Vec<Watched>>,
}

/// The name of a listener, and its request counters.
pub(crate) type Listening = (&'static str, Arc<exchange::Requests>);

/// A thread whose `JoinHandle` is polled to notice when the thread ends.
pub(crate) struct Watched {
    pub(crate) name: String,
    pub(crate) thread: Box<dyn FnMut() -> Option<Result<(), String>> + Send>,
}

/// The exit reason once it is known, and the callers that are waiting for it.
#[derive(Default)]
pub(crate) struct End {
    reason: Option<ExitReason>,
    waiting: Vec<oneshot::Sender<ExitReason>>,
}

/// How many requests the probe listener and the admin listener have received.
#[derive(Debug, Default)]
pub(crate) struct Requests {
    pub(crate) probe: AtomicU64,
    pub(crate) admin: AtomicU64,
}

// === impl Requests ===

impl Requests {
    pub(crate) fn all(&self) -> [(&'static str, u64); 2] {
        let read = |count: &AtomicU64| count.load(Ordering::Relaxed);
        [("probe", read(&self.probe)), ("admin", read(&self.admin))]
    }
}

// === impl Core ===

impl Core {
    /// The processes of the program that the image stands for. This reads many files.
    pub(crate) fn wrapped_processes(&self) -> Vec<u32> {
        self.wrapped
            .get()
            .map(|it| it.processes())
            .unwrap_or_default()
    }

    /// Returns the time since the start, which is the only clock that the lifecycle uses.
    pub(crate) fn now(&self) -> Duration {
        self.started.elapsed()
    }

    pub(crate) fn state(&self) -> State {
        self.machine.lock().state()
    }

    pub(crate) fn with_machine<T>(&self, act: impl FnOnce(&mut Machine, Duration) -> T) -> T {
        let mut machine = self.machine.lock();
        let result = act(&mut machine, self.now());
        let state = machine.state();
        let changed = self
            .state
            .send_if_modified(|published| std::mem::replace(published, state) != state);
        if changed {
            self.tell_listeners();
        }
        result
    }

    /// Registers a listener of the image, so that a shutdown waits for its requests.
    pub(crate) fn add_listener(&self, listening: Listening) {
        lock(&self.listeners).push(listening);
        self.tell_listeners();
    }

    /// Tells the image's listeners whether the process is draining. From the start of a drain, each answer closes its
    /// connection, so that clients and load balancers with keep-alive send their next request elsewhere.
    fn tell_listeners(&self) {
        let listeners = lock(&self.listeners);
        let draining = !matches!(
            *self.state.borrow(),
            State::Starting | State::Running | State::Paused
        );
        for (_, requests) in &*listeners {
            requests.set_draining(draining);
        }
    }

    /// Applies a lifecycle request and wakes the supervisor.
    pub(crate) fn request(&self, request: Request) -> Result<Applied, Conflict> {
        let result = self.with_machine(|machine, now| machine.apply(now, request));
        self.changed.notify_one();
        result
    }

    pub(crate) fn fail(&self, reason: String) {
        tracing::error!(
            target: "management",
            reason,
            "the process cannot go on and ends"
        );
        // `Request::Fail` is allowed in every state, so there is no error to handle.
        let _ = self.request(Request::Fail(reason));
    }

    /// Reports that a watched task or thread has ended. This fails the process unless it is already shutting down.
    pub(crate) fn ended(&self, what: &str) {
        if !self.with_machine(|machine, _| machine.ending()) {
            self.fail(format!("{what} ended unexpectedly"));
        }
    }

    pub(crate) fn set_ready(&self, ready: bool) {
        self.ready.store(ready, Ordering::Release);
        if ready {
            // `Request::Started` is allowed in every state, so there is no error to handle.
            let _ = self.request(Request::Started);
        }
    }

    pub(crate) fn is_ready(&self) -> bool {
        self.ready.load(Ordering::Acquire)
    }

    /// Returns the whole current configuration, for `/mgmt/v1/config`.
    pub(crate) fn config(&self) -> Value {
        let mut effective = lock(&self.effective).clone();
        for (name, read) in lock(&self.shown).clone() {
            let value = EffectiveValue {
                dynamic: true,
                ..EffectiveValue::new(read(), Source::File)
            };
            effective.insert(name, value);
        }
        effective.to_json()
    }

    /// Computes the readiness of the process. Also records for `/startupz` that the process has been ready.
    pub(crate) fn readiness(&self) -> Status {
        let accepting = self
            .with_machine(|machine, _| machine.state() == State::Running && machine.accepting());
        let serving = accepting && self.is_ready() && self.stalled(Instant::now()).is_empty();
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

    pub(crate) fn was_ready(&self) -> bool {
        self.readiness() != Status::Fail || self.ever_ready.load(Ordering::Relaxed)
    }

    /// Returns the reasons why `/livez` fails. The list is empty if the process is alive.
    pub(crate) fn stalled(&self, now: Instant) -> Vec<String> {
        if self.state() == State::Failed {
            return vec!["the process has failed and is ending".to_owned()];
        }
        let stalled = self.heartbeats.stalled(now);
        let describe = |(name, age): (String, Duration)| {
            let seconds = age.as_secs_f64();
            format!("no heartbeat of {name} for {seconds:.1}s: it hangs or is overloaded")
        };
        let network_lost = self.network_lost.load(Ordering::Relaxed);
        let network_lost = network_lost.then(|| NETWORK_LOST.to_owned());
        let image_error = lock(&self.liveness).clone().and_then(|check| check().err());
        let errors = stalled.into_iter().map(describe);
        errors.chain(network_lost).chain(image_error).collect()
    }

    /// Returns the work that a shutdown would wait for. An image that is ready but has not set its drain yet may
    /// already be serving, so it counts as one request in flight.
    pub(crate) fn load(&self) -> Load {
        let drain = lock(&self.drain).clone();
        let assumed_load = Load {
            in_flight: u64::from(self.is_ready()),
            taken: 0,
        };
        let mut load = drain.map_or(assumed_load, |drain| drain.load());
        for (_, requests) in &*lock(&self.listeners) {
            let Load { in_flight, taken } = requests.load();
            load.in_flight += in_flight;
            load.taken += taken;
        }
        load
    }

    /// Returns the name and number of open requests of each listener that has any, management's listeners included.
    pub(crate) fn open_requests(&self) -> Vec<(&'static str, u64)> {
        let mut listeners = lock(&self.listeners).clone();
        listeners.extend(lock(&self.own_listeners).iter().cloned());
        let open = listeners
            .iter()
            .map(|(name, requests)| (*name, requests.load().in_flight));
        open.filter(|(_, in_flight)| *in_flight > 0).collect()
    }

    /// Requests under way on the probe port, the admin port and the admin socket.
    pub(crate) fn own_in_flight(&self) -> u64 {
        let listeners = lock(&self.own_listeners);
        let in_flight = listeners
            .iter()
            .map(|(_, requests)| requests.load().in_flight);
        in_flight.sum()
    }

    pub(crate) fn on_signal(&self, signal: Signal, action: Action) {
        lock(&self.actions).insert(signal, action);
    }

    pub(crate) fn action(&self, signal: Signal) -> Option<Action> {
        lock(&self.actions).get(&signal).cloned()
    }

    /// Stores the exit reason and sends it to all waiting callers. Only the first call has an effect.
    pub(crate) fn finish(&self, reason: &ExitReason) {
        let mut end = lock(&self.end);
        if end.reason.is_none() {
            end.reason = Some(reason.clone());
            for waiting in end.waiting.drain(..) {
                // Sending fails only if the caller has stopped waiting.
                let _ = waiting.send(reason.clone());
            }
        }
    }

    pub(crate) fn wait(&self) -> oneshot::Receiver<ExitReason> {
        let (sender, receiver) = oneshot::channel();
        let mut end = lock(&self.end);
        match end.reason.clone() {
            // Sending cannot fail, because the receiver is still held here.
            Some(reason) => drop(sender.send(reason)),
            None => end.waiting.push(sender),
        }
        receiver
    }

    /// Stores the image's drain. If the process already refuses work, the drain is told so at once.
    pub(crate) fn set_drain(&self, drain: Arc<dyn Drain>) {
        *lock(&self.drain) = Some(Arc::clone(&drain));
        if !self.with_machine(|machine, _| machine.accepting()) {
            drain.stop_accepting();
        }
        self.changed.notify_one();
    }
}

// === impl Watched ===

impl Watched {
    /// Returns whether the thread is still running. If it has ended, reports that to `core`.
    pub(crate) fn alive(&mut self, core: &Core) -> bool {
        match (self.thread)() {
            None => true,
            Some(Ok(())) => {
                core.ended(&format!("thread {}", self.name));
                false
            }
            Some(Err(panic)) => {
                core.ended(&format!("thread {} panicked ({panic}) and", self.name));
                false
            }
        }
    }
}
