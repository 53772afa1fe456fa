//! Plays scenarios that are written as text, with one core, a clock, and clients and servers with names.
//!
//! A scenario is a list of lines:
//! - `pool KEYS` and `reload KEYS`: the keys of the pool as in the configuration file, `servers: [a, b]` by name
//!   (`reload nothing`: without the pool);
//! - `budget BYTES`: the memory of the proxy (first line only);
//! - `c1 > TEXT`: client 1 sends these bytes; with `>>`, the turn of the worker goes on after that;
//! - `c1 < TEXT`, `c1 silent`: client 1 has got exactly these bytes, or none;
//! - `a > TEXT`, `a silent`: server a has got exactly these bytes, or none (`a#2` means its second connection);
//! - `a < TEXT`: server a sends these bytes;
//! - `c1 eof`, `c1 leaves`, `c1 breaks` (the next write to the client fails), `c1 stops reading`, `c1 reads`,
//!   `c1 closed`, `c1 open`, `c1 forgets` (the bytes that it has got are not checked);
//! - `c1 takes N` (it reads so many bytes), `c1 unread N` (the proxy has left so many of its bytes in the socket);
//! - `a holds` (connections are not accepted until `a up`), `a refuses`, `a accepts`, `a closes`, `a resets`, `a moves`
//!   (to another address), `a stops reading`, `a reads`, `a ejected`, `a live`, `a restored`;
//! - `pause`, `resume`, `drain MS` (a shutdown disconnects clients that were idle for so long);
//! - `shutdown MS`: a shutdown that began so long ago disconnects busy clients;
//! - `wait MS`, `connections N`, `clients N`, `bytes N`, `strays N`, `abandoned N`, `failures N`;
//! - `timed N MS`: the latency histogram has so many requests, with this sum.
//!
//! In a text, `~` is CR LF, `[A B]` is a Redis request, `@a1` is a key that server a has, `<x*9>` is nine times `x`,
//! and `\0` is the byte 0.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use prometheus::{Histogram, HistogramOpts};
use timestamps::MonotonicUs;

use super::pools::pool_config;
use crate::counters::{PoolCounters, WorkerStats};
use crate::ejection::PoolHealth;
use crate::simulation::no_hooks;
use crate::table::{ClientIndex, PoolIndex, UpstreamIndex};
use crate::{Budget, ConnectionState, Core, Failure, PoolPlan};

#[derive(Debug, Default)]
struct Peer {
    index: ClientIndex,
    to_proxy: Vec<u8>,
    wants_eof: bool,
    is_paused: bool,
    from_proxy: Vec<u8>,
    stopped: bool,
    breaks: bool,
    closed: bool,
}

#[derive(Debug, Default)]
struct ServerConnection {
    label: String,
    from_proxy: Vec<u8>,
    to_proxy: Vec<u8>,
    is_up: bool,
    is_paused: bool,
}

pub(super) struct Harness {
    core: Core,
    now: MonotonicUs,
    plan: Option<PoolPlan>,
    keys: BTreeMap<(String, usize), String>,
    stats: Arc<WorkerStats>,
    latency: Histogram,
    peers: BTreeMap<String, Peer>,
    connections: BTreeMap<UpstreamIndex, ServerConnection>,
    holding: BTreeSet<String>,
    refusing: BTreeSet<String>,
    stopped: BTreeSet<String>,
}

/// Runs one scenario.
pub(super) fn play(name: &str, text: &str) {
    let budget = text.lines().find_map(|line| line.strip_prefix("budget "));
    let mut harness = Harness::new(budget.map_or(1 << 30, |budget| budget.trim().parse().unwrap()));
    for (number, line) in text.lines().enumerate() {
        let line = line.trim();
        if line.is_empty() || line.starts_with('#') || line.starts_with("budget ") {
            continue;
        }
        harness.run_line(line).unwrap_or_else(|wrong| {
            panic!("scenario {name:?}, line {}: {line}\n{wrong}", number + 1)
        });
    }
}

