//! Handles Ctrl-C: the first one waits for the running commands, and the second one stops them.

use std::io::{self, IsTerminal};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::Result;
use management::{Drain, ExitReason, Handle, Load, Signal, duration};
use queue::{State, ask};

use crate::app::{STOP_TIMEOUT, Work};
use crate::display::Display;
use crate::failure::name_of;
use crate::rerun::requests::small_pages;
use crate::server::broker::Broker;

/// Maximum number of running items that a message names.
const NAMED_MAX: usize = 3;

/// Work that a second Ctrl-C abandons.
struct Interruptible {
    work: Work,
    is_interrupted: AtomicBool,
    is_abandoned: AtomicBool,
}

/// Waits for the end of the shutdown sequence, and stops the commands that still run.
pub(super) fn wait_for_shutdown(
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
pub(in crate::app) async fn running_items(broker: &Broker) -> Option<String> {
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
