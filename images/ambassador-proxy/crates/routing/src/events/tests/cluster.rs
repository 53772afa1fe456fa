//! Simulates clients that send pipelines to a Redis Cluster while its slots move, with all choices made from one seed.
//!
//! The core learns of each change late. Still, no client may get an error, each write must be executed once, and the
//! writes of a client to one key must keep their order.

mod nodes;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use cache_protocol::Scan;
use cache_protocol::resp::{ReplyScan, push_request};
use testing::rng::Rng;
use timestamps::MonotonicUs;

use super::pools::{pool_config, server_config};
use crate::config::SlotRange;
use crate::counters::PoolCounters;
use crate::ejection::PoolHealth;
use crate::simulation::no_hooks;
use crate::slots::slot_of;
use crate::table::{ClientIndex, PoolIndex, ServerIndex, TableIndex, UpstreamIndex};
use crate::{Budget, ConnectionState, Core, PoolPlan};
use nodes::{Cluster, Connection, Migration, values_of};

const TAGS: [&str; 4] = ["a", "b", "c", "d"];
const KEYS_PER_TAG: usize = 3;
const CLIENTS: usize = 3;
const NODES: usize = 4;
const TURNS: usize = 600;

/// A reply that a client waits for.
struct Expected {
    reply: String,
    /// The writes that this reply confirms, as key and number.
    writes: Vec<(String, u64)>,
    /// Whether this is an `EXEC` after `WATCH`, which may also report a conflict.
    may_conflict: bool,
}

#[derive(Default)]
struct Peer {
    outbox: Vec<u8>,
    inbox: Vec<u8>,
    expected: VecDeque<Expected>,
    is_paused: bool,
}

struct World {
    rng: Rng,
    core: Core,
    now: MonotonicUs,
    plan: Option<PoolPlan>,
    cluster: Cluster,
    /// Whether each node has a replica, which redirects reads as the node does.
    has_replicas: bool,
    /// The nodes that have had each slot. A slot never returns to one of them.
    former_owners: BTreeSet<(u16, usize)>,
    peers: Vec<Peer>,
    connections: BTreeMap<UpstreamIndex, Connection>,
    /// Grows with each write. The remainder of a division by [`CLIENTS`] is the index of its client.
    last_write: u64,
    confirmed: BTreeMap<String, Vec<u64>>,
}

#[test]
fn simulated_clients_do_not_notice_that_slots_move() {
    let mut redirects = BTreeMap::<String, u64>::new();
    let seeds = testing::rng::seeds(200);
    for seed in seeds.clone() {
        let played = std::panic::catch_unwind(|| World::new(seed).play());
        for (kind, count) in played.unwrap_or_else(|_| panic!("TEST_SEED={seed} replays this")) {
            *redirects.entry(kind).or_default() += count;
        }
    }
    eprintln!("seeds {seeds:?}: {redirects:?}");
    let kinds = [
        "-ASK",
        "-MOVED",
        "-TRYAGAIN",
        "-ASK of a replica",
        "-MOVED of a replica",
    ];
    assert!(seeds.count() < 200 || kinds.iter().all(|kind| redirects.contains_key(*kind)));
}

impl World {
    fn new(seed: u64) -> World {
        let budget = Budget::divide(1 << 30, 1).remove(0);
        let mut world = World {
            rng: Rng::new(seed),
            core: Core::new(Vec::new(), budget, 1, Arc::default()),
            now: MonotonicUs::new(1_000_000),
            plan: None,
            cluster: Cluster::default(),
            has_replicas: seed.is_multiple_of(3),
            former_owners: BTreeSet::new(),
            peers: Vec::new(),
            connections: BTreeMap::new(),
            last_write: 0,
            confirmed: BTreeMap::new(),
        };
        for tag in TAGS {
            let slot = slot_of(tag.as_bytes());
            let node = world.below(2);
            world.cluster.owners.insert(slot, node);
            world.former_owners.insert((slot, node));
        }
        world.discover();
        for _ in 0..CLIENTS {
            world.core.accept(PoolIndex::FIRST).unwrap();
            world.peers.push(Peer::default());
        }
        world
    }