fn expect_bytes(found: &mut Vec<u8>, expected: &[u8]) -> Result<(), String> {
    let taken = std::mem::take(found);
    if taken == expected {
        return Ok(());
    }
    let show = |bytes: &[u8]| match bytes.len() {
        0..400 => bytes.escape_ascii().to_string(),
        long => format!("{}… ({long} bytes)", bytes[..200].escape_ascii()),
    };
    Err(format!(
        "expected {}\n   found {}",
        show(expected),
        show(&taken)
    ))
}

fn expect_that(right: bool, found: impl std::fmt::Debug) -> Result<(), String> {
    if right {
        Ok(())
    } else {
        Err(format!("found {found:?}"))
    }
}

impl Harness {
    fn new(bytes_max: usize) -> Harness {
        let stats = Arc::<WorkerStats>::default();
        let budget = Budget::divide(bytes_max, 1).remove(0);
        Harness {
            core: Core::new(Vec::new(), budget, 1, Arc::clone(&stats)),
            now: MonotonicUs::new(1_000_000),
            plan: None,
            keys: BTreeMap::new(),
            stats,
            latency: Histogram::with_opts(HistogramOpts::new("latency", "Latency")).unwrap(),
            peers: BTreeMap::new(),
            connections: BTreeMap::new(),
            holding: BTreeSet::new(),
            refusing: BTreeSet::new(),
            stopped: BTreeSet::new(),
        }
    }

    fn run_line(&mut self, line: &str) -> Result<(), String> {
        self.core.set_now(self.now);
        let (who, what) = line.split_once(' ').unwrap_or((line, ""));
        match who {
            "pool" | "reload" => self.configure(what),
            "wait" => self.wait(what.parse().unwrap()),
            "pause" => self.core.hold_requests(),
            "resume" => self.core.release_requests(),
            "drain" => drop(
                self.core
                    .close_idle(Duration::from_millis(what.parse::<u64>().unwrap())),
            ),
            "shutdown" => {
                let elapsed = Duration::from_millis(what.parse().unwrap());
                self.core.close_between_requests(elapsed);
            }
            "connections" => {
                let alive: Vec<&str> = self
                    .connections
                    .values()
                    .map(|connection| &*connection.label)
                    .collect();
                return expect_that(alive.len() == what.parse::<usize>().unwrap(), alive);
            }
            "clients" => {
                let clients = self.core.clients.len();
                return expect_that(clients == what.parse::<usize>().unwrap(), clients);
            }
            "strays" => {
                let strays = self.stats.stray_replies.get();
                return expect_that(strays == what.parse::<u64>().unwrap(), strays);
            }
            "abandoned" => {
                let abandoned = self.stats.abandoned_requests.get();
                return expect_that(abandoned == what.parse::<u64>().unwrap(), abandoned);
            }
            "failures" => {
                let counters = &self.plan.as_ref().unwrap().counters;
                let failures = counters.pool.forward_error.get();
                return expect_that(failures == what.parse::<u64>().unwrap(), failures);
            }
            "timed" => {
                let millis = self.latency.get_sample_sum() * 1e3;
                let found = format!("{} {millis:.0}", self.latency.get_sample_count());
                return expect_that(found == what, found);
            }
            "bytes" => {
                let bytes = self.core.upstreams.budget.bytes();
                return expect_that(bytes == what.parse::<usize>().unwrap(), bytes);
            }
            _ if who
                .strip_prefix('c')
                .is_some_and(|rest| rest.parse::<u32>().is_ok()) =>
            {
                return self.client(who, what);
            }
            _ => return self.server(who, what),
        }
        self.run();
        Ok(())
    }

    fn configure(&mut self, keys: &str) {
        if keys == "nothing" {
            self.core.reload(Vec::new(), 1);
            return;
        }
        let conf = pool_config(keys);
        let before = self.plan.as_ref();
        let health = PoolHealth::new(&conf, before.map(|plan| &*plan.health), no_hooks);
        let counted = before.map(|plan| (&*plan.health, &*plan.counters));
        let counters = PoolCounters::new(&health, counted);
        let plan = PoolPlan {
            other_counters: Vec::new(),
            latency: Some(self.latency.clone()),
            connections_per_server: conf.server_connections as usize,
            conf: Arc::new(conf),
            health: Arc::new(health),
            counters: Arc::new(counters),
        };
        self.plan = Some(plan.clone());
        self.core.reload(vec![plan], 1);
    }

