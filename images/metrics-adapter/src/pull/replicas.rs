//! Keeps an input for each address of a scaled service.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::{Context, ensure};
use parking_lot::Mutex;
use resolver::Name;

use super::{Deadlines, Pulled};
use crate::config::{Addressing, PulledConfig};
use crate::scrape::Failure;

const REPLICAS_MAX: usize = 256;

type Replicas = BTreeMap<SocketAddr, Arc<Pulled>>;

/// The host in the URL of an input.
#[derive(Debug)]
pub(super) struct Host {
    name: Arc<Name>,
    /// Empty without `replicas: true`.
    replicas: Mutex<Replicas>,
}

impl Host {
    pub(super) fn of(config: &PulledConfig) -> Option<Self> {
        let remote = config.kind.remote()?;
        let name = match remote.addressing {
            Addressing::Unstated => Name::new(&remote.authority()?),
            Addressing::Replicas => Name::existing(&remote.authority()?),
            Addressing::OneServer | Addressing::Replica(_) => return None,
        };
        Some(Self {
            name,
            replicas: Mutex::default(),
        })
    }
}

impl Pulled {
    pub(super) fn has_replicas(&self) -> bool {
        self.config.kind.addressing() == Addressing::Replicas
    }

    /// The replicas, or this input itself if it has none.
    pub(crate) fn members(self: &Arc<Self>) -> Vec<Arc<Self>> {
        match self.host.as_ref().map(|host| host.replicas.lock()) {
            Some(replicas) if !replicas.is_empty() => replicas.values().cloned().collect(),
            _ => vec![Arc::clone(self)],
        }
    }

    /// The host and its number of addresses, if it has several and the configuration does not say what they are.
    pub(crate) fn unexplained_addresses(&self) -> Option<(&str, usize)> {
        let name = &self.host.as_ref().filter(|_| !self.has_replicas())?.name;
        let count = of_one_family(name.addresses()).len();
        (count > 1).then_some((name.as_str(), count))
    }

    /// Resolves the host again. Only an input with replicas waits for the result.
    pub(crate) async fn follow_dns(&self, deadlines: Deadlines) {
        let Some(host) = &self.host else { return };
        if !self.has_replicas() {
            return host.name.refresh();
        }
        let found = self.find_replicas(host, deadlines).await;
        self.state().absence = found
            .as_ref()
            .err()
            .map(|error| Failure(format!("{error:#}")));
        *host.replicas.lock() = found.unwrap_or_default();
    }

    async fn find_replicas(&self, host: &Host, deadlines: Deadlines) -> anyhow::Result<Replicas> {
        let name = host.name.as_str();
        let resolved = host.name.resolve(deadlines.discovery_wait()).await;
        let addresses =
            of_one_family(resolved.with_context(|| format!("found no replica of {name}"))?);
        ensure!(
            addresses.len() <= REPLICAS_MAX,
            "{name} has more than {REPLICAS_MAX} addresses; let Prometheus scrape them directly"
        );

        let known = host.replicas.lock();
        let mut replicas = Replicas::new();
        for address in addresses {
            let replica = match known.get(&address) {
                Some(replica) => Arc::clone(replica),
                None => Self::new(
                    self.config.replica_at(address),
                    self.limits,
                    self.context.clone(),
                )?,
            };
            replicas.insert(address, replica);
        }
        Ok(replicas)
    }
}

/// A process with an IPv4 and an IPv6 address must count once. IPv4 wins, because more servers listen on it.
fn of_one_family(addresses: Vec<SocketAddr>) -> BTreeSet<SocketAddr> {
    let has_ipv4 = addresses.iter().any(SocketAddr::is_ipv4);
    addresses
        .into_iter()
        .filter(|address| address.is_ipv4() == has_ipv4)
        .collect()
}
