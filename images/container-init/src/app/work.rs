//! Pauses, drains and stops the program when the management interface asks for that.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use management::{Critical, Drain, Handle, Load, lock};
use tokio::sync::{mpsc, oneshot};

use crate::config::Args;
use crate::hook::Hook;
use crate::probe::Caller;
use crate::program::Program;
use crate::supervisor::{Event, Sender};

/// The program as work that must end before this process does.
pub(super) struct Work {
    program: Arc<Program>,
    events: Sender,
    hooks: mpsc::UnboundedSender<Task>,
    runtime: tokio::runtime::Handle,
}

/// A request to the task that runs the drain hooks in order.
enum Task {
    /// Run `--drain` if this is true, and `--undrain` if it is false.
    SetDrained(bool),
    /// Say that all earlier hooks have ended.
    Confirm(oneshot::Sender<()>),
}

impl Work {
    pub(super) fn new(handle: &Handle, caller: Caller, args: &Args, events: Sender) -> Self {
        let (hooks, tasks) = mpsc::unbounded_channel();
        let program = Arc::clone(&caller.program);
        let last_result = Arc::new(Mutex::new(Ok(())));
        if args.drain.is_some() || args.undrain.is_some() {
            // After a failed undrain, the program takes no work, and so is not ready.
            let result = Arc::clone(&last_result);
            let ask = move || std::future::ready(lock(&result).clone());
            handle.check(
                "hooks",
                Critical::Yes,
                args.check_every,
                args.check_timeout,
                ask,
            );
        }

        let _entered = handle.runtime().enter();
        let running = run_hooks(
            caller,
            [args.undrain.clone(), args.drain.clone()],
            args.hook_timeout,
            tasks,
            last_result,
        );
        handle.spawn("hooks", running);
        Self {
            program,
            events,
            hooks,
            runtime: handle.runtime().clone(),
        }
    }

    fn queue(&self, task: Task) {
        // The task ends only with the process.
        let _ = self.hooks.send(task);
    }
}

async fn run_hooks(
    caller: Caller,
    [undrain, drain]: [Option<Hook>; 2],
    timeout: Duration,
    mut tasks: mpsc::UnboundedReceiver<Task>,
    last_result: Arc<Mutex<Result<(), String>>>,
) {
    let mut is_drained = false;
    while let Some(task) = tasks.recv().await {
        match task {
            Task::Confirm(done) => drop(done.send(())),
            Task::SetDrained(wanted) if wanted == is_drained => {}
            Task::SetDrained(wanted) => {
                is_drained = wanted;
                *lock(&last_result) = Ok(());
                let (flag, hook) = if wanted {
                    ("--drain", &drain)
                } else {
                    ("--undrain", &undrain)
                };
                let Some(hook) = hook.as_ref().filter(|_| caller.program.pid().is_some()) else {
                    continue;
                };
                match caller.call(hook, None, None, timeout).await {
                    Ok(()) => tracing::info!("the hook {flag} has succeeded"),
                    Err(error) => {
                        tracing::error!(%error, "the hook {flag} has failed, and is not tried again");
                        *lock(&last_result) = Err(format!("the hook {flag} has failed: {error}"));
                    }
                }
            }
        }
    }
}

impl Drain for Work {
    fn load(&self) -> Load {
        Load {
            in_flight: self.program.is_unfinished.load(Ordering::Relaxed).into(),
            taken: 0,
        }
    }

    fn stop_accepting(&self) {
        self.queue(Task::SetDrained(true));
    }

    fn undrain(&self) -> Result<(), String> {
        self.queue(Task::SetDrained(false));
        Ok(())
    }

    fn pause(&self) {
        self.program.set_paused(true);
    }

    fn resume(&self) {
        self.program.set_paused(false);
    }

    fn begin_stop(&self, within: Duration) {
        let deadline = Instant::now() + within;
        let (done, drained) = oneshot::channel();
        self.queue(Task::Confirm(done));
        let events = self.events.clone();
        self.runtime.spawn(async move {
            // A hook that hangs must leave the program time to stop.
            if tokio::time::timeout(within / 2, drained).await.is_err() {
                tracing::warn!("the hook --drain has used half of the time that is left; stopping the program anyway");
            }
            events.send(Event::Stop(deadline.saturating_duration_since(Instant::now())));
        });
    }

    fn close(&self) {
        self.events.send(Event::Kill);
    }
}