    fn wait(&mut self, ms: u64) {
        let until = self.now + Duration::from_millis(ms);
        loop {
            let next = self.core.next_deadline();
            if next > until {
                break;
            }
            self.now = next.max(self.now);
            self.core.set_now(self.now);
            // The worker reads the deadline again in the same way. The core must not have moved it into the future.
            if self.now >= self.core.next_deadline() {
                self.core.expire();
            }
            self.run();
        }
        self.now = until;
        self.core.set_now(until);
    }

    // === Texts ===

    /// A key that the server has. The same number gives the same key throughout a scenario.
    fn key_of(&mut self, name: &str, number: usize) -> String {
        if let Some(key) = self.keys.get(&(name.to_owned(), number)) {
            return key.clone();
        }
        let placement = self.plan.as_ref().unwrap().conf.placement();
        let mut owned = (100_000..200_000)
            .map(|key: u32| format!("k{key}"))
            .filter(|key| {
                let server = placement.locate(key.as_bytes(), || 0).unwrap();
                placement.members()[server].label == name
            });
        let key = owned.nth(number).unwrap();
        self.keys.insert((name.to_owned(), number), key.clone());
        key
    }

    /// Replaces the short forms in a text, such as `~` and `[A B]`.
    fn bytes(&mut self, text: &str) -> Vec<u8> {
        let mut out = String::new();
        let mut rest = text;
        while let Some(at) = rest.find('@') {
            out += &rest[..at];
            let name = &rest[at + 1..at + 2];
            let digits = &rest[at + 2..];
            let end = digits
                .find(|c: char| !c.is_ascii_digit())
                .unwrap_or(digits.len());
            out += &self.key_of(name, digits[..end].parse().unwrap_or(0));
            rest = &digits[end..];
        }
        out += rest;
        let mut bytes = Vec::new();
        let mut rest = out.as_str();
        while let Some(first) = rest.chars().next() {
            let (piece, after) = match first {
                '~' => (b"\r\n".to_vec(), &rest[1..]),
                '\\' => (vec![0], &rest[2..]),
                '[' => {
                    let (inside, after) = rest[1..].split_once(']').unwrap();
                    let args: Vec<&[u8]> = inside.split(' ').map(str::as_bytes).collect();
                    let mut request = Vec::new();
                    cache_protocol::resp::push_request(&mut request, &args);
                    (request, after)
                }
                '<' => {
                    let (inside, after) = rest[1..].split_once('>').unwrap();
                    let (what, times) = inside.split_once('*').unwrap();
                    let what = what.replace('~', "\r\n");
                    (what.repeat(times.parse().unwrap()).into_bytes(), after)
                }
                _ => (vec![first as u8], &rest[1..]),
            };
            bytes.extend(piece);
            rest = after;
        }
        bytes
    }

    // === Clients ===

