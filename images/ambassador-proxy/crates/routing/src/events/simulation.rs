//! Simulates clients, servers, a network and a clock around a [`Core`], with all choices made from one seed.
//!
//! The simulation calls the core as the worker does. Chance decides how streams are cut into pieces, which connection
//! is read or written next, and which server fails in the middle of a reply. Each client knows which replies its
//! requests may get, and the replies of servers contain the key of the request. So a reply that reaches the wrong
//! client is noticed. At the end, all faults are repaired and all clients disconnect, and the core must have freed
//! everything.
//!
//! The fuzz target `core` uses the simulation too. There, the bytes of the fuzzer make the choices.

mod clients;
mod dedicated_clients;
mod dedicated_server;
mod server;
mod transactions;
mod upstreams;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::config::{Address, Compat, EjectMode, Listen, Password, PoolConfig, ServerConfig};
use crate::counters::{PoolCounters, WorkerStats};
use crate::ejection::{PoolHealth, ServerHooks};
use crate::limits::NEVER;
use crate::placement::{Distribution, Rules};
use crate::table::{ClientIndex, PoolIndex, ServerIndex, TableIndex, UpstreamIndex};
use crate::{Budget, ConnectionState, Core, Failure, PoolPlan};
use cache_protocol::Protocol;
use dedicated_clients::DedicatedClients;
use server::{Mode, Server, Session};
use testing::cache::{Client, Setting};
use timestamps::MonotonicUs;
use transactions::TransactionClient;

/// Number of turns before the faults are repaired.
const TURNS: usize = 120;

/// Result of a simulation.
#[derive(Clone, Copy, Debug, Default)]
pub struct Summary {
    /// Number of right replies.
    pub good: u64,
    /// Number of errors that the clients had to expect.
    pub failed: u64,
    /// Number of clients that were disconnected before they had all replies, and had to expect that.
    pub cut_off: u64,
    /// Number of reloads.
    pub reloads: u64,
    /// Number of commands that were refused because their keys are on different servers.
    pub refused_for_keys: u64,
    /// Number of commands that were refused because the `WATCH` before their transaction was refused.
    pub refused_for_watch: u64,
    /// Number of requests and clients that were refused or disconnected because memory was short.
    pub over_memory: u64,
    /// Number of published messages that have reached a subscriber.
    pub messages: u64,
    /// Number of transactions that did not run because the connection of their `WATCH` was lost.
    pub lost_watches: u64,
}

/// Makes the choices: with the given bytes while there are any, and then with a random number generator.
#[derive(Debug)]
pub(super) struct Rng {
    bytes: std::vec::IntoIter<u8>,
    state: u64,
}

impl Rng {
    /// A number below `limit`.
    pub(super) fn below(&mut self, limit: usize) -> usize {
        if let Some(byte) = self.bytes.next() {
            let low = usize::from(self.bytes.next().unwrap_or(0));
            return (usize::from(byte) << 8 | low) % limit.max(1);
        }
        self.state ^= self.state >> 12;
        self.state ^= self.state << 25;
        self.state ^= self.state >> 27;
        (self.state.wrapping_mul(0x2545_f491_4f6c_dd1d) >> 33) as usize % limit.max(1)
    }

    /// Returns `true` once in so many times on average.
    fn once_in(&mut self, times: usize) -> bool {
        self.below(times) == 0
    }
}

/// Simulated servers have no host names and no health checks.
#[derive(Debug)]
struct NoHooks;

impl ServerHooks for NoHooks {
    fn ejected(&self) {}

    fn login_refused(&self, _reply: &str) -> bool {
        true
    }

    fn login_accepted(&self) {}
}

/// Hooks that do nothing, for the server with any index.
pub(super) fn no_hooks(_index: ServerIndex) -> Arc<dyn ServerHooks> {
    Arc::new(NoHooks)
}

/// A client and its connection to the proxy.
#[derive(Debug)]
struct Peer {
    client: Client,
    pool: String,
    /// Bytes that the proxy has written and the client has not read.
    wire: Vec<u8>,
    /// Most bytes that fit into `wire`.
    window: usize,
    /// Whether the client reads its replies.
    reads: bool,
    /// Whether the client has not read for a while, so that the proxy may disconnect it.
    was_slow: bool,
    /// The core does not want to read from the client until it lists the client again.
    is_paused: bool,
    /// Whether the client closes its side after its last request.
    half_closes: bool,
    /// Whether the core knows that the client sends nothing more.
    eof: bool,
    /// Whether the connection has failed.
    is_gone: bool,
    /// Whether a reload has removed the pool of the client.
    pool_is_gone: bool,
    strict: bool,
}

