//! Receives the Unix signals of the process. Images install no handlers of their own.

use std::collections::HashMap;
use std::sync::Arc;

use nix::libc::{SIGTTIN, SIGTTOU, SIGXFSZ};
use nix::sys::signal::{self, SigSet};
use parking_lot::Mutex;
use telemetry::logging::{self, Logging};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;
use tokio_util::task::TaskTracker;

use crate::control::Lifecycle;
use crate::sequence::Request;

/// The signals an image may act on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Signal {
    /// SIGTERM starts the shutdown sequence. An image cannot replace this action.
    Term,
    /// SIGINT (Ctrl-C) starts the shutdown sequence. An image's action runs in addition.
    Int,
    /// SIGHUP reopens the log file by default.
    Hup,
    /// SIGUSR1 is ignored by default.
    Usr1,
    /// SIGUSR2 is ignored by default.
    Usr2,
    /// SIGTTIN makes the log one level more verbose by default.
    Ttin,
    /// SIGTTOU makes the log one level less verbose by default.
    Ttou,
}

type Action = Arc<dyn Fn() + Send + Sync>;

/// Acts on signals: with the action that the image has set, or else with the default of each [`Signal`].
pub struct SignalActions {
    lifecycle: Arc<Lifecycle>,
    logs: Logging,
    actions: Mutex<HashMap<Signal, Action>>,
}

// === impl Signal ===

impl std::fmt::Display for Signal {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(match self {
            Self::Term => "SIGTERM",
            Self::Int => "SIGINT",
            Self::Hup => "SIGHUP",
            Self::Usr1 => "SIGUSR1",
            Self::Usr2 => "SIGUSR2",
            Self::Ttin => "SIGTTIN",
            Self::Ttou => "SIGTTOU",
        })
    }
}

// === impl SignalActions ===

impl SignalActions {
    /// Gives each signal its default action.
    #[must_use]
    pub fn new(lifecycle: Arc<Lifecycle>, logs: Logging) -> Self {
        Self {
            lifecycle,
            logs,
            actions: Mutex::default(),
        }
    }

    /// Replaces the action of a signal. An action for SIGTERM is never run, and one for SIGINT precedes the shutdown.
    pub fn set(&self, signal: Signal, action: impl Fn() + Send + Sync + 'static) {
        self.actions.lock().insert(signal, Arc::new(action));
    }

    /// Acts on each signal of the channel, until that is closed.
    /// `on_stop` is called for each signal that requests a shutdown.
    pub async fn run(self: Arc<Self>, mut signals: mpsc::UnboundedReceiver<Signal>, on_stop: fn()) {
        while let Some(signal) = signals.recv().await {
            tracing::info!(target: "management", %signal, "signal received");
            if matches!(signal, Signal::Term | Signal::Int) {
                if let Some(action) = self.action(signal).filter(|_| signal == Signal::Int) {
                    action();
                }
                // `Request::StopSignal` is allowed in every state, so there is no error to handle.
                let _ = self.lifecycle.request(Request::StopSignal);
                on_stop();
            } else if let Some(action) = self.action(signal) {
                action();
            } else {
                self.act_by_default(signal);
            }
        }
    }

    fn action(&self, signal: Signal) -> Option<Action> {
        self.actions.lock().get(&signal).cloned()
    }

    fn act_by_default(&self, signal: Signal) {
        match signal {
            Signal::Hup => {
                if let Err(error) = self.logs.reopen() {
                    tracing::warn!(target: "management", %error, "{}", logging::REOPEN_FAILED);
                }
            }
            Signal::Ttin | Signal::Ttou => {
                let step = if signal == Signal::Ttin { 1 } else { -1 };
                if let Err(error) = self.logs.step_level(step) {
                    tracing::warn!(target: "management", %error, "changing the log level failed");
                }
            }
            _ => {}
        }
    }
}

/// Blocks SIGTERM, SIGINT and SIGXFSZ until [`release`], in this thread and in the threads that it starts. Otherwise a
/// signal would be lost while its handler is being installed, and PID 1 of a container would also lose every signal
/// that arrives earlier.
pub fn hold() {
    // Blocking valid signals cannot fail.
    let _ = terminating_signals().thread_block();
}

/// Unblocks the signals that [`hold`] has blocked in this thread. Pending signals are then delivered.
pub fn release() {
    let _ = terminating_signals().thread_unblock();
}

fn terminating_signals() -> SigSet {
    signal::SIGTERM | signal::SIGINT | signal::SIGXFSZ
}

/// Installs a handler for every [`Signal`], so that none of them kills the process, and forwards them to a channel.
///
/// # Errors
/// Fails if a handler cannot be installed.
pub fn listen(tasks: &TaskTracker) -> std::io::Result<mpsc::UnboundedReceiver<Signal>> {
    // The system sends SIGXFSZ when a file has reached the size limit of the process (`ulimit -f`). With a
    // handler, the process lives on and the write fails, as on a full disk. The handler stays installed.
    drop(signal(SignalKind::from_raw(SIGXFSZ))?);

    let (sender, receiver) = mpsc::unbounded_channel();
    let kinds = [
        (Signal::Term, SignalKind::terminate()),
        (Signal::Int, SignalKind::interrupt()),
        (Signal::Hup, SignalKind::hangup()),
        (Signal::Usr1, SignalKind::user_defined1()),
        (Signal::Usr2, SignalKind::user_defined2()),
        (Signal::Ttin, SignalKind::from_raw(SIGTTIN)),
        (Signal::Ttou, SignalKind::from_raw(SIGTTOU)),
    ];
    for (name, kind) in kinds {
        let mut stream = signal(kind)?;
        let sender = sender.clone();
        tasks.spawn(async move {
            while stream.recv().await.is_some() {
                if sender.send(name).is_err() {
                    break;
                }
            }
        });
    }
    Ok(receiver)
}
