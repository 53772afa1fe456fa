//! Simulated clients, and the pipelines that they write.

use std::collections::VecDeque;

use cache_protocol::resp::push_request;

use super::{CLIENTS, FAILING_SHARD, SHARDS, World};
use crate::table::{ClientIndex, PoolIndex, TableIndex};

const SOCKET_BYTES: [usize; 3] = [16_384, 65_536, 200_000];

/// The facts that the name of a key tells the servers. Each client has one value in each shard.
#[derive(Clone, Copy, Debug)]
pub(super) struct Key {
    pub(super) client: usize,
    pub(super) shard: usize,
    /// Grows with each use of a key.
    pub(super) number: usize,
    /// Bytes that are added to the value.
    pub(super) padding: usize,
    pub(super) needs_primary: bool,
}

/// A reply that a client waits for.
#[derive(Clone, Debug)]
pub(super) enum Expected {
    Status(&'static str, Key),
    Write(Key),
    Read(Key),
    Array(Vec<Expected>),
}

#[derive(Default)]
pub(super) struct Peer {
    name: usize,
    pub(super) pipeline: Vec<u8>,
    /// Bytes of the pipeline that the proxy has read.
    pub(super) consumed: usize,
    /// Capacity of the socket in each direction.
    pub(super) socket_bytes: usize,
    /// Bytes that the proxy has written and the client has not read.
    pub(super) wire: Vec<u8>,
    pub(super) inbox: Vec<u8>,
    pub(super) expected: VecDeque<Expected>,
    /// For each shard, the number of the last write that was confirmed.
    pub(super) confirmed: [usize; SHARDS],
    pub(super) watches_failing_shard: bool,
    pub(super) has_got_error: bool,
    pub(super) half_closes: bool,
    pub(super) has_sent_eof: bool,
    pub(super) is_paused: bool,
    /// Whether all keys are in the failing shard, as those of a job queue.
    has_one_tag: bool,
    is_shared: bool,
    /// Whether the failing shard may have executed requests of this client before.
    pub(super) has_resent: bool,
    /// The requests since the client was last idle.
    batch: Vec<(Vec<u8>, Expected)>,
    /// Where the first request with a key of a healthy shard ends in the pipeline.
    pub(super) healthy_end: Option<usize>,
    /// Bytes of the pipeline that the proxy has read before it decided to close.
    pub(super) received: usize,
}

// === impl Key ===

impl Key {
    pub(super) fn read(name: &[u8]) -> Key {
        let mut fields = str::from_utf8(name).unwrap().split(':').skip(1);
        let mut next = || fields.next().unwrap().parse().unwrap();
        Key {
            client: next(),
            shard: next(),
            number: next(),
            padding: next(),
            needs_primary: next() == 1,
        }
    }

    fn name(self, tags: &[String]) -> String {
        let Key {
            client,
            shard,
            number,
            padding,
            ..
        } = self;
        let needs_primary = u8::from(self.needs_primary);
        format!(
            "{{{}}}:{client}:{shard}:{number}:{padding}:{needs_primary}",
            tags[shard]
        )
    }
}

// === impl Expected ===

impl Expected {
    fn needs_healthy_shard(&self) -> bool {
        match self {
            Expected::Status(_, key) | Expected::Write(key) | Expected::Read(key) => {
                key.shard != FAILING_SHARD
            }
            Expected::Array(elements) => elements.iter().any(Expected::needs_healthy_shard),
        }
    }

    pub(super) fn needs_failing_shard(&self) -> bool {
        match self {
            Expected::Status(_, key) | Expected::Write(key) | Expected::Read(key) => {
                key.shard == FAILING_SHARD
            }
            Expected::Array(elements) => elements.iter().any(Expected::needs_failing_shard),
        }
    }
}

// === impl Peer ===

impl Peer {
    /// Whether the client is blocked in `write`, and so reads nothing.
    pub(super) fn is_writing(&self) -> bool {
        let is_closing = self.waits_after_half_close() && !self.has_sent_eof;
        is_closing || self.pipeline.len() - self.consumed > self.socket_bytes
    }

    /// Waiting for the half-close to be read stands for a proxy that is faster than the client.
    pub(super) fn waits_after_half_close(&self) -> bool {
        self.half_closes && self.socket_bytes == SOCKET_BYTES[0]
    }

    fn send(&mut self, request: &[&str], expected: Expected) {
        let args: Vec<&[u8]> = request.iter().map(|arg| arg.as_bytes()).collect();
        let mut bytes = Vec::new();
        push_request(&mut bytes, &args);
        self.push(bytes, expected);
    }

