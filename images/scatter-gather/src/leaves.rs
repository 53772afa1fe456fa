//! The leaves of a route: looks up the addresses of their host names, and keeps the connections to each address.
//!
//! [`resolver`] decides which addresses belong to a name. An endpoint is one address of a leaf.
//! Calls refer to endpoints by their indices in a list, so an endpoint that has disappeared keeps its index until a
//! new endpoint needs it.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::join_all;
use gathering::balance::{Balancer, Endpoint, EndpointId};
use gathering::hedge::{HedgeConfig, Hedging};
use gathering::shard::ShardNumber;
use management::NamedMutex;
use parking_lot::Mutex;
use resolver::Name;
use tokio::task::JoinSet;
use tracing::info;

use crate::client::{CONNECT_TIMEOUT, Peer, Tls};
use crate::config::{Leaf, Protocol, Target};
use crate::srv;

mod file;

/// Pause between two lookups of a host name while its leaves respond.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(30);
/// Lower limit of [`short_timeout`]. A connection to another continent can take this time (RFC 8305, 5).
const SHORT_TIMEOUT_MIN: Duration = Duration::from_millis(250);
/// Indices of disappeared endpoints are reused only when the list is this much longer than twice the configured
/// leaves.
const SPARE_SLOTS: usize = 64;

/// The leaves of one route, or the replicas of a merge container.
pub(crate) struct Leaves {
    state: NamedMutex<State>,
    /// Tasks that look up names or read the file of leaves. They end when this value is dropped.
    followers: Mutex<JoinSet<()>>,
    /// Why the current content of the file of leaves is not in use.
    pub(crate) file_error: Mutex<Option<String>>,
}

