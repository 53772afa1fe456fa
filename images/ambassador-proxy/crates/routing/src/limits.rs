//! The limits for requests, replies and waiting.

use std::time::Duration;

use timestamps::MonotonicUs;

/// Maximum number of in-flight requests per client. Then the client is not read until replies were sent.
pub(crate) const IN_FLIGHT_MAX: usize = 1024;
/// A client with more bytes of unsent replies is not read, and neither are the servers that send more
/// replies for it.
pub(crate) const OUT_BYTES_HIGH: usize = 1024 * 1024;
/// The servers are read again when the client has fewer bytes of unsent replies than this.
pub(crate) const OUT_BYTES_LOW: usize = 256 * 1024;
/// Maximum number of bytes in memory per client. A client that needs more is disconnected.
pub(crate) const CLIENT_BYTES_MAX: usize = 256 * 1024 * 1024;
/// A connection to a server with more bytes to send than this gets no further requests; they fail.
pub(crate) const UPSTREAM_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Maximum number of in-flight requests on one connection to a server. Further ones fail.
pub(crate) const UPSTREAM_REQUESTS_MAX: usize = 256 * 1024;
/// A longer request is passed on to its server while it arrives, unless it has to be split.
pub(crate) const STREAMING_BYTES: usize = 256 * 1024;
/// The client of such a request is not read while more bytes than this wait for the server.
pub(crate) const STREAMING_BYTES_HIGH: usize = 256 * 1024;
/// A longer reply is passed on to its client while it arrives.
pub(crate) const REPLY_PIECE_BYTES: usize = 64 * 1024;
/// How long a client that does not read its replies may delay other clients of the same server.
/// Half the timeout of the pool is the limit if that is less, so that their requests do not time out.
pub(crate) const BLOCK_TIME_MAX: Duration = Duration::from_secs(5);
/// Maximum memory that the empty buffers of a client keep for later requests, in bytes.
pub(crate) const SPARE_BYTES_MAX: usize = 32 * 1024;
/// Longest name of a command that is looked up on a server, in bytes.
pub(crate) const COMMAND_NAME_BYTES_MAX: usize = 64;
/// The deadline that means "no deadline".
pub(crate) const NEVER: MonotonicUs = MonotonicUs::NEVER;
