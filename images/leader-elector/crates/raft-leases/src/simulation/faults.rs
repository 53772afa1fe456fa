//! Causes faults during a simulation, and repairs all of them at the end.

use std::sync::Arc;
use std::time::Duration;

use super::clock::{MS, SECOND, nanos};
use super::node::{CrashPoint, Input};
use super::trace::TraceEvent;
use super::{Event, World};
use crate::MemberId;
use crate::store::MemoryStore;
use crate::wire::{Frame, Join};

// === impl World: faults ===

impl World {
    /// Injects a random fault, or repairs one.
    pub(super) fn fault(&mut self) {
        if self.have_faults_ended {
            return;
        }
        let node = self.victim();
        match self.rng.below(if self.setup.churn { 16 } else { 14 }) {
            0 | 1 => self.cut(node),
            2 => self.heal_network("heal"),
            3 => self.lossy(),
            4 | 5 => self.crash(node),
            6 => self.crash_in_a_write(node),
            7 => self.crash_all(),
            8 | 9 => self.pause_node(node),
            10 => self.pause_application(),
            11 => self.kill_application(),
            12 => self.slow_disk(node),
            13 => self.late(),
            14 if self.removals => self.remove_member(),
            14 => self.wipe(node),
            _ => self.add_node(),
        }
        let pause = self.rng.duration(100 * MS, 2 * SECOND);
        self.schedule(pause, Event::Fault);
    }

    /// Chooses the node for a fault. The Raft leader is chosen more often than others.
    fn victim(&mut self) -> usize {
        let random_node = self.rng.index(self.nodes.len());
        let leader = self.nodes.iter().position(|node| {
            let replica = node.replica.as_ref();
            replica.is_some_and(|replica| replica.status().leads)
        });
        match leader {
            Some(leader) if self.rng.permille(500) => leader,
            _ => random_node,
        }
    }

    pub(super) fn note_fault(&mut self, what: &'static str, node: usize, value: u64) {
        self.summary.faults += 1;
        self.trace
            .note(self.now, TraceEvent::Fault { what, node, value });
    }

    /// Cuts connections: those of a node, those between two halves of the nodes, or a single one. Each
    /// cut may also affect only one direction.
    fn cut(&mut self, node: usize) {
        let count = self.nodes.len();
        let other = self.rng.index(count);
        let kind = self.rng.below(6);
        self.note_fault("cut", node, kind);
        let half = self.rng.number();
        for from in 0..count {
            for to in 0..count {
                let side = |node: usize| half >> (node % 64) & 1;
                let is_cut = match kind {
                    0 => from == node || to == node,
                    1 => from == node,
                    2 => to == node,
                    3 => (from == node && to == other) || (from == other && to == node),
                    4 => from == node && to == other,
                    _ => side(from) != side(to),
                };
                if is_cut {
                    self.network.cut.insert((from, to));
                }
            }
        }
        if self.rng.permille(700) {
            let after = self.rng.duration(500 * MS, 5 * SECOND);
            self.schedule(after, Event::Heal);
        }
    }

    /// Repairs all connections.
    pub(super) fn heal_network(&mut self, what: &'static str) {
        self.note_fault(what, 0, 0);
        self.network.cut.clear();
    }

    fn lossy(&mut self) {
        self.network.loss = [0, 0, 30, 200][self.rng.index(4)];
        self.network.repeated = [0, 20, 200][self.rng.index(3)];
        self.note_fault("loss", 0, self.network.loss);
    }

    fn late(&mut self) {
        self.network.late = [0, 50, 300][self.rng.index(3)];
        self.network.late_max = self.rng.duration(10 * MS, 1_500 * MS);
        self.note_fault("late", 0, nanos(self.network.late_max));
    }

    fn crash(&mut self, node: usize) {
        if self.nodes[node].replica.is_some() {
            self.crash_now(node);
        }
    }

    /// Ends a process or crashes a machine.
    pub(super) fn crash_now(&mut self, node: usize) {
        let is_power_failure = self.rng.permille(400);
        self.note_fault("crash", node, u64::from(is_power_failure));
        self.nodes[node].stop();
        if is_power_failure {
            let machine = &mut self.nodes[node];
            machine.store.crash();
            machine.clock.boot(self.now, &mut self.rng);
            self.applications_of(node, |world, client| world.kill_client(client, false));
        }
        let down = self.rng.duration(50 * MS, 5 * SECOND);
        self.schedule(down, Event::Start { node });
    }

    fn crash_in_a_write(&mut self, node: usize) {
        let crash_points = [CrashPoint::Sending, CrashPoint::Saving, CrashPoint::Saved];
        let index = self.rng.index(crash_points.len());
        self.note_fault("crash in a write", node, index as u64);
        self.nodes[node].crash_point = Some(crash_points[index]);
    }

    fn crash_all(&mut self) {
        self.note_fault("crash of all", 0, 0);
        for node in 0..self.nodes.len() {
            self.crash(node);
        }
    }

