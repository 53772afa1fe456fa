//! One pool as a worker sees it: which server has a key, and which connection leads to that server.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use cache_pools::rejections::Remedy;
use cache_protocol::Protocol;
use cache_protocol::description::Description;
use cache_protocol::resp::RespVersion;
use retry_policy::RetryPolicy;
use timestamps::MonotonicUs;

use crate::config::{Compat, EjectMode, PoolConfig};
use crate::counters::PoolCounters;
use crate::ejection::{PoolHealth, Version};
use crate::failure::{Failure, is_cluster_down};
use crate::latency::Sampler;
use crate::placement::{Distribution, Placement};
use crate::slots::{SlotTable, slot_of};
use crate::table::{ClientIndex, PerServer, ServerIndex, TableIndex, UpstreamIndex};
use crate::time::{Timeout, millisecond_of};

/// Pauses after failed attempts to connect to a server.
const RECONNECT: RetryPolicy = RetryPolicy {
    first_pause: Duration::from_millis(5),
    pause_max: Duration::from_millis(500),
};
/// Maximum number of idle connections per server that are kept for the next large requests.
const SPARE_MAX: usize = 2;
/// Maximum number of idle dedicated connections that are kept per server and protocol.
const IDLE_MAX: usize = 64;
/// Commands that any server can handle go to the server of this key, as in nutcracker.
pub(crate) const PLACEHOLDER: &[u8] = b"placeholder";

/// Configuration and shared state with which a worker serves a pool.
#[derive(Clone, Debug)]
pub struct PoolPlan {
    /// The pool as the configuration file describes it.
    pub conf: Arc<PoolConfig>,
    /// Which servers are ejected. All workers share this.
    pub health: Arc<PoolHealth>,
    /// The counters of this worker for the pool.
    pub counters: Arc<PoolCounters>,
    /// The counters of the other workers, which this one only reads.
    pub other_counters: Vec<Arc<PoolCounters>>,
    /// Gets the latency of a sample of the requests, in seconds. All workers share this.
    pub latency: Option<prometheus::Histogram>,
    /// How many connections to each server this worker may use for ordinary requests, at least 1.
    pub connections_per_server: usize,
}

/// The connections of a worker to one server, as indices in `Upstreams::connections`.
#[derive(Debug, Default)]
pub(crate) struct ServerConnections {
    /// Connections that clients share. The first list is for RESP2 and memcached, the second one
    /// for RESP3. The place in a list decides which clients use the connection.
    shared: [Vec<Option<UpstreamIndex>>; 2],
    /// Idle connections that are kept for large requests.
    spare: Vec<UpstreamIndex>,
    /// Idle connections that are kept for clients that need a dedicated one, for RESP2 and for RESP3.
    idle: [Vec<UpstreamIndex>; 2],
    pub(crate) generation: Generation,
    /// `READONLY` replaces no connection before this time.
    pub(crate) reconnect_at: MonotonicUs,
    /// The worker does not try to connect before this time.
    retry_at: MonotonicUs,
    /// How often connecting has failed since it last succeeded.
    failed_attempts: u32,
    /// Why the last attempt to connect failed. `None` after it succeeded.
    last_failure: Option<Failure>,
}

/// A period of uninterrupted contact with a server. After an interruption, another process may listen at its address.
#[derive(Clone, Debug, Default)]
pub(crate) struct Generation(Arc<()>);