/// A connection between the proxy and a server.
#[derive(Debug, Default)]
struct ServerConnection {
    label: String,
    session: Session,
    is_up: bool,
    /// The core does not want to read from the server until it lists the connection again.
    is_paused: bool,
    /// The connection fails after so many more bytes.
    bytes_until_failure: Option<usize>,
}

struct World {
    rng: Rng,
    core: Core,
    now: MonotonicUs,
    /// Whether servers and clients may fail.
    faults: bool,
    /// Whether clients send large requests.
    big: bool,
    /// The memory limit of the core.
    bytes_max: usize,
    stats: Arc<WorkerStats>,
    /// Number of clients that the proxy has disconnected because they were slow or needed too much memory.
    cut_off: u64,
    plans: Vec<PoolPlan>,
    /// Index in the core of each pool.
    places: Vec<PoolIndex>,
    peers: BTreeMap<ClientIndex, Peer>,
    transaction_clients: BTreeMap<ClientIndex, TransactionClient>,
    dedicated: DedicatedClients,
    connections: BTreeMap<UpstreamIndex, ServerConnection>,
    servers: BTreeMap<String, Server>,
    /// Number of clients since the start. Each client gets its number as its name.
    names: u32,
    /// Grows with each event. The simulation ends when this number stays the same.
    activity: u64,
    summary: Summary,
    /// Whether the simulation ends. There are then no new requests and no new faults.
    is_ending: bool,
}

/// Runs a simulation with the choices that follow from `seed`.
///
/// # Panics
/// The core has broken a promise.
pub fn run(seed: u64) -> Summary {
    run_with(Rng {
        bytes: Vec::new().into_iter(),
        state: seed.wrapping_mul(0x9e37_79b9) | 1,
    })
}

/// Runs a simulation with the choices that `bytes` make.
///
/// # Panics
/// The core has broken a promise.
pub fn run_bytes(bytes: &[u8]) -> Summary {
    let bytes = bytes.to_vec();
    run_with(Rng {
        bytes: bytes.into_iter(),
        state: 1,
    })
}

fn run_with(rng: Rng) -> Summary {
    let mut world = World::new(rng);
    for _ in 0..TURNS {
        world.turn();
    }
    world.finish();
    world.summary.over_memory = world.stats.over_memory.get();
    world.summary
}

// === impl World: creating ===

impl World {
    fn new(mut rng: Rng) -> World {
        let faults = rng.below(10) < 7;
        let big = rng.once_in(6);
        let bytes_max = match rng.below(8) {
            0 if faults => 100_000,
            1 if faults => 300_000,
            2 if faults && big => 1_000_000,
            _ => 1 << 30,
        };
        let stats = Arc::<WorkerStats>::default();
        let budget = Budget::divide(bytes_max, 1).remove(0);
        let core = Core::new(Vec::new(), budget, 1, Arc::clone(&stats));
        let mut world = World {
            rng,
            core,
            now: MonotonicUs::new(1_000_000),
            faults,
            big,
            bytes_max,
            stats,
            cut_off: 0,
            plans: Vec::new(),
            places: Vec::new(),
            peers: BTreeMap::new(),
            transaction_clients: BTreeMap::new(),
            dedicated: DedicatedClients::default(),
            connections: BTreeMap::new(),
            servers: BTreeMap::new(),
            names: 0,
            activity: 0,
            summary: Summary::default(),
            is_ending: false,
        };
        world.core.set_now(world.now);
        let pools = (0..=world.rng.below(2))
            .map(|number| world.make_pool(number))
            .collect();
        world.serve(pools);
        if world.rng.once_in(2) {
            world.core.preconnect();
        }
        for _ in 0..=world.rng.below(5) {
            world.connect_client();
        }
        world.connect_transaction_clients();
        world
    }

