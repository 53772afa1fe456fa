//! Simulates a group of sidecars with their applications, while everything fails. One seed decides
//! about all events, so a failure can be replayed.
//!
//! Machines have clocks of different speeds and disks that are slow and lose data. Processes crash at any point or are
//! paused. The network delays, loses, repeats and reorders frames, and is cut in every way. Applications acquire,
//! renew, resign, die, and repeat requests that got no response. An operator transfers leases to other candidates, and
//! stops, drains and pauses sidecars. Kubernetes rolls out, scales and evicts pods. The simulation drives
//! [`Replica`](crate::replica::Replica) as the driver does. There are no threads, no sleeps and no other random numbers.
//!
//! The simulation knows the true time, which no clock in it shows, and checks these promises:
//!
//! - Two applications never call themselves the leader of an election at the same time.
//! - Tokens grow with the log, and each one belongs to one session.
//! - The responses to clients are linearizable ([`linearizability`]).
//! - A watch never goes back, and ends with the final state.
//! - There is one group: a term has one Raft leader, and tables and voters are equal at equal log indexes.
//! - After the last fault, every election has a leader within [`RECOVERY_TIME_MAX`].

mod client;
mod clock;
mod faults;
mod history;
mod invariants;
pub mod linearizability;
mod network;
mod node;
mod observations;
mod pods;
mod quiescence;
mod rng;
mod stop;
#[cfg(test)]
mod tests;
mod trace;
mod transfer;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use crate::bootstrap::{Founder, Group, GroupId};
use crate::election::{Outcome, Session};
use crate::replica::{InjectedBugs, Options};
use crate::wire::Frame;
use crate::{FencingToken, MemberId};
use anyhow::anyhow;
use client::Client;
use clock::{Clock, MS, SECOND, SimTime};
use history::{History, Read};
use invariants::InvariantChecker;
use network::Network;
use node::{Input, Node};
pub use pods::PodChanges;
use pods::{Controller, Pod};
use rng::Rng;
pub use stop::Stops;
use trace::Trace;
pub use transfer::Transfers;

/// Length of a tick of the replicas.
const TICK: Duration = Duration::from_millis(100);
/// Shortest and longest time during which faults happen.
const FAULTS_DURATION: (Duration, Duration) = (Duration::from_secs(15), Duration::from_secs(45));
/// After the last fault, every election must have a leader, and all members must agree, within this
/// time.
pub const RECOVERY_TIME_MAX: Duration = Duration::from_secs(20);

/// Settings of a simulation.
#[derive(Clone, Copy, Debug)]
pub struct Setup {
    /// Number of founders.
    pub nodes: usize,
    /// Whether disks are wiped, and members are added and removed.
    pub churn: bool,
    /// Whether and how Kubernetes changes the pods of the members.
    pub pods: PodChanges,
    /// Whether and how leases are transferred.
    pub transfers: Transfers,
    /// Whether and how sidecars stop, drain and pause.
    pub stops: Stops,
    /// Wall clock at the beginning, in seconds.
    pub wall_seconds: u64,
    /// Known mistakes of the replicas, which the simulation should find.
    pub bugs: InjectedBugs,
    /// A known bug of the clients: they count a lease from the response instead of the request.
    pub deadline_after_send: bool,
    /// Whether all events are kept as text.
    pub whole_trace: bool,
}

/// Summary of a simulation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// Hash of all events.
    pub trace: u64,
    /// Number of granted leases.
    pub grants: u64,
    /// Number of transfers whose successor got the lease.
    pub transfers: u64,
    /// Number of valid leases whose sidecar was stopped, drained or paused.
    pub withdrawals: u64,
    /// Number of commands that got a result.
    pub commands: u64,
    /// Number of refused requests.
    pub dropped: u64,
    /// Number of linearizable reads.
    pub reads: u64,
    /// Number of snapshots.
    pub snapshots: u64,
    /// Number of injected faults.
    pub faults: u64,
    /// Number of lost disks.
    pub wiped: u64,
    /// Number of pods that were stopped or killed.
    pub stopped_pods: u64,
    /// Length of the run in simulated time.
    pub duration: Duration,
    /// The lowest token.
    pub token_first: FencingToken,
    /// The highest token.
    pub token_last: FencingToken,
}

