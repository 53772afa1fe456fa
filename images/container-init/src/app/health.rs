//! Turns the checks `--startup`, `--live` and `--ready` into the health of this process.

use std::fs::File;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::{Duration, Instant};

use anyhow::bail;
use management::facts::{Facts, Level, START_FINDING};
use management::{Critical, LoggedReasons, PodReadiness, Unhealthy};
use parking_lot::Mutex;
use rustix::io::Errno;
use tokio::sync::watch;

use super::context::Context;
use super::state::State;
use super::work::Work;
use crate::probe::Probe;

/// Failures of `--live` in a row after which `/livez` fails. One slow response must not restart a container.
const LIVE_FAILURES_MAX: u32 = 3;
/// Longest time between two checks of a program that is starting.
const STARTUP_PAUSE_MAX: Duration = Duration::from_millis(100);
/// Maximum number of file descriptors that one check needs.
const CHECK_DESCRIPTORS: usize = 8;
const NOT_STARTED: &str = "the program has not started yet";

/// The health of the program.
pub(super) struct Health {
    context: Arc<Context>,
    /// Whether the program has been running at some time.
    has_run: AtomicBool,
    /// Whether the program runs and has passed `--startup`.
    has_started: watch::Sender<bool>,
    /// Whether `--ready` has passed since the last start of the program.
    was_ready: AtomicBool,
    /// Whether the last run of `--ready` has passed.
    is_ready: AtomicBool,
    live_failures: AtomicU32,
    /// Since when the status has seen the program starting. A start that never ends is a lasting failure.
    starting_since: Mutex<Option<Instant>>,
    live_error: Mutex<String>,
}

impl Health {
    /// Starts the checks. `running` reports each start and exit of the program. `state` is restored after each
    /// start. `work` drains a program that starts during a drain.
    pub(super) fn start(
        context: &Arc<Context>,
        running: watch::Receiver<bool>,
        state: Option<Arc<State>>,
        work: Arc<Work>,
    ) {
        let Context { handle, args, .. } = &**context;
        let health = Arc::new(Self {
            context: Arc::clone(context),
            has_run: AtomicBool::new(false),
            has_started: watch::Sender::new(false),
            was_ready: AtomicBool::new(false),
            is_ready: AtomicBool::new(false),
            live_failures: AtomicU32::new(0),
            starting_since: Mutex::default(),
            live_error: Mutex::default(),
        });
        // The checks have their own time limit, with a better message.
        let every = args.check_every;
        let limit = 2 * (args.check_timeout + every);
        if let Some(probe) = args.ready.clone() {
            let health = Arc::clone(&health);
            handle.set_remedy(
                "ready",
                "read the program's log, and check that --ready fits the program",
            );
            handle.check("ready", Critical::Yes, every, limit, move || {
                Arc::clone(&health).ready(probe.clone())
            });
        }
        if let Some(probe) = args.live.clone() {
            let health = Arc::clone(&health);
            handle.set_remedy(
                "live",
                "read the program's log, and check that --live fits the program",
            );
            handle.check("live", Critical::No, every, limit, move || {
                Arc::clone(&health).live(probe.clone())
            });
        }
        if args.startup.is_some() || args.ready.is_some() || state.is_some() {
            let health = Arc::clone(&health);
            handle.add_status(move |facts| health.describe_start(facts));
        }
        let liveness_health = Arc::clone(&health);
        handle.set_liveness(move || liveness_health.liveness());

        // A sidecar that cannot identify the program reports the pod as ready, unless it has a check or a restore to
        // run.
        let has_conditions =
            args.startup.is_some() || args.ready.is_some() || args.restore.is_some();
        if context.program.is_external() && !has_conditions {
            let is_found = running.clone();
            handle.set_pod_readiness(move || {
                if *is_found.borrow() {
                    PodReadiness::SameAsProcess
                } else {
                    PodReadiness::Ready
                }
            });
        }

        let _entered = handle.runtime().enter();
        handle.spawn("startup", health.follow_starts(running, state, work));
    }

    /// Makes the process ready after each start of the program, as soon as `--startup` passes.
    async fn follow_starts(
        self: Arc<Self>,
        mut running: watch::Receiver<bool>,
        state: Option<Arc<State>>,
        work: Arc<Work>,
    ) {
        let Context { handle, args, .. } = &*self.context;
        loop {
            if *running.borrow_and_update() {
                self.has_run.store(true, Ordering::Relaxed);
                state.iter().for_each(|state| state.program_has_started());
                tokio::select! {
                    () = self.until_started() => {}
                    Ok(()) = running.changed() => continue,
                }
                if let Some(state) = state.clone() {
                    // The result is logged.
                    let _ = tokio::task::spawn_blocking(move || state.restore_at_start()).await;
                }
                if args.startup.is_some() {
                    handle.set_started();
                }
                work.program_has_started();
                // A program whose restore was interrupted must get no work.
                let lacks_state = state.as_ref().is_some_and(|state| !state.is_restored());
                self.set_started(!lacks_state);
            }
            if running.changed().await.is_err() {
                // The supervisor has finished, and the process exits next.
                std::future::pending::<()>().await;
            }
            self.set_started(false);
            let reason = if *running.borrow() {
                NOT_STARTED
            } else {
                "the program has exited"
            };
            handle.explain_not_ready(reason.to_owned());
        }
    }

