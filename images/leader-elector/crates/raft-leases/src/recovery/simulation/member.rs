//! A simulated sidecar with a disk, which works like the module `driver` of leader-elector. Its application acquires
//! the lease whenever it is free, and lets it expire.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, ensure};
use testing::Rng;

use super::{STEP, TTL};
use crate::bootstrap::{Bootstrap, Decision, Fence, Fenced, Hello, KnownPeers, fencing_delay};
use crate::election::{Acquire, Command, Outcome, Session};
use crate::pods::Pods;
use crate::recovery::Recovery;
use crate::replica::{Completed, Options, Replica, Status};
use crate::store::{MemoryStore, Store};
use crate::wire::{Frame, Join, RequestNumber};
use crate::{Boottime, FencingToken, MemberId};

const ELECTION: &str = "jobs";
const REQUEST_PAUSE: Duration = Duration::from_millis(1500);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Version {
    Current,
    /// Knows no generations, and recovers without advancing the term.
    Older,
}

/// A lease, as its application sees it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Grant {
    pub(super) token: FencingToken,
    pub(super) deadline: Boottime,
}

pub(super) struct Member {
    pub(super) version: Version,
    pub(super) hello: Hello,
    pub(super) known: KnownPeers,
    pub(super) status: Status,
    pub(super) fenced: Option<Fenced>,
    token_floor: FencingToken,
    store: MemoryStore,
    is_running: bool,
    replica: Option<Replica>,
    fence: Fence,
    recovery: Recovery,
    inbox: Vec<(MemberId, Frame)>,
    outbox: Vec<(MemberId, Frame)>,
    /// The number and the time of the application's last request.
    request: (RequestNumber, Boottime),
    /// The leases that this process has seen while it had a leader.
    seen_tokens: BTreeSet<FencingToken>,
}

impl Member {
    pub(super) fn new(
        number: usize,
        version: Version,
        token_floor: FencingToken,
        rng: &mut Rng,
    ) -> Self {
        Self {
            version,
            hello: Hello {
                id: MemberId(rng.draw() | 1),
                name: format!("app-{number}").into(),
                ..Hello::default()
            },
            known: KnownPeers {
                lists_everyone: true,
                ..KnownPeers::default()
            },
            status: Status::default(),
            fenced: None,
            token_floor,
            store: MemoryStore::default(),
            is_running: false,
            replica: None,
            fence: Fence::new(fencing_delay(TTL)),
            recovery: Recovery::default(),
            inbox: Vec::new(),
            outbox: Vec::new(),
            request: Default::default(),
            seen_tokens: BTreeSet::new(),
        }
    }

    pub(super) fn describe(&self) -> String {
        let Hello { id, name, .. } = &self.hello;
        format!(
            "{name}, {id:?}, {:?}, fenced {:?}: {:?}",
            self.version, self.fenced, self.status
        )
    }

    pub(super) fn is_running(&self) -> bool {
        self.is_running
    }

    pub(super) fn has_leader(&self) -> bool {
        self.status.leader != MemberId::NONE
    }

    pub(super) fn has_seen(&self, token: FencingToken) -> bool {
        self.seen_tokens.contains(&token)
    }

    pub(super) fn last_token(&self) -> FencingToken {
        self.replica.as_ref().unwrap().table().token_last()
    }

    pub(super) fn start(&mut self, now: Boottime, rng: &mut Rng) {
        self.is_running = true;
        let Some(group) = &self.hello.group else {
            return;
        };
        let options = Options {
            id: self.hello.id,
            name: self.hello.name.clone(),
            witness: false,
            tick: STEP,
            election_ticks: 6,
            heartbeat_ticks: 2,
            max_voters: 5,
            min_voters: 3,
            dead_after: Duration::ZERO,
            seed: rng.draw(),
            token_base: wall_clock(now),
            token_floor: self.token_floor,
            snapshot_every: 20,
        };
        let saved_state = self.store.load().unwrap();
        self.replica = Some(Replica::new(options, group, saved_state, now).unwrap());
        self.recovery = Recovery::default();
        self.update_fence(now);
    }

    pub(super) fn kill(&mut self) {
        self.is_running = false;
        self.replica = None;
        self.store.crash();
        self.hello.log = None;
        self.known.hellos.clear();
        self.seen_tokens.clear();
        self.outbox.clear();
    }

    pub(super) fn wipe(&mut self, rng: &mut Rng) {
        self.replica = None;
        self.store = MemoryStore::default();
        self.status = Status::default();
        self.hello.id = MemberId(rng.draw() | 1);
        self.hello.group = None;
    }

    pub(super) fn recover(&mut self, now: Boottime, version: Version, rng: &mut Rng) {
        let replica = self.replica.as_ref().unwrap();
        let group = self.hello.group.as_ref().unwrap();
        let mut write = replica.recovered_state(group, wall_clock(now));
        if version == Version::Older {
            write.snapshot.as_mut().unwrap().mut_metadata().term = self.status.term;
            write.hard_state.as_mut().unwrap().term = self.status.term;
        }
        self.store.save(&write).unwrap();
        self.start(now, rng);
    }