/// A promise that was broken.
#[derive(Clone, Debug)]
pub struct Violation {
    /// Description of the problem.
    pub text: String,
    /// The last events before it, as text.
    pub trace: String,
}

/// An event at a simulated time.
#[derive(Debug)]
enum Event {
    Frame {
        from: usize,
        from_id: MemberId,
        to: usize,
        id: MemberId,
        frame: Frame,
    },
    Tick {
        node: usize,
        epoch: u64,
    },
    WriteEnded {
        node: usize,
        epoch: u64,
    },
    Resume {
        node: usize,
    },
    Start {
        node: usize,
    },
    Act {
        client: usize,
        generation: u64,
    },
    Request {
        node: usize,
        attempt: usize,
    },
    Response {
        attempt: usize,
        outcome: Outcome,
    },
    Read,
    RequestTransfer,
    HandOver {
        client: usize,
        session: Session,
        epoch: u64,
    },
    RequestStop,
    Exit {
        node: usize,
        epoch: u64,
    },
    ControlPods,
    Fault,
    Heal,
    EndFaults,
    CheckRecovery,
}

/// The state of the simulation.
struct World {
    setup: Setup,
    rng: Rng,
    trace: Trace,
    summary: Summary,
    /// True time.
    now: SimTime,
    events: BTreeMap<(SimTime, u64), Event>,
    sequence: u64,
    group: Group,
    nodes: Vec<Node>,
    /// Index of the node with each id.
    places: BTreeMap<MemberId, usize>,
    network: Network,
    controller: Controller,
    elections: Vec<Arc<str>>,
    clients: Vec<Client>,
    /// The candidate to which each election was last handed over, until the next lease is granted.
    successors: BTreeMap<usize, Arc<str>>,
    history: History,
    invariants: InvariantChecker,
    violation: Option<String>,
    /// Whether an operator removes members. Disks are not lost then, because the group may have only
    /// two voters.
    removals: bool,
    /// Whether all faults were repaired, and no further ones happen.
    have_faults_ended: bool,
    /// When the faults ended.
    faults_end: SimTime,
    done: bool,
}

/// Runs the simulation of a seed.
///
/// # Errors
/// A promise was broken.
pub fn run(seed: u64, setup: Setup) -> Result<Summary, Box<Violation>> {
    let mut world = World::new(seed, setup);
    let result = catch_unwind(AssertUnwindSafe(|| world.run()));
    match result.unwrap_or_else(|_| Err(anyhow!("a panic"))) {
        Ok(()) => Ok(Summary {
            trace: world.trace.hash(),
            duration: world.now - SimTime::START,
            token_first: world.invariants.tokens().0,
            token_last: world.invariants.tokens().1,
            ..world.summary
        }),
        Err(error) => Err(Box::new(Violation {
            text: error.to_string(),
            trace: world.trace.text(),
        })),
    }
}

// === impl Setup ===

impl Setup {
    /// Settings without known mistakes, for this number of founders.
    #[must_use]
    pub fn of(nodes: usize) -> Self {
        Self {
            nodes,
            churn: false,
            pods: PodChanges::Never,
            transfers: Transfers::AtDeadline,
            stops: Stops::AwaitExpiry,
            wall_seconds: 1_700_000_000,
            bugs: InjectedBugs::default(),
            deadline_after_send: false,
            whole_trace: false,
        }
    }
}

// === impl World: making ===

