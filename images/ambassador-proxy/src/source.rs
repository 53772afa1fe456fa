//! A pool as the configuration file has it, with the state that a reload keeps: passwords and discovered servers.

use std::sync::Arc;

use resolver::Name;
use routing::config::{Address, PoolConfig};

use crate::access::{Access, ServerError};
use crate::topology::Discovery;

/// Everything from which the configuration for the workers is made.
#[derive(Clone, Debug)]
pub(crate) struct PoolSource {
    /// The pool as the configuration file describes it. Its `servers` may be Sentinels, or some nodes of a cluster.
    pub configured: Arc<PoolConfig>,
    pub access: Arc<Access>,
    /// `None` if the file names the servers themselves.
    pub discovery: Option<Arc<Discovery>>,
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

        let previous = previous.filter(|old| has_same_seeds(&old.configured, &conf));
        let discovery = match previous {
            Some(previous) => previous.discovery.clone(),
            None => conf.has_discovery().then(Arc::default),
        };
        let addresses = conf.servers.iter().map(|server| &server.address);
        PoolSource {
            _names: addresses.filter_map(name_of).collect(),
            configured: Arc::new(conf),
            access,
            discovery,
        }
    }

    /// The configuration for the workers, with the servers that get requests.
    pub(crate) fn effective(&self) -> PoolConfig {
        match &self.discovery {
            Some(discovery) => discovery.apply(&self.configured),
            None => PoolConfig::clone(&self.configured),
        }
    }

    /// Why the last round of discovery failed.
    pub(crate) fn discovery_error(&self) -> Option<ServerError> {
        self.discovery.as_ref()?.error()
    }

    /// The share of keys, from 0 to 1, that have another server with the source `new`.
    pub(crate) fn moved_share(&self, new: &PoolSource) -> f64 {
        if self.discovery.is_none() && new.discovery.is_none() {
            return self.configured.moved_share(&new.configured);
        }
        if let Some(discovery) = &self.discovery {
            let is_kept = matches!(&new.discovery, Some(it) if Arc::ptr_eq(it, discovery));
            if is_kept || discovery.topology().is_none() {
                return 0.0;
            }
        }
        let old_servers = self.effective().servers;
        let new_servers = new.effective().servers;
        let is_gone = |address: &Address| new_servers.iter().all(|new| new.address != *address);
        let gone = old_servers.iter().filter(|old| is_gone(&old.address));
        gone.count() as f64 / old_servers.len() as f64
    }
}

/// Whether both configurations send the same queries to the same Sentinels or nodes.
fn has_same_seeds(old: &PoolConfig, new: &PoolConfig) -> bool {
    let old_addresses = old.servers.iter().map(|server| &server.address);
    let new_addresses = new.servers.iter().map(|server| &server.address);
    old.cluster == new.cluster && old.sentinel == new.sentinel && old_addresses.eq(new_addresses)
}

/// The name to resolve. `None` for a Unix socket, and for a primary that is not known yet.
pub(crate) fn name_of(address: &Address) -> Option<Arc<Name>> {
    let has_name = matches!(address, Address::Tcp { .. }) && !address.is_unknown_primary();
    has_name.then(|| Name::existing(&address.to_string()))
}