    /// Pauses a sidecar, with or without its application.
    fn pause_node(&mut self, node: usize) {
        let until = self.now + self.rng.duration(100 * MS, 6 * SECOND);
        self.note_fault("pause", node, until.as_nanos());
        self.nodes[node].paused_until = until;
        self.schedule(until - self.now, Event::Resume { node });
        if self.rng.permille(500) {
            self.applications_of(node, |world, client| {
                world.clients[client].paused_until = until
            });
        }
    }

    fn pause_application(&mut self) {
        let client = self.rng.index(self.clients.len());
        let until = self.now + self.rng.duration(100 * MS, 6 * SECOND);
        self.note_fault("pause of an application", client, until.as_nanos());
        self.clients[client].paused_until = until;
    }

    fn kill_application(&mut self) {
        let client = self.rng.index(self.clients.len());
        let is_noticed = self.rng.permille(500);
        self.note_fault("death of an application", client, u64::from(is_noticed));
        self.kill_client(client, is_noticed);
    }

    fn slow_disk(&mut self, node: usize) {
        let save_max = [MS, 20 * MS, 300 * MS, 3 * SECOND][self.rng.index(4)];
        self.note_fault("slow disk", node, nanos(save_max));
        self.nodes[node].save_max = save_max;
    }

    pub(super) fn applications_of(&mut self, node: usize, act: impl Fn(&mut World, usize)) {
        for client in 0..self.clients.len() {
            if self.clients[client].node == node {
                act(self, client);
            }
        }
    }

    /// Repairs all faults. No further ones happen.
    pub(super) fn end_faults(&mut self) {
        self.have_faults_ended = true;
        self.faults_end = self.now;
        self.note_fault("the end of faults", 0, 0);
        self.network = super::network::Network::default();
        for node in 0..self.nodes.len() {
            let machine = &mut self.nodes[node];
            machine.save_max = 2 * MS;
            machine.crash_point = None;
            if machine.paused_until > self.now {
                machine.paused_until = self.now;
                self.schedule(Duration::ZERO, Event::Resume { node });
            }
            self.start(node);
        }
        for client in &mut self.clients {
            client.paused_until = client.paused_until.min(self.now);
        }
    }
}

// === impl World: the membership ===

impl World {
    /// Lets a member without a vote send a join request, as the driver does.
    pub(super) fn request_join(&mut self, node: usize) {
        let id = self.nodes[node].id;
        let name = Arc::clone(&self.nodes[node].name);
        let frames = self
            .nodes
            .iter()
            .filter(|other| other.id != id)
            .map(|other| {
                (
                    other.id,
                    Frame::Join(Join {
                        id,
                        name: Arc::clone(&name),
                        witness: false,
                    }),
                )
            });
        let frames = frames.collect();
        self.send(node, frames);
    }

    /// Wipes a disk. The node comes back as another member with the same name. This happens only while
    /// all other members are healthy, because a group of three cannot survive two lost disks.
    fn wipe(&mut self, node: usize) {
        if !self.can_lose_a_disk() {
            return;
        }
        self.note_fault("wipe", node, self.nodes[node].id.0);
        self.summary.wiped += 1;
        self.nodes[node].stop();
        self.nodes[node].store = MemoryStore::default();
        let id = self.rng.number() | 1;
        self.places.remove(&self.nodes[node].id);
        self.places.insert(MemberId(id), node);
        self.nodes[node].id = MemberId(id);
        let down = self.rng.duration(50 * MS, 3 * SECOND);
        self.schedule(down, Event::Start { node });
    }

    /// Whether the group can lose a disk: all nodes run, and each one has the vote that it should have.
    fn can_lose_a_disk(&self) -> bool {
        let ids: Vec<MemberId> = self.nodes.iter().map(|node| node.id).collect();
        let is_healthy_voter = |node: &super::node::Node| {
            node.replica.as_ref().is_some_and(|replica| {
                let status = replica.status();
                status.members.keys().all(|id| ids.contains(id))
                    && status.voters.contains(&node.id)
                    && status.voters.len() >= 3
            })
        };
        self.nodes
            .iter()
            .filter(|node| is_healthy_voter(node))
            .count()
            >= 3
            && self.nodes.iter().all(|node| node.replica.is_some())
    }

    /// Adds a sidecar.
    fn add_node(&mut self) {
        if self.nodes.len() >= 7 {
            return;
        }
        let node = self.nodes.len();
        self.note_fault("newcomer", node, 0);
        self.make_node();
        self.make_client(node);
        self.start(node);
    }

    /// Removes a member. The member sends a join request again at once.
    fn remove_member(&mut self) {
        let receiver = self.rng.index(self.nodes.len());
        let removed_node = self.rng.index(self.nodes.len());
        if self.can_lose_a_disk() {
            self.note_fault("removal", removed_node, self.nodes[removed_node].id.0);
            let name = Arc::clone(&self.nodes[removed_node].name);
            self.input(receiver, Input::Remove(name));
        }
    }
}
