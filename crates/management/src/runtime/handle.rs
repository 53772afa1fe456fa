//! The handle with which an image reports its state and learns of a shutdown.

use std::net::SocketAddr;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;
use std::{fmt, io};

use anyhow::anyhow;
use http_server::page::Chart;
use http_server::{AdminCall, Listener};
use lifecycle::{
    Check, CheckFuture, Critical, Drain, ExitReason, Heartbeat, Lifecycle, PodReadiness, Request,
    SavedState, Signal, State, Unhealthy, moment,
};
use operator_tools::facts::{Facts, Loss};
use resource_limits::blocking;
use serde_json::Value;
use telemetry::metrics::{Families, ImageMetrics};
use telemetry::traffic::TrafficSource;
use tokio::runtime;
use tokio::sync::watch;
use tokio::time::Instant;

use super::parts::Parts;

const STATE_ERRORS: Loss = Loss::warning(
    "saved state",
    "states were not restored or not saved",
    "give this user access to --save-dir and its files, and free space there; to use a refused file, stop the \
     container and give the file its old name",
);

/// The image's handle to the management interface. It is cheap to clone, and any thread may use it.
#[derive(Clone)]
pub struct Handle {
    pub(super) parts: Arc<Parts>,
    /// The tokio runtime of the management thread.
    pub(super) runtime: runtime::Handle,
}

/// Reports the end of a watched task or thread when it is dropped, which also happens on a panic or an abort.
struct Guard {
    lifecycle: Arc<Lifecycle>,
    what: String,
}

// === impl Handle ===

impl Handle {
    /// Returns the address of the probe listener.
    #[must_use]
    pub fn probe_addr(&self) -> SocketAddr {
        self.parts.api.process.probe_addr
    }

    /// Returns the address of the admin listener.
    #[must_use]
    pub fn admin_addr(&self) -> SocketAddr {
        self.parts.api.process.admin_addr
    }

    /// Returns the metrics of [`Handle::set_metrics`], for an image that also serves them on a port of its own.
    #[must_use]
    pub fn image_metrics(&self) -> &ImageMetrics {
        &self.parts.api.metrics.of_image
    }

    /// Registers a health check. `probe` is called every `interval` on the management thread and must not block. The
    /// check fails if `probe` returns `Err` with a reason, or takes longer than `timeout`.
    pub fn check<F, A>(
        &self,
        name: &str,
        critical: Critical,
        interval: Duration,
        timeout: Duration,
        probe: F,
    ) where
        F: Fn() -> A + Send + 'static,
        A: Future<Output = Result<(), Unhealthy>> + Send + 'static,
    {
        let probe = Box::new(move || -> CheckFuture { Box::pin(probe()) });
        // A zero interval would be a busy loop.
        let interval = interval.max(Duration::from_millis(1));
        let check = Check {
            name: name.to_owned(),
            critical,
            interval,
            timeout,
            probe,
        };
        let running = self.parts.api.health.add_check(check);
        self.parts.api.tasks.spawn_on(running, &self.runtime);
    }

    /// Sets the remedy that the status shows while a health check fails.
    pub fn set_remedy(&self, check: &str, remedy: &str) {
        self.parts.api.verdict.set_remedy(check, remedy);
    }

    /// Sets the callback that reads the image's metrics each time `/metrics` is rendered. Only the first call has an
    /// effect.
    pub fn set_metrics(&self, read: impl Fn(&mut Families) + Send + Sync + 'static) {
        self.image_metrics().set(read);
    }

    /// Sets the source of the traffic counters that `/mgmt/v1/network` and `/metrics` show.
    pub fn set_network(&self, network: Arc<dyn TrafficSource>) {
        self.parts.api.network.set_source(network);
    }

    /// Adds admin endpoints of the image's own, with paths below `/mgmt/v1`. The usual security rules apply, and
    /// `GET /mgmt/v1` lists them. Their handlers get `state`.
    pub fn add_admin_calls<S>(&self, calls: &[AdminCall<S>], state: S)
    where
        S: Clone + Send + Sync + 'static,
    {
        self.parts.api.image_calls.add(calls, state);
    }

    /// Chooses the metrics that the web UI shows as charts, beside CPU time and memory.
    pub fn set_charts(&self, charts: &'static [Chart]) {
        self.parts.api.image_calls.set_charts(charts);
    }

    /// Chooses further charts, of metrics that count failures. Such a chart is red while its value is above zero.
    pub fn set_error_charts(&self, charts: &'static [Chart]) {
        self.parts.api.image_calls.set_error_charts(charts);
    }

    /// Adds facts about the image's service to the top of `ctl status` and of the web UI. `describe` is called for each
    /// status request and every few seconds, on a thread that may block. It must hide secrets other than those in URLs.
    pub fn add_status(&self, describe: impl Fn(&mut Facts) + Send + Sync + 'static) {
        self.parts.api.facts.add(Arc::new(describe));
    }

