//! The leaves of a route: looks up the addresses of their host names, and keeps the connections to each address.
//!
//! If a lookup fails, the addresses of the last successful one stay in use. An endpoint is one address of a leaf.
//! Calls refer to endpoints by their places in a list, so an endpoint that has disappeared keeps its place until a
//! new endpoint needs it.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use management::{NamedMutex, lock};
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tracing::info;

use crate::balance::{Endpoint, Fleet};
use crate::client::{Peer, Tls};
use crate::config::{Leaf, Protocol, Target};
use crate::hedge::{HedgeConfig, Hedging};
use crate::service;

pub(crate) mod file;

/// Pause between two lookups of a host name. After a failed connection, the name is looked up sooner.
const LOOKUP_EVERY: Duration = Duration::from_secs(30);
/// Places of disappeared endpoints are reused only when the list is this much longer than twice the configured
/// leaves.
const PLACES_SPARE: usize = 64;

/// The leaves of one route, or the replicas of a merge container.
pub(crate) struct Leaves {
    protocol: Protocol,
    tls: Option<Tls>,
    state: NamedMutex<State>,
    /// Notified when a leaf could not be reached. The names of all leaves are then looked up again, because an
    /// address may have changed.
    pub(crate) lookup_wanted: Arc<Notify>,
    /// Tasks that look up names or read the file of leaves. They end when this value is dropped.
    followers: Mutex<JoinSet<()>>,
}

struct State {
    fleet: Fleet,
    /// The connections to each endpoint, in the same order as [`Fleet::endpoints`].
    peers: Vec<Arc<Peer>>,
    /// The place of each endpoint in `peers`.
    places: HashMap<(Target, SocketAddr), usize>,
    /// The configured replicas of each shard.
    targets: Vec<Vec<Target>>,
    /// The addresses of each host name. The list is empty until the first lookup has succeeded.
    addresses: BTreeMap<String, Vec<SocketAddr>>,
}

// === impl Leaves ===

impl Leaves {
    /// Starts to look up the leaves. This must be called within the context of a tokio runtime, on which the lookups
    /// run as long as the returned value exists.
    pub(crate) fn start(
        leaf: &Leaf,
        shards: usize,
        hedge: HedgeConfig,
        tls: Option<Tls>,
    ) -> Arc<Self> {
        let seed = getrandom::u64().unwrap_or(1);
        let state = State {
            fleet: Fleet::new(shards, Hedging::new(hedge), seed),
            peers: Vec::new(),
            places: HashMap::new(),
            targets: Vec::new(),
            addresses: BTreeMap::new(),
        };
        let leaves = Arc::new(Self {
            protocol: leaf.protocol,
            tls,
            state: NamedMutex::new("leaves", state),
            lookup_wanted: Arc::default(),
            followers: Mutex::default(),
        });
        match &leaf.file {
            Some(file) => {
                let following = file::follow(Arc::downgrade(&leaves), file.clone(), shards);
                lock(&leaves.followers).spawn(following);
            }
            None => leaves.set_targets(leaf.targets.clone()),
        }
        leaves
    }

    /// Runs a function with exclusive access to the fleet.
    pub(crate) fn with<T>(&self, work: impl FnOnce(&mut Fleet) -> T) -> T {
        work(&mut self.state.lock().fleet)
    }

    /// The connections to an endpoint.
    pub(crate) fn peer(&self, endpoint: usize) -> Arc<Peer> {
        Arc::clone(&self.state.lock().peers[endpoint])
    }

    /// The connections to all endpoints, also to those that have disappeared.
    pub(crate) fn peers(&self) -> Vec<Arc<Peer>> {
        self.state.lock().peers.clone()
    }

    /// Names of the parameters that tell a leaf its shard, such as `part` in `?part={shard}`.
    pub(crate) fn reserved_parameters(&self) -> Vec<String> {
        let state = self.state.lock();
        let targets = state.targets.iter().flatten();
        let names: BTreeSet<&String> = targets.flat_map(|target| &target.reserved).collect();
        names.into_iter().cloned().collect()
    }

    /// Whether the first shard has a replica that is not in `tried`.
    pub(crate) fn has_other(&self, tried: &[usize]) -> bool {
        self.with(|fleet| {
            let mut replicas = fleet.shards[0].iter();
            replicas.any(|replica| !tried.contains(replica))
        })
    }

    /// Whether a shard has more than one replica.
    pub(crate) fn has_replicas(&self, shard: usize) -> bool {
        self.with(|fleet| {
            let replicas = fleet.shards.get(shard);
            replicas.is_some_and(|replicas| replicas.len() > 1)
        })
    }

    /// The first shard for which no address of a leaf is known.
    pub(crate) fn shard_without_address(&self) -> Option<usize> {
        self.with(|fleet| fleet.shards.iter().position(Vec::is_empty))
    }

    /// The shards for which the last call to every leaf has failed, with the addresses of these leaves.
    pub(crate) fn failing_shards(&self) -> Vec<(usize, Vec<SocketAddr>)> {
        let state = self.state.lock();
        let mut failing = Vec::new();
        for (shard, endpoints) in state.fleet.shards.iter().enumerate() {
            if state.fleet.all_failed(endpoints) {
                let addresses = endpoints.iter().map(|&place| state.peers[place].address);
                failing.push((shard, addresses.collect()));
            }
        }
        failing
    }

