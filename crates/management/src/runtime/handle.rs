//! The handle with which an image reports its state and learns of a shutdown.

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use prometheus::Registry;
use serde_json::Value;
use tokio::runtime;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::core::{Core, Watched};
use crate::health::{Check, CheckFuture, Critical, Heartbeat, lock, moment};
use crate::lifecycle::{Drain, ExitReason, Request, State};
use crate::metrics::{Families, Reader};
use crate::signals::Signal;
use crate::traffic::TrafficSource;
use crate::{AdminCall, Chart, Listener, SavedState, calls};

/// The image's handle to the management interface. It is cheap to clone, and any thread may use it.
#[derive(Clone)]
pub struct Handle {
    pub(crate) core: Arc<Core>,
}

/// Reports the end of a watched task or thread when it is dropped, which also happens on a panic or an abort.
struct Guard {
    core: Arc<Core>,
    what: String,
}

// === impl Handle ===

impl Handle {
    pub(crate) fn new(core: Arc<Core>) -> Self {
        Self { core }
    }

    /// Returns the address of the probe listener.
    #[must_use]
    pub fn probe_addr(&self) -> SocketAddr {
        self.core.probe_addr
    }

    /// Returns the address of the admin listener.
    #[must_use]
    pub fn admin_addr(&self) -> SocketAddr {
        self.core.admin_addr
    }

    /// Returns the registry for the image's metrics. Metrics may be registered at any time.
    #[must_use]
    pub fn registry(&self) -> &Registry {
        &self.core.registry
    }

    /// Registers a health check. `ask` is called every `interval` on the management thread and must not block. The
    /// check fails if `ask` returns `Err` with a reason, or takes longer than `timeout`.
    pub fn check<F, A>(
        &self,
        name: &str,
        critical: Critical,
        interval: Duration,
        timeout: Duration,
        ask: F,
    ) where
        F: Fn() -> A + Send + 'static,
        A: Future<Output = Result<(), String>> + Send + 'static,
    {
        let ask = Box::new(move || -> CheckFuture { Box::pin(ask()) });
        // A zero interval would be a busy loop.
        let interval = interval.max(Duration::from_millis(1));
        let check = Check {
            name: name.to_owned(),
            critical,
            interval,
            timeout,
            ask,
        };
        self.core.outcomes.set(name, critical, None);
        let core = Arc::clone(&self.core);
        let run = async move { check.run(&core.outcomes, core.started).await };
        self.core.tasks.spawn_on(run, &self.core.runtime);
    }

    /// Sets the callback that reads the image's metrics each time `/metrics` is rendered. Only the first call has an
    /// effect.
    pub fn set_metrics(&self, read: impl Fn(&mut Families) + Send + Sync + 'static) {
        // Registering fails only if a callback is already set.
        let _ = self.core.registry.register(Box::new(Reader(read)));
    }

    /// Sets the source of the traffic counters that `/mgmt/v1/network` and `/metrics` show.
    pub fn set_network(&self, network: Arc<dyn TrafficSource>) {
        *lock(&self.core.network) = Some(network);
    }

    /// Adds admin endpoints of the image's own, with paths below `/mgmt/v1`. The usual security rules apply, and
    /// `GET /mgmt/v1` lists them. Their handlers get `state`.
    pub fn add_admin_calls<S>(&self, calls: &[AdminCall<S>], state: S)
    where
        S: Clone + Send + Sync + 'static,
    {
        let (endpoints, router) = &mut *lock(&self.core.own);
        endpoints.extend(calls.iter().map(AdminCall::endpoint));
        *router = std::mem::take(router).merge(calls::router(calls).with_state(state));
    }

    /// Chooses the metrics that the page for people shows as charts, beside CPU time and memory.
    pub fn set_charts(&self, charts: &'static [Chart]) {
        *lock(&self.core.charts) = charts;
    }

    /// Makes the image's state available to `ctl state`. With `--save-dir`, this call restores the saved state, and a
    /// shutdown saves it. Call this before [`Handle::set_ready`].
    pub fn keep_state(&self, state: Arc<dyn SavedState>) {
        let time = state.save_time();
        if self.core.saved_state.keep(state) {
            self.core.with_machine(|machine, _| machine.save_at(time));
        }
    }