    fn client(&mut self, who: &str, what: &str) -> Result<(), String> {
        if !self.peers.contains_key(who) {
            let (index, closed) = match self.core.accept(PoolIndex::FIRST) {
                Ok(id) => (id.index, false),
                Err(refusal) => {
                    let from_proxy = refusal.to_vec();
                    let peer = Peer {
                        from_proxy,
                        closed: true,
                        ..Peer::default()
                    };
                    self.peers.insert(who.to_owned(), peer);
                    (ClientIndex::default(), true)
                }
            };
            if !closed {
                self.peers.insert(
                    who.to_owned(),
                    Peer {
                        index,
                        ..Peer::default()
                    },
                );
            }
        }
        let (verb, text) = what.split_once(' ').unwrap_or((what, ""));
        let bytes = if matches!(verb, "<" | ">" | ">>") {
            self.bytes(text)
        } else {
            Vec::new()
        };
        let peer = self.peers.get_mut(who).unwrap();
        let index = peer.index;
        match what {
            "connects" => {}
            "forgets" => peer.from_proxy.clear(),
            "silent" => return expect_bytes(&mut peer.from_proxy, b""),
            "closed" => return expect_that(peer.closed, "open"),
            "open" => return expect_that(!peer.closed, "closed"),
            "eof" => peer.wants_eof = true,
            "leaves" => self.core.client_failed(index),
            "stops reading" => peer.stopped = true,
            "reads" => peer.stopped = false,
            "breaks" => peer.breaks = true,
            _ if verb == "takes" => self.core.client_sent(index, text.parse().unwrap()),
            _ if verb == "unread" => {
                let unread = peer.to_proxy.len();
                return expect_that(text.parse() == Ok(unread), unread);
            }
            _ if verb == "<" => return expect_bytes(&mut peer.from_proxy, &bytes),
            _ if verb == ">" || verb == ">>" => peer.to_proxy.extend(bytes),
            _ => return Err("no such line".to_owned()),
        }
        if what == "reads" {
            self.flush_client(index);
        }
        self.read_client(index);
        if verb != ">>" {
            self.run();
        }
        Ok(())
    }

    fn read_client(&mut self, index: ClientIndex) {
        loop {
            let peer = self
                .peers
                .values_mut()
                .find(|peer| peer.index == index && !peer.closed);
            let Some(peer) = peer.filter(|peer| !peer.is_paused) else {
                return;
            };
            if !self.core.client_wants_read(index) {
                peer.is_paused = true;
                return;
            }
            if peer.to_proxy.is_empty() {
                if std::mem::take(&mut peer.wants_eof) {
                    self.core.client_eof(index);
                }
                return;
            }
            let length = peer.to_proxy.len().min(65_536);
            let bytes: Vec<u8> = peer.to_proxy.drain(..length).collect();
            self.core.client_input(index, &bytes);
        }
    }

    fn flush_client(&mut self, index: ClientIndex) {
        if !self.core.has_client(index) {
            return;
        }
        let peer = self
            .peers
            .values_mut()
            .find(|peer| peer.index == index && !peer.closed)
            .unwrap();
        let output = self.core.client_output(index);
        let length = output.len();
        if peer.breaks && length > 0 {
            self.core.client_failed(index);
        } else if !peer.stopped && length > 0 {
            peer.from_proxy.extend_from_slice(output);
            self.core.client_sent(index, length);
        }
        if self.core.client_is_finished(index) {
            peer.closed = true;
            self.core.remove_client(index);
        }
    }

    // === Servers ===

    fn server(&mut self, who: &str, what: &str) -> Result<(), String> {
        let (label, number) = who.split_once('#').unwrap_or((who, "1"));
        let number: usize = number.parse().unwrap();
        let (verb, text) = what.split_once(' ').unwrap_or((what, ""));
        let bytes = if matches!(verb, "<" | ">") {
            self.bytes(text)
        } else {
            Vec::new()
        };
        let health = &self.plan.as_ref().unwrap().health;
        let place = health.servers.position(|server| server.label == label);
        let index = self
            .connections
            .iter()
            .filter(|(_, connection)| connection.label == label)
            .map(|(&index, _)| index)
            .nth(number - 1);
        let connection = index.and_then(|index| self.connections.get_mut(&index));
        match (what, index, connection) {
            ("holds", ..) => drop(self.holding.insert(label.to_owned())),
            ("refuses", ..) => drop(self.refusing.insert(label.to_owned())),
            ("accepts", ..) => drop(self.refusing.remove(label)),
            ("stops reading", ..) => drop(self.stopped.insert(label.to_owned())),
            ("reads", ..) => {
                self.stopped.remove(label);
                for index in self.connections.keys().copied().collect::<Vec<_>>() {
                    self.flush_upstream(index);
                }
            }
            ("ejected", ..) => {
                return expect_that(!health.servers[place.unwrap()].is_live(), "live");
            }
            ("live", ..) => {
                return expect_that(health.servers[place.unwrap()].is_live(), "ejected");
            }
            ("taken back", ..) => health.restore(place.unwrap()),
            ("moves", ..) => {
                let server = Arc::clone(&health.servers[place.unwrap()]);
                self.core.leave_address(&server, |_| true);
            }
            ("silent", _, None) => return Ok(()),
            ("silent", _, Some(connection)) => {
                return expect_bytes(&mut connection.from_proxy, b"");
            }
            ("up", Some(index), Some(connection)) => {
                connection.is_up = true;
                self.holding.remove(label);
                self.core.upstream_up(index);
            }
            ("closes", Some(index), _) => self.core.upstream_failed(index, Failure::Closed),
            ("resets", Some(index), _) => self.core.upstream_failed(index, Failure::Reset),
            (_, Some(_), Some(connection)) if verb == ">" => {
                return expect_bytes(&mut connection.from_proxy, &bytes);
            }
            (_, Some(index), Some(connection)) if verb == "<" => {
                connection.to_proxy.extend(bytes);
                self.read_upstream(index);
            }
            _ => return Err("no such line, or no such connection".to_owned()),
        }
        self.run();
        Ok(())
    }

