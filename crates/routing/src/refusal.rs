//! The errors for requests that the proxy does not send to any server.

use crate::limits::COMMAND_NAME_BYTES_MAX;

/// Error for a client whose request exceeds `request_max`, before its connection is closed.
pub(crate) const REQUEST_TOO_LARGE: &str = "the request is larger than the pool's request_max";
/// Error for a client that speaks HTTP, before its connection is closed.
pub(crate) const NOT_HTTP: &str = "this port serves Redis or memcached, not HTTP";
/// Error for a script or a similar command whose number of keys is 0.
pub(crate) const NEEDS_KEY: &str =
    "-ERR the command needs at least one key, because the key decides which server gets it\r\n";

/// The error for a command that neither the proxy nor the server knows.
pub(crate) fn unknown_command(name: &[u8]) -> String {
    let shown = name[..name.len().min(COMMAND_NAME_BYTES_MAX)].escape_ascii();
    format!("-ERR unknown command '{shown}'\r\n")
}

/// The error for a command that the proxy cannot serve.
pub(crate) fn unsupported(name: &str, reason: &str) -> String {
    format!("-ERR '{name}' is not supported by the proxy: {reason}\r\n")
}
