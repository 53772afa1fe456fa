//! The health check `leaves`: reports shards for which no leaf accepts connections.
//!
//! The check must not add load, so it mostly learns from the requests of clients. The check connects to the leaves
//! of a shard only if the last call to each of them has failed. A leaf that responds with an error still accepts
//! connections, so its shard is not reported.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use management::Unhealthy;

use crate::client::{CONNECT_TIMEOUT, ConnectLimits, Peer};
use crate::root::ServedRoute;

/// Pause between two checks.
pub(crate) const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Longest time for a check. All connections are opened at the same time, so the number of leaves does not matter.
pub(crate) const CHECK_TIMEOUT: Duration = Duration::from_secs(2);

/// Highest number of shards that are checked and named in the error.
const SHARDS_MAX: usize = 16;

/// Checks the shards of all routes.
///
/// # Errors
/// A shard has no leaf with a known address, or no leaf that accepts connections. The error names the shard.
pub(crate) async fn check(served_routes: &[Arc<ServedRoute>]) -> Result<(), Unhealthy> {
    for served in served_routes {
        if let Some(shard) = served.leaves.shard_without_address() {
            let path = &served.route.path;
            let reason = served.leaves.why_no_address(shard);
            return Err(Unhealthy::new(format!(
                "no address is known for shard {shard} of the route {path}: {reason}"
            )));
        }
    }

    let mut checks = Vec::new();
    for served in served_routes {
        for (shard, leaves) in served.leaves.failing_shards() {
            let name = format!("shard {shard} of the route {}", served.route.path);
            checks.push(async move { is_missing(&leaves).await.then_some(name) });
        }
    }
    checks.truncate(SHARDS_MAX);

    let missing: Vec<String> = join_all(checks).await.into_iter().flatten().collect();
    if missing.is_empty() {
        return Ok(());
    }
    let missing = missing.join(", ");
    Err(Unhealthy::new(format!(
        "no leaf accepts connections for {missing}"
    )))
}

/// Whether none of the leaves of a shard accepts a connection.
async fn is_missing(leaves: &[Arc<Peer>]) -> bool {
    let limits = ConnectLimits::new(CONNECT_TIMEOUT, CHECK_TIMEOUT - CONNECT_TIMEOUT);
    let connections = leaves.iter().map(|leaf| leaf.open_connection(limits));
    join_all(connections).await.iter().all(Result::is_err)
}
