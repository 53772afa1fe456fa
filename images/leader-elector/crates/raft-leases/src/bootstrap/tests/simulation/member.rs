//! A simulated sidecar, which works like the module `driver` of leader-elector, with an application that wants to lead.

use std::sync::Arc;
use std::time::Duration;

use testing::Rng;

use super::{EXPECT, Rules, STEP, TTL};
use crate::bootstrap::{
    Bootstrap, Decision, Fence, Fenced, GroupId, Hello, KnownPeers, PodState, fencing_delay,
};
use crate::election::{Acquire, Command, Lease, Outcome, Session};
use crate::pods::Pods;
use crate::replica::{Completed, Options, Replica, Status};
use crate::store::SavedState;
use crate::wire::{Frame, Join, RequestNumber};
use crate::{Boottime, FencingToken, MemberId};

const ELECTION: &str = "jobs";
const REQUEST_PAUSE: Duration = Duration::from_millis(1500);

/// The time for which an application believes that it leads.
#[derive(Clone, Copy, Debug)]
pub(super) struct Term {
    pub(super) group: GroupId,
    pub(super) token: FencingToken,
    pub(super) deadline: Boottime,
}

pub(super) struct Member {
    pub(super) hello: Hello,
    pub(super) known: KnownPeers,
    pub(super) inbox: Vec<(MemberId, Frame)>,
    pub(super) outbox: Vec<(MemberId, Frame)>,
    /// Set when the pod is being deleted.
    pub(super) stop_deadline: Option<Boottime>,
    rules: Rules,
    bootstrap: Bootstrap,
    fence: Fence,
    replica: Option<Replica>,
    is_vote_needed: bool,
    lease: Option<Lease>,
    /// The number and the time of the application's last request.
    request: (RequestNumber, Boottime),
}

impl Member {
    pub(super) fn new(name: Arc<str>, rules: Rules, rng: &mut Rng) -> Self {
        let delay = fencing_delay(TTL);
        Self {
            hello: Hello {
                id: MemberId(random_id(rng)),
                name,
                expected: EXPECT,
                pod: Some(PodState::default()),
                ..Hello::default()
            },
            known: KnownPeers::default(),
            inbox: Vec::new(),
            outbox: Vec::new(),
            stop_deadline: None,
            rules,
            bootstrap: Bootstrap::new(if rules.has_delay {
                delay
            } else {
                Duration::ZERO
            }),
            fence: Fence::new(delay),
            replica: None,
            is_vote_needed: false,
            lease: None,
            request: Default::default(),
        }
    }

    pub(super) fn describe(&self) -> String {
        let status = self.replica.as_ref().map(Replica::status);
        format!(
            "{} in {}: {status:?}",
            self.hello.name,
            self.hello.group_id()
        )
    }

    pub(super) fn has_exited(&self, now: Boottime) -> bool {
        self.stop_deadline
            .is_some_and(|deadline| now >= deadline || !self.is_vote_needed)
    }

    /// Runs one turn, and returns the term if a lease was acquired or renewed.
    pub(super) fn turn(&mut self, now: Boottime, rng: &mut Rng) -> Option<Term> {
        self.outbox.clear();
        let mut replica = self.replica.take().or_else(|| self.find_group(now, rng))?;
        let status = replica.status();
        let pods = self.pods(&status);
        let has_quorum = status.leader != MemberId::NONE && pods.has_majority(&status);
        self.is_vote_needed = pods.needs_vote_of(self.hello.id, &status, EXPECT.into());
        replica.set_pods(now, pods);

        let last_token = replica.table().token_last();
        let mut fenced = None;
        if self.rules.has_fence {
            fenced = self
                .fence
                .update(now, &mut self.hello, &self.known, &status, last_token);
        } else {
            self.hello.pod.as_mut()?.has_quorum = has_quorum;
        }
        if fenced == Some(Fenced::Abandoned) {
            *self = Self {
                stop_deadline: self.stop_deadline,
                ..Self::new(self.hello.name.clone(), self.rules, rng)
            };
            return None;
        }

        if fenced.is_none() {
            self.request_lease(now, &mut replica, rng);
        }
        let outcome = self.drive(now, &mut replica);
        self.replica = Some(replica);
        self.lease = match outcome? {
            Outcome::Holds(lease) if fenced.is_none() => Some(lease),
            _ => None,
        };
        let term = Term {
            group: self.hello.group_id(),
            token: self.lease.as_ref()?.token,
            deadline: self.request.1 + TTL * 9 / 10,
        };
        (now < term.deadline).then_some(term)
    }

    fn find_group(&mut self, now: Boottime, rng: &mut Rng) -> Option<Replica> {
        let group = match self.bootstrap.decide(now, &mut self.hello, &self.known) {
            Decision::Wait(_) => return None,
            Decision::Found(group) | Decision::Adopt(group) | Decision::Join(group) => group,
        };
        let options = Options {
            id: self.hello.id,
            name: self.hello.name.clone(),
            witness: false,
            tick: STEP,
            election_ticks: 6,
            heartbeat_ticks: 2,
            max_voters: 5,
            min_voters: EXPECT,
            dead_after: Duration::ZERO,
            seed: random_id(rng),
            token_base: FencingToken(now.0.as_secs() << 20),
            token_floor: FencingToken::UNSET,
            snapshot_every: 100,
        };
        let group = self.hello.group.insert(group);
        Some(Replica::new(options, group, SavedState::default(), now).unwrap())
    }

    /// Every member that is not connected counts as gone, so that votes move as early as they can.
    fn pods(&mut self, status: &Status) -> Pods {
        self.hello.pod.as_mut().unwrap().is_stopping = self.stop_deadline.is_some();
        let mut pods = Pods::default();
        for hello in self.known.group_members(&self.hello) {
            if hello.pod.as_ref().is_some_and(|pod| pod.is_stopping) {
                pods.stopping.insert(hello.id);
            } else {
                pods.running.insert(hello.id);
            }
        }
        let members = status.members.keys().copied();
        pods.unlisted = members.filter(|id| !pods.is_connected(*id)).collect();
        pods
    }

    fn request_lease(&mut self, now: Boottime, replica: &mut Replica, rng: &mut Rng) {
        if now.since(self.request.1) < REQUEST_PAUSE {
            return;
        }
        let command = match &self.lease {
            Some(lease) => Command::Renew {
                election: ELECTION.into(),
                session: lease.session,
                token: lease.token,
            },
            None if replica.table().lease(ELECTION).is_some() => return,
            None => Command::Acquire(Acquire {
                election: ELECTION.into(),
                holder: self.hello.name.clone(),
                session: Session(random_id(rng)),
                ttl: TTL,
                priority: 0,
                wait: false,
                metadata: None,
                request_id: None,
            }),
        };
        replica.forget(self.request.0);
        self.request = (replica.request(now, command), now);
    }

    /// Lets the replica work, and returns the outcome of the application's request.
    fn drive(&mut self, now: Boottime, replica: &mut Replica) -> Option<Outcome> {
        for (from, frame) in self.inbox.drain(..) {
            replica.receive(now, from, frame);
        }
        replica.tick(now);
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
            self.outbox.extend(ready.frames);
            for results in [ready.results, replica.after_write(now)] {
                self.outbox.extend(results.frames);
                completed.extend(results.completed_requests);
            }
        }
        completed.into_iter().find_map(|completed| match completed {
            Completed::Command { request, outcome } if request == self.request.0 => Some(outcome),
            _ => None,
        })
    }
}

fn random_id(rng: &mut Rng) -> u64 {
    1 + rng.below(1 << 60) as u64
}
