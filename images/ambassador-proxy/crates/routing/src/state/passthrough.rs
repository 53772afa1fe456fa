//! Follows the requests and replies of a client whose bytes pass through unchanged.

use cache_protocol::resp::RequestTail;

use crate::table::UpstreamIndex;

/// The state of a client in a pool with `passthrough: true`.
#[derive(Debug, Default)]
pub(crate) struct Passthrough {
    /// `None` until the client has sent the password of `redis_auth`, and after the connection has closed.
    pub(crate) upstream: Option<UpstreamIndex>,
    /// Whether the client has connected during the current pause. It belongs to no server until the pause ends.
    pub(crate) awaits_resume: bool,
    /// The rest of a request whose beginning was passed on.
    pub(crate) tail: Option<RequestTail>,
    /// An estimate of the number of requests without a reply. Subscriptions and `CLIENT REPLY` make it inexact.
    pub(crate) owed_replies: u64,
    /// Whether one of those requests is a blocking command.
    pub(crate) may_block: bool,
    /// Whether either side has sent bytes that are not RESP. All further bytes pass without being counted.
    pub(crate) is_opaque: bool,
    pub(crate) role_check: RoleCheck,
}

/// If only the client has the password, the server reveals its role after the client has authenticated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum RoleCheck {
    #[default]
    Unneeded,
    /// The server has not replied to `ROLE` yet, or only with `NOAUTH`.
    Outstanding,
    /// The client has sent `AUTH` or `HELLO`. Its further requests are held until the reply has arrived.
    AfterLogin,
}
