//! The state that Redis keeps for a connection, which the proxy keeps in the server's place.

use std::sync::Arc;

use cache_protocol::description::Description;

use crate::failure::Failure;
use crate::state::transaction::Transaction;

/// Settings that a Redis client has made for its connection.
#[derive(Debug, Default)]
pub(crate) struct Session {
    /// Whether the client has sent the right password, or the pool has none.
    pub(crate) authenticated: bool,
    /// Whether the client has changed to RESP3 with `HELLO 3`.
    pub(crate) resp3: bool,
    /// The name that the client has set with `CLIENT SETNAME` or `HELLO`.
    pub(crate) name: Vec<u8>,
    /// Whether `SELECT` of another database was refused. The commands after it are meant for that database, so they
    /// are refused too, until the client selects the pool's database.
    pub(crate) is_in_other_database: bool,
    /// The commands since `MULTI`, until `EXEC` or `DISCARD` follows.
    pub(crate) transaction: Option<Box<Transaction>>,
    /// Set if a `WATCH` has failed since the last transaction.
    pub(crate) watch_failure: Option<WatchFailure>,
}

// === impl Session ===

impl Session {
    /// Notes that the command with this name was refused. `EXEC` executes nothing if the command is part of a
    /// transaction, or is the `WATCH` before one.
    pub(crate) fn note_refusal(&mut self, name: &[u8]) {
        if let Some(transaction) = &mut self.transaction {
            transaction.abort();
        } else if name.eq_ignore_ascii_case(b"watch") {
            self.watch_failure = Some(WatchFailure::Refused);
        }
    }

    /// Notes that no server watches the keys of the client's `WATCH`.
    pub(crate) fn lose_watch(&mut self) {
        self.watch_failure.get_or_insert(WatchFailure::Lost);
    }
}

/// The answers of a server about the next request of a client.
#[derive(Debug, Default)]
pub(crate) struct Answers {
    /// The description of the command, when the answer to `COMMAND INFO` was read.
    pub(crate) description: Option<Arc<Description>>,
    /// The answer to the last question.
    pub(crate) last: Vec<u8>,
    /// Why the last question has no answer.
    pub(crate) failure: Option<Failure>,
}

/// Why the next transaction of a client must not run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WatchFailure {
    /// The proxy or the server has refused a `WATCH`. `EXEC` gets an error, because another attempt would fail too.
    Refused,
    /// The connection of a `WATCH` could not be opened, or was closed. `EXEC` replies as if a watched key had changed,
    /// so the application tries again.
    Lost,
}
