//! Receives the Unix signals of the process. Images install no handlers of their own.

use nix::sys::signal::{self, SigSet};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;
use tokio_util::task::TaskTracker;

/// The signals an image may act on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Signal {
    /// SIGTERM starts the shutdown sequence. An image cannot replace this action.
    Term,
    /// SIGINT (Ctrl-C) starts the shutdown sequence. An image cannot replace this action.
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

/// Blocks SIGTERM, SIGINT and SIGXFSZ until [`release`], in this thread and in the threads that it starts. Otherwise a
/// signal would be lost while its handler is being installed, and process 1 of a container would also lose every signal
/// that arrives earlier.
pub(crate) fn hold() {
    // Blocking valid signals cannot fail.
    let _ = ending().thread_block();
}

/// Unblocks the signals that [`hold`] has blocked in this thread. Pending signals are then delivered.
pub(crate) fn release() {
    let _ = ending().thread_unblock();
}

fn ending() -> SigSet {
    [
        signal::Signal::SIGTERM,
        signal::Signal::SIGINT,
        signal::Signal::SIGXFSZ,
    ]
    .into_iter()
    .collect()
}

/// Installs a handler for every [`Signal`], so that none of them kills the process, and forwards them to a channel.
///
/// # Errors
/// Fails if a handler cannot be installed.
pub(crate) fn listen(tasks: &TaskTracker) -> std::io::Result<mpsc::UnboundedReceiver<Signal>> {
    // The system sends SIGXFSZ when a file has reached the size limit of the process (`ulimit -f`). With a
    // handler, the process lives on and the write fails, as on a full disk. The handler stays installed.
    drop(signal(SignalKind::from_raw(
        rustix::process::Signal::XFSZ.as_raw(),
    ))?);

    let (sender, receiver) = mpsc::unbounded_channel();
    let kinds = [
        (Signal::Term, SignalKind::terminate()),
        (Signal::Int, SignalKind::interrupt()),
        (Signal::Hup, SignalKind::hangup()),
        (Signal::Usr1, SignalKind::user_defined1()),
        (Signal::Usr2, SignalKind::user_defined2()),
        (
            Signal::Ttin,
            SignalKind::from_raw(rustix::process::Signal::TTIN.as_raw()),
        ),
        (
            Signal::Ttou,
            SignalKind::from_raw(rustix::process::Signal::TTOU.as_raw()),
        ),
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
