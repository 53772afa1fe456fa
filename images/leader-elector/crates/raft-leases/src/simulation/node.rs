//! Simulated machines with a clock, a disk and a replica. The code that drives the replica works
//! like the module `driver` of `leader-elector`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::clock::{Clock, MS, SimTime};
use super::history::Holder;
use super::pods::{Pod, PodChanges};
use super::trace::TraceEvent;
use super::{Event, World};
use crate::replica::Replica;
use crate::store::{MemoryStore, Store};
use crate::wire::{Frame, RequestNumber};
use crate::{Boottime, MemberId};

/// Pause between two requests to join the group.
const JOIN_PAUSE: Duration = Duration::from_millis(500);

/// The state of an election as a watcher sees it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct ElectionView {
    pub(super) version: u64,
    pub(super) holder: Option<Holder>,
}

/// A machine.
pub(super) struct Node {
    pub(super) id: MemberId,
    pub(super) name: Arc<str>,
    pub(super) clock: Clock,
    pub(super) store: MemoryStore,
    pub(super) pod: Pod,
    /// `None` while the process does not run.
    pub(super) replica: Option<Replica>,
    /// Number of the process on this machine. Events for earlier processes are ignored.
    pub(super) epoch: u64,
    /// Inputs that have arrived while the node could not handle them.
    inbox: Vec<Input>,
    /// When the next turn is due without further inputs.
    next_turn: SimTime,
    /// `None` if no write is in progress. Otherwise, whether the write has ended.
    saving: Option<bool>,
    /// The process is paused until this time.
    pub(super) paused_until: SimTime,
    /// Duration of the slowest write.
    pub(super) save_max: Duration,
    /// Set if the process will crash during its next write.
    pub(super) crash_point: Option<CrashPoint>,
    /// The purpose of each request of this process.
    pub(super) pending: BTreeMap<RequestNumber, RequestSource>,
    /// The last state of each election that a watcher of this process has seen.
    pub(super) views: Vec<ElectionView>,
    /// The last state of each election that a watcher has seen, if the watcher continues after a restart.
    pub(super) watched: Vec<ElectionView>,
    /// When the node last sent a join request.
    last_join: Boottime,
}

/// The step before which a process crashes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CrashPoint {
    Sending,
    Saving,
    Saved,
}

/// An input of a node.
#[derive(Debug)]
pub(super) enum Input {
    Frame(MemberId, Frame),
    Request(usize),
    Read(usize),
    Remove(Arc<str>),
}

/// The client that waits for a request.
#[derive(Clone, Copy, Debug)]
pub(super) enum RequestSource {
    Attempt(usize),
    Read(usize),
}

// === impl Node ===

impl Node {
    pub(super) fn new(id: MemberId, name: Arc<str>, clock: Clock, elections: usize) -> Self {
        Self {
            id,
            name,
            clock,
            store: MemoryStore::default(),
            pod: Pod::Running,
            replica: None,
            epoch: 0,
            inbox: Vec::new(),
            next_turn: SimTime::START,
            saving: None,
            paused_until: SimTime::START,
            save_max: MS,
            crash_point: None,
            pending: BTreeMap::new(),
            views: vec![ElectionView::default(); elections],
            watched: vec![ElectionView::default(); elections],
            last_join: Boottime::default(),
        }
    }

    /// Ends the process.
    pub(super) fn stop(&mut self) {
        self.replica = None;
        self.epoch += 1;
        self.inbox.clear();
        self.pending.clear();
        self.next_turn = SimTime::START;
        // The clock may start again at zero.
        self.last_join = Boottime::default();
        self.saving = None;
        self.crash_point = None;
        self.paused_until = SimTime::START;
    }
}

// === impl World: driving replicas ===

