//! A pool as the configuration file has it, with the state that a reload keeps: passwords and discovered servers.

use std::sync::Arc;

use resolver::Name;
use routing::config::{Address, PoolConfig};

use crate::access::{Access, ServerError};
use crate::topology::{self, Discovery};

/// Everything from which the configuration for the workers is made.
#[derive(Clone, Debug)]
pub(crate) struct PoolSource {
    /// The pool as the configuration file describes it. Its `servers` may be Sentinels, or some nodes of a cluster.
    pub configured: Arc<PoolConfig>,
    pub access: Arc<Access>,
    /// One for each of `sentinel_shards`, or one for the whole pool. Empty if the file names the servers themselves.
    pub discoveries: Arc<[Arc<Discovery>]>,
    /// Keeps the last addresses of the Sentinels or first nodes between two connections.
    _names: Arc<[Arc<Name>]>,
}

impl PoolSource {
    /// The source for a pool. It keeps the state of the `previous` one as far as the settings are the same.
    pub(crate) fn new(conf: PoolConfig, previous: Option<&PoolSource>) -> PoolSource {
        let previous = previous.filter(|old| Access::is_same(&old.configured, &conf));
        let access = match previous {
            Some(previous) => Arc::clone(&previous.access),
            None => Arc::new(Access::new(&conf)),
        };
        access.read_files();

        let mut kept = previous
            .filter(|old| has_same_seeds(&old.configured, &conf))
            .map_or_default(|old| old.discoveries.to_vec());
        let discovery_of = |name| match kept
            .iter()
            .position(|it| it.primary_name.as_deref() == name)
        {
            Some(position) => kept.remove(position),
            None => Arc::new(Discovery::new(name)),
        };
        let discoveries = primary_names(&conf).into_iter().map(discovery_of).collect();
        let addresses = conf.servers.iter().map(|server| &server.address);
        PoolSource {
            _names: addresses.filter_map(name_of).collect(),
            configured: Arc::new(conf),
            access,
            discoveries,
        }
    }

    /// The configuration for the workers, with the servers that get requests.
    pub(crate) fn effective(&self) -> PoolConfig {
        topology::apply(&self.configured, &self.discoveries)
    }

    /// The discovery that finds the server with this label.
    pub(crate) fn discovery_of(&self, label: &str) -> Option<&Arc<Discovery>> {
        let shards = &self.configured.sentinel_shards;
        if shards.is_empty() {
            return self.discoveries.first();
        }
        self.discoveries
            .get(shards.iter().position(|shard| shard.label == label)?)
    }

    /// Whether both sources share the state of all their discoveries.
    pub(crate) fn has_discoveries_of(&self, other: &PoolSource) -> bool {
        self.discoveries
            .iter()
            .map(Arc::as_ptr)
            .eq(other.discoveries.iter().map(Arc::as_ptr))
    }

    /// Why the last round of discovery failed.
    pub(crate) fn discovery_error(&self) -> Option<ServerError> {
        self.discoveries.iter().find_map(|it| it.error())
    }

    /// The share of keys, from 0 to 1, that have another server with the source `new`.
    pub(crate) fn moved_share(&self, new: &PoolSource) -> f64 {
        if self.configured.has_discovery()
            && self.discoveries.iter().all(|it| it.topology().is_none())
        {
            return 0.0;
        }
        let places_keys =
            |it: &PoolSource| !it.configured.cluster && it.configured.sentinel.is_none();
        if places_keys(self) && places_keys(new) {
            return self.effective().moved_share(&new.effective());
        }
        if self.has_discoveries_of(new) {
            return 0.0;
        }
        let old_servers = self.effective().primaries().to_vec();
        let new_servers = new.effective().servers;
        let is_gone = |address: &Address| new_servers.iter().all(|new| new.address != *address);
        let gone = old_servers.iter().filter(|old| is_gone(&old.address));
        gone.count() as f64 / old_servers.len() as f64
    }
}

/// The [`Discovery::primary_name`] of each discovery that a pool needs.
fn primary_names(conf: &PoolConfig) -> Vec<Option<&str>> {
    if conf.cluster || conf.sentinel.is_some() {
        return vec![conf.sentinel.as_deref()];
    }
    conf.sentinel_shards
        .iter()
        .map(|shard| shard.address.primary_name())
        .collect()
}

/// Whether both configurations send the same queries to the same Sentinels or nodes.
fn has_same_seeds(old: &PoolConfig, new: &PoolConfig) -> bool {
    let old_addresses = old.servers.iter().map(|server| &server.address);
    let new_addresses = new.servers.iter().map(|server| &server.address);
    old.cluster == new.cluster
        && old.read_from_replicas == new.read_from_replicas
        && old.sentinel == new.sentinel
        && old_addresses.eq(new_addresses)
}

/// The name to resolve. `None` for a Unix socket, and for a primary that is not known yet.
pub(crate) fn name_of(address: &Address) -> Option<Arc<Name>> {
    let has_name = matches!(address, Address::Tcp { .. }) && !address.is_unknown_primary();
    has_name.then(|| Name::existing(&address.to_string()))
}