    fn make_pool(&mut self, number: usize) -> PoolConfig {
        let rng = &mut self.rng;
        let protocol = if rng.once_in(2) {
            Protocol::Redis
        } else {
            Protocol::Memcache
        };
        let is_redis = protocol == Protocol::Redis;
        let locked = is_redis && rng.once_in(4);
        let timeout_ms = [None, Some(40), Some(400)][rng.below(3)].filter(|_| self.faults);
        let servers = (0..=rng.below(3))
            .map(|server| make_server(number, server))
            .collect();
        PoolConfig {
            name: format!("p{number}"),
            listen: Listen::Tcp {
                host: "localhost".into(),
                port: 1 + number as u16,
            },
            protocol,
            rules: Rules {
                hash_tag: Some(*b"{}"),
                distribution: [Distribution::Modula, Distribution::Random][rng.below(12) / 11],
                ..Rules::default()
            },
            timeout: timeout_ms.map(Duration::from_millis),
            preconnect: rng.once_in(4),
            redis_auth: locked.then(|| Password::from(server::PASSWORD.to_owned())),
            redis_db: if is_redis && rng.once_in(4) { 3 } else { 0 },
            server_connections: if rng.once_in(4) { 2 } else { 1 },
            auto_eject_hosts: rng.once_in(2),
            server_retry_timeout: Duration::from_millis(50),
            server_failure_limit: 1 + rng.below(2) as u32,
            servers,
            compat: if rng.once_in(4) {
                Compat::Strict
            } else {
                Compat::Friendly
            },
            eject_mode: if rng.once_in(3) {
                EjectMode::FailFast
            } else {
                EjectMode::Remap
            },
            resp3: is_redis && rng.once_in(2),
            flush_all: rng.once_in(2),
            own_connections: if self.faults && rng.once_in(4) {
                2
            } else {
                100
            },
            split_transactions: rng.once_in(2),
            ..PoolConfig::default()
        }
    }

    /// Gives the core these pools, as `workers` does.
    fn serve(&mut self, pools: Vec<PoolConfig>) {
        let before = std::mem::take(&mut self.plans);
        for conf in pools {
            let old = before.iter().find(|old| old.conf.name == conf.name);
            let health = PoolHealth::new(&conf, old.map(|old| &*old.health), no_hooks);
            let counted = old.map(|old| (&*old.health, &*old.counters));
            let counters = PoolCounters::new(&health, counted);
            if old.is_some_and(|old| old.conf.servers != conf.servers) {
                self.dedicated.changed_pools.insert(conf.name.clone());
            }
            for server in &conf.servers {
                let is_redis = conf.protocol == Protocol::Redis;
                let locked = conf.redis_auth.is_some();
                let new = || Server::new(&server.label, is_redis, locked, conf.redis_db);
                self.servers.entry(server.label.clone()).or_insert_with(new);
            }
            self.plans.push(PoolPlan {
                other_counters: Vec::new(),
                latency: None,
                connections_per_server: conf.server_connections as usize,
                conf: Arc::new(conf),
                health: Arc::new(health),
                counters: Arc::new(counters),
            });
        }
        self.places = self.core.reload(self.plans.clone(), 7);
    }

    fn connect_client(&mut self) {
        let pool = self.rng.below(self.plans.len());
        let conf = Arc::clone(&self.plans[pool].conf);
        let Ok(id) = self.core.accept(self.places[pool]) else {
            panic!("there is no limit")
        };
        self.names += 1;
        let faults = self.faults || conf.rules.distribution == Distribution::Random;
        let setting = Setting {
            redis: conf.protocol == Protocol::Redis,
            fails: faults,
            forgets: faults,
            large: self.big,
            simulated: true,
            strict: conf.compat == Compat::Strict,
            resp3: conf.resp3,
            flush_all: conf.flush_all,
            password: conf.redis_auth.as_ref().map(|_| server::PASSWORD),
        };
        let peer = Peer {
            client: Client::new(self.names, setting),
            pool: conf.name.clone(),
            wire: Vec::new(),
            window: [1, 1_000, 100_000, 3_000_000][self.rng.below(4)].max(1),
            reads: true,
            was_slow: false,
            is_paused: false,
            half_closes: false,
            eof: false,
            is_gone: false,
            pool_is_gone: false,
            strict: setting.strict,
        };
        assert!(
            self.peers.insert(id.index, peer).is_none(),
            "a place is used twice"
        );
    }
}

fn make_server(pool: usize, number: usize) -> ServerConfig {
    let label = format!("p{pool}s{number}");
    ServerConfig {
        name_given: true,
        address: Address::Tcp {
            host: label.clone(),
            port: 1,
        },
        label,
        weight: 1,
        line: 1,
    }
}

// === impl World: turns ===

