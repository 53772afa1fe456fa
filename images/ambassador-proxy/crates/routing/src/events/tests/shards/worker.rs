//! Moves bytes through bounded sockets as a worker does. A paused socket is read again only when the core lists it.

use std::time::Duration;

use timestamps::MonotonicUs;

use super::World;
use super::nodes::{Connection, Mode, Role};
use crate::client::replies::CloseState;
use crate::config::Address;
use crate::connection::upstream::ServerKind;
use crate::table::{ClientIndex, UpstreamIndex};
use crate::{ConnectionState, Failure};

const READ_BYTES: usize = 65_536;
/// A server stops reading with this much input. The largest request fits.
const INBOX_BYTES: usize = 500_000;

impl World {
    pub(super) fn turn(&mut self) {
        self.now += Duration::from_micros(10);
        self.core.set_now(MonotonicUs::after_origin(self.now));
        if self.now >= self.core.next_deadline().since(MonotonicUs::ZERO) {
            self.core.expire();
        }
        self.move_bytes(true);
        if self.last_progress < self.now {
            self.move_bytes(false);
        }
        if self.last_progress < self.now {
            let deadline = self.core.next_deadline().since(MonotonicUs::ZERO);
            self.now = deadline.clamp(self.now, self.now + Duration::from_millis(200));
        }
    }

    fn move_bytes(&mut self, skips_some: bool) {
        for index in self.peers.keys().copied().collect::<Vec<_>>() {
            if !(skips_some && self.rng.one_in(4)) {
                self.read_client(index);
                self.client_reads(index);
            }
        }
        for index in self.connections.keys().copied().collect::<Vec<_>>() {
            if !(skips_some && self.rng.one_in(3)) {
                self.run_server(index);
            }
        }
        self.flush();
    }

    fn draw_length(&mut self) -> usize {
        if self.rng.one_in(5) {
            1 + self.rng.below(100)
        } else {
            READ_BYTES
        }
    }

    fn read_client(&mut self, index: ClientIndex) {
        let length = self.draw_length();
        let peer = self.peers.get_mut(&index).unwrap();
        let unread = &peer.pipeline[peer.consumed..];
        if peer.is_paused || peer.has_sent_eof || (unread.is_empty() && !peer.half_closes) {
            return;
        }
        if !self.core.client_wants_read(index) {
            peer.is_paused = true;
            return;
        }

        self.last_progress = self.now;
        let length = length.min(unread.len()).min(peer.socket_bytes);
        peer.consumed += length;
        if self.core.clients[index].replies.ending() == CloseState::Open {
            peer.received = peer.consumed;
        }
        if length == 0 {
            peer.has_sent_eof = true;
            self.core.client_eof(index);
        } else {
            self.core.client_input(index, &unread[..length]);
        }

        let client = &self.core.clients[index];
        if client.backlog_bytes() > 0 {
            let upstreams = &self.core.upstreams.connections;
            let delays_others = client
                .flow
                .blocked_upstreams()
                .iter()
                .any(|&up| upstreams[up].pending.others_wait(client.id));
            self.cases.insert("read-ahead");
            self.note("read-ahead delays another client", delays_others);
            self.note("half-close behind read-ahead", length == 0);
        }
    }

    fn client_reads(&mut self, index: ClientIndex) {
        if self.peers[&index].is_writing() || self.peers[&index].wire.is_empty() {
            return;
        }
        self.last_progress = self.now;
        let mut peer = self.peers.remove(&index).unwrap();
        self.take_replies(&mut peer);
        self.peers.insert(index, peer);
        self.flush_client(index);
    }

    fn flush_client(&mut self, index: ClientIndex) {
        let Some(peer) = self.peers.get_mut(&index) else {
            return;
        };
        let output = self.core.client_output(index);
        let length = output.len().min(peer.socket_bytes - peer.wire.len());
        if length > 0 {
            self.last_progress = self.now;
            peer.wire.extend_from_slice(&output[..length]);
            self.core.client_sent(index, length);
        }
        if self.core.client_is_finished(index) {
            self.last_progress = self.now;
            self.core.remove_client(index);
            let peer = self.peers.remove(&index).unwrap();
            self.judge_close(peer);
        }
    }

