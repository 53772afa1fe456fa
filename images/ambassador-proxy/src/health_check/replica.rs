//! Decides whether a replica gets reads. A replica that has lost its primary still replies, so it is checked regularly.

use std::sync::Arc;
use std::time::Duration;

use cache_protocol::replication::is_usable_replica;
use routing::config::Address;
use routing::{Failure, ServerIndex};
use tokio::time::{sleep, timeout};

use super::{RETRY_PAUSE, target};
use crate::access::ServerError;
use crate::session::Reply;
use crate::workers::{ServedPool, Workers};

/// The further pause between two checks of a replica that works.
const PAUSE_AT_REST: Duration = Duration::from_secs(4);

pub(super) async fn watch(workers: Arc<Workers>, pool: ServedPool, index: ServerIndex) {
    let server = &pool.health.servers[index];
    let link = &pool.links[index];
    loop {
        match check(&pool, index).await {
            Ok(info) => {
                link.note_recovery();
                server.set_bypassed(false);
                // A replica without a link may be about to load the data of another primary.
                if has_link(&info) {
                    // A failed read ends this wait early.
                    let _ = timeout(PAUSE_AT_REST, link.check_wanted.notified()).await;
                }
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

/// Returns the reply to `INFO replication` if the replica may serve reads.
async fn check(pool: &ServedPool, index: ServerIndex) -> Result<Reply, ServerError> {
    let mut session = target(pool, index).open_and_log_in().await?;
    // A server that is loading refuses `PING`.
    let [pong, info] = session.query([&["PING"], &["INFO", "replication"]]).await?;
    pong.checked()?;
    if pool.conf.cluster {
        let [reply] = session.query([&["READONLY"]]).await?;
        reply.checked()?;
    }
    let info = info.checked()?;
    if !is_usable_replica(info.text()) {
        return Err(Failure::NotInSync.into());
    }
    // In a cluster, a replica redirects the keys of other primaries itself.
    if pool.conf.has_sentinels() {
        check_origin(pool, index, &info).await?;
    }
    Ok(info)
}

/// Fails if the replica has the data of another primary. Sentinel keeps listing a replica that was moved.
///
/// Addresses differ behind NAT, but a primary and its replicas have the same replication ID.
async fn check_origin(
    pool: &ServedPool,
    index: ServerIndex,
    info: &Reply,
) -> Result<(), ServerError> {
    let (Some(id), Some(primary)) = (
        info.info("master_replid"),
        pool.conf.primary_of_replica(index),
    ) else {
        return Ok(());
    };
    let expected = &pool.health.servers[primary].address;
    let followed = Address::Tcp {
        host: info.info("master_host").unwrap_or_default().to_owned(),
        port: info
            .info("master_port")
            .and_then(|port| port.parse().ok())
            .unwrap_or_default(),
    };
    let known_id = &pool.links[primary].replication_id;
    if has_link(info) && followed == *expected {
        *known_id.lock() = Some(id.to_owned());
    }

    // While the primary is down, its last ID counts.
    let is_confirmed = known_id.lock().as_deref() == Some(id);
    if !is_confirmed && let Some(current) = replication_id(pool, primary).await {
        *known_id.lock() = Some(current);
    }
    if known_id.lock().as_deref().is_none_or(|known| known == id) {
        return Ok(());
    }
    let detail = format!(
        "it follows {followed}, and lacks the data of {expected}; if it was moved, send SENTINEL RESET"
    );
    Err(ServerError::new(Failure::NotInSync, detail))
}

async fn replication_id(pool: &ServedPool, index: ServerIndex) -> Option<String> {
    let mut session = target(pool, index).open_and_log_in().await.ok()?;
    let [info] = session.query([&["INFO", "replication"]]).await.ok()?;
    info.info("master_replid").map(str::to_owned)
}

fn has_link(info: &Reply) -> bool {
    info.info("master_link_status") == Some("up")
}