    /// Declares a directory whose content must outlive the container. The status warns if it does not.
    pub fn add_data_dir(&self, content: &str, dir: &std::path::Path) {
        // Mounts do not change while a container runs.
        let Some(place) = operator_tools::volumes::transient_place(dir) else {
            return;
        };
        let cause = format!("{content} is {place}, so it is lost when the container is removed");
        let remedy = format!(
            "mount a named volume or a host directory at {}, or above it",
            dir.display()
        );
        self.add_status(move |facts| {
            facts.report(
                operator_tools::facts::Level::Warning,
                "volume",
                &cause,
                &remedy,
            )
        });
    }

    /// Makes the image's state available to `ctl state`. With `--save-dir`, this call restores the saved state, and a
    /// shutdown saves it. Call this before [`Handle::set_ready`].
    pub fn keep_state(&self, state: Arc<dyn SavedState>) {
        if !state.reports_own_errors() {
            let store = Arc::clone(&self.parts.api.store);
            self.add_status(move |facts| {
                if let Some((count, error)) = store.errors() {
                    facts.count_with_error(STATE_ERRORS, count, &error);
                }
            });
        }
        let time = state.save_time();
        if self.parts.api.store.keep(state) {
            self.parts.api.lifecycle.save_at(time);
        }
    }

    /// Replaces the last result of [`Drain::loss`] in the termination message, for an image that knows more after
    /// [`Handle::run`] has returned.
    pub fn report_loss(&self, loss: Option<&str>) {
        self.parts.api.lifecycle.report_loss(loss);
    }

    /// Sets the message of `ctl state` for an image that saves no state: the reason, and what users can do instead.
    pub fn without_saved_state(&self, reason: &'static str) {
        self.parts.api.store.set_reason(reason);
    }

    /// Returns the lifecycle state of the process.
    #[must_use]
    pub fn state(&self) -> State {
        self.parts.api.lifecycle.state()
    }

    /// Returns a receiver that is notified when the lifecycle state changes.
    #[must_use]
    pub fn states(&self) -> watch::Receiver<State> {
        self.parts.api.lifecycle.states()
    }

    /// Starts the image's main runtime on a watched thread called `name`. The runtime is single-threaded, has its own
    /// heartbeat and runs until the process exits. Enter it before calling [`Handle::spawn`].
    ///
    /// `blocking_threads_max` limits the threads for blocking calls; `None` means [`blocking::THREADS_MAX`].
    ///
    /// # Errors
    /// Fails if the thread or the runtime's file descriptors cannot be created.
    pub fn start_runtime(
        &self,
        name: &str,
        blocking_threads_max: Option<usize>,
    ) -> io::Result<runtime::Handle> {
        self.start_runtime_with_origin(name, blocking_threads_max)
            .map(|(runtime, _)| runtime)
    }

    /// Like [`Handle::start_runtime`]. Also returns the origin of the runtime's timers. Periodic tasks that pass it to
    /// [`moment`] share their wake-ups with each other and with the heartbeat.
    ///
    /// # Errors
    /// See [`Handle::start_runtime`].
    pub fn start_runtime_with_origin(
        &self,
        name: &str,
        blocking_threads_max: Option<usize>,
    ) -> io::Result<(runtime::Handle, Instant)> {
        let threads_max = blocking_threads_max.unwrap_or(blocking::THREADS_MAX);
        let (runtime, start) = blocking::runtime_with_start(threads_max)?;
        let start = Instant::from_std(start);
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
        Ok((runtime_handle, start))
    }

    /// Registers a heartbeat; `/livez` fails when it stops for 10 s. Beat at least every
    /// [`Heartbeat::PAUSE_MAX`], busy or idle.
    #[must_use]
    pub fn heartbeat(&self, name: &str) -> Heartbeat {
        self.parts.api.health.heartbeat(name)
    }

    /// Declares whether the image is ready. The process is not ready before the first `true`, which also ends the
    /// starting state.
    pub fn set_ready(&self, ready: bool) {
        self.parts.api.lifecycle.set_ready(ready);
    }

    /// Sets an extra liveness check, which is called for each `/livez` and returns `Err` with a reason to fail it.
    ///
    /// This is for an image that serves probes on behalf of an application and wants that application restarted. For
    /// the image's own dependencies, use [`Handle::check`].
    pub fn set_liveness(&self, check: impl Fn() -> anyhow::Result<()> + Send + Sync + 'static) {
        self.parts.api.health.set_liveness(check);
    }

    /// Sets the check behind `/pod-readyz`, for a sidecar that does not carry the application's traffic. Without
    /// one, that endpoint is the same as `/readyz`.
    pub fn set_pod_readiness(&self, check: impl Fn() -> PodReadiness + Send + Sync + 'static) {
        self.parts.api.health.set_pod_readiness(check);
    }