impl PartialEq for Generation {
    fn eq(&self, other: &Generation) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

#[derive(Debug)]
pub(crate) struct Pool {
    pub(crate) plan: PoolPlan,
    pub(crate) protocol: Protocol,
    /// Whether the pool has `compat: strict`, so that it behaves as nutcracker does.
    pub(crate) strict: bool,
    pub(crate) timeout: Option<Timeout>,
    /// Clients of this worker.
    pub(crate) clients: u32,
    /// The connections to each server, in the order of the configuration.
    pub(crate) connections: PerServer<ServerConnections>,
    /// For each primary, the indices of its replicas.
    replicas: PerServer<Vec<ServerIndex>>,
    /// Whether any primary has a replica.
    pub(crate) has_replicas: bool,
    /// A reload has removed the pool from the configuration. It disappears with its last client and
    /// its last connection.
    pub(crate) is_removed: bool,
    /// The commands that were learnt from a server, by their names in lower case.
    pub(crate) commands: HashMap<Vec<u8>, Arc<Description>>,
    /// Which server has a slot, if the servers are nodes of a Redis Cluster.
    slots: Option<SlotTable>,
    /// Which live server has a key, in any other pool.
    placement: Arc<Placement>,
    /// The value of `PoolHealth::epoch` for which `placement` was made.
    epoch: u64,
    /// The value of `PoolHealth::epoch` for which the dedicated connections of clients were checked.
    checked_epoch: u64,
    /// Whether the pool has `eject_mode: fail_fast`, so that ejected servers keep their keys.
    pub(crate) fail_fast: bool,
    pub(crate) sampler: Sampler,
    /// State of the random number generator.
    random: u64,
}

/// Determines which keys belong to the servers that received a request.
#[derive(Debug)]
pub(crate) struct Owners {
    placement: Arc<Placement>,
    /// The server of each fragment of the request.
    servers: Vec<ServerIndex>,
}

// === impl Owners ===

impl Owners {
    /// Whether the server of a fragment owns `key`.
    pub(crate) fn owns(&self, fragment: usize, key: &[u8]) -> bool {
        self.placement.locate(key, || 0) == Some(self.servers[fragment])
    }
}

// === impl Pool ===

impl Pool {
    pub(crate) fn new(plan: PoolPlan, seed: u64) -> Pool {
        let conf = &plan.conf;
        let mut replicas = PerServer::from(vec![Vec::new(); conf.primaries().len()]);
        for (replica, &primary) in (replicas.len()..).zip(&conf.replica_of) {
            replicas[primary].push(ServerIndex::new(replica));
        }
        Pool {
            replicas,
            has_replicas: !conf.replica_of.is_empty(),
            protocol: conf.protocol,
            strict: conf.compat == Compat::Strict,
            timeout: conf.timeout.map(Timeout::new),
            clients: 0,
            connections: conf.servers.iter().map(|_| Default::default()).collect(),
            is_removed: false,
            commands: HashMap::new(),
            slots: conf.cluster.then(|| SlotTable::new(&conf.slots)),
            placement: Arc::new(conf.placement()),
            epoch: 0,
            checked_epoch: 0,
            fail_fast: conf.eject_mode == EjectMode::FailFast,
            sampler: Sampler::default(),
            // The generator would only return zeros for the seed 0.
            random: seed | 1,
            plan,
        }
    }

    /// Number of servers in the configuration, with ejected ones and without replicas.
    #[inline]
    pub(crate) fn server_count(&self) -> usize {
        self.replicas.len()
    }

    /// The servers in the configuration, with ejected ones and without replicas.
    pub(crate) fn primaries(&self) -> impl Iterator<Item = ServerIndex> + use<> {
        self.replicas.indices()
    }

    /// The server from which a client reads the keys of `primary`. A client keeps its replica while that works, so that
    /// it does not see a value go back.
    pub(crate) fn reader(
        &self,
        primary: ServerIndex,
        client: u32,
        now: MonotonicUs,
    ) -> ServerIndex {
        let replicas = &self.replicas[primary];
        let (before, from_own) = replicas.split_at(client as usize % replicas.len().max(1));
        let works = |&replica: &ServerIndex| {
            !self.plan.health.servers[replica].is_bypassed()
                && self.may_connect(replica, now).is_ok()
        };
        from_own
            .iter()
            .chain(before)
            .copied()
            .find(works)
            .unwrap_or(primary)
    }

    /// A number that spreads the clients of all proxies over the replicas.
    pub(crate) fn draw(&mut self) -> u32 {
        next_random(&mut self.random)
    }

    /// Whether the servers are nodes of a Redis Cluster.
    #[inline]
    pub(crate) fn is_cluster(&self) -> bool {
        self.slots.is_some()
    }

