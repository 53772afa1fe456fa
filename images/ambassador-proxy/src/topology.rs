//! Remembers which servers the Sentinels or the cluster of a pool have named.
//!
//! The tasks of [`crate::discovery`] write this state. Workers read it, and request refreshes.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use parking_lot::Mutex;
use routing::config::{Address, PoolConfig, ServerConfig, SlotRange};
use tokio::sync::Notify;
use tokio::time::Instant;
use tracing::warn;

use crate::access::ServerError;

/// The primaries of a pool.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Topology {
    /// At least one, and exactly one with Sentinel.
    pub primaries: Vec<Address>,
    /// The replicas that get reads, in a stable order.
    pub replicas: Vec<Replica>,
    /// Which of the primaries has which slots. Empty with Sentinel.
    pub slots: Vec<SlotRange>,
    /// Grows with each failover, which identifies the more recent of two reports.
    pub epoch: u64,
    /// The primary that the reachable Sentinels name instead, if they are a minority with an earlier epoch.
    pub contender: Option<Address>,
    /// All nodes of a cluster that can be queried, beginning with the one that reported this topology.
    pub nodes: Vec<Address>,
    /// The IDs of the nodes of a cluster, which distinguish it from other clusters.
    pub node_ids: BTreeSet<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Replica {
    pub address: Address,
    pub primary: Address,
}

/// A replica that a Sentinel has instructed to become the primary.
#[derive(Clone, Debug)]
pub(crate) struct Promotion {
    pub replica: Address,
    pub former_primary: Address,
    pub announced_at: Instant,
}

/// The state of the discovery for one cluster, or for one primary that Sentinels manage.
#[derive(Debug, Default)]
pub(crate) struct Discovery {
    /// The name from `sentinel monitor`. `None` for a cluster.
    pub primary_name: Option<String>,
    /// Notified when the Sentinels or the cluster should be queried.
    pub wanted: Notify,
    /// Whether there is a sign of a change, so that one query may not be enough.
    expects_change: AtomicBool,
    /// `None` until the first usable result.
    topology: Mutex<Option<Topology>>,
    /// The last promotion that a Sentinel has announced.
    promotion: Mutex<Option<Promotion>>,
    /// Why the last round of discovery failed.
    error: Mutex<Option<ServerError>>,
    /// The last logged error of each Sentinel or node that has not responded since.
    logged_errors: Mutex<HashMap<Address, ServerError>>,
}

impl Discovery {
    pub(crate) fn new(primary_name: Option<&str>) -> Discovery {
        Discovery {
            primary_name: primary_name.map(str::to_owned),
            ..Discovery::default()
        }
    }

    /// Requests a refresh, because keys may be on another server.
    pub(crate) fn expect_change(&self) {
        self.expects_change.store(true, Relaxed);
        self.wanted.notify_one();
    }

    /// Whether [`Discovery::expect_change`] was called since the last call of this function.
    pub(crate) fn take_expects_change(&self) -> bool {
        self.expects_change.swap(false, Relaxed)
    }

    pub(crate) fn promotion(&self) -> Option<Promotion> {
        self.promotion.lock().clone()
    }

    pub(crate) fn set_promotion(&self, promotion: Promotion) {
        *self.promotion.lock() = Some(promotion);
    }

    pub(crate) fn topology(&self) -> Option<Topology> {
        self.topology.lock().clone()
    }

    pub(crate) fn set_topology(&self, topology: Topology) {
        *self.topology.lock() = Some(topology);
    }

    /// Why the last round of discovery failed.
    pub(crate) fn error(&self) -> Option<ServerError> {
        self.error.lock().clone()
    }

    /// Sets the result of a round of discovery. Returns whether the round before it had failed.
    pub(crate) fn set_error(&self, error: Option<ServerError>) -> bool {
        std::mem::replace(&mut *self.error.lock(), error).is_some()
    }

    /// Logs the error of a Sentinel or a node once, and again only after a success or with another reason.
    pub(crate) fn note_result(&self, pool: &str, address: &Address, error: Option<&ServerError>) {
        let mut logged = self.logged_errors.lock();
        let Some(error) = error else {
            logged.remove(address);
            return;
        };
        let previous = logged.insert(address.clone(), error.clone());
        if previous.is_none_or(|previous| previous.failure != error.failure) {
            warn!(pool, %address, %error, "failed to query a Sentinel or cluster node; using the others and retrying later");
        }
    }
}

/// The configuration for the workers: `configured` with the servers that its `discoveries` have found.
pub(crate) fn apply(configured: &PoolConfig, discoveries: &[Arc<Discovery>]) -> PoolConfig {
    let topologies: Vec<_> = discoveries.iter().map(|it| it.topology()).collect();
    let server = |label, address| ServerConfig {
        label,
        name_given: false,
        address,
        weight: 1,
        line: configured.line,
    };

    let mut conf = configured.clone();
    if let Some(sharded) = configured.with_shards_as_servers() {
        conf = sharded;
        for (shard, topology) in conf.servers.iter_mut().zip(&topologies) {
            if let Some(topology) = topology {
                shard.address = topology.primaries[0].clone();
            }
        }
    } else if let [Some(topology)] = &topologies[..] {
        conf.servers = topology
            .primaries
            .iter()
            .map(|it| server(it.to_string(), it.clone()))
            .collect();
        conf.slots.clone_from(&topology.slots);
    } else if let Some(name) = &configured.sentinel {
        // A pool needs a server, and a Sentinel must not get the requests of clients.
        conf.servers = vec![server(name.clone(), Address::unknown_primary(name))].into();
    }

    let replicas = topologies.iter().flatten().flat_map(|it| &it.replicas);
    for replica in replicas.filter(|_| configured.read_from_replicas) {
        // With a label of its own, a server that changes its role loses its connections.
        let label = format!("replica:{}", replica.address);
        if let Some(primary) = conf.find_primary(|it| it.address == replica.primary)
            && conf.servers.iter().all(|it| it.label != label)
        {
            conf.servers.push(server(label, replica.address.clone()));
            conf.replica_of.push(primary);
        }
    }
    conf
}