    /// Checks liveness as `/livez` does, for an image that also serves this probe on one of its own ports.
    ///
    /// # Errors
    /// Returns the reasons why the process is not alive, separated by commas.
    pub fn live(&self) -> anyhow::Result<()> {
        let stalled = self.parts.api.health.stalled(Instant::now());
        if stalled.is_empty() {
            Ok(())
        } else {
            Err(anyhow!(stalled.join(", ")))
        }
    }

    /// Spawns a watched task on the caller's runtime. If the task finishes before a stop request, the
    /// process logs an error with the task's name and exits with code 1.
    ///
    /// # Panics
    /// Panics if it is called outside a tokio runtime.
    pub fn spawn<F>(&self, name: &str, future: F) -> tokio::task::JoinHandle<()>
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let guard = Guard {
            lifecycle: Arc::clone(&self.parts.api.lifecycle),
            what: format!("task {name}"),
        };
        self.parts.api.tasks.spawn(async move {
            future.await;
            drop(guard);
        })
    }

    /// Starts a watched thread. If it exits before a stop request, the process exits with code 1.
    ///
    /// # Errors
    /// Fails if the operating system cannot create the thread.
    pub fn spawn_thread(
        &self,
        name: &str,
        run: impl FnOnce() + Send + 'static,
    ) -> io::Result<JoinHandle<()>> {
        let lifecycle = Arc::clone(&self.parts.api.lifecycle);
        let what = format!("thread {name}");
        blocking::spawn_thread(name, move || {
            // A guard that was made before a refused start would report an end instead of the refusal.
            let guard = Guard { lifecycle, what };
            run();
            drop(guard);
        })
    }

    /// Logs `reason` and makes the process exit with code 1.
    pub fn fail(&self, reason: impl Into<String>) {
        self.parts.api.lifecycle.fail(reason.into());
    }

    /// Starts the shutdown sequence, as SIGTERM does.
    pub fn shutdown(&self) {
        // `Request::Shutdown` is allowed in every state, so there is no error to handle.
        let _ = self.parts.api.lifecycle.request(Request::Shutdown);
    }

    /// Shuts down because the work has ended for good: without a pre-drain and without a save. Only work in flight and
    /// responses that are being sent are waited for.
    pub fn finish_now(&self) {
        // This request is allowed in every state.
        let _ = self.parts.api.lifecycle.request(Request::WorkEnded);
    }

    /// Runs `action` on a signal, on the management thread, instead of the default. SIGTERM and
    /// SIGINT always start the shutdown sequence. An action for SIGINT runs before that, and one for SIGTERM never.
    pub fn on_signal(&self, signal: Signal, action: impl Fn() + Send + Sync + 'static) {
        self.parts.signals.set(signal, action);
    }

    /// Reopens the log file, as SIGHUP does by default.
    ///
    /// # Errors
    /// Fails if the file cannot be opened. Logging then continues in the old file.
    pub fn reopen_log(&self) -> io::Result<()> {
        self.parts.logs.reopen()
    }

    /// Adds an entry `name` to `/mgmt/v1/config`, for settings that are not flags. `read` is called for each response,
    /// so the entry stays correct after a reload.
    pub fn show(&self, name: &'static str, read: impl Fn() -> Value + Send + Sync + 'static) {
        self.parts.api.config.add(name, read);
    }

    /// Registers a listener on which the image serves HTTP. A shutdown waits until the last byte of each response is
    /// written, except for event streams and requests that called [`http_server::Slot::mark_long_poll`]. While the
    /// process drains, each response has `Connection: close`.
    pub fn add_listener(&self, listener: &Listener) {
        self.parts.api.lifecycle.add_listener(listener.requests());
    }

    /// Sets the drain before [`Handle::run`] is called. Without it, a shutdown that starts earlier, such as one that
    /// the image requests itself, would not know which work to wait for.
    pub fn set_drain(&self, drain: Arc<dyn Drain>) {
        self.parts.api.lifecycle.set_drain(drain);
    }

    /// Blocks until a stop request (SIGTERM, SIGINT, `POST /mgmt/v1/lifecycle/shutdown`) or a failure has ended the
    /// lifecycle. The shutdown sequence runs on the management thread and calls `drain` from there.
    ///
    /// Return the result from `main` as [`std::process::ExitCode`]. If `main` does not return within the margin of the
    /// grace period (at least 1 s), the management thread exits the process.
    ///
    /// Do not call this inside an async context, because it would block the runtime.
    pub fn run(&self, drain: Arc<dyn Drain>) -> ExitReason {
        self.parts.api.lifecycle.set_drain(drain);
        let _heartbeat = self.parts.api.health.watch_waiting_thread("main");

        let reason = self.parts.api.lifecycle.wait();
        if !matches!(reason, ExitReason::Failed(_)) {
            operator_tools::pod::memory::exit_gracefully();
        }
        reason
    }
}

impl fmt::Debug for Handle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Handle")
            .field("image", &self.parts.api.process.image.name)
            .finish_non_exhaustive()
    }
}

// === impl Guard ===

impl Drop for Guard {
    fn drop(&mut self) {
        self.lifecycle.ended(&self.what);
    }
}