    /// The slot of a key in a cluster, where the keys of a request must share one. 0 in any other pool.
    #[inline]
    pub(crate) fn slot(&self, key: &[u8]) -> u16 {
        if self.is_cluster() { slot_of(key) } else { 0 }
    }

    /// The node of a cluster that has a slot.
    pub(crate) fn server_of_slot(&self, slot: u16) -> ServerIndex {
        self.slots
            .as_ref()
            .map_or(ServerIndex::FIRST, |slots| slots.server(slot))
    }

    /// Whether all keys that begin with `prefix` are in one place, because it has a complete hash tag.
    pub(crate) fn has_hash_tag(&self, prefix: &[u8]) -> bool {
        if self.is_cluster() {
            return crate::slots::hash_tag(prefix).is_some();
        }
        self.plan.conf.rules.hashed_part(prefix) != prefix
    }

    /// Whether one server has all data of the pool, so that commands without keys can go there.
    pub(crate) fn has_one_server(&self) -> bool {
        self.server_count() == 1 && !self.is_cluster()
    }

    /// Notes a rejected request for the status, and logs the first of its kind. Applications often hide the error reply.
    #[cold]
    pub(crate) fn note_rejection(&self, request: &str, remedy: Remedy, now: MonotonicUs) {
        if !self.plan.health.rejections.note(request, remedy, now) {
            return;
        }
        let message = match remedy {
            Remedy::FlushAll => {
                "a client has sent flush_all, which is turned off; the pool needs the setting flush_all: true"
            }
            _ => "rejected a client's request; further ones of this kind show only in the status",
        };
        let pool = &self.plan.conf.name;
        tracing::warn!(target: "ambassador_proxy::routing::pool", pool, request, remedy = remedy.advice(), "{message}");
    }

    /// Whether this failure of an ordinary command may close the client's connection instead of sending an error.
    ///
    /// A pool that has never had a primary is probably misconfigured, and an error reply points that out.
    pub(crate) fn disconnects_after(&self, failure: Failure) -> bool {
        let conf = &self.plan.conf;
        let disconnects = conf.disconnect_on_server_loss || conf.sentinel.is_some();
        disconnects && failure.is_lost_server() && failure != Failure::NoPrimary
    }

    /// Whether a client may be disconnected instead of getting this reply of a server.
    pub(crate) fn disconnects_after_reply(&self, reply: &[u8]) -> bool {
        self.plan.conf.disconnect_on_server_loss && is_cluster_down(reply)
    }

    /// Whether this is a `sentinel` pool that can serve nothing without its primary.
    pub(crate) fn depends_on_one_primary(&self, now: MonotonicUs) -> bool {
        self.plan.conf.sentinel.is_some()
            && self.reader(ServerIndex::FIRST, 0, now) == ServerIndex::FIRST
    }

    /// The servers that are not ejected.
    ///
    /// # Errors
    /// All servers are ejected.
    pub(crate) fn live_servers(&self) -> Result<Vec<ServerIndex>, Failure> {
        let live = self.plan.health.live();
        let servers: Vec<ServerIndex> = self.primaries().filter(|&server| live[server]).collect();
        if servers.is_empty() {
            return Err(Failure::Refused);
        }
        Ok(servers)
    }

    /// The current key ownership of these servers. `None` if each server owns all keys that it stores.
    pub(crate) fn owners(&mut self, servers: Vec<ServerIndex>) -> Option<Owners> {
        if self.ignores_keys() || self.is_cluster() {
            return None;
        }
        if self.plan.health.epoch() != self.epoch {
            self.update_placement();
        }
        let placement = Arc::clone(&self.placement);
        Some(Owners { placement, servers })
    }

    /// Whether a server was ejected or restored since the last call.
    pub(crate) fn take_change_of_servers(&mut self) -> bool {
        let epoch = self.plan.health.epoch();
        std::mem::replace(&mut self.checked_epoch, epoch) != epoch
    }

