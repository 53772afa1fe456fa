//! Records the requests and responses of simulated clients, for the check of linearizability.
//!
//! An election changes when a lease begins or ends. The tokens give the order of the leases, but not the times. A lease
//! may expire, at the earliest one time to live after its last renewal, measured with the fastest clock. Or it ends by
//! a resignation, at the earliest when that was sent. The response to a resignation may be lost, or may belong to a
//! second copy of the request that had nothing left to do. Each client that has seen a lease narrows both of its ends.
//! The check then decides whether the other observations fit: that an election was free, or that another session held
//! it.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{anyhow, bail};

use super::clock::{DRIFT_PPM_MAX, SimTime, nanos};
use super::linearizability::{Call, Model, Refusal, check};
use crate::election::{Command, Outcome, Session};
use crate::{Boottime, FencingToken};

/// A session with its token.
pub(super) type Holder = (Session, FencingToken);

/// A command that a client sent.
#[derive(Clone, Debug)]
pub(super) struct Attempt {
    pub(super) client: usize,
    pub(super) election: usize,
    pub(super) session: Session,
    pub(super) command: Command,
    pub(super) sent: SimTime,
    /// The same time on the clock of the client's machine.
    pub(super) sent_local: Boottime,
    /// When the member that got the request knew the result, and the result.
    pub(super) done: Option<(SimTime, Outcome)>,
    /// Whether the member reported that the command was not and will not be carried out.
    pub(super) dropped: bool,
}

/// A linearizable read.
#[derive(Clone, Debug)]
pub(super) struct Read {
    pub(super) election: usize,
    pub(super) sent: SimTime,
    pub(super) done: Option<(SimTime, Option<Holder>)>,
}

/// A granted lease, as the replicas show it.
#[derive(Clone, Debug)]
pub(super) struct GrantedLease {
    pub(super) election: usize,
    pub(super) token: FencingToken,
    pub(super) ttl: Duration,
    /// When the first replica applied the lease.
    pub(super) seen: SimTime,
}

/// A lease, with the earliest and the latest times at which it may have begun and ended.
struct Lease {
    holder: Holder,
    begins: (SimTime, SimTime),
    ends: (SimTime, SimTime),
}

/// A change of an election, or an observation of it.
#[derive(Clone, Copy, Debug)]
enum Operation {
    /// The change with this number. Leases begin at even numbers and end at odd ones.
    Change(usize),
    /// The election was free.
    Free,
    /// Another session held the lease.
    Busy(Session),
}

/// An election, as the list of sessions that have held its lease. The state is the number of
/// changes so far.
struct Election(Vec<Session>);

impl Model for Election {
    type State = usize;
    type Operation = Operation;

    fn initial(&self) -> usize {
        0
    }

    fn step(&self, changes: &usize, operation: &Operation) -> Option<usize> {
        let holder = (changes % 2 == 1).then(|| self.0[changes / 2]);
        match operation {
            Operation::Change(number) => (changes == number).then_some(changes + 1),
            Operation::Free => holder.is_none().then_some(*changes),
            Operation::Busy(session) => holder.is_some_and(|it| it != *session).then_some(*changes),
        }
    }

    fn only_observes(&self, operation: &Operation) -> bool {
        !matches!(operation, Operation::Change(_))
    }
}

/// The history of all elections in a simulation.
#[derive(Debug, Default)]
pub(super) struct History {
    pub(super) attempts: Vec<Attempt>,
    pub(super) reads: Vec<Read>,
    pub(super) granted_leases: BTreeMap<Session, GrantedLease>,
}

// === impl History ===

impl History {
    pub(super) fn check(&self, election: usize) -> anyhow::Result<()> {
        let mut leases = Vec::new();
        for (session, granted_lease) in &self.granted_leases {
            if granted_lease.election == election {
                leases.push(self.lease(*session, granted_lease)?);
            }
        }
        leases.sort_unstable_by_key(|lease| lease.holder.1);
        let mut calls = Vec::new();
        for (sent, at, observation) in self.observations(election) {
            let operation = match observation {
                Observation::Busy(session) => Operation::Busy(session),
                Observation::Lease(None) => Operation::Free,
                Observation::Lease(Some(holder)) => {
                    let lease = leases.iter_mut().find(|lease| lease.holder == holder);
                    let Some(lease) = lease else {
                        bail!("a client is notified of {holder:?}, which never had a lease");
                    };
                    lease.begins.1 = lease.begins.1.min(at);
                    lease.ends.0 = lease.ends.0.max(sent);
                    continue;
                }
            };
            calls.push(Call {
                operation,
                invoked: sent.as_nanos(),
                returned: Some(at.as_nanos()),
            });
        }
        calls.extend(changes(&mut leases)?);
        let sessions = leases.iter().map(|lease| lease.holder.0).collect();
        check(&Election(sessions), &calls).map_err(|refusal| match refusal {
            Refusal::Impossible(text) => anyhow!("not linearizable: {text}"),
            Refusal::Undecided => anyhow!("the history is too hard to check"),
        })
    }

