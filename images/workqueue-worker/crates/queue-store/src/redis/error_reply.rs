//! Classifies the error replies of Redis for which the crate `redis` has no kind.

use redis::RedisError;

/// Why a server has refused a command.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum ErrorReply {
    /// The server is running a slow script, has fewer replicas than `min-replicas-to-write`, or has too many clients.
    Temporary,
    NeedsAuthentication,
    WrongPassword,
    Other,
}

impl ErrorReply {
    pub(super) fn of(error: &RedisError) -> Self {
        match error.code() {
            Some("BUSY" | "NOREPLICAS") => Self::Temporary,
            Some("NOAUTH" | "NOPERM") => Self::NeedsAuthentication,
            Some("WRONGPASS") => Self::WrongPassword,
            // Redis sends this with the generic code `ERR`, so only the text identifies it.
            _ if error.to_string().contains("max number of clients") => Self::Temporary,
            _ => Self::Other,
        }
    }
}