    /// Whether the key of a request has no effect on which server gets the request.
    #[inline]
    pub(crate) fn ignores_keys(&self) -> bool {
        let is_random = self.placement.rules().distribution == Distribution::Random;
        !self.is_cluster() && (self.server_count() == 1 || is_random)
    }

    /// Finds the server that has `key`. Ejected servers have no keys, unless the pool has
    /// `eject_mode: fail_fast`.
    #[inline]
    pub(crate) fn locate(&mut self, key: &[u8], now: MonotonicUs) -> Result<ServerIndex, Failure> {
        if let Some(slots) = &self.slots {
            return Ok(slots.server(slot_of(key)));
        }
        let health = &self.plan.health;
        health.restore_due(millisecond_of(now));
        if health.epoch() != self.epoch {
            self.update_placement();
        }

        let random = &mut self.random;
        let server = self.placement.locate(key, || next_random(random));
        let server = server.ok_or(Failure::Refused)?;
        if self.fail_fast && !self.plan.health.servers[server].is_live() {
            return Err(Failure::HostDown);
        }
        Ok(server)
    }

    /// Checks that a memcached server is recent enough for a meta command. A server of unknown version passes.
    pub(crate) fn check_meta(
        &self,
        server: ServerIndex,
        version_min: Version,
    ) -> Result<(), Failure> {
        match self.plan.health.servers[server].version() {
            Some(version) if version < version_min => Err(Failure::TooOld),
            _ => Ok(()),
        }
    }

    /// Spreads the keys again, after a server was ejected or restored.
    #[cold]
    fn update_placement(&mut self) {
        self.epoch = self.plan.health.epoch();
        if !self.fail_fast {
            self.placement = Arc::new(
                self.placement
                    .with_live(&self.plan.health.live().as_slice()[..self.server_count()]),
            );
        }
    }

    /// The connection to a server that a client uses, if it is open.
    ///
    /// A client always uses the same connection to a server, so that it reads what it has written.
    #[inline]
    pub(crate) fn connection(
        &self,
        server: ServerIndex,
        resp: RespVersion,
        client: ClientIndex,
    ) -> Option<UpstreamIndex> {
        let shared = &self.connections[server].shared[resp as usize];
        *shared.get(client.position() % self.plan.connections_per_server)?
    }

    /// Sets the connection to a server that a client uses, together with some of the other clients.
    pub(crate) fn set_connection(
        &mut self,
        server: ServerIndex,
        resp: RespVersion,
        client: ClientIndex,
        upstream: UpstreamIndex,
    ) {
        let count = self.plan.connections_per_server;
        let shared = &mut self.connections[server].shared[resp as usize];
        shared.resize(count, None);
        shared[client.position() % count] = Some(upstream);
    }

    /// Removes a connection that is closed, or that will be.
    pub(crate) fn forget_connection(&mut self, server: ServerIndex, upstream: UpstreamIndex) {
        let connections = &mut self.connections[server];
        for slot in connections.shared.iter_mut().flatten() {
            if *slot == Some(upstream) {
                *slot = None;
            }
        }
        connections.spare.retain(|&spare| spare != upstream);
        for idle in &mut connections.idle {
            idle.retain(|&idle| idle != upstream);
        }
    }

    /// Removes all connections to a server from the pool, and returns them.
    pub(crate) fn take_connections(&mut self, server: ServerIndex) -> ServerConnections {
        std::mem::take(&mut self.connections[server])
    }

    /// Takes an idle connection for a large request, if there is one.
    pub(crate) fn take_spare(&mut self, server: ServerIndex) -> Option<UpstreamIndex> {
        self.connections[server].spare.pop()
    }

    /// Keeps an idle connection for the next large request. Returns `false` if there are enough.
    pub(crate) fn keep_spare(&mut self, server: ServerIndex, upstream: UpstreamIndex) -> bool {
        let spare = &mut self.connections[server].spare;
        if spare.len() >= SPARE_MAX {
            return false;
        }
        spare.push(upstream);
        true
    }