    fn below(&mut self, limit: usize) -> usize {
        self.rng.below(limit)
    }

    /// Returns how often each kind of redirect has occurred.
    fn play(mut self) -> BTreeMap<String, u64> {
        for _ in 0..TURNS {
            self.event();
            self.pass_time(Duration::from_micros(200));
        }
        self.finish_migration();
        self.discover();
        self.settle();
        self.judge();
        self.cluster.redirects
    }

    fn event(&mut self) {
        let client = self.below(CLIENTS);
        let position = self.below(self.connections.len().max(1));
        let connection = self.connections.keys().nth(position).copied();
        let amount = 1 + self.below(200);
        match (self.below(100), connection) {
            (0..12, _) => self.send_next_request(client),
            (12..30, _) => self.read_client(client, amount),
            (30..60, Some(index)) => self.serve(index, amount % 4),
            (60..92, Some(index)) => self.read_upstream(index, amount),
            (92..98, _) => self.move_slots(),
            (98, _) => self.discover(),
            _ => {}
        }
    }

    /// Lets everything happen until all clients have their replies.
    fn settle(&mut self) {
        for _ in 0..2_000 {
            for client in 0..CLIENTS {
                self.read_client(client, usize::MAX);
            }
            for index in self.connections.keys().copied().collect::<Vec<_>>() {
                self.serve(index, usize::MAX);
                self.read_upstream(index, usize::MAX);
            }
            self.pass_time(Duration::from_micros(1_000));
            if self.peers.iter().all(|peer| peer.expected.is_empty()) {
                return;
            }
        }
        panic!("a client never gets its replies");
    }

    fn judge(&mut self) {
        for (key, executed) in &self.cluster.writes {
            let confirmed = self.confirmed.remove(key).unwrap_or_default();
            for client in 0..CLIENTS as u64 {
                let is_of_client = |number: &&u64| **number % CLIENTS as u64 == client;
                let executed: Vec<_> = executed.iter().filter(is_of_client).collect();
                let confirmed: Vec<_> = confirmed.iter().filter(is_of_client).collect();
                assert_eq!(executed, confirmed, "writes of client {client} to {key}");
            }
        }
        assert_eq!(self.confirmed, BTreeMap::new(), "never executed");

        for client in (0..CLIENTS).map(ClientIndex::new) {
            self.core.client_eof(client);
            self.core.remove_client(client);
        }
        for _ in 0..3 {
            self.settle_connections();
        }
        assert_eq!(self.core.upstreams.budget.bytes(), 0, "bytes that are left");
    }

    fn settle_connections(&mut self) {
        self.flush_upstreams();
        for index in self.connections.keys().copied().collect::<Vec<_>>() {
            self.serve(index, usize::MAX);
            self.read_upstream(index, usize::MAX);
        }
    }
}

// === impl World: the cluster ===

impl World {
    /// Takes the next step of a migration, or moves a whole slot at once, as a failover does.
    fn move_slots(&mut self) {
        let tag = TAGS[self.below(TAGS.len())];
        let number = self.below(KEYS_PER_TAG + 1);
        if let Some(migration) = &mut self.cluster.migration {
            if number == KEYS_PER_TAG {
                return self.finish_migration();
            }
            let is_its_tag = |tag: &&str| slot_of(tag.as_bytes()) == migration.slot;
            let tag = TAGS.into_iter().find(is_its_tag).unwrap();
            migration.moved_keys.insert(format!("{{{tag}}}{number}"));
            return;
        }

        let slot = slot_of(tag.as_bytes());
        let target = self.below(NODES);
        if self.former_owners.insert((slot, target)) {
            self.cluster.migration = Some(Migration {
                slot,
                target,
                moved_keys: BTreeSet::new(),
            });
        }
        if number == 0 {
            self.finish_migration();
        }
    }

