//! Recognises the replacement of a dead server, whose keys do not count towards `--reload-moved-max`.

use std::time::Duration;

use routing::config::{Address, PoolConfig, ServerConfig};
use tokio::task::JoinSet;

use crate::health_check;
use crate::session::Target;
use crate::source::{PoolSource, name_of};

/// Timeout for each step of a check. With a pool's short `timeout`, one lost packet would make a server look dead.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The share of keys, from 0 to 1, that move for another reason than the replacement of dead servers.
pub(super) async fn other_moved_share(old: &PoolSource, new: &PoolSource) -> f64 {
    if old.configured.has_discovery() || new.configured.has_discovery() {
        return old.moved_share(new);
    }

    let mut checks = JoinSet::new();
    for (index, server) in old.configured.servers.iter_enumerated() {
        let Some(address) = new_address(server, &old.configured, &new.configured) else {
            continue;
        };
        let old_address = server.address.clone();
        let new = new.clone();
        checks.spawn(async move {
            let is_replaced = !target(&old_address, &new).accepts_connections().await
                && health_check::passes(target(&address, &new), &new.configured).await;
            is_replaced.then_some((index, address))
        });
    }

    let mut repaired = PoolConfig::clone(&old.configured);
    for (index, address) in checks.join_all().await.into_iter().flatten() {
        repaired.servers[index].address = address;
    }
    repaired.moved_share(&new.configured)
}

/// The address of `server` in the `new` pool, if its name and weight stay, and no other server has or had that address.
fn new_address(server: &ServerConfig, old: &PoolConfig, new: &PoolConfig) -> Option<Address> {
    let successor = new
        .servers
        .iter()
        .find(|it| it.label == server.label && it.weight == server.weight)?;
    if successor.address == server.address {
        return None;
    }
    // The server's own last IP address does not count, because Docker gives it to the next container.
    let is_taken = new
        .servers
        .iter()
        .chain(&old.servers)
        .filter(|it| it.label != server.label)
        .any(|it| is_same_server(&it.address, &successor.address));
    (!is_taken).then(|| successor.address.clone())
}

/// Whether two addresses are equal, or resolve to the same one.
fn is_same_server(first: &Address, second: &Address) -> bool {
    let resolved = |address: &Address| {
        name_of(address)
            .map(|name| name.addresses())
            .unwrap_or_default()
    };
    first == second
        || resolved(first)
            .iter()
            .any(|it| resolved(second).contains(it))
}

fn target<'a>(address: &'a Address, pool: &'a PoolSource) -> Target<'a> {
    Target {
        address,
        access: &pool.access,
        timeout: TIMEOUT,
    }
}
