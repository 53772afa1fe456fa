//! Pauses, drains and stops the program at the request of the management interface.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Poll;
use std::time::{Duration, Instant};

use anyhow::anyhow;
use management::lifecycle::Request;
use management::{Critical, Drain, Load, Unhealthy};
use parking_lot::Mutex;
use rustix::process::Pid;
use tokio::sync::{mpsc, oneshot};

use super::context::Context;
use super::marks::Mark;
use super::state::State;
use crate::hook::{Failure, Hook};
use crate::supervisor::Event;

/// Time between two tries to drain a program that has just started.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// The program as work that must finish before this process exits.
pub(super) struct Work {
    context: Arc<Context>,
    hooks: mpsc::UnboundedSender<Task>,
    state: Option<Arc<State>>,
    status: Arc<Mutex<Status>>,
}

/// Whether the program takes new work.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Intake {
    Open,
    Drained,
}

/// How far the hooks have followed the requests to drain and undrain.
struct Status {
    /// Whether the latest request was to drain or to undrain.
    requested: Intake,
    /// How many requests have not been carried out yet.
    unfinished: usize,
    /// Why the latest hook failed, if it did.
    last_failure: Option<String>,
}

/// A request to the task that runs the drain hooks in order.
enum Task {
    /// Run `--drain` or `--undrain`.
    SetIntake(Intake),
    /// The program has started, and must be drained if a drain was requested before. A program that an earlier sidecar
    /// has left drained must take work again.
    Started,
    /// Drain the program if an earlier drain has failed, and then report that all hooks have finished.
    PrepareStop(oneshot::Sender<()>),
}

/// Runs `--drain` and `--undrain`, and knows whether the program is drained.
struct Hooks {
    context: Arc<Context>,
    wanted: Intake,
    /// Process ID of the program for which `--drain` need not run again.
    drained: Option<Pid>,
    status: Arc<Mutex<Status>>,
}

impl Status {
    fn last_result(&self) -> Result<(), Unhealthy> {
        match &self.last_failure {
            Some(failure) => Err(Unhealthy::new(failure)),
            None => Ok(()),
        }
    }
}

impl Work {
    pub(super) fn new(context: &Arc<Context>, state: Option<Arc<State>>) -> Self {
        let Context { handle, args, .. } = &**context;
        let (hooks, tasks) = mpsc::unbounded_channel();
        let status = Arc::new(Mutex::new(Status {
            requested: Intake::Open,
            unfinished: 0,
            last_failure: None,
        }));
        if args.drain.is_some() || args.undrain.is_some() {
            // After a failed undrain, the program takes no work, and so is not ready.
            let status = Arc::clone(&status);
            let last_result = move || std::future::ready(status.lock().last_result());
            handle.set_remedy(
                "hooks",
                "correct the hook, then run `ctl drain` and `ctl undrain`",
            );
            handle.check(
                "hooks",
                Critical::Yes,
                args.check_every,
                args.check_timeout,
                last_result,
            );
        }

        let _entered = handle.runtime().enter();
        let runner = Hooks {
            context: Arc::clone(context),
            wanted: Intake::Open,
            drained: None,
            status: Arc::clone(&status),
        };
        handle.spawn("hooks", runner.run(tasks));
        Self {
            context: Arc::clone(context),
            hooks,
            state,
            status,
        }
    }

    /// Drains a program that has started or restarted during a drain.
    pub(super) fn program_has_started(&self) {
        self.queue(Task::Started);
    }

    fn request_intake(&self, intake: Intake) {
        let mut status = self.status.lock();
        status.requested = intake;
        status.unfinished += 1;
        self.queue(Task::SetIntake(intake));
    }

    /// The result of `--drain` or `--undrain`, once the hook has finished.
    fn hook_outcome(&self, intake: Intake) -> Poll<anyhow::Result<()>> {
        let status = self.status.lock();
        if status.requested != intake || status.unfinished > 0 {
            return Poll::Pending;
        }
        let remedy = match intake {
            Intake::Drained => {
                "the program may still take work, and is not ready until `ctl undrain`"
            }
            Intake::Open => "to run the hook again, run `ctl drain` and then `ctl undrain`",
        };
        let result = status.last_result();
        Poll::Ready(result.map_err(|error| anyhow!("{error}; {remedy}")))
    }

    fn queue(&self, task: Task) {
        // The task ends only with the process.
        let _ = self.hooks.send(task);
    }
}

impl Hooks {
    async fn run(mut self, mut tasks: mpsc::UnboundedReceiver<Task>) {
        while let Some(task) = tasks.recv().await {
            match task {
                Task::SetIntake(wanted) => {
                    self.set_intake(wanted).await;
                    self.status.lock().unfinished -= 1;
                }
                Task::Started if self.wanted == Intake::Drained => {
                    self.drain_after_start(&tasks).await
                }
                Task::Started => self.undo_earlier_drain().await,
                Task::PrepareStop(done) => {
                    self.drain().await;
                    // The stop may have gone on without waiting.
                    let _ = done.send(());
                }
            }
        }
    }

    async fn set_intake(&mut self, wanted: Intake) {
        if wanted == self.wanted {
            return;
        }
        self.wanted = wanted;
        self.status.lock().last_failure = None;
        match wanted {
            Intake::Drained => self.drain().await,
            Intake::Open => self.undrain().await,
        }
    }

    async fn drain(&mut self) {
        if let Some(result) = self.try_to_drain().await {
            self.report("--drain", result);
        }
    }