    fn finish_migration(&mut self) {
        if let Some(migration) = self.cluster.migration.take() {
            self.cluster.owners.insert(migration.slot, migration.target);
        }
    }

    /// Tells the core the present primaries and their slots.
    fn discover(&mut self) {
        let mut primaries: Vec<usize> = self.former_owners.iter().map(|&(_, node)| node).collect();
        primaries.sort_unstable();
        primaries.dedup();

        let names: Vec<String> = primaries.iter().map(|node| format!("n{node}")).collect();
        let mut conf = pool_config(&format!("redis: true, servers: [{}]", names.join(", ")));
        conf.cluster = true;
        conf.split_transactions = true;
        if self.has_replicas {
            for (index, node) in primaries.iter().enumerate() {
                conf.servers.push(server_config(&format!("r{node}")));
                conf.replica_of.push(ServerIndex::new(index));
            }
        }
        for (&slot, owner) in &self.cluster.owners {
            conf.slots.push(SlotRange {
                slots: slot..=slot,
                server: ServerIndex::new(primaries.binary_search(owner).unwrap()),
            });
        }

        let previous = self.plan.take();
        let previous = previous.as_ref();
        let health = PoolHealth::new(&conf, previous.map(|plan| &*plan.health), no_hooks);
        let counted = previous.map(|plan| (&*plan.health, &*plan.counters));
        let plan = PoolPlan {
            other_counters: Vec::new(),
            counters: Arc::new(PoolCounters::new(&health, counted)),
            latency: None,
            connections_per_server: 2,
            conf: Arc::new(conf),
            health: Arc::new(health),
        };
        self.plan = Some(plan.clone());
        self.core.reload(vec![plan], 1);
    }

    fn serve(&mut self, index: UpstreamIndex, requests: usize) {
        let connection = self.connections.get_mut(&index).unwrap();
        for _ in 0..requests {
            if !self.cluster.serve(connection) {
                return;
            }
        }
    }
}

// === impl World: the clients ===

impl World {
    fn key(&mut self, tag: &str) -> String {
        format!("{{{tag}}}{}", self.below(KEYS_PER_TAG))
    }

    fn any_key(&mut self) -> String {
        let tag = TAGS[self.below(TAGS.len())];
        self.key(tag)
    }

    /// Adds a request, or a transaction, to the pipeline of a client.
    fn send_next_request(&mut self, client: usize) {
        self.last_write += CLIENTS as u64;
        let number = self.last_write + client as u64;
        let text = number.to_string();
        let tag = TAGS[self.below(TAGS.len())];
        let key = self.key(tag);
        let other_key = match self.below(2) {
            0 => self.key(tag),
            _ => self.any_key(),
        };
        let write = (key.clone(), number);
        let both_writes = vec![write.clone(), (other_key.clone(), number)];
        let integer = format!(":{number}\r\n");

        let choice = self.below(12);
        let peer = &mut self.peers[client];
        match choice {
            0 | 1 => {
                let reply = values_of(&[&key, &other_key, &key]);
                peer.send(&["MGET", &key, &other_key, &key], &reply, Vec::new());
            }
            2 | 3 => {
                let request = ["MSET", &key, &text, &other_key, &text];
                peer.send(&request, "+OK\r\n", both_writes);
            }
            4 => peer.send(&["BLPOP", &key, &text], &integer, vec![write]),
            5 | 6 => {
                peer.send(&["MULTI"], "+OK\r\n", Vec::new());
                peer.send(&["RPUSH", &key, &text], "+QUEUED\r\n", Vec::new());
                peer.send(&["RPUSH", &other_key, &text], "+QUEUED\r\n", Vec::new());
                peer.send(&["EXEC"], &format!("*2\r\n{integer}{integer}"), both_writes);
            }
            7 => {
                peer.send(&["WATCH", &key], "+OK\r\n", Vec::new());
                peer.send(&["MULTI"], "+OK\r\n", Vec::new());
                peer.send(&["RPUSH", &key, &text], "+QUEUED\r\n", Vec::new());
                peer.send(&["EXEC"], &format!("*1\r\n{integer}"), vec![write]);
                peer.expected.back_mut().unwrap().may_conflict = true;
            }
            _ => peer.send(&["RPUSH", &key, &text], &integer, vec![write]),
        }
    }

