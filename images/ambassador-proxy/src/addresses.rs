//! Looks up the host names of servers, regularly and after a connection has failed.
//!
//! Workers never wait for a look-up: they connect to the address that was found last. This address stays in use while
//! look-ups fail. When it changes, connections to the old address finish their requests and close.

use std::collections::{HashMap, HashSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use routing::config::{Address, ServerConfig};
use routing::ejection::ServerHooks;
use tokio::task::JoinSet;
use tracing::info;

use crate::server_link::ServerLink;
use crate::source::PoolSource;
use crate::topology::is_unknown_primary;
use crate::workers::{ServedPool, Workers};

/// Addresses of servers by `host:port`.
pub(crate) type KnownAddresses = HashMap<String, SocketAddr>;

/// Looks up the host names of all servers before the pools are served. Names that cannot be found are left out, and
/// [`run`] logs them.
pub(crate) async fn look_ahead(pools: &[PoolSource]) -> KnownAddresses {
    let servers: Vec<_> = pools
        .iter()
        .flat_map(|pool| pool.effective().servers)
        .collect();
    look_up(&servers).await
}

/// Looks up the host names of these servers. Names that cannot be found are left out.
pub(crate) async fn look_up(servers: &[ServerConfig]) -> KnownAddresses {
    let names: HashSet<String> = servers
        .iter()
        .filter_map(|server| name(&server.address))
        .collect();
    let mut tasks = JoinSet::new();
    for name in names {
        tasks.spawn(async move {
            let addresses = resolver::look_up(&name).await.ok()?;
            Some((name, addresses[0]))
        });
    }
    tasks.join_all().await.into_iter().flatten().collect()
}

/// Sets the addresses of the servers of a pool, as far as they are known.
pub(crate) fn apply(pool: &ServedPool, known: &KnownAddresses) {
    for (server, link) in pool.servers() {
        let Some(name) = name(&server.address) else {
            continue;
        };
        if let Some(address) = known.get(&name).copied().or_else(|| name.parse().ok()) {
            link.set_resolved(address);
        }
    }
}

/// Keeps the addresses of all servers up to date for as long as the process runs.
pub(crate) async fn run(workers: Arc<Workers>, interval: Duration) {
    let mut reloaded = workers.reloaded.subscribe();
    loop {
        // The tasks are cancelled when `tasks` is dropped, which happens after each reload.
        let mut tasks = JoinSet::new();
        for (server, link) in workers.pools().iter().flat_map(ServedPool::servers) {
            let workers = Arc::clone(&workers);
            let server = Arc::clone(server);
            let link = Arc::clone(link);
            // IP addresses need no look-up. `apply` has set them.
            let is_name = |name: &String| name.parse::<SocketAddr>().is_err();
            let Some(name) = name(&server.address).filter(is_name) else {
                continue;
            };
            tasks.spawn(async move {
                let on_result = |addresses: Vec<SocketAddr>| {
                    if update_address(&link, &addresses) {
                        info!(server = %server.label, address = %addresses[0], "a server has a new address; connections to the old one are closed after their last replies");
                        workers.leave_address(&server);
                    }
                };
                resolver::follow(&name, interval, &link.lookup_wanted, on_result).await;
            });
        }
        if reloaded.changed().await.is_err() {
            return;
        }
    }
}

/// The name to look up, as `host:port`. `None` for a Unix socket, and for a primary that is not known yet.
fn name(address: &Address) -> Option<String> {
    let has_name = matches!(address, Address::Tcp { .. }) && !is_unknown_primary(address);
    has_name.then(|| address.to_string())
}

/// Sets the address of a server after a look-up, and returns whether it has changed.
///
/// Name servers return several addresses in changing order. So the present address stays if it is one of them.
fn update_address(server: &ServerLink, addresses: &[SocketAddr]) -> bool {
    let is_still_valid = server
        .resolved()
        .is_some_and(|address| addresses.contains(&address));
    if is_still_valid {
        return false;
    }
    server.set_resolved(addresses[0])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_address_replaces_the_old_one() {
        let source = PoolSource::new(routing::config::PoolConfig::default(), None);
        let server = &ServerLink::new("a", &source);
        let [old, new] = [9, 10].map(|last| SocketAddr::from(([127, 0, 0, last], 11211)));
        // The third look-up also returns the old address, so the server keeps it.
        for (found, is_new, address) in [
            (vec![old], true, old),
            (vec![old], false, old),
            (vec![new, old], false, old),
            (vec![new], true, new),
            (vec![new], false, new),
        ] {
            assert_eq!(
                update_address(server, &found),
                is_new,
                "connections are left once"
            );
            assert_eq!(server.resolved(), Some(address));
        }
    }
}