    /// Computes the limits of a lease from the requests of the candidates.
    fn lease(&self, session: Session, granted_lease: &GrantedLease) -> anyhow::Result<Lease> {
        let own_attempts = || {
            self.attempts
                .iter()
                .filter(|it| it.session == session && !it.dropped)
        };
        let Some(first) = own_attempts()
            .filter(|it| matches!(it.command, Command::Acquire(_)))
            .map(|attempt| attempt.sent)
            .min()
        else {
            bail!("a lease for {session:?}, which no client has requested: {granted_lease:?}");
        };
        let renewals = self.attempts.iter().filter(|attempt| match &attempt.done {
            Some((_, Outcome::Holds(lease))) => lease.session == session,
            Some((_, Outcome::Queued(queued_session))) => *queued_session == session,
            _ => false,
        });
        let last_renewal = renewals
            .map(|attempt| attempt.sent)
            .max()
            .unwrap_or(first)
            .max(first);
        let fastest_rate = 1_000_000 + DRIFT_PPM_MAX;
        let shortest_ttl =
            Duration::from_nanos(nanos(granted_lease.ttl) * 1_000_000 / fastest_rate);
        let mut ends = (last_renewal + shortest_ttl, SimTime::MAX);
        for resignation in own_attempts().filter(|it| matches!(it.command, Command::Resign { .. }))
        {
            ends.0 = ends.0.min(resignation.sent);
            if let Some((at, Outcome::Done)) = resignation.done {
                ends.1 = ends.1.min(at);
            }
        }
        Ok(Lease {
            holder: (session, granted_lease.token),
            begins: (first, granted_lease.seen),
            ends,
        })
    }

    /// The observations of an election, each with its first and last possible time.
    fn observations(
        &self,
        election: usize,
    ) -> impl Iterator<Item = (SimTime, SimTime, Observation)> {
        let reads = self
            .reads
            .iter()
            .filter(move |read| read.election == election)
            .filter_map(|read| {
                let (at, seen) = read.done?;
                Some((read.sent, at, Observation::Lease(seen)))
            });
        let attempts = self
            .attempts
            .iter()
            .filter(move |it| it.election == election)
            .filter_map(|attempt| {
                let (at, outcome) = attempt.done.as_ref()?;
                let holder = |lease: &crate::election::Lease| (lease.session, lease.token);
                let observation = match outcome {
                    Outcome::Holds(lease) | Outcome::Held(lease) | Outcome::Duplicate(lease) => {
                        Observation::Lease(Some(holder(lease)))
                    }
                    Outcome::Gone(lease) => Observation::Lease(lease.as_ref().map(holder)),
                    Outcome::Queued(session) => Observation::Busy(*session),
                    Outcome::Done | Outcome::Full => return None,
                };
                Some((attempt.sent, *at, observation))
            });
        reads.chain(attempts)
    }
}

/// Content of an observation.
enum Observation {
    Lease(Option<Holder>),
    Busy(Session),
}

/// Lists the beginnings and ends of leases. The limits of each one are narrowed by those of its
/// neighbours.
fn changes(leases: &mut [Lease]) -> anyhow::Result<Vec<Call<Operation>>> {
    let mut first = SimTime::START;
    for at in leases
        .iter_mut()
        .flat_map(|it| [&mut it.begins.0, &mut it.ends.0])
    {
        first = first.max(*at);
        *at = first;
    }
    let mut last = SimTime::MAX;
    for at in leases
        .iter_mut()
        .rev()
        .flat_map(|it| [&mut it.ends.1, &mut it.begins.1])
    {
        last = last.min(*at);
        *at = last;
    }
    let mut calls = Vec::with_capacity(2 * leases.len());
    for (number, (first, last)) in leases
        .iter()
        .flat_map(|it| [it.begins, it.ends])
        .enumerate()
    {
        if first > last {
            let holder = leases[number / 2].holder;
            let what = ["begins", "ends"][number % 2];
            bail!("not linearizable: {holder:?} {what} after {first:?}, before {last:?}");
        }
        calls.push(Call {
            operation: Operation::Change(number),
            invoked: first.as_nanos(),
            returned: (last < SimTime::MAX).then_some(last.as_nanos()),
        });
    }
    Ok(calls)
}