    fn read_upstream(&mut self, index: UpstreamIndex) {
        loop {
            let Some(connection) = self.connections.get_mut(&index) else {
                return;
            };
            if connection.is_paused || connection.to_proxy.is_empty() {
                return;
            }
            if !self.core.upstream_wants_read(index) {
                connection.is_paused = true;
                return;
            }
            let length = connection.to_proxy.len().min(65_536);
            let bytes: Vec<u8> = connection.to_proxy.drain(..length).collect();
            self.core.upstream_input(index, &bytes);
        }
    }

    fn flush_upstream(&mut self, index: UpstreamIndex) {
        if !self.core.has_upstream(index) {
            return;
        }
        match self.core.upstream_state(index) {
            None => {
                self.connections.remove(&index);
                return self.core.remove_upstream(index);
            }
            Some(ConnectionState::Connecting) => return,
            Some(ConnectionState::Down) => {
                let label = self.core.server(index).label.clone();
                if self.refusing.contains(&label) {
                    return self.core.upstream_failed(index, Failure::Refused);
                }
                self.core.upstream_connecting(index);
                let is_up = !self.holding.contains(&label);
                self.connections.insert(
                    index,
                    ServerConnection {
                        label,
                        is_up,
                        ..ServerConnection::default()
                    },
                );
                if is_up {
                    self.core.upstream_up(index);
                }
                return;
            }
            Some(ConnectionState::Up) => {}
        }
        let connection = self.connections.get_mut(&index).unwrap();
        let output = self.core.upstream_output(index);
        let length = output.len();
        if length > 0 && !self.stopped.contains(&connection.label) {
            connection.from_proxy.extend_from_slice(output);
            self.core.upstream_sent(index, length);
        }
    }

    /// Writes the output of all connections, as a worker does, and repeats that until no output is left.
    fn run(&mut self) {
        loop {
            let mut clients = Vec::new();
            let mut upstreams = Vec::new();
            let mut done = 0;
            self.core.take_upstreams_to_flush(&mut upstreams);
            done += upstreams.len();
            upstreams
                .drain(..)
                .for_each(|index| self.flush_upstream(index));
            self.core.take_clients_to_flush(&mut clients);
            done += clients.len();
            clients.drain(..).for_each(|index| self.flush_client(index));
            self.core.take_clients_to_resume(&mut clients);
            done += clients.len();
            for index in clients.drain(..) {
                if self.core.has_client(index) {
                    self.core.client_resume(index);
                    let mut peers = self.peers.values_mut();
                    if let Some(peer) = peers.find(|peer| peer.index == index && !peer.closed) {
                        peer.is_paused = false;
                    }
                    self.read_client(index);
                }
            }
            self.core.take_upstreams_to_resume(&mut upstreams);
            done += upstreams.len();
            for index in upstreams.drain(..) {
                if let Some(connection) = self.connections.get_mut(&index) {
                    connection.is_paused = false;
                }
                self.read_upstream(index);
            }
            if done == 0 {
                return;
            }
        }
    }
}
