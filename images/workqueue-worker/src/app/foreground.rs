//! Starts and stops the commands that a user waits for in a terminal: `run --each` and `make`.

use std::io::{self, IsTerminal};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::Result;
use management::settings::Source;
use management::{Builder, Drain, ExitReason, Handle, Load, Loaded, Signal, duration};
use queue::{State, ask};

use super::{STOP_TIMEOUT, Work, is_set_by_flag};
use crate::IMAGE;
use crate::config::Args;
use crate::display::Display;
use crate::failure::name_of;
use crate::rerun::requests::small_pages;
use crate::server::broker::Broker;

/// Exit code of a run that was interrupted.
pub(super) const LEFT: u8 = 3;
pub(super) const UNFINISHED: [State; 4] =
    [State::Held, State::Delayed, State::Ready, State::Leased];
/// Maximum number of running items that a message names.
const NAMED_MAX: usize = 3;

/// Work that a second Ctrl-C abandons.
struct Interruptible {
    work: Work,
    is_interrupted: AtomicBool,
    is_abandoned: AtomicBool,
}

/// Starts the management interface, with a quiet log and on any free ports.
pub(super) fn start(loaded: &Loaded<Args>) -> Result<Handle> {
    let mut shared = loaded.shared.clone();
    if is_default(loaded, "log") {
        // Users want to see the output of their commands. A backlog is normal here, and failures are printed anyway.
        "warn,management::status=error".clone_into(&mut shared.log);
    }
    let builder = Builder::new(IMAGE, &shared)?.effective(loaded.effective.clone());
    // Variables may have been set for a queue or a worker in the same container, and flags are meant for this command.
    let handle = if is_set_by_flag(loaded, "probe-addr") || is_set_by_flag(loaded, "admin-addr") {
        builder.any_port_if_taken().start()?
    } else {
        builder.beside_running_process().start()?
    };
    Ok(handle)
}

/// Waits for the end of the shutdown sequence, and stops the commands that still run.
pub(super) fn run(
    handle: &Handle,
    work: Work,
    display: &Arc<Display>,
    grace: Duration,
) -> ExitReason {
    let drain = Arc::new(Interruptible {
        work,
        is_interrupted: AtomicBool::new(false),
        is_abandoned: AtomicBool::new(false),
    });
    let runtime = tokio::runtime::Handle::current();
    let is_terminal = io::stdin().is_terminal() || io::stderr().is_terminal();
    let interrupted = Arc::clone(&drain);
    let messages = Arc::clone(display);
    handle.on_signal(Signal::Int, move || {
        if interrupted.is_interrupted.swap(true, Ordering::Relaxed) {
            interrupted
                .is_abandoned
                .store(is_terminal, Ordering::Relaxed);
        } else if let Some(broker) = interrupted.work.queue.clone() {
            runtime.spawn(explain_wait(
                broker,
                Arc::clone(&messages),
                grace,
                is_terminal,
            ));
        }
    });

    let reason = handle.run(Arc::<Interruptible>::clone(&drain));
    if let Some(worker) = &drain.work.worker {
        worker.end(STOP_TIMEOUT);
    }
    display.finish();
    reason
}

async fn explain_wait(broker: Broker, display: Arc<Display>, grace: Duration, is_terminal: bool) {
    let Some(names) = running_items(&broker).await else {
        return;
    };
    let grace = duration::format(grace);
    let advice = if is_terminal {
        "; press Ctrl-C again to stop at once"
    } else {
        ""
    };
    display.finish();
    display.message(&format!(
        "interrupted: waiting up to {grace} for {names}{advice}"
    ));
}

/// Names the first items whose commands are running.
pub(super) async fn running_items(broker: &Broker) -> Option<String> {
    let page = broker
        .ask(ask::List(small_pages(State::Leased)))
        .await
        .ok()?;
    let names: Vec<String> = page.items.iter().take(NAMED_MAX).map(name_of).collect();
    let others = if page.items.len() > NAMED_MAX {
        " and others"
    } else {
        ""
    };
    (!names.is_empty()).then(|| names.join(", ") + others)
}

/// Whether the process is shutting down or draining. After a pause, the run continues.
pub(super) fn is_stopped(handle: &Handle) -> bool {
    use management::State::{Paused, Running, Starting};
    !matches!(handle.state(), Starting | Running | Paused)
}

/// Whether neither a flag nor a variable nor the file of `--config` sets this value.
pub(super) fn is_default(loaded: &Loaded<Args>, name: &str) -> bool {
    let value = loaded.effective.get(name);
    value.is_none_or(|value| value.source == Source::Default)
}

impl Drain for Interruptible {
    fn load(&self) -> Load {
        if self.is_abandoned.load(Ordering::Relaxed) {
            return Load::default();
        }
        self.work.load()
    }

    fn stop_accepting(&self) {
        self.work.stop_accepting();
    }

    fn pause(&self) {
        self.work.pause();
    }

    fn resume(&self) {
        self.work.resume();
    }

    fn undrain(&self) -> Result<()> {
        self.work.undrain()
    }
}