    /// Tells users of `ctl state` why this image saves no state, and what they can do instead.
    pub fn without_saved_state(&self, reason: &'static str) {
        self.core.saved_state.set_reason(reason);
    }

    /// Returns the lifecycle state of the process.
    #[must_use]
    pub fn state(&self) -> State {
        self.core.state()
    }

    /// Returns a receiver that is notified when the lifecycle state changes.
    #[must_use]
    pub fn states(&self) -> watch::Receiver<State> {
        self.core.state.subscribe()
    }

    /// Starts the image's main runtime on a watched thread called `name`. The runtime is single-threaded, has its own
    /// heartbeat and runs until the process ends. Enter it before calling [`Handle::spawn`].
    ///
    /// `blocking_threads_max` limits the threads for blocking calls; `None` keeps tokio's default of 512.
    ///
    /// # Errors
    /// Fails if the thread or the runtime's file descriptors cannot be created.
    pub fn start_runtime(
        &self,
        name: &str,
        blocking_threads_max: Option<usize>,
    ) -> io::Result<runtime::Handle> {
        let mut builder = runtime::Builder::new_current_thread();
        if let Some(max) = blocking_threads_max {
            builder.max_blocking_threads(max);
        }
        let start = Instant::now();
        let runtime = builder.enable_all().build()?;
        let runtime_handle = runtime.handle().clone();
        let heartbeat = self.heartbeat(name);
        self.spawn_thread(name, move || {
            runtime.block_on(async {
                loop {
                    heartbeat.beat();
                    moment(start, Heartbeat::PAUSE_MAX).await;
                }
            });
        })?;
        Ok(runtime_handle)
    }

    /// Registers a heartbeat; `/livez` fails when it stops for 10 s. Beat at least every
    /// [`Heartbeat::PAUSE_MAX`], busy or idle.
    #[must_use]
    pub fn heartbeat(&self, name: &str) -> Heartbeat {
        self.core.heartbeats.register(name, Instant::now())
    }

    /// Declares whether the image is ready. The process is not ready before the first `true`, which also ends the
    /// starting state.
    pub fn set_ready(&self, ready: bool) {
        self.core.set_ready(ready);
    }

    /// Sets an extra liveness check, which is called for each `/livez` and returns `Err` with a reason to fail it.
    ///
    /// This is for an image that answers probes on behalf of an application and wants that application restarted. For
    /// the image's own dependencies, use [`Handle::check`].
    pub fn set_liveness(&self, ask: impl Fn() -> Result<(), String> + Send + Sync + 'static) {
        *lock(&self.core.liveness) = Some(Arc::new(ask));
    }

    /// Checks liveness as `/livez` does, for an image that also answers this probe on one of its own ports.
    ///
    /// # Errors
    /// Returns the reasons why the process is not alive, separated by commas.
    pub fn live(&self) -> Result<(), String> {
        let stalled = self.core.stalled(Instant::now());
        if stalled.is_empty() {
            Ok(())
        } else {
            Err(stalled.join(", "))
        }
    }