    fn take_replies(&mut self, client: usize) {
        let peer = &mut self.peers[client];
        while let Ok(Scan::Done(length)) = ReplyScan::default().scan(&peer.inbox) {
            let reply = String::from_utf8(peer.inbox.drain(..length).collect()).unwrap();
            let expected = peer.expected.pop_front().expect("a request for each reply");
            if expected.may_conflict && reply == "*-1\r\n" {
                continue;
            }
            assert_eq!(reply, expected.reply, "reply to client {client}");
            for (key, number) in expected.writes {
                self.confirmed.entry(key).or_default().push(number);
            }
        }
    }
}

impl Peer {
    fn send(&mut self, request: &[&str], reply: &str, writes: Vec<(String, u64)>) {
        let args: Vec<&[u8]> = request.iter().map(|arg| arg.as_bytes()).collect();
        push_request(&mut self.outbox, &args);
        self.expected.push_back(Expected {
            reply: reply.to_owned(),
            writes,
            may_conflict: false,
        });
    }
}

// === impl World: the worker ===

impl World {
    fn read_client(&mut self, client: usize, bytes_max: usize) {
        let peer = &mut self.peers[client];
        if peer.is_paused || peer.outbox.is_empty() {
            return;
        }
        if !self.core.client_wants_read(ClientIndex::new(client)) {
            peer.is_paused = true;
            return;
        }
        let length = bytes_max.min(peer.outbox.len());
        let bytes: Vec<u8> = peer.outbox.drain(..length).collect();
        self.core.client_input(ClientIndex::new(client), &bytes);
    }

    fn read_upstream(&mut self, index: UpstreamIndex, bytes_max: usize) {
        let outbox = &mut self.connections.get_mut(&index).unwrap().outbox;
        if !outbox.is_empty() && self.core.upstream_wants_read(index) {
            let length = bytes_max.min(outbox.len());
            let bytes: Vec<u8> = outbox.drain(..length).collect();
            self.core.upstream_input(index, &bytes);
        }
    }

    /// Ends a turn of the worker: handles the timeouts, and writes all output.
    fn pass_time(&mut self, duration: Duration) {
        self.now += duration;
        self.core.set_now(self.now);
        if self.now >= self.core.next_deadline() {
            self.core.expire();
        }

        let mut list = Vec::new();
        self.core.take_clients_to_resume(&mut list);
        for index in list.drain(..) {
            self.peers[index.position()].is_paused = false;
            self.core.client_resume(index);
        }
        self.flush_upstreams();
        self.core.take_clients_to_flush(&mut list);
        for index in list {
            assert!(!self.core.client_is_finished(index), "{index} is closed");
            let output = self.core.client_output(index).to_vec();
            self.core.client_sent(index, output.len());
            self.peers[index.position()].inbox.extend(output);
            self.take_replies(index.position());
        }
    }

    fn flush_upstreams(&mut self) {
        let mut list = Vec::new();
        self.core.take_upstreams_to_flush(&mut list);
        for index in list {
            match self.core.upstream_state(index) {
                None => {
                    self.connections.remove(&index);
                    self.core.remove_upstream(index);
                }
                Some(ConnectionState::Up) => {
                    let output = self.core.upstream_output(index).to_vec();
                    self.core.upstream_sent(index, output.len());
                    let connection = self.connections.get_mut(&index).unwrap();
                    connection.inbox.extend(output);
                }
                Some(_) => {
                    let mut connection = Connection::default();
                    connection.node = self.core.server(index).label[1..].parse().unwrap();
                    connection.is_replica = self.core.server(index).label.starts_with('r');
                    self.connections.insert(index, connection);
                    self.core.upstream_connecting(index);
                    self.core.upstream_up(index);
                }
            }
        }
    }
}