    /// Replaces the configured replicas of all shards, and starts to look up names that are new.
    fn set_targets(self: &Arc<Self>, targets: Vec<Vec<Target>>) {
        let mut names = BTreeSet::new();
        for target in targets.iter().flatten() {
            names.insert(target.authority.clone());
        }
        self.state.lock().targets = targets;

        let mut followers = lock(&self.followers);
        for name in names {
            if let Ok(address) = name.parse() {
                self.set_addresses(&name, vec![address]);
            } else if !self.state.lock().addresses.contains_key(&name) {
                self.state.lock().addresses.insert(name.clone(), Vec::new());
                let lookup_wanted = Arc::clone(&self.lookup_wanted);
                followers.spawn(follow_name(Arc::downgrade(self), name, lookup_wanted));
            }
        }
        drop(followers);
        self.state
            .lock()
            .update_shards(self.protocol, self.tls.as_ref());
    }

    /// Stores the result of a lookup, and calls these addresses from now on.
    fn set_addresses(&self, name: &str, mut addresses: Vec<SocketAddr>) {
        addresses.sort_unstable();
        addresses.dedup();
        let mut state = self.state.lock();
        if state.addresses.get(name) == Some(&addresses) {
            return;
        }
        info!(
            name,
            ?addresses,
            "found the addresses of a leaf or merge container"
        );
        state.addresses.insert(name.to_owned(), addresses);
        state.update_shards(self.protocol, self.tls.as_ref());
    }
}

/// Looks up a name again and again, and stores its addresses.
async fn follow_name(leaves: Weak<Leaves>, name: String, lookup_wanted: Arc<Notify>) {
    let found = |addresses| {
        if let Some(leaves) = leaves.upgrade() {
            leaves.set_addresses(&name, addresses);
        }
    };
    let is_service = name.starts_with('_');
    if is_service {
        let look_up = async || {
            let addresses = service::look_up(&name).await;
            addresses.map_err(|error| format!("{error:#}"))
        };
        resolver::follow_by(look_up, &name, LOOKUP_EVERY, &lookup_wanted, found).await;
    } else {
        resolver::follow(&name, LOOKUP_EVERY, &lookup_wanted, found).await;
    }
}

// === impl State ===

impl State {
    /// Assigns to each shard the endpoints of its replicas, by the addresses that are known.
    fn update_shards(&mut self, protocol: Protocol, tls: Option<&Tls>) {
        let mut shards = Vec::with_capacity(self.targets.len());
        let mut assigned = BTreeSet::new();
        for replicas in std::mem::take(&mut self.targets) {
            let mut endpoints = Vec::new();
            for target in &replicas {
                let addresses = self.addresses.get(&target.authority).cloned();
                for address in addresses.unwrap_or_default() {
                    let place = self.place(target, address, protocol, tls, &assigned);
                    assigned.insert(place);
                    endpoints.push(place);
                }
            }
            self.targets.push(replicas);
            shards.push(endpoints);
        }
        self.fleet.shards = shards;
    }

    /// The place of an endpoint. A new endpoint gets a free place, or one at the end of the list. `assigned` are the
    /// places that other endpoints of this update have.
    fn place(
        &mut self,
        target: &Target,
        address: SocketAddr,
        protocol: Protocol,
        tls: Option<&Tls>,
        assigned: &BTreeSet<usize>,
    ) -> usize {
        let key = (target.clone(), address);
        if let Some(&place) = self.places.get(&key) {
            return place;
        }

        let tls = tls.filter(|_| target.tls).cloned();
        let peer = Arc::new(Peer::new(target.clone(), address, protocol, tls));
        let place = match self.free_place(assigned) {
            Some(place) => {
                let disappeared = std::mem::replace(&mut self.peers[place], peer);
                self.places
                    .remove(&(disappeared.target.clone(), disappeared.address));
                self.fleet.endpoints[place] = Endpoint::default();
                place
            }
            None => {
                self.peers.push(peer);
                self.fleet.endpoints.push(Endpoint::default());
                self.peers.len() - 1
            }
        };
        self.places.insert(key, place);
        place
    }

    /// The place of an endpoint that has disappeared and has no open calls. `None` while the list is short, so that
    /// an endpoint that comes back soon still has its connections and statistics.
    fn free_place(&self, assigned: &BTreeSet<usize>) -> Option<usize> {
        let configured: usize = self.targets.iter().map(Vec::len).sum();
        if self.peers.len() < 2 * configured + PLACES_SPARE {
            return None;
        }
        let used: BTreeSet<usize> = self.fleet.shards.iter().flatten().copied().collect();
        let is_free = |place: &usize| {
            let is_used = used.contains(place) || assigned.contains(place);
            !is_used && self.fleet.endpoints[*place].in_flight == 0
        };
        (0..self.peers.len()).find(is_free)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replicas_with_new_addresses_all_have_a_place_of_their_own() {
        let target = Target::parse("http://leaf:80/").unwrap();
        let mut state = State {
            fleet: Fleet::new(1, Hedging::default(), 1),
            peers: Vec::new(),
            places: HashMap::new(),
            targets: vec![vec![target]],
            addresses: BTreeMap::new(),
        };
        for change in 0..200_u16 {
            let ports = [1000 + 2 * change, 1001 + 2 * change];
            let addresses = ports.map(|port| SocketAddr::from(([127, 0, 0, 1], port)));
            state
                .addresses
                .insert("leaf:80".to_owned(), addresses.to_vec());
            state.update_shards(Protocol::Http1, None);

            let endpoints = state.fleet.shards[0].iter();
            let called: Vec<SocketAddr> = endpoints.map(|&it| state.peers[it].address).collect();
            assert_eq!(called, addresses, "after {change} changes");
        }
    }
}