struct State {
    protocol: Protocol,
    tls: Option<Tls>,
    balancer: Balancer,
    /// The connections to each endpoint, in the same order as [`Balancer::endpoints`].
    peers: Vec<Arc<Peer>>,
    /// The index of each endpoint in `peers`.
    indices: HashMap<(Target, SocketAddr), EndpointId>,
    /// The configured replicas of each shard.
    targets: Vec<Vec<Target>>,
    /// The addresses of each host name. A name is missing until its first lookup has succeeded.
    addresses: BTreeMap<String, Vec<SocketAddr>>,
    /// The host names that are being looked up.
    names: BTreeMap<String, Arc<Name>>,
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
            protocol: leaf.protocol,
            tls,
            balancer: Balancer::new(shards, Hedging::new(hedge), seed),
            peers: Vec::new(),
            indices: HashMap::new(),
            targets: Vec::new(),
            addresses: BTreeMap::new(),
            names: BTreeMap::new(),
        };
        let leaves = Arc::new(Self {
            state: NamedMutex::new("leaves", state),
            followers: Mutex::default(),
            file_error: Mutex::default(),
        });
        match &leaf.file {
            Some(file) => {
                let following = file::follow(&leaves, file.clone(), shards);
                leaves.followers.lock().spawn(following);
            }
            None => leaves.set_targets(leaf.targets.clone()),
        }
        leaves
    }

    /// Runs a function with exclusive access to the balancer.
    pub(crate) fn with<T>(&self, work: impl FnOnce(&mut Balancer) -> T) -> T {
        work(&mut self.state.lock().balancer)
    }

    /// The connections to an endpoint.
    pub(crate) fn peer(&self, endpoint: EndpointId) -> Arc<Peer> {
        Arc::clone(&self.state.lock().peers[endpoint.0])
    }

    /// The connections to all endpoints, also to those that have disappeared.
    pub(crate) fn peers(&self) -> Vec<Arc<Peer>> {
        self.state.lock().peers.clone()
    }

    /// The replicas of each shard, with a copy of their statistics. Requests wait while the original is in use.
    pub(crate) fn replicas(&self) -> Vec<Vec<(SocketAddr, Endpoint)>> {
        let state = self.state.lock();
        let endpoints = &state.balancer.endpoints;
        let replica =
            |&index: &EndpointId| (state.peers[index.0].address, endpoints[index].clone());
        let replicas = |indices: &Vec<EndpointId>| indices.iter().map(replica).collect();
        state.balancer.shards.iter().map(replicas).collect()
    }

    /// Names of the parameters that select the shard at a leaf, such as `part` in `?part={shard}`.
    pub(crate) fn reserved_parameters(&self) -> Vec<String> {
        let state = self.state.lock();
        let names: BTreeSet<&String> = state
            .targets
            .iter()
            .flatten()
            .flat_map(|target| &target.reserved)
            .collect();
        names.into_iter().cloned().collect()
    }

    /// Whether a shard has a replica that is not in `tried`.
    pub(crate) fn has_other(&self, shard: ShardNumber, tried: &[EndpointId]) -> bool {
        self.with(|balancer| {
            balancer.shards[shard.0]
                .iter()
                .any(|replica| !tried.contains(replica))
        })
    }

    /// Whether a shard has a replica that is not in `tried`, or a host name whose lookup may bring one.
    pub(crate) fn may_have_other(&self, shard: ShardNumber, tried: &[EndpointId]) -> bool {
        self.has_other(shard, tried) || self.state.lock().names_of(shard).next().is_some()
    }

    /// Looks up the names of a shard after a failed call, because its leaves may have moved. If the request has tried
    /// all known replicas, waits for the result, so that the request can call a new one.
    pub(crate) async fn look_up_after_failure(
        &self,
        shard: ShardNumber,
        tried: &[EndpointId],
        time_left: Duration,
    ) {
        let names: Vec<Arc<Name>> = self.state.lock().names_of(shard).cloned().collect();
        if self.has_other(shard, tried) {
            names.iter().for_each(Name::refresh);
        } else {
            self.resolve(&names, time_left).await;
        }
    }

    /// Resolves names, and leaves the request time for its calls. If DNS is slow, the known addresses stay.
    async fn resolve(&self, names: &[Arc<Name>], time_left: Duration) {
        let wait_max = short_timeout(time_left).min(time_left / 2);
        join_all(names.iter().map(|name| name.resolve(wait_max))).await;
        for name in names {
            self.update_addresses(name);
        }
    }

    /// Waits for the first addresses of shards that have none yet, as after a start or a reload.
    pub(crate) async fn first_lookups(&self, shards: &[ShardNumber], time_left: Duration) {
        let may_have_address = |name: &&Arc<Name>| name.is_new() || !name.addresses().is_empty();
        let mut names = Vec::new();
        {
            let state = self.state.lock();
            for &shard in shards {
                if state.balancer.shards[shard.0].is_empty() {
                    names.extend(state.names_of(shard).filter(may_have_address).cloned());
                }
            }
        }
        if !names.is_empty() {
            self.resolve(&names, time_left).await;
        }
    }

    /// Whether a shard has more than one replica.
    pub(crate) fn has_replicas(&self, shard: ShardNumber) -> bool {
        self.with(|balancer| {
            let replicas = balancer.shards.get(shard.0);
            replicas.is_some_and(|replicas| replicas.len() > 1)
        })
    }

    /// The first shard for which no address of a leaf is known.
    pub(crate) fn shard_without_address(&self) -> Option<ShardNumber> {
        self.with(|balancer| balancer.shards.iter().position(Vec::is_empty))
            .map(ShardNumber)
    }

    /// Explains why a shard has no address, with the host names that the user has to check.
    pub(crate) fn why_no_address(&self, shard: ShardNumber) -> String {
        let state = self.state.lock();
        let mut names: Vec<&str> = state
            .targets
            .get(shard.0)
            .into_iter()
            .flatten()
            .map(|target| target.authority.as_str())
            .collect();
        names.dedup();
        if names.is_empty() {
            return "the file of leaves has no URL for it".to_owned();
        }
        let names = names.join(", ");
        format!("DNS returned no address for {names}; check the host name in the URL")
    }

    /// The shards for which the last call to every leaf has failed, with these leaves.
    pub(crate) fn failing_shards(&self) -> Vec<(ShardNumber, Vec<Arc<Peer>>)> {
        let state = self.state.lock();
        let mut failing = Vec::new();
        for (shard, endpoints) in state.balancer.shards.iter().enumerate() {
            if state.balancer.all_failed(endpoints) {
                let peers = endpoints
                    .iter()
                    .map(|&index| Arc::clone(&state.peers[index.0]));
                failing.push((ShardNumber(shard), peers.collect()));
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

        let mut followers = self.followers.lock();
        for text in names {
            let name = srv::name(&text);
            self.update_addresses(&name);
            let is_host_name = text.parse::<SocketAddr>().is_err();
            if is_host_name && !self.state.lock().names.contains_key(&text) {
                followers.spawn(follow(Arc::downgrade(self), Arc::clone(&name)));
                self.state.lock().names.insert(text, name);
            }
        }
        drop(followers);
        self.state.lock().update_shards();
    }

    /// Updates the endpoints to the current addresses of a name.
    fn update_addresses(&self, name: &Name) {
        let mut state = self.state.lock();
        let mut addresses = name.addresses();
        addresses.sort_unstable();
        let name = name.as_str();
        if state.addresses.get(name).map_or(&[][..], Vec::as_slice) == addresses {
            return;
        }
        let texts: Vec<String> = addresses.iter().map(ToString::to_string).collect();
        info!(
            name,
            addresses = %texts.join(","),
            "found the addresses of a leaf or merge container"
        );
        state.addresses.insert(name.to_owned(), addresses);
        state.update_shards();
    }
}

/// How long a request waits for a connection or for a lookup, if there may be another leaf to call afterwards.
pub(crate) fn short_timeout(time_left: Duration) -> Duration {
    (time_left / 3).clamp(SHORT_TIMEOUT_MIN, CONNECT_TIMEOUT)
}

/// Stores the addresses of a name whenever they change.
async fn follow(leaves: Weak<Leaves>, name: Arc<Name>) {
    let changed = |_| {
        if let Some(leaves) = leaves.upgrade() {
            leaves.update_addresses(&name);
        }
    };
    name.follow(LOOKUP_INTERVAL, changed).await;
}

// === impl State ===

impl State {
    /// The host names of the replicas of a shard.
    fn names_of(&self, shard: ShardNumber) -> impl Iterator<Item = &Arc<Name>> {
        self.targets
            .get(shard.0)
            .into_iter()
            .flatten()
            .filter_map(|target| self.names.get(&target.authority))
    }

    /// Assigns to each shard the endpoints of its replicas, by the addresses that are known.
    fn update_shards(&mut self) {
        let mut shards = Vec::with_capacity(self.targets.len());
        let mut assigned = BTreeSet::new();
        for replicas in self.targets.clone() {
            let mut endpoints = Vec::new();
            for target in &replicas {
                let addresses = self.addresses.get(&target.authority).cloned();
                for address in addresses.unwrap_or_default() {
                    let index = self.index(target, address, &assigned);
                    assigned.insert(index);
                    endpoints.push(index);
                }
            }
            shards.push(endpoints);
        }
        self.balancer.shards = shards;
    }

    /// The index of an endpoint. A new endpoint gets a free index, or one at the end of the list. `assigned` are the
    /// indices that other endpoints of this update have.
    fn index(
        &mut self,
        target: &Target,
        address: SocketAddr,
        assigned: &BTreeSet<EndpointId>,
    ) -> EndpointId {
        let key = (target.clone(), address);
        if let Some(&index) = self.indices.get(&key) {
            return index;
        }

        let tls = self.tls.clone().filter(|_| target.tls);
        let peer = Arc::new(Peer::new(target.clone(), address, self.protocol, tls));
        let index = match self.free_index(assigned) {
            Some(index) => {
                let disappeared = std::mem::replace(&mut self.peers[index.0], peer);
                self.indices
                    .remove(&(disappeared.target.clone(), disappeared.address));
                self.balancer.endpoints[index] = Endpoint::default();
                index
            }
            None => {
                self.peers.push(peer);
                self.balancer.endpoints.push(Endpoint::default());
                EndpointId(self.peers.len() - 1)
            }
        };
        self.indices.insert(key, index);
        index
    }

    /// The index of an endpoint that has disappeared and has no open calls. `None` while the list is short, so that
    /// an endpoint that comes back soon still has its connections and statistics.
    fn free_index(&self, assigned: &BTreeSet<EndpointId>) -> Option<EndpointId> {
        let configured: usize = self.targets.iter().map(Vec::len).sum();
        if self.peers.len() < 2 * configured + SPARE_SLOTS {
            return None;
        }
        let used: BTreeSet<EndpointId> = self.balancer.shards.iter().flatten().copied().collect();
        let is_free = |index: &EndpointId| {
            let is_used = used.contains(index) || assigned.contains(index);
            !is_used && self.balancer.endpoints[*index].in_flight == 0
        };
        (0..self.peers.len()).map(EndpointId).find(is_free)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn state(targets: Vec<Vec<Target>>) -> State {
        State {
            protocol: Protocol::Http1,
            tls: None,
            balancer: Balancer::new(1, Hedging::new(HedgeConfig::default()), 1),
            peers: Vec::new(),
            indices: HashMap::new(),
            targets,
            addresses: BTreeMap::new(),
            names: BTreeMap::new(),
        }
    }

    #[test]
    fn a_leaf_that_returns_to_its_address_keeps_its_endpoint_among_many_shards() {
        let replicas = |shard| vec![Target::parse(&format!("http://leaf-{shard}:80/")).unwrap()];
        let mut state = state((0..100).map(replicas).collect());
        let address = |port| vec![SocketAddr::from(([127, 0, 0, 1], port))];
        for shard in 0..100 {
            let name = format!("leaf-{shard}:80");
            state.addresses.insert(name, address(1000 + shard));
        }
        state.update_shards();
        let first = Arc::clone(&state.peers[state.balancer.shards[0][0].0]);

        for port in [2000, 2001, 1000] {
            let name = "leaf-0:80".to_owned();
            state.addresses.insert(name, address(port));
            state.update_shards();
        }

        let last = &state.peers[state.balancer.shards[0][0].0];
        assert!(Arc::ptr_eq(&first, last));
    }

    #[test]
    fn replicas_with_new_addresses_get_distinct_endpoints() {
        let target = Target::parse("http://leaf:80/").unwrap();
        let mut state = state(vec![vec![target]]);
        for change in 0..200_u16 {
            let ports = [1000 + 2 * change, 1001 + 2 * change];
            let addresses = ports.map(|port| SocketAddr::from(([127, 0, 0, 1], port)));
            state
                .addresses
                .insert("leaf:80".to_owned(), addresses.to_vec());
            state.update_shards();

            let called: Vec<SocketAddr> = state.balancer.shards[0]
                .iter()
                .map(|&it| state.peers[it.0].address)
                .collect();
            assert_eq!(called, addresses, "after {change} changes");
        }
    }
}
