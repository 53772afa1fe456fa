//! Pauses, drains and stops the program when the management interface asks for that.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use management::{Drain, Handle, Load};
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
        let _entered = handle.runtime().enter();
        let running = run_hooks(
            caller,
            [args.undrain.clone(), args.drain.clone()],
            args.hook_timeout,
            tasks,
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
) {
    let mut is_drained = false;
    while let Some(task) = tasks.recv().await {
        match task {
            Task::Confirm(done) => drop(done.send(())),
            Task::SetDrained(wanted) if wanted == is_drained => {}
            Task::SetDrained(wanted) => {
                is_drained = wanted;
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
                        tracing::error!(%error, "the hook {flag} has failed, and is not tried again")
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
