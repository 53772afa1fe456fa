//! Decides whether a replica gets reads. A replica that has lost its primary still replies, so it is checked regularly.

use std::sync::Arc;
use std::time::Duration;

use cache_protocol::replication::is_usable_replica;
use routing::{Failure, ServerIndex};
use tokio::time::{sleep, timeout};

use super::{DEFAULT_TIMEOUT, RETRY_PAUSE};
use crate::access::ServerError;
use crate::session::Target;
use crate::workers::{ServedPool, Workers};

/// The further pause between two checks of a replica that works.
const PAUSE_AT_REST: Duration = Duration::from_secs(4);

pub(super) async fn watch(workers: Arc<Workers>, pool: ServedPool, index: ServerIndex) {
    let server = &pool.health.servers[index];
    let link = &pool.links[index];
    loop {
        match check(&pool, index).await {
            Ok(()) => {
                link.note_recovery();
                server.set_bypassed(false);
                // A failed read ends this wait early.
                let _ = timeout(PAUSE_AT_REST, link.check_wanted.notified()).await;
            }
            Err(error) => {
                link.note_error(&error);
                server.set_bypassed(true);
                // Without a timeout in the pool, reads would wait for a hanging replica for ever.
                workers.disconnect(server);
            }
        }
        sleep(RETRY_PAUSE).await;
    }
}

async fn check(pool: &ServedPool, index: ServerIndex) -> Result<(), ServerError> {
    let target = Target {
        address: &pool.health.servers[index].address,
        access: &pool.source.access,
        timeout: pool.conf.timeout.unwrap_or(DEFAULT_TIMEOUT),
    };
    let mut session = target.open_and_log_in().await?;
    // A server that is loading refuses `PING`.
    let [pong, info] = session.query([&["PING"], &["INFO", "replication"]]).await?;
    pong.checked()?;
    if pool.conf.cluster {
        let [reply] = session.query([&["READONLY"]]).await?;
        reply.checked()?;
    }
    if !is_usable_replica(info.checked()?.text()) {
        return Err(Failure::NotInSync.into());
    }
    Ok(())
}