impl World {
    fn turn(&mut self) {
        // Even without a timeout in its pool, connecting fails after some seconds.
        let may_take_long =
            self.faults || self.connections.values().all(|connection| connection.is_up);
        self.now += match self.rng.below(40) {
            0 if self.faults && !self.is_ending => Duration::from_millis(45),
            1 if self.rng.once_in(4) && may_take_long => Duration::from_secs(3),
            _ => Duration::from_micros(self.rng.below(300) as u64),
        };
        self.core.set_now(self.now);
        for _ in 0..=self.rng.below(6) {
            self.event();
        }
        self.run_transaction_clients();
        self.run_dedicated_clients();
        if self.now >= self.core.next_deadline() {
            self.core.expire();
        }
        self.flush();
        self.check_invariants();
    }

    /// Lets something happen that chance decides.
    fn event(&mut self) {
        let choice = self.rng.below(100);
        match choice {
            0..20 => self.with_peer(World::send_next_request),
            20..40 => self.with_peer(World::read_client),
            40..58 => self.with_peer(World::client_reads),
            58..75 => self.with_connection(World::server_works),
            75..95 => self.with_connection(World::read_upstream),
            _ if self.is_ending => {}
            95 => self.change_client(),
            96 if self.peers.len() < 8 => self.connect_client(),
            97 if self.rng.once_in(3) => self.reload(),
            _ if self.faults => self.cause_fault(),
            _ => {}
        }
    }

    /// Calls `act` for any client.
    fn with_peer(&mut self, act: fn(&mut World, ClientIndex)) {
        let at = self.rng.below(self.peers.len());
        if let Some(&index) = self.peers.keys().nth(at) {
            act(self, index);
        }
    }

    /// Calls `act` for any connection to a server.
    fn with_connection(&mut self, act: fn(&mut World, UpstreamIndex)) {
        let at = self.rng.below(self.connections.len());
        if let Some(&index) = self.connections.keys().nth(at) {
            act(self, index);
        }
    }

    /// Checks what must be true at any time.
    fn check_invariants(&mut self) {
        self.check_dedicated_connections();
        let core = &self.core;
        let clients: usize = core
            .clients
            .iter()
            .map(|(_, client)| client.footprint())
            .sum();
        let ups: usize = core
            .upstreams
            .connections
            .iter()
            .map(|(_, up)| up.accounted_bytes())
            .sum();
        assert_eq!(
            core.upstreams.budget.bytes(),
            clients + ups,
            "the account of bytes"
        );
        // The core notices the limit after a read, and lets each client keep a few bytes.
        let tolerance = self.bytes_max / 8 + 65_536 + 512 * core.clients.len();
        assert!(
            clients + ups <= self.bytes_max + tolerance,
            "{clients} bytes for clients and {ups} for servers exceed the limit of {}",
            self.bytes_max
        );
        for (index, up) in core.upstreams.connections.iter() {
            let blocked = core
                .clients
                .iter()
                .filter(|(_, client)| client.flow.blocked_upstreams().contains(&index));
            assert_eq!(
                up.flow.blocking_clients() as usize,
                blocked.count(),
                "clients that block {index}"
            );
            assert!(
                up.pending.timed_out() <= up.pending.len(),
                "more expired than expected"
            );
        }
        for (index, client) in core.clients.iter() {
            assert_eq!(
                client.request_bytes,
                client.count_request_bytes(),
                "requests of client {index}"
            );
        }
    }
}

// === impl World: the end ===

