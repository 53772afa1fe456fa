//! Keeps an input for each address of a scaled service.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, Weak};

use anyhow::{Context, ensure};
use parking_lot::Mutex;
use resolver::Name;

use super::{Deadlines, Pulled};
use crate::config::{Addressing, PulledConfig};
use crate::scrape_failure::Failure;

/// Maximum number of replicas per input.
pub(crate) const REPLICAS_MAX: usize = 256;

type Replicas = BTreeMap<SocketAddr, Arc<Pulled>>;

/// The host in the URL or JMX address of an input.
#[derive(Debug)]
pub(super) struct Host {
    name: Arc<Name>,
    /// Empty without `replicas: true`.
    replicas: Mutex<Replicas>,
    /// The replicas, and former ones whose scrape still runs. A blocked JVM that leaves DNS and returns must not get
    /// a second scrape, which would block another of its threads.
    known: Mutex<BTreeMap<SocketAddr, Weak<Pulled>>>,
}

impl Host {
    pub(super) fn of(config: &PulledConfig) -> Option<Self> {
        let authority = config.kind.authority()?;
        let name = match config.kind.addressing() {
            Addressing::Unstated => Name::new(&authority),
            Addressing::Replicas => Name::existing(&authority),
            Addressing::OneServer | Addressing::Replica(_) => return None,
        };
        Some(Self {
            name,
            replicas: Mutex::default(),
            known: Mutex::default(),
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

        let mut known = host.known.lock();
        known.retain(|_, replica| replica.strong_count() > 0);
        let mut replicas = Replicas::new();
        for address in addresses {
            let replica = match known.get(&address).and_then(Weak::upgrade) {
                Some(replica) => replica,
                None => {
                    let config = self.config.replica_at(address);
                    let replica = Self::new(config, self.limits, self.context.clone())?;
                    replica.keep_alive();
                    known.insert(address, Arc::downgrade(&replica));
                    replica
                }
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