impl World {
    fn new(seed: u64, setup: Setup) -> Self {
        let mut rng = Rng::new(seed);
        let elections = 1 + rng.index(2);
        let mut world = Self {
            setup,
            rng,
            trace: Trace::new(setup.whole_trace),
            summary: Summary::default(),
            now: SimTime::START,
            events: BTreeMap::new(),
            sequence: 0,
            group: Group {
                id: GroupId(u128::from(seed)),
                founders: Vec::new(),
            },
            nodes: Vec::new(),
            places: BTreeMap::new(),
            network: Network::default(),
            controller: Controller::default(),
            elections: (0..elections)
                .map(|it| format!("election-{it}").into())
                .collect(),
            clients: Vec::new(),
            successors: BTreeMap::new(),
            history: History::default(),
            invariants: InvariantChecker::default(),
            violation: None,
            removals: seed.is_multiple_of(2),
            have_faults_ended: false,
            faults_end: SimTime::START,
            done: false,
        };
        for node in 0..setup.nodes {
            world.make_node();
            world.make_client(node);
        }
        let founder = |node: &Node| Founder {
            id: node.id,
            name: Arc::clone(&node.name),
            witness: false,
        };
        world.group.founders = world.nodes.iter().map(founder).collect();
        world.group.founders.sort();
        for _ in 0..world.rng.below(5) {
            let node = world.rng.index(setup.nodes);
            world.make_client(node);
        }
        world
    }

    fn make_node(&mut self) {
        let place = self.nodes.len();
        let id = MemberId(self.rng.number() | 1);
        let clock = Clock::any(&mut self.rng);
        self.nodes.push(Node::new(
            id,
            format!("node-{place}").into(),
            clock,
            self.elections.len(),
        ));
        self.places.insert(id, place);
    }

    fn make_client(&mut self, node: usize) {
        let client = self.clients.len();
        let election = self.rng.index(self.elections.len());
        self.clients.push(Client::new(node, election, client));
        let wait = self.rng.duration(Duration::ZERO, 3 * SECOND);
        self.schedule(
            wait,
            Event::Act {
                client,
                generation: 0,
            },
        );
    }

    fn options(&mut self, node: usize) -> Options {
        Options {
            id: self.nodes[node].id,
            name: Arc::clone(&self.nodes[node].name),
            witness: false,
            tick: TICK,
            election_ticks: 10,
            heartbeat_ticks: 2,
            max_voters: 5,
            min_voters: 3,
            dead_after: Duration::from_secs(if self.setup.churn { 12 } else { 0 }),
            seed: self.rng.number(),
            token_base: FencingToken(
                (self.setup.wall_seconds + (self.now - SimTime::START).as_secs()) << 20,
            ),
            token_floor: FencingToken::UNSET,
            snapshot_every: 10 + self.rng.below(100),
        }
    }
}

// === impl World: time ===

impl World {
    fn schedule(&mut self, after: Duration, event: Event) {
        self.sequence += 1;
        self.events.insert((self.now + after, self.sequence), event);
    }

    /// Ends the simulation with a failure. Only the first one is reported.
    fn report_violation(&mut self, text: String) {
        self.violation.get_or_insert(text);
    }

    fn run(&mut self) -> anyhow::Result<()> {
        for node in 0..self.nodes.len() {
            let delay = self.rng.duration(Duration::ZERO, 2 * SECOND);
            self.schedule(delay, Event::Start { node });
        }
        let faults_duration = self.rng.duration(FAULTS_DURATION.0, FAULTS_DURATION.1);
        if self.setup.pods != PodChanges::Graceful {
            self.schedule(3 * SECOND, Event::Fault);
        }
        if self.setup.pods != PodChanges::Never {
            self.schedule(3 * SECOND, Event::ControlPods);
        }
        self.schedule(3 * SECOND + faults_duration, Event::EndFaults);
        self.schedule(SECOND, Event::Read);
        if self.setup.transfers != Transfers::Never {
            self.schedule(3 * SECOND, Event::RequestTransfer);
        }
        if self.setup.stops != Stops::Never {
            self.schedule(3 * SECOND, Event::RequestStop);
        }
        while let Some(((at, _), event)) = self.events.pop_first() {
            self.now = at;
            self.handle_event(event);
            if self.violation.is_some() || self.done {
                break;
            }
        }
        // Both checks are needed, because each one finds problems that the other does not.
        let histories = (0..self.elections.len()).map(|election| self.history.check(election));
        let violations: Vec<_> = self
            .violation
            .take()
            .into_iter()
            .chain(
                histories
                    .filter_map(Result::err)
                    .map(|error| error.to_string()),
            )
            .collect();
        if violations.is_empty() {
            Ok(())
        } else {
            Err(anyhow!(violations.join("\n")))
        }
    }