    /// Takes an idle connection for a client that needs a dedicated one, if there is one.
    pub(crate) fn take_idle(
        &mut self,
        server: ServerIndex,
        resp: RespVersion,
    ) -> Option<UpstreamIndex> {
        self.connections[server].idle[resp as usize].pop()
    }

    /// Keeps an idle connection for the next client that needs a dedicated one. Returns `false` if there are enough.
    pub(crate) fn keep_idle(
        &mut self,
        server: ServerIndex,
        resp: RespVersion,
        upstream: UpstreamIndex,
    ) -> bool {
        let idle = &mut self.connections[server].idle[resp as usize];
        if idle.len() >= IDLE_MAX.min(self.plan.conf.own_connections as usize) {
            return false;
        }
        idle.push(upstream);
        true
    }

    /// Whether the worker may try to connect to a server now.
    ///
    /// # Errors
    /// Why the last attempt failed, if the pause after it is not over.
    pub(crate) fn may_connect(&self, server: ServerIndex, now: MonotonicUs) -> Result<(), Failure> {
        let connections = &self.connections[server];
        match connections.last_failure {
            Some(failure) if now < connections.retry_at => Err(failure),
            _ => Ok(()),
        }
    }

    /// Counts a failure of a server. Too many failures in a row eject the server.
    pub(crate) fn count_failure(&self, server: ServerIndex, now: MonotonicUs) {
        let health = &self.plan.health;
        if health.count_failure(server, millisecond_of(now)) {
            let server = &health.servers[server].label;
            tracing::warn!(target: "ambassador_proxy::routing::pool", %server, "server ejected after repeated failures; it gets no requests until it recovers");
        }
    }

    /// Notes that a server has accepted a connection, so the next attempt needs no pause.
    pub(crate) fn connected(&mut self, server: ServerIndex) {
        let connections = &mut self.connections[server];
        connections.failed_attempts = 0;
        connections.last_failure = None;
    }

    /// Notes that connecting to a server has failed, and sets the pause before the next attempt.
    ///
    /// The pause doubles with each failure. A random part keeps many proxies from connecting at the
    /// same moment. Strict pools make no pause, as nutcracker.
    pub(crate) fn connect_failed(
        &mut self,
        server: ServerIndex,
        failure: Failure,
        now: MonotonicUs,
    ) {
        // Clients that are disconnected decide when to try again. They expect that once one connection works, all do.
        let disconnects = self.disconnects_after(failure) && !self.plan.conf.is_replica(server);
        if self.strict || self.plan.conf.passthrough || disconnects {
            return;
        }
        let jitter = next_random(&mut self.random) % 512 + 512;
        let connections = &mut self.connections[server];
        let pause = RECONNECT.pause(connections.failed_attempts);
        connections.failed_attempts += 1;
        connections.retry_at = now + pause * jitter / 1024;
        connections.last_failure = Some(failure);
    }
}

// === impl ServerConnections ===

impl ServerConnections {
    /// Notes the end of a connection that was in use. Only shared connections that stay open prove that the server
    /// is still the same.
    pub(crate) fn note_end_of(&mut self, upstream: UpstreamIndex) {
        let mut shared = self.shared.iter().flatten().flatten().peekable();
        if shared.peek().is_none() || shared.any(|&shared| shared == upstream) {
            self.generation = Generation::default();
        }
    }

    /// All connections, shared, spare and idle ones.
    pub(crate) fn all(&self) -> impl Iterator<Item = UpstreamIndex> + '_ {
        let shared = self.shared.iter().flatten().flatten();
        let idle = self.idle.iter().flatten();
        shared.chain(&self.spare).chain(idle).copied()
    }
}

/// The next number of an xorshift64* generator, for the `random` distribution and for pauses.
/// The numbers can be predicted, so they must not protect anything.
#[inline]
fn next_random(state: &mut u64) -> u32 {
    *state ^= *state >> 12;
    *state ^= *state << 25;
    *state ^= *state >> 27;
    (state.wrapping_mul(0x2545_f491_4f6c_dd1d) >> 32) as u32
}
