//! Notices that the server of a `passthrough` pool hangs.
//!
//! Requests in such a pool have no timeout, because any of them may block. A `PING` on another connection tells a
//! server that hangs from one that has nothing to send.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use routing::{Failure, ServerIndex};
use tokio::time::sleep;

use super::{reply_count, target};
use crate::access::ServerError;
use crate::session::Target;
use crate::workers::ServedPool;

/// How long a server may be silent before it gets a `PING`, and how long it may then take to reply.
const SILENCE_MAX: Duration = Duration::from_secs(5);

/// Returns when a server that is in use replies neither to its clients nor to a `PING`.
pub(super) async fn detect_hang(pool: &ServedPool, index: ServerIndex) -> ServerError {
    let request_count = || pool.server_total(index, |it| &it.requests);
    loop {
        let previous_requests = request_count();
        let previous_replies = reply_count(pool, index);
        sleep(SILENCE_MAX).await;

        let is_silent = || reply_count(pool, index) == previous_replies;
        let is_in_use =
            pool.health.clients.load(Relaxed) > 0 || request_count() > previous_requests;
        if is_in_use
            && is_silent()
            && let Err(error) = ping(pool, index).await
            && matches!(
                error.failure,
                Failure::TimedOut | Failure::TlsMissing | Failure::Unreachable
            )
            && is_silent()
        {
            return Failure::TimedOut.into();
        }
    }
}

/// Succeeds after any reply to `PING`, even an error.
async fn ping(pool: &ServedPool, index: ServerIndex) -> Result<(), ServerError> {
    let target = Target {
        timeout: SILENCE_MAX,
        ..target(pool, index)
    };
    let mut session = target.open_and_log_in().await?;
    session.attempt([&["PING"]]).await?;
    Ok(())
}