    fn handle_event(&mut self, event: Event) {
        match event {
            Event::Frame {
                from,
                from_id,
                to,
                id,
                frame,
            } => {
                self.deliver(from, from_id, to, id, frame);
            }
            Event::Tick { node, epoch } => self.tick(node, epoch),
            Event::WriteEnded { node, epoch } => self.write_ended(node, epoch),
            Event::Resume { node } => self.turn(node),
            Event::Start { node } => self.start(node),
            Event::Act { client, generation } => match self.clients[client].paused_until {
                until if until > self.now => {
                    self.schedule(until - self.now, Event::Act { client, generation });
                }
                _ if self.nodes[self.clients[client].node].pod != Pod::Running => {
                    self.schedule(SECOND, Event::Act { client, generation });
                }
                _ => self.act(client, generation),
            },
            Event::Request { node, attempt } => self.input(node, Input::Request(attempt)),
            Event::Response { attempt, outcome } => {
                let client = self.history.attempts[attempt].client;
                match self.clients[client].paused_until {
                    until if until > self.now => {
                        self.schedule(until - self.now, Event::Response { attempt, outcome });
                    }
                    _ => self.handle_response(attempt, &outcome),
                }
            }
            Event::Read => self.read(),
            Event::RequestTransfer => self.request_transfer(),
            Event::HandOver {
                client,
                session,
                epoch,
            } => self.hand_over(client, session, epoch),
            Event::RequestStop => self.request_stop(),
            Event::Exit { node, epoch } => self.exit(node, epoch),
            Event::ControlPods => self.control_pods(),
            Event::Fault => self.fault(),
            Event::Heal => {
                if !self.have_faults_ended {
                    self.heal_network("heal");
                }
            }
            Event::EndFaults => {
                self.restore_pods();
                self.end_faults();
                self.schedule(SECOND, Event::CheckRecovery);
            }
            Event::CheckRecovery => self.check_recovery(),
        }
    }

    fn deliver(&mut self, from: usize, from_id: MemberId, to: usize, id: MemberId, frame: Frame) {
        if self.nodes[to].id != id || self.network.cut.contains(&(from, to)) {
            return;
        }
        let note = match &frame {
            Frame::Raft(message) => trace::TraceEvent::Raft {
                from,
                to,
                kind: message.get_msg_type() as i32,
                term: message.term,
                index: message.index,
                commit: message.commit,
                entries: message.entries.len(),
            },
            Frame::Propose(_) => trace::TraceEvent::Frame {
                from,
                to,
                kind: "propose",
            },
            Frame::Join(_) => trace::TraceEvent::Frame {
                from,
                to,
                kind: "join",
            },
            Frame::Remove(_) => trace::TraceEvent::Frame {
                from,
                to,
                kind: "remove",
            },
        };
        self.trace.note(self.now, note);
        self.input(to, Input::Frame(from_id, frame));
    }

    /// A client reads an election at a random member.
    fn read(&mut self) {
        let node = self.rng.index(self.nodes.len());
        let election = self.rng.index(self.elections.len());
        let number = self.history.reads.len();
        self.history.reads.push(Read {
            election,
            sent: self.now,
            done: None,
        });
        self.input(node, Input::Read(number));
        let pause = self.rng.duration(10 * MS, 200 * MS);
        self.schedule(pause, Event::Read);
    }
}