impl World {
    /// Starts the process of a node, if it does not run and its pod does.
    pub(super) fn start(&mut self, node: usize) {
        if self.nodes[node].replica.is_some() || self.nodes[node].pod != Pod::Running {
            return;
        }
        let options = self.options(node);
        let saved_state = match self.nodes[node].store.load() {
            Ok(saved_state) => saved_state,
            Err(error) => {
                return self.report_violation(format!("node {node} cannot load: {error:#}"));
            }
        };
        let local = self.nodes[node].clock.time_at(self.now);
        self.trace.note(
            self.now,
            TraceEvent::Fault {
                what: "start",
                node,
                value: options.id.0,
            },
        );
        let mut replica = match Replica::new(options, &self.group, saved_state, local) {
            Ok(replica) => replica,
            Err(error) => {
                return self.report_violation(format!("node {node} cannot start: {error:#}"));
            }
        };
        replica.set_bugs(self.setup.bugs);
        let machine = &mut self.nodes[node];
        let table = replica.table();
        for (number, name) in self.elections.iter().enumerate() {
            let held = table.lease(name).map(|lease| (lease.session, lease.token));
            machine.views[number] = ElectionView {
                version: table.version(name),
                holder: held,
            };
            if machine.views[number].version > machine.watched[number].version {
                machine.watched[number] = machine.views[number];
            }
        }
        machine.replica = Some(replica);
        let epoch = machine.epoch;
        self.schedule(Duration::ZERO, Event::Tick { node, epoch });
    }

    /// Passes an input to a node.
    pub(super) fn input(&mut self, node: usize, input: Input) {
        if self.nodes[node].replica.is_some() {
            let can_wait = matches!(&input, Input::Frame(_, frame) if frame.can_wait());
            self.nodes[node].inbox.push(input);
            if !can_wait {
                self.turn(node);
            }
        }
    }

    /// Lets a node do its next turn, unless an input has already caused a turn in the meantime.
    pub(super) fn tick(&mut self, node: usize, epoch: u64) {
        let machine = &self.nodes[node];
        if machine.epoch == epoch && machine.next_turn <= self.now {
            self.turn(node);
        }
    }

    /// Lets a node continue after a write.
    pub(super) fn write_ended(&mut self, node: usize, epoch: u64) {
        if self.nodes[node].epoch == epoch {
            self.nodes[node].saving = Some(true);
            self.turn(node);
        }
    }

    /// Lets the driver of a node do one turn, unless it is paused or waits for its disk.
    pub(super) fn turn(&mut self, node: usize) {
        let machine = &mut self.nodes[node];
        if machine.paused_until > self.now || machine.saving == Some(false) {
            return;
        }
        if machine.saving.take() == Some(true) && !self.finish_write(node) {
            return;
        }
        if !self.settle(node) {
            return;
        }
        let pods = (self.setup.pods != PodChanges::Never).then(|| self.pods_seen_by(node));
        let machine = &mut self.nodes[node];
        let local = machine.clock.time_at(self.now);
        let Some(replica) = &mut machine.replica else {
            return;
        };
        if let Some(pods) = pods {
            replica.set_pods(local, pods);
        }
        let mut frames_to_leader = Vec::new();
        for input in machine.inbox.drain(..) {
            match input {
                Input::Frame(from, frame) => replica.receive(local, from, frame),
                Input::Remove(name) => {
                    if !replica.remove(&name) {
                        frames_to_leader.push((replica.status().leader, Frame::Remove(name)));
                    }
                }
                Input::Request(attempt) => {
                    let command = self.history.attempts[attempt].command.clone();
                    let request = replica.request(local, command);
                    machine
                        .pending
                        .insert(request, RequestSource::Attempt(attempt));
                }
                Input::Read(read) => {
                    let request = replica.read(local);
                    machine.pending.insert(request, RequestSource::Read(read));
                }
            }
        }
        replica.tick(local);
        let status = replica.status();
        self.trace.note(
            self.now,
            TraceEvent::Tick {
                node,
                term: status.term,
                leads: status.leads,
                applied: status.applied,
            },
        );
        if replica.must_join(local) && local.since(machine.last_join) >= JOIN_PAUSE {
            machine.last_join = local;
            self.request_join(node);
        }
        self.send(node, frames_to_leader);
        if self.settle(node) {
            self.rest(node);
        }
    }