    pub(super) fn disconnect(&mut self, peer: &Self) {
        let name = &peer.hello.name;
        self.known.hellos.retain(|_, hello| hello.name != *name);
    }

    /// Takes the hello and the frames of another member.
    pub(super) fn receive(&mut self, sender: &mut Self) {
        let from = sender.hello.id;
        if self.known.hellos.get(&from) != Some(&sender.hello) {
            self.disconnect(sender);
            self.known.hellos.insert(from, sender.hello.clone());
        }
        let frames = sender.outbox.extract_if(.., |(to, _)| *to == self.hello.id);
        self.inbox.extend(frames.map(|(_, frame)| (from, frame)));
    }

    /// Runs one turn, and returns the lease if the application has acquired it.
    pub(super) fn turn(&mut self, now: Boottime, rng: &mut Rng) -> Result<Option<Grant>> {
        self.outbox.clear();
        self.update_fence(now);
        if self.fenced.take_if(|it| *it == Fenced::Abandoned).is_some() {
            self.wipe(rng);
        }
        let Some(mut replica) = self.replica.take() else {
            self.inbox.clear();
            self.find_group(now, rng);
            return Ok(None);
        };

        self.follow_pods(now, &mut replica);
        self.request_lease(now, &mut replica, rng);
        let outcome = self.drive(now, &mut replica)?;
        let lease = replica.table().lease(ELECTION);
        self.replica = Some(replica);
        self.update_fence(now);
        if self.fenced.is_some() {
            return Ok(None);
        }
        if self.has_leader() {
            self.seen_tokens.extend(lease.map(|it| it.token));
        }

        let Some(Outcome::Holds(lease)) = outcome else {
            return Ok(None);
        };
        let deadline = self.request.1 + TTL * 9 / 10;
        let token = lease.token;
        Ok((now < deadline).then_some(Grant { token, deadline }))
    }

    fn update_fence(&mut self, now: Boottime) {
        let Some(replica) = &mut self.replica else {
            return;
        };
        self.status = replica.status();
        let Self {
            hello,
            known,
            status,
            ..
        } = self;
        let last_token = replica.table().token_last();
        self.fenced = self.fence.update(now, hello, known, status, last_token);
        if self.version == Version::Current {
            let superseded = self.recovery.update(now, hello, known, status, replica);
            self.fenced = superseded.or(self.fenced);
        }
    }

    fn find_group(&mut self, now: Boottime, rng: &mut Rng) {
        let decision = Bootstrap::new(Duration::ZERO).decide(now, &mut self.hello, &self.known);
        if let Decision::Join(group) = decision {
            self.hello.group = Some(group);
            self.start(now, rng);
        }
    }

    fn follow_pods(&self, now: Boottime, replica: &mut Replica) {
        if self.hello.pod.is_none() {
            return;
        }
        let connected = self.known.group_members(&self.hello);
        let mut pods = Pods {
            running: connected.map(|it| it.id).collect(),
            ..Pods::default()
        };
        let members = self.status.members.keys().copied();
        pods.unlisted = members.filter(|id| !pods.is_connected(*id)).collect();
        replica.set_pods(now, pods);
    }

    fn request_lease(&mut self, now: Boottime, replica: &mut Replica, rng: &mut Rng) {
        let is_due = now.since(self.request.1) >= REQUEST_PAUSE && rng.one_in(3);
        if !is_due || self.fenced.is_some() || replica.table().lease(ELECTION).is_some() {
            return;
        }
        let acquire = Acquire {
            election: ELECTION.into(),
            holder: self.hello.name.clone(),
            session: Session(rng.draw()),
            ttl: TTL,
            priority: 0,
            wait: false,
            metadata: None,
            request_id: None,
        };
        replica.forget(self.request.0);
        self.request = (replica.request(now, Command::Acquire(acquire)), now);
    }

    /// Lets the replica work, and returns the outcome of the application's request.
    fn drive(&mut self, now: Boottime, replica: &mut Replica) -> Result<Option<Outcome>> {
        for (from, frame) in self.inbox.drain(..) {
            if self
                .recovery
                .accepts(now, from, &frame, &self.known, replica)
            {
                replica.receive(now, from, frame);
            }
        }
        replica.tick(now);
        ensure!(!replica.has_lost_entries(), "a member has lost entries");
        if replica.must_join(now) {
            let join = Frame::Join(Join {
                id: self.hello.id,
                name: self.hello.name.clone(),
                witness: false,
            });
            let peers = self.known.hellos.keys();
            self.outbox.extend(peers.map(|id| (*id, join.clone())));
        }

        let mut completed = Vec::new();
        while let Some(ready) = replica.ready(now) {
            self.store.save(&ready.write)?;
            self.outbox.extend(ready.frames);
            for results in [ready.results, replica.after_write(now)] {
                self.outbox.extend(results.frames);
                completed.extend(results.completed_requests);
            }
        }
        Ok(completed.into_iter().find_map(|completed| match completed {
            Completed::Command { request, outcome } if request == self.request.0 => Some(outcome),
            _ => None,
        }))
    }
}

fn wall_clock(now: Boottime) -> FencingToken {
    FencingToken(now.0.as_secs() << 20)
}