impl World {
    /// Repairs all faults, waits for all replies, and closes all connections. Then the core must have freed everything.
    fn finish(&mut self) {
        self.is_ending = true;
        for server in self.servers.values_mut() {
            server.mode = Mode::Serves;
        }
        for peer in self.peers.values_mut().filter(|peer| !peer.is_gone) {
            peer.reads = true;
            peer.window = 3_000_000;
        }
        self.settle();
        self.disconnect_transaction_clients();
        self.disconnect_dedicated_clients();
        let state = self.state();
        for (index, peer) in &mut self.peers {
            peer.client.settle();
            let wants = &peer.client.wants;
            assert!(
                wants.is_empty(),
                "client {index} never got its replies: {wants:?} {state}"
            );
            assert!(
                !peer.client.has_partial_reply(),
                "client {index} got half a reply"
            );
            assert_eq!(
                peer.client.sent,
                peer.client.outbox.len(),
                "{index} was not read"
            );
        }
        let waiting = self
            .core
            .clients
            .iter()
            .find(|(_, client)| client.replies.in_flight() > 0);
        assert!(waiting.is_none(), "requests without a reply");
        for (index, up) in self.core.upstreams.connections.iter() {
            assert!(
                up.pending.is_empty() && up.out.is_empty(),
                "requests on connection {index} have no reply"
            );
            assert!(
                up.server_index.is_some(),
                "connection {index} belongs to no server"
            );
            assert!(
                up.usage.streaming_client().is_none(),
                "connection {index} is reserved for a request that has ended"
            );
        }
        for peer in self.peers.values_mut() {
            peer.half_closes = true;
        }
        self.settle();
        assert!(self.peers.is_empty(), "clients that should be gone");
        assert!(self.core.clients.is_empty());
        let ups: Vec<UpstreamIndex> = self.connections.keys().copied().collect();
        for index in ups {
            self.core.upstream_failed(index, Failure::Closed);
        }
        self.settle();
        let core = &mut self.core;
        assert!(
            core.upstreams.connections.is_empty(),
            "connections that should be gone"
        );
        assert_eq!(
            core.upstreams.budget.bytes(),
            0,
            "bytes that belong to no connection"
        );
        core.refresh_gauges();
        let pools = core.upstreams.pools.iter().flatten().count();
        assert_eq!(pools, self.plans.len(), "pools that should be gone");
        for plan in &self.plans {
            assert_eq!(plan.counters.pool.client_connections.get(), 0);
            assert_eq!(
                plan.health
                    .clients
                    .load(std::sync::atomic::Ordering::Relaxed),
                0
            );
            for server in &plan.counters.servers {
                assert_eq!(server.server_connections.get(), 0, "a gauge of connections");
                assert_eq!((server.in_queue.get(), server.out_queue.get()), (0, 0));
            }
        }
    }

    /// Describes all connections, for messages of failed checks.
    fn state(&self) -> String {
        let mut text = format!(
            "\nnow {} next {}\n",
            self.now.ticks(),
            self.core.next_deadline().ticks()
        );
        for (index, client) in self.core.clients.iter() {
            text += &format!(
                "client {index}: {:?}, in flight {}, out {}, remainder {}, {:?}, streaming {}\n",
                client.replies.ending(),
                client.replies.in_flight(),
                client.replies.output().len(),
                client.remainder.len(),
                client.flow,
                client.streaming.is_some(),
            );
        }
        for (index, up) in self.core.upstreams.connections.iter() {
            let connection = self.connections.get(&index);
            text += &format!(
                "connection {index}: {:?}, dead {}, server {:?}, out {}, pending_replies {:?}, expired {}, \
                 remainder {}, blocked by {}, owner {:?}, handshake {}, {:?}, waits {:?}\n",
                up.link.state(),
                up.link.is_closed(),
                up.server_index,
                up.out.len(),
                up.pending.front(),
                up.pending.timed_out(),
                up.reader.remainder_bytes(),
                up.flow.blocking_clients(),
                up.usage.streaming_client(),
                up.out.handshake_replies(),
                connection.map(|connection| (
                    connection.session.inbox.len(),
                    connection.session.outbox.len(),
                    connection.bytes_until_failure
                )),
                connection.map(|connection| connection.is_paused),
            );
        }
        text
    }

    /// Lets time pass until nothing more happens.
    fn settle(&mut self) {
        for _ in 0..100_000 {
            let before = self.activity;
            self.core.set_now(self.now);
            for index in self.peers.keys().copied().collect::<Vec<_>>() {
                self.read_client(index);
                self.client_reads(index);
            }
            self.run_transaction_clients();
            self.run_dedicated_clients();
            for index in self.connections.keys().copied().collect::<Vec<_>>() {
                self.server_works(index);
                self.read_upstream(index);
            }
            if self.now >= self.core.next_deadline() {
                self.core.expire();
            }
            self.flush();
            self.check_invariants();
            if self.activity != before {
                self.now += Duration::from_micros(10);
                continue;
            }
            match self.core.next_deadline() {
                NEVER => return,
                next => self.now = self.now.max(next),
            }
        }
        panic!("something goes on for ever: {}", self.state());
    }
}

fn assert_unique<I: Copy + Ord + std::fmt::Debug>(list: &[I]) {
    let mut sorted = list.to_vec();
    sorted.sort_unstable();
    sorted.dedup();
    assert_eq!(sorted.len(), list.len(), "listed twice: {list:?}");
}