    /// Lets a node rest until something is due or an input arrives.
    fn rest(&mut self, node: usize) {
        let machine = &mut self.nodes[node];
        let Some(replica) = &mut machine.replica else {
            return;
        };
        let rest = machine
            .clock
            .simulated_duration(replica.idle(machine.clock.time_at(self.now)))
            + Duration::from_nanos(1);
        machine.next_turn = self.now + rest;
        let epoch = machine.epoch;
        self.schedule(rest, Event::Tick { node, epoch });
    }

    /// Sends, saves and applies everything that is ready. Returns false if the node must wait, or has
    /// crashed.
    fn settle(&mut self, node: usize) -> bool {
        // A limit that only a replica in an endless loop reaches.
        for _ in 0..10_000 {
            let machine = &mut self.nodes[node];
            let local = machine.clock.time_at(self.now);
            let Some(ready) = machine
                .replica
                .as_mut()
                .and_then(|replica| replica.ready(local))
            else {
                return machine.replica.is_some();
            };
            let crash_point = machine
                .crash_point
                .filter(|_| !ready.write.entries.is_empty());
            if crash_point == Some(CrashPoint::Sending) {
                self.crash_now(node);
                return false;
            }
            self.send(node, ready.frames);
            self.handle_results(node, ready.results);
            if crash_point == Some(CrashPoint::Saving) {
                self.crash_now(node);
                return false;
            }
            let write = &ready.write;
            let has_snapshot = write.snapshot.is_some();
            self.trace.note(
                self.now,
                TraceEvent::Save {
                    node,
                    entries: write.entries.len(),
                    sync: write.sync,
                    snapshot: has_snapshot,
                },
            );
            if let Err(error) = self.nodes[node].store.save(write) {
                self.report_violation(format!("node {node} cannot save: {error:#}"));
                return false;
            }
            self.summary.snapshots += u64::from(has_snapshot);
            if crash_point == Some(CrashPoint::Saved) {
                self.crash_now(node);
                return false;
            }
            if write.sync {
                let machine = &mut self.nodes[node];
                machine.saving = Some(false);
                let epoch = machine.epoch;
                let save_max = machine.save_max;
                let delay = self.rng.duration(MS / 20, save_max);
                self.schedule(delay, Event::WriteEnded { node, epoch });
                return false;
            }
            if !self.finish_write(node) {
                return false;
            }
        }
        self.report_violation(format!("node {node} is never done"));
        false
    }

    /// Handles the results of a step whose write has ended. Returns false if the node has crashed.
    fn finish_write(&mut self, node: usize) -> bool {
        let machine = &mut self.nodes[node];
        let local = machine.clock.time_at(self.now);
        let Some(replica) = &mut machine.replica else {
            return false;
        };
        let results = replica.after_write(local);
        self.handle_results(node, results);
        self.nodes[node].replica.is_some()
    }

    pub(super) fn send(&mut self, node: usize, frames: Vec<(MemberId, Frame)>) {
        for (id, frame) in frames {
            let Some(&to) = self.places.get(&id) else {
                continue;
            };
            if self.nodes[to].replica.is_none() && self.rng.permille(500) {
                if let Some(replica) = &mut self.nodes[node].replica {
                    replica.unreachable(id);
                }
                continue;
            }
            if let Err(error) = self.check_encoding(&frame) {
                return self.report_violation(format!("{error} in {frame:?}"));
            }
            let [first, second] = self.network.delays(node, to, &mut self.rng);
            let from_id = self.nodes[node].id;
            if let Some(delay) = second {
                let frame = frame.clone();
                self.schedule(
                    delay,
                    Event::Frame {
                        from: node,
                        from_id,
                        to,
                        id,
                        frame,
                    },
                );
            }
            if let Some(delay) = first {
                self.schedule(
                    delay,
                    Event::Frame {
                        from: node,
                        from_id,
                        to,
                        id,
                        frame,
                    },
                );
            }
        }
    }
}