    /// Repeats `--drain` while the program may still be starting, unless another task is waiting.
    async fn drain_after_start(&mut self, tasks: &mpsc::UnboundedReceiver<Task>) {
        let deadline = Instant::now() + self.context.args.hook_timeout;
        while let Some(result) = self.try_to_drain().await {
            if result.is_ok() || !tasks.is_empty() || Instant::now() >= deadline {
                return self.report("--drain", result);
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    /// Runs `--drain`. Returns `None` if no drain is wanted, or the program is drained or not running.
    async fn try_to_drain(&mut self) -> Option<Result<(), Failure>> {
        let pid = self.context.program.pid();
        let is_needed = self.wanted == Intake::Drained && pid.is_some() && pid != self.drained;
        let hook = self.context.args.drain.as_ref().filter(|_| is_needed)?;

        self.context.marks().set(Mark::Drained);
        let is_last_try = self.context.handle.is_shutting_down();
        let result = self.run_hook(hook).await;
        if result.is_ok() || is_last_try {
            self.drained = pid;
        }
        Some(result)
    }

    async fn undo_earlier_drain(&mut self) {
        if self.context.marks().has(Mark::Drained) {
            tracing::info!("an earlier sidecar has left the program drained");
            self.drained = self.context.program.pid();
            self.undrain().await;
        }
    }

    async fn run_hook(&self, hook: &Hook) -> Result<(), Failure> {
        let Context { program, args, .. } = &*self.context;
        program.run_hook(hook, None, None, args.hook_timeout).await
    }

    async fn undrain(&mut self) {
        let was_drained = self.drained.take().is_some();
        if was_drained && self.context.args.undrain.is_none() {
            tracing::warn!(
                "no hook undoes --drain, so the program may still refuse work; set --undrain"
            );
        }
        let is_running = self.context.program.pid().is_some();
        if let Some(hook) = self.context.args.undrain.as_ref().filter(|_| is_running) {
            let result = self.run_hook(hook).await;
            if result.is_ok() {
                self.context.marks().remove(Mark::Drained);
            }
            self.report("--undrain", result);
        }
    }

    fn report(&self, flag: &str, result: Result<(), Failure>) {
        match &result {
            Ok(()) => tracing::info!("the {flag} hook succeeded"),
            Err(error) => tracing::error!(%error, "the {flag} hook failed"),
        }
        self.status.lock().last_failure = result
            .err()
            .map(|error| format!("the {flag} hook failed: {error}"));
    }
}

impl Drain for Work {
    fn load(&self) -> Load {
        let program = &self.context.program;
        Load {
            in_flight: program.is_unfinished.load(Ordering::Relaxed).into(),
            taken: 0,
        }
    }

    fn stop_accepting(&self) {
        self.request_intake(Intake::Drained);
    }

    fn undrain(&self) -> anyhow::Result<()> {
        self.request_intake(Intake::Open);
        Ok(())
    }

    fn pause(&self) {
        self.context.program.set_paused(true);
    }

    fn resume(&self) {
        self.context.program.set_paused(false);
    }

    fn pause_effect(&self) -> Option<&'static str> {
        if self.state.is_some() {
            return Some(
                "a pause freezes the program with SIGSTOP, but it runs and serves requests during a --save or --restore hook",
            );
        }
        Some(
            "a pause freezes the program with SIGSTOP, so it serves no requests until it is resumed",
        )
    }

    fn drain_effect(&self) -> Option<&'static str> {
        let effect = "the process only reports that it is not ready; the program still accepts new work, because \
                      --drain is not set";
        self.context.args.drain.is_none().then_some(effect)
    }

    fn ensure_pausable(&self) -> anyhow::Result<()> {
        self.context.program.ensure_pausable()
    }

    fn outcome(&self, request: &Request) -> Poll<anyhow::Result<()>> {
        let Context { program, args, .. } = &*self.context;
        match request {
            Request::Pause(_) => program.pause_outcome(),
            Request::Drain if args.drain.is_some() => self.hook_outcome(Intake::Drained),
            Request::Undrain if args.undrain.is_some() => self.hook_outcome(Intake::Open),
            _ => Poll::Ready(Ok(())),
        }
    }

    fn begin_stop(&self, within: Duration) {
        let Context { args, shared, .. } = &*self.context;
        let within = args.time_for_program(within);
        let deadline = Instant::now() + within;
        let (done, drained) = oneshot::channel();
        self.queue(Task::PrepareStop(done));
        let events = self.context.events.clone();
        // If the program takes work after the stop request, its state must be saved again.
        let has_drain = args.drain.is_some() || shared.plan().pre_drain_s > 0.0;
        let state = self.state.clone().filter(|_| has_drain);
        let time_left = move || deadline.saturating_duration_since(Instant::now());
        let handle = self.context.handle.clone();
        self.context.handle.runtime().spawn(async move {
            // A hook that hangs must leave the program time to stop.
            if tokio::time::timeout(within / 2, drained).await.is_err() {
                tracing::warn!(
                    "the --drain hook timed out; sending the stop signal without waiting for it"
                );
            }
            if let Some(state) = state {
                state.save_again(time_left() / 2).await;
            }
            let limit = (!handle.outlasts_grace()).then(time_left);
            events.send(Event::Stop(limit));
        });
    }

    fn would_lose_work(&self) -> bool {
        self.context.program.is_unfinished.load(Ordering::Relaxed)
    }

    fn loss(&self) -> Option<String> {
        self.state.as_ref()?.loss().map(str::to_owned)
    }

    fn close(&self) {
        self.context.events.send(Event::Kill);
    }
}