    /// Spawns a watched task on the caller's runtime. If the task ends before the process was asked to stop, the
    /// process logs an error with the task's name and exits with code 1.
    ///
    /// # Panics
    /// Panics if it is called outside a tokio runtime.
    pub fn spawn<F>(&self, name: &str, future: F) -> tokio::task::JoinHandle<()>
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let guard = Guard {
            core: Arc::clone(&self.core),
            what: format!("task {name}"),
        };
        self.core.tasks.spawn(async move {
            future.await;
            drop(guard);
        })
    }

    /// Starts a watched thread. If it ends before the process was asked to stop, the process exits with code 1.
    ///
    /// # Errors
    /// Fails if the operating system cannot create the thread.
    pub fn spawn_thread(
        &self,
        name: &str,
        run: impl FnOnce() + Send + 'static,
    ) -> io::Result<JoinHandle<()>> {
        let guard = Guard {
            core: Arc::clone(&self.core),
            what: format!("thread {name}"),
        };
        std::thread::Builder::new()
            .name(name.to_owned())
            .spawn(move || {
                run();
                drop(guard);
            })
    }

    /// Watches a thread that is already running, like one from [`Handle::spawn_thread`]. Its end is noticed within a
    /// tenth of the heartbeat limit, which is 1 s by default.
    pub fn watch<T: Send + 'static>(&self, name: &str, thread: JoinHandle<T>) {
        let mut thread = Some(thread);
        let poll = move || {
            let finished = thread.take_if(|thread| thread.is_finished())?;
            Some(finished.join().map(drop).map_err(|panic| {
                let text = panic.downcast_ref::<&str>().map(ToString::to_string);
                text.or_else(|| panic.downcast_ref::<String>().cloned())
                    .unwrap_or_default()
            }))
        };
        let watched = Watched {
            name: name.to_owned(),
            thread: Box::new(poll),
        };
        lock(&self.core.watched).push(watched);
    }

    /// Logs `reason` and makes the process exit with code 1.
    pub fn fail(&self, reason: impl Into<String>) {
        self.core.fail(reason.into());
    }

    /// Starts the shutdown sequence, as SIGTERM does.
    pub fn shutdown(&self) {
        // `Request::Shutdown` is allowed in every state, so there is no error to handle.
        let _ = self.core.request(Request::Shutdown);
    }

    /// Runs `action` on a signal, on the management thread, instead of the default. SIGTERM and
    /// SIGINT belong to the shutdown sequence: an action for them is never run.
    pub fn on_signal(&self, signal: Signal, action: impl Fn() + Send + Sync + 'static) {
        self.core.on_signal(signal, Arc::new(action));
    }

    /// Reopens the log file, as SIGHUP does by default.
    ///
    /// # Errors
    /// Fails if the file cannot be opened. Logging then continues in the old file.
    pub fn reopen_log(&self) -> io::Result<()> {
        self.core.logs.reopen()
    }

    /// Adds an entry `name` to `/mgmt/v1/config`, for settings that are not flags. `read` is called for each answer, so
    /// the entry stays correct after a reload.
    pub fn show(&self, name: &'static str, read: impl Fn() -> Value + Send + Sync + 'static) {
        lock(&self.core.shown).push((name, Arc::new(read)));
    }

    /// Registers a listener on which the image serves HTTP. A shutdown waits until the last byte of each answer is
    /// written, except for event streams and requests that called [`crate::Slot::wait_for_news`]. While the process
    /// drains, each answer asks the client to close its connection.
    pub fn add_listener(&self, listener: &Listener) {
        self.core.add_listener(listener.requests());
    }

    /// Sets the drain before [`Handle::run`] is called. Without it, a shutdown that starts earlier, such as one that
    /// the image requests itself, would not know which work to wait for.
    pub fn set_drain(&self, drain: Arc<dyn Drain>) {
        self.core.set_drain(drain);
    }

    /// Blocks until a stop request (SIGTERM, SIGINT, `POST /mgmt/v1/lifecycle/shutdown`) or a failure has ended the
    /// lifecycle. The shutdown sequence runs on the management thread and calls `drain` from there.
    ///
    /// Return the result from `main` as [`std::process::ExitCode`]. If `main` does not return within the margin of the
    /// grace period (at least 1 s), the management thread exits the process.
    ///
    /// # Panics
    /// Panics if it is called inside an async context.
    pub fn run(&self, drain: Arc<dyn Drain>) -> ExitReason {
        self.core.set_drain(drain);
        let heartbeats = &self.core.heartbeats;
        let _heartbeat = heartbeats.register_waiting("main", Instant::now());

        let gone = |_| ExitReason::Failed("the management thread ended unexpectedly".to_owned());
        self.core.wait().blocking_recv().unwrap_or_else(gone)
    }
}

impl fmt::Debug for Handle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Handle")
            .field("image", &self.core.image.name)
            .finish_non_exhaustive()
    }
}

// === impl Guard ===

impl Drop for Guard {
    fn drop(&mut self) {
        self.core.ended(&self.what);
    }
}
