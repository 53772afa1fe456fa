//! The errors for requests that the proxy does not send to any server.

use crate::limits::COMMAND_NAME_BYTES_MAX;

/// Error for a Redis client above a connection limit. Libraries know this text, and retry.
pub(crate) const TOO_MANY_CLIENTS: &[u8] = b"-ERR max number of clients reached\r\n";

/// Why a pool does not serve a Redis command that the proxy knows.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub(crate) enum Unsupported {
    #[error("it concerns all keys, so the pool needs keyspace_commands: true")]
    NeedsKeyspaceCommands,
    /// The command is not possible on shared connections, for this reason.
    #[error("{0}")]
    WhenShared(&'static str),
}

/// Why the proxy refuses a Redis command. Where Redis has such an error, the text is the same.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Refusal {
    #[error("ERR unknown command '{0}'")]
    UnknownCommand(String),
    #[error("ERR wrong number of arguments for '{0}' command")]
    WrongArity(&'static str),
    #[error("ERR the command needs at least one key, because the key decides which server gets it")]
    NeedsKey,
    #[error("NOAUTH Authentication required")]
    NeedsAuth,
    #[error(
        "ERR '{0}' was not executed: the SELECT before it was refused; SELECT 0 goes back to the pool's database"
    )]
    InOtherDatabase(&'static str),
    #[error(
        "ERR Can't execute '{0}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context"
    )]
    Subscribed(&'static str),
    #[error("ERR '{name}' is not supported by the proxy: {reason}")]
    Unsupported { name: String, reason: String },
}

impl Refusal {
    /// Neither the proxy nor the server knows the command.
    pub(crate) fn unknown_command(name: &[u8]) -> Refusal {
        let shown = &name[..name.len().min(COMMAND_NAME_BYTES_MAX)];
        Refusal::UnknownCommand(shown.escape_ascii().to_string())
    }

    pub(crate) fn unsupported(name: &str, reason: &str) -> Refusal {
        Refusal::Unsupported {
            name: name.to_owned(),
            reason: reason.to_owned(),
        }
    }

    /// Whether nutcracker closes the connection instead of replying.
    pub(crate) fn closes_in_nutcracker(&self) -> bool {
        matches!(
            self,
            Refusal::UnknownCommand(_) | Refusal::WrongArity(_) | Refusal::NeedsKey
        )
    }

    /// The error reply for a client.
    pub(crate) fn reply(&self) -> String {
        format!("-{self}\r\n")
    }
}
