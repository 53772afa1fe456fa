//! Resolves the host names of servers before they get requests, and then periodically.
//!
//! When an address changes, connections to the old one finish their requests and close.

use std::sync::Arc;
use std::time::Duration;

use resolver::{LOOKUP_WITHIN, Name};
use routing::ejection::Server;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tracing::info;

use crate::source::{PoolSource, name_of};
use crate::workers::{ServedPool, Workers};

/// Resolves the host names that are new in these pools. The addresses are kept for as long as the result exists.
pub(crate) async fn resolve_new_names(pools: &[PoolSource]) -> Vec<Arc<Name>> {
    let names = pools
        .iter()
        .flat_map(|pool| pool.effective().servers)
        .filter_map(|server| name_of(&server.address));
    let mut tasks = JoinSet::new();
    for name in names.filter(|name| name.is_new()) {
        tasks.spawn(async move {
            // The resolver logs a failure, and the pool is served all the same.
            let _ = name.resolve(LOOKUP_WITHIN).await;
            name
        });
    }
    tasks.join_all().await
}

/// Keeps the addresses of all servers up to date for as long as the process runs.
pub(crate) async fn run(workers: Arc<Workers>, interval: Duration) {
    let mut reloaded = workers.reloaded.subscribe();
    loop {
        // The tasks are cancelled when `tasks` is dropped, which happens after each reload.
        let mut tasks = JoinSet::new();
        for (server, link) in workers.pools().iter().flat_map(ServedPool::servers) {
            let Some(name) = link.name.clone() else {
                continue;
            };
            let workers = Arc::clone(&workers);
            let server = Arc::clone(server);
            let mut previous = name.addresses();
            let mut rechecks = JoinSet::new();
            let changed = move |addresses: Vec<_>| {
                if let Some(&address) = addresses.first()
                    && previous
                        .first()
                        .is_none_or(|first| !addresses.contains(first))
                {
                    info!(server = %server.label, %address, "a server has a new address; connections to the old one are closed after their last replies");
                }
                previous = addresses;
                workers.leave_address(&server, interval);
                while rechecks.try_join_next().is_some() {}
                rechecks.spawn(leave_after(
                    interval,
                    Arc::clone(&workers),
                    Arc::clone(&server),
                ));
            };
            tasks.spawn(async move { name.follow(interval, changed).await });
        }
        if reloaded.changed().await.is_err() {
            return;
        }
    }
}

/// Closes the `passthrough` connections whose address has not come back within `grace`.
async fn leave_after(grace: Duration, workers: Arc<Workers>, server: Arc<Server>) {
    sleep(grace).await;
    workers.leave_address(&server, grace);
}