    /// Reports a program that has not finished its start, also after a restart.
    fn describe_start(&self, facts: &mut Facts) {
        let Some(flag) = self.awaited_flag() else {
            *self.starting_since.lock() = None;
            return;
        };
        let waited = self
            .starting_since
            .lock()
            .get_or_insert_with(Instant::now)
            .elapsed();
        let level = if waited < management::facts::event_lifetime() {
            Level::Warning
        } else {
            Level::Trouble
        };
        let remedy = format!(
            "if this lasts, read the program's log, and check that {flag} fits the program"
        );
        facts.report(
            level,
            START_FINDING,
            &format!("{flag} has not succeeded yet"),
            &remedy,
        );
    }

    /// The flag of the check or hook that must succeed next. `None` if the program is not starting.
    fn awaited_flag(&self) -> Option<&'static str> {
        let Context { program, args, .. } = &*self.context;
        let is_running = program.pid().is_some();
        if !is_running && self.has_run.load(Ordering::Relaxed) {
            return None;
        }

        if is_running && !*self.has_started.borrow() {
            if args.startup.is_some() && !program.has_passed_check.load(Ordering::Relaxed) {
                return Some("--startup");
            }
            if args.restore.is_some() {
                return Some("--restore");
            }
        }
        let awaits_ready = args.ready.is_some() && !self.was_ready.load(Ordering::Relaxed);
        awaits_ready.then_some("--ready")
    }

    fn set_started(&self, has_started: bool) {
        self.live_failures.store(0, Ordering::Relaxed);
        self.was_ready.store(false, Ordering::Relaxed);
        self.is_ready.store(false, Ordering::Relaxed);
        self.has_started.send_replace(has_started);
        self.context.handle.set_ready(has_started);
    }

    async fn until_started(&self) {
        let Context { handle, args, .. } = &*self.context;
        let Some(probe) = &args.startup else {
            return;
        };
        let mut logged = LoggedReasons::default();
        while let Err(error) = self.context.check(probe).await {
            let reason = error.to_string();
            if logged.is_new(&reason) {
                tracing::info!(reason, "waiting for the program to start");
                handle.explain_not_ready(format!("--startup has not passed yet: {reason}"));
            }
            tokio::time::sleep(args.check_every.min(STARTUP_PAUSE_MAX)).await;
        }
        self.context.program.set_has_passed_check();
    }

    /// Runs a check, unless the program cannot respond yet. `has_passed` is the previous result of the check.
    async fn check(&self, probe: &Probe, has_passed: bool) -> Option<Result<(), Unhealthy>> {
        let every = self.context.args.check_every;
        let mut has_started = self.has_started.subscribe();
        // Waiting here lets the first check run at the moment of the start.
        let started = tokio::time::timeout(every, has_started.wait_for(|it| *it));
        started.await.ok()?.ok()?;
        if self.context.program.is_paused() {
            return Some(Ok(()));
        }
        // Clients of the probe port can use up our descriptors, which is not a failure of the program.
        if has_passed && lacks_descriptors() {
            return Some(Ok(()));
        }
        let result = self.context.check(probe).await;
        // A pause may have begun during the check.
        let is_paused = self.context.program.is_paused();
        Some(if is_paused { Ok(()) } else { result })
    }

    async fn ready(self: Arc<Self>, probe: Probe) -> Result<(), Unhealthy> {
        let every = self.context.args.check_every;
        let start = Instant::now();
        loop {
            let has_passed = self.is_ready.load(Ordering::Relaxed);
            let result = self
                .check(&probe, has_passed)
                .await
                .ok_or_else(|| Unhealthy::new(NOT_STARTED))?;
            self.is_ready.store(result.is_ok(), Ordering::Relaxed);
            if result.is_ok() && !self.context.program.is_paused() {
                self.context.program.set_has_passed_check();
            }
            let was_ready = self.was_ready.fetch_or(result.is_ok(), Ordering::Relaxed);
            // A program that has just started is probed more often, so that it gets work as soon as it can.
            if result.is_ok() || was_ready || start.elapsed() >= every {
                return result;
            }
            tokio::time::sleep(every.min(STARTUP_PAUSE_MAX)).await;
        }
    }

    async fn live(self: Arc<Self>, probe: Probe) -> Result<(), Unhealthy> {
        let has_passed = self.live_failures.load(Ordering::Relaxed) == 0;
        // A program that is still starting counts as live, as in Kubernetes.
        let result = self.check(&probe, has_passed).await.unwrap_or(Ok(()));
        match &result {
            Ok(()) => self.live_failures.store(0, Ordering::Relaxed),
            Err(error) => {
                *self.live_error.lock() = error.to_string();
                self.live_failures.fetch_add(1, Ordering::Relaxed);
            }
        }
        result
    }

    fn liveness(&self) -> anyhow::Result<()> {
        let program = &self.context.program;
        if program.is_paused() {
            return Ok(());
        }
        if self.live_failures.load(Ordering::Relaxed) >= LIVE_FAILURES_MAX {
            bail!(
                "the --live check failed {LIVE_FAILURES_MAX} times in a row: {}",
                self.live_error.lock()
            );
        }
        if program.is_stopped() {
            bail!("the program was stopped by a signal, and waits for SIGCONT");
        }
        Ok(())
    }
}

/// Whether this process is so close to its limit of open files that it cannot run a check.
fn lacks_descriptors() -> bool {
    let files: [_; CHECK_DESCRIPTORS] = std::array::from_fn(|_| File::open("/"));
    files
        .iter()
        .filter_map(|file| file.as_ref().err())
        .any(|error| Errno::from_io_error(error) == Some(Errno::MFILE))
}