    fn run_server(&mut self, index: UpstreamIndex) {
        let connection = &self.connections[&index];
        let node = &self.nodes.all[connection.node];
        let mode = node.mode;
        // The proxy may not know yet that a replica was promoted.
        let is_replica = node.role == Role::Replica
            || self.core.upstreams.connections[index].kind == ServerKind::Replica;
        if matches!(mode, Mode::Dead | Mode::Hangs) && is_replica {
            let up = &self.core.upstreams.connections[index];
            let has_requests = !up.pending.is_empty();
            self.note("replica fails while replying", up.reader.streams_reply());
            self.note("replica dies", has_requests && mode == Mode::Dead);
            self.note("replica hangs", has_requests && mode == Mode::Hangs);
        }
        if mode == Mode::Dead {
            return self.core.upstream_failed(index, Failure::Reset);
        }
        if mode == Mode::Hangs {
            return;
        }

        let length = self.draw_length();
        let connection = self.connections.get_mut(&index).unwrap();
        for _ in 0..=self.rng.below(4) {
            if !connection.inbox.is_empty()
                && connection.outbox.len() < READ_BYTES
                && self.nodes.serve(connection)
            {
                self.last_progress = self.now;
            }
        }
        let length = length.min(connection.outbox.len());
        connection.is_paused |= !self.core.upstream_wants_read(index);
        if length > 0 && !connection.is_paused {
            self.last_progress = self.now;
            self.core
                .upstream_input(index, &connection.outbox[..length]);
            connection.outbox.drain(..length);
        }
        self.flush_upstream(index);
    }

    fn flush_upstream(&mut self, index: UpstreamIndex) {
        match self.core.upstream_state(index) {
            None => {
                self.connections.remove(&index);
                self.core.remove_upstream(index);
            }
            Some(ConnectionState::Up) => {
                let inbox = &mut self.connections.get_mut(&index).unwrap().inbox;
                let output = self.core.upstream_output(index);
                let length = output.len().min(INBOX_BYTES - inbox.len());
                if length > 0 {
                    self.last_progress = self.now;
                    inbox.extend_from_slice(&output[..length]);
                    self.core.upstream_sent(index, length);
                }
            }
            Some(_) => self.connect(index),
        }
    }

    fn connect(&mut self, index: UpstreamIndex) {
        let Address::Tcp { host, .. } = &self.core.server(index).address else {
            panic!("all nodes have host names");
        };
        let mut connection = Connection::default();
        connection.node = host[1..].parse().unwrap();
        self.core.upstream_connecting(index);
        if self.nodes.all[connection.node].mode == Mode::Dead {
            return self.core.upstream_failed(index, Failure::Refused);
        }
        self.connections.insert(index, connection);
        self.core.upstream_up(index);
    }

    fn resume_client(&mut self, index: ClientIndex) {
        self.peers.get_mut(&index).unwrap().is_paused = false;
        self.core.client_resume(index);
        let client = &self.core.clients[index];
        self.note(
            "streaming from read-ahead",
            client.streaming.is_some() && client.backlog.is_some(),
        );
        self.read_client(index);
    }

    fn flush(&mut self) {
        let mut clients = Vec::new();
        let mut upstreams = Vec::new();
        for _ in 0..10_000 {
            self.core.take_upstreams_to_flush(&mut upstreams);
            let mut listed = upstreams.len();
            upstreams
                .drain(..)
                .for_each(|index| self.flush_upstream(index));
            self.core.take_clients_to_flush(&mut clients);
            listed += clients.len();
            clients.drain(..).for_each(|index| self.flush_client(index));
            self.core.take_clients_to_resume(&mut clients);
            listed += clients.len();
            clients
                .drain(..)
                .for_each(|index| self.resume_client(index));
            self.core.take_upstreams_to_resume(&mut upstreams);
            for index in upstreams.drain(..) {
                self.last_progress = self.now;
                self.connections.get_mut(&index).unwrap().is_paused = false;
            }
            if listed == 0 {
                return;
            }
        }
        panic!("the worker spins");
    }

    pub(super) fn close_connections(&mut self) {
        for &index in self.connections.keys() {
            self.core.upstream_failed(index, Failure::Closed);
        }
        self.flush();
    }
}
