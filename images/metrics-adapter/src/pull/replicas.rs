//! Keeps an input for each address of a scaled service.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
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
    /// Empty if the host is one server.
    replicas: Mutex<Replicas>,
    /// The replicas, and former ones whose scrape still runs. A blocked JVM that leaves DNS and returns must not get
    /// a second scrape, which would block another of its threads.
    known: Mutex<BTreeMap<SocketAddr, Weak<Pulled>>>,
}

impl Host {
    pub(super) fn of(config: &PulledConfig) -> Option<Self> {
        let authority = config.kind.authority()?;
        let name = match config.kind.addressing() {
            Addressing::Unstated | Addressing::Replicas => Name::existing(&authority),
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
            || self
                .host
                .as_ref()
                .is_some_and(|host| !host.replicas.lock().is_empty())
    }

    /// The replicas, or this input itself if it has none.
    pub(crate) fn members(self: &Arc<Self>) -> Vec<Arc<Self>> {
        match self.host.as_ref().map(|host| host.replicas.lock()) {
            Some(replicas) if !replicas.is_empty() => replicas.values().cloned().collect(),
            _ => vec![Arc::clone(self)],
        }
    }

    /// Resolves the host again.
    pub(crate) async fn follow_dns(&self, deadlines: Deadlines) {
        let Some(host) = &self.host else { return };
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
        let is_scaled = |addresses: &Vec<SocketAddr>| {
            addresses.iter().all(|address| is_private(address.ip()))
                && of_one_family(addresses.clone()).len() > 1
        };
        if self.config.kind.addressing() == Addressing::Unstated
            && !resolved.as_ref().is_ok_and(is_scaled)
        {
            return Ok(Replicas::new());
        }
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

/// Whether a container can have this address. Several public addresses belong to a load balancer.
fn is_private(address: IpAddr) -> bool {
    match address.to_canonical() {
        IpAddr::V4(address) => {
            // Some clusters take their pods' addresses from the shared range, or from the reserved ones.
            let is_special = matches!(
                address.octets(),
                [100, 64..=127, ..] | [198, 18..=19, ..] | [240..=255, ..]
            );
            address.is_private() || address.is_loopback() || address.is_link_local() || is_special
        }
        IpAddr::V6(address) => {
            address.is_unique_local() || address.is_loopback() || address.is_unicast_link_local()
        }
    }
}
