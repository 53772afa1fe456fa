//! Recognises the replacement of a dead server, whose keys do not count towards `--reload-moved-max`.

use std::time::Duration;

use routing::config::{Address, PoolConfig, ServerConfig};
use tokio::task::JoinSet;

use crate::health_check;
use crate::session::Target;
use crate::source::{PoolSource, name_of};

/// Timeout for each step of a check. With a pool's short `timeout`, one lost packet would make a server look dead.
const TIMEOUT: Duration = Duration::from_secs(2);

/// How the changed servers of a pool count towards `--reload-moved-max`.
pub(super) struct Assessment {
    /// The share of keys, from 0 to 1, that move for another reason than the replacement of dead servers.
    pub(super) other_moved_share: f64,
    pub(super) obstacles: Vec<Obstacle>,
}

/// Why a changed server does not count as the replacement of a dead one. The message is the remedy.
#[derive(Debug, thiserror::Error)]
pub(super) enum Obstacle {
    #[error("to replace server {label}, keep its name: write `HOST:PORT:{weight} {label}`")]
    Renamed { label: String, weight: u32 },
    #[error("to replace server {label}, keep its weight of {weight}")]
    Reweighted { label: String, weight: u32 },
    #[error(
        "to replace server {label}, use an address that no other server of the pool has or had"
    )]
    AddressTaken { label: String },
    #[error("to replace server {label}, stop the old server at {address}, and run `ctl reload`")]
    OldServerRuns { label: String, address: Address },
    #[error(
        "to replace server {label}, start the new server at {address} or check its address and password, \
         and run `ctl reload`"
    )]
    NewServerFails { label: String, address: Address },
}

/// Finds the servers of the `old` pool that the `new` one replaces.
pub(super) async fn assess(old: &PoolSource, new: &PoolSource) -> Assessment {
    let mut obstacles = Vec::new();
    if old.configured.has_discovery() || new.configured.has_discovery() {
        return Assessment {
            other_moved_share: old.moved_share(new),
            obstacles,
        };
    }

    let mut checks = JoinSet::new();
    for (index, server) in old.configured.servers.iter_enumerated() {
        match new_address(server, &old.configured, &new.configured) {
            Ok(Some(address)) => {
                let check = check_servers(server.clone(), address, new.clone());
                checks.spawn(async move { Ok((index, check.await?)) });
            }
            Ok(None) => {}
            Err(obstacle) => obstacles.push(obstacle),
        }
    }

    let mut repaired = PoolConfig::clone(&old.configured);
    for result in checks.join_all().await {
        match result {
            Ok((index, address)) => repaired.servers[index].address = address,
            Err(obstacle) => obstacles.push(obstacle),
        }
    }
    Assessment {
        other_moved_share: repaired.moved_share(&new.configured),
        obstacles,
    }
}

/// The address of `server` in the `new` pool. `None` if the server keeps its address, or is only removed.
fn new_address(
    server: &ServerConfig,
    old: &PoolConfig,
    new: &PoolConfig,
) -> Result<Option<Address>, Obstacle> {
    let label = server.label.clone();
    let weight = server.weight;
    let Some(successor) = new.servers.iter().find(|it| it.label == label) else {
        let is_added =
            |server: &ServerConfig| old.servers.iter().all(|it| it.label != server.label);
        if new.servers.iter().any(is_added) {
            return Err(Obstacle::Renamed { label, weight });
        }
        return Ok(None);
    };
    if successor.address == server.address {
        return Ok(None);
    }
    if successor.weight != weight {
        return Err(Obstacle::Reweighted { label, weight });
    }

    // The server's own last IP address does not count, because Docker gives it to the next container.
    let is_taken = new
        .servers
        .iter()
        .chain(&old.servers)
        .filter(|it| it.label != label)
        .any(|it| is_same_server(&it.address, &successor.address));
    if is_taken {
        return Err(Obstacle::AddressTaken { label });
    }
    Ok(Some(successor.address.clone()))
}

/// Returns the new `address` if the `old` server is dead and the new one replies.
async fn check_servers(
    old: ServerConfig,
    address: Address,
    pool: PoolSource,
) -> Result<Address, Obstacle> {
    let label = old.label;
    if target(&old.address, &pool).accepts_connections().await {
        let address = old.address;
        return Err(Obstacle::OldServerRuns { label, address });
    }
    if !health_check::passes(target(&address, &pool), &pool.configured).await {
        return Err(Obstacle::NewServerFails { label, address });
    }
    Ok(address)
}

/// Whether two addresses are equal, or resolve to the same one.
fn is_same_server(first: &Address, second: &Address) -> bool {
    let resolved = |address: &Address| name_of(address).map_or_default(|name| name.addresses());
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
