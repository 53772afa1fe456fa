//! Forwards the log lines of the Raft library to `tracing`.

use slog::{Drain, Level, Logger, OwnedKVList, Record};

/// Passes messages on. Only errors are shown by default, because the other messages are details of the protocol.
struct Events;

// === impl Events ===

impl Drain for Events {
    type Ok = ();
    type Err = slog::Never;

    fn log(&self, record: &Record<'_>, _: &OwnedKVList) -> Result<(), slog::Never> {
        match record.level() {
            Level::Critical | Level::Error => {
                tracing::error!(target: "raft", text = %record.msg(), "the Raft library reports an error");
            }
            Level::Warning | Level::Info => {
                tracing::debug!(target: "raft", text = %record.msg(), "message of the Raft library");
            }
            Level::Debug | Level::Trace => {
                tracing::trace!(target: "raft", text = %record.msg(), "message of the Raft library");
            }
        }
        Ok(())
    }
}

/// A logger for the Raft library.
pub(super) fn logger() -> Logger {
    Logger::root(Events.fuse(), slog::o!())
}