    fn push(&mut self, request: Vec<u8>, expected: Expected) {
        self.pipeline.extend(&request);
        if expected.needs_healthy_shard() && !request.ends_with(b"MULTI\r\n") {
            self.healthy_end.get_or_insert(self.pipeline.len());
        }
        self.batch.push((request, expected.clone()));
        self.expected.push_back(expected);
    }
}

// === impl World ===

impl World {
    /// Connects a client if one is missing, and gives an idle client its next pipeline.
    pub(super) fn start_pipeline(&mut self) {
        if self.peers.len() < CLIENTS {
            self.last_number += 1;
            let peer = Peer {
                name: self.last_number,
                has_one_tag: self.rng.one_in(4),
                is_shared: self.rng.one_in(4),
                socket_bytes: *self.rng.pick(&SOCKET_BYTES),
                ..Peer::default()
            };
            self.peers
                .insert(self.core.accept(PoolIndex::FIRST).unwrap().index, peer);
        }
        let index = ClientIndex::new(self.rng.below(CLIENTS));
        let may_send = |peer: &Peer| {
            peer.expected.len() < if peer.is_shared { 8 } else { 1 } && !peer.half_closes
        };
        if !self.peers.get(&index).is_some_and(may_send) {
            return;
        }

        let mut peer = self.peers.remove(&index).unwrap();
        let is_long = self.setting.has_large_values && self.rng.one_in(4);
        let requests = if is_long {
            30 + self.rng.below(30)
        } else {
            1 + self.rng.below(8)
        };
        self.note("shared connection", !peer.expected.is_empty());
        if peer.expected.is_empty() {
            peer.watches_failing_shard = false;
            peer.batch.clear();
        }
        for _ in 0..requests {
            self.add_request(&mut peer, is_long);
        }
        peer.half_closes = self.rng.one_in(4);
        self.peers.insert(index, peer);
    }

    /// Connects a disconnected client again, which sends all requests of its batch once more.
    pub(super) fn resend(&mut self, closed: Peer) {
        let mut peer = Peer {
            name: closed.name,
            socket_bytes: closed.socket_bytes,
            has_one_tag: closed.has_one_tag,
            has_resent: true,
            ..Peer::default()
        };
        for (request, expected) in closed.batch {
            peer.push(request, expected);
        }
        self.nodes.resending_clients.insert(peer.name);
        self.cases.insert("pipeline resent");
        self.peers
            .insert(self.core.accept(PoolIndex::FIRST).unwrap().index, peer);
    }

    fn draw_shard(&mut self, peer: &Peer) -> usize {
        if peer.has_one_tag {
            FAILING_SHARD
        } else {
            self.rng.below(SHARDS)
        }
    }

    fn key(&mut self, peer: &Peer, shard: usize, is_large: bool, needs_primary: bool) -> Key {
        self.last_number += 1;
        let padding_max = if is_large {
            *self.rng.pick(&[10, 60_000, 60_000, 400_000])
        } else {
            10
        };
        Key {
            client: peer.name,
            shard,
            number: self.last_number,
            padding: self.rng.below(padding_max),
            needs_primary,
        }
    }

    fn add_request(&mut self, peer: &mut Peer, is_large: bool) {
        let shard = self.draw_shard(peer);
        match self.rng.below(12) {
            0 => self.add_transaction(peer, shard),
            1..4 => {
                let key = self.key(peer, shard, is_large, true);
                let value = "x".repeat(key.padding);
                peer.send(
                    &["SET", &key.name(&self.tags), &value],
                    Expected::Write(key),
                );
            }
            4..6 => {
                let shards = [shard, self.draw_shard(peer)];
                let keys = shards.map(|shard| self.key(peer, shard, is_large, false));
                let [first, second] = keys.map(|key| key.name(&self.tags));
                peer.send(
                    &["MGET", &first, &second],
                    Expected::Array(keys.map(Expected::Read).into()),
                );
            }
            _ => {
                let key = self.key(peer, shard, is_large, false);
                peer.send(&["GET", &key.name(&self.tags)], Expected::Read(key));
            }
        }
    }

    fn add_transaction(&mut self, peer: &mut Peer, shard: usize) {
        let read = self.key(peer, shard, false, true);
        let write = self.key(peer, shard, false, true);
        let name = read.name(&self.tags);
        let status = |text| Expected::Status(text, read);
        if self.rng.one_in(2) {
            peer.watches_failing_shard |= shard == FAILING_SHARD;
            peer.send(&["WATCH", &name], status("+OK\r\n"));
            peer.send(&["GET", &name], Expected::Read(read));
        }
        peer.send(&["MULTI"], status("+OK\r\n"));
        peer.send(&["GET", &name], status("+QUEUED\r\n"));
        peer.send(
            &["SET", &write.name(&self.tags), "x"],
            status("+QUEUED\r\n"),
        );
        peer.send(
            &["EXEC"],
            Expected::Array(vec![Expected::Read(read), Expected::Write(write)]),
        );
    }
}
