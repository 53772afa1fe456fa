//! Leases that last as long as a connection.
//!
//! The sidecar renews the lease, and resigns when the connection closes. If an application dies,
//! the kernel closes its connections at once.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

use hyper::body::Bytes;
use management::LoggedReasons;
use raft_leases::Boottime;
use tokio::sync::{OwnedSemaphorePermit, watch};

use super::SLEEP_MAX;
use super::problem::Problem;
use super::response::Held;
use super::sse::event;
use crate::agent::{Agent, HeldLease, ObservedElection};
use crate::backend::{Claim, Failure, spawn_release};

/// A lease is renewed when this part of its time to live has passed.
const RENEW_PARTS: u32 = 3;
/// Part of the time to live that passes at least between two renewals.
const RETRY_PARTS: u32 = 10;

/// A lease that ends with the connection, or the wait for such a lease.
pub(super) struct ConnectionLease {
    agent: Arc<Agent>,
    election: Arc<str>,
    state: Phase,
    _place: OwnedSemaphorePermit,
}

/// A candidacy in progress. The candidate leaves the queue when this is dropped.
type Waiting = Pin<Box<dyn Future<Output = Result<HeldLease, Failure>> + Send>>;

pub(super) enum Phase {
    Waiting(Waiting),
    Elected(HeldLease),
    Leading(Leading),
    Over,
}

pub(super) struct Leading {
    held_lease: HeldLease,
    next_renewal: Boottime,
    changes: watch::Receiver<ObservedElection>,
}

// === impl ConnectionLease ===

impl ConnectionLease {
    /// Creates the state of a client that waits for the lease on its open connection, or already has it.
    pub(super) fn new(
        agent: &Arc<Agent>,
        election: Arc<str>,
        state: Phase,
        place: OwnedSemaphorePermit,
    ) -> Self {
        Self {
            agent: Arc::clone(agent),
            election,
            state,
            _place: place,
        }
    }

    /// Returns the next event: `elected`, `renewed`, `lost` or `failed`. The last two end the stream.
    pub(super) async fn event(&mut self) -> Option<Bytes> {
        loop {
            match &mut self.state {
                Phase::Waiting(waiting) => match waiting.await {
                    Ok(held_lease) => self.state = Phase::Elected(held_lease),
                    Err(failure) => {
                        self.state = Phase::Over;
                        return Some(event(Some("failed"), None, &Problem::from(failure)));
                    }
                },
                Phase::Elected(held_lease) => {
                    let held_lease = held_lease.clone();
                    return Some(self.begin(held_lease).await);
                }
                Phase::Leading(leads) => match leads.next(&self.agent, &self.election).await {
                    Ok(held_lease) => return Some(self.lease_event("renewed", &held_lease)),
                    Err(failure) => {
                        self.state = Phase::Over;
                        return Some(event(Some("lost"), None, &Problem::from(failure)));
                    }
                },
                Phase::Over => return None,
            }
        }
    }

    /// Starts to renew the lease, and returns the first event.
    async fn begin(&mut self, held_lease: HeldLease) -> Bytes {
        match self.agent.watch(&self.election).await {
            Ok(changes) => {
                let elected_event = self.lease_event("elected", &held_lease);
                let next_renewal = Boottime::now() + held_lease.lease.ttl / RENEW_PARTS;
                self.state = Phase::Leading(Leading {
                    held_lease,
                    next_renewal,
                    changes,
                });
                elected_event
            }
            Err(failure) => {
                self.release();
                event(Some("failed"), None, &Problem::from(failure))
            }
        }
    }

    fn lease_event(&self, name: &str, held_lease: &HeldLease) -> Bytes {
        let held = Held::new(&self.election, held_lease, Boottime::now());
        event(Some(name), None, &held)
    }

    /// Releases the lease, if there is one.
    fn release(&mut self) {
        let state = std::mem::replace(&mut self.state, Phase::Over);
        let held_lease = match state {
            Phase::Elected(held_lease) | Phase::Leading(Leading { held_lease, .. }) => held_lease,
            Phase::Waiting(_) | Phase::Over => return,
        };
        let agent = Arc::clone(&self.agent);
        let election = Arc::clone(&self.election);
        spawn_release(self.agent.tasks(), async move {
            // The agent logs a failure, and the lease then expires.
            let _ = agent
                .resign(Claim::of(&election, &held_lease.lease), None)
                .await;
        });
    }
}

impl Drop for ConnectionLease {
    fn drop(&mut self) {
        self.release();
    }
}

// === impl Leading ===

impl Leading {
    /// Waits until the lease must be renewed, and renews it. Fails when the lease is over.
    async fn next(
        &mut self,
        agent: &Arc<Agent>,
        election: &Arc<str>,
    ) -> Result<HeldLease, Failure> {
        let mut logged_reasons = LoggedReasons::default();
        loop {
            let now = Boottime::now();
            let claim = Claim::of(election, &self.held_lease.lease);
            let token = claim.token;
            let held_lease = agent.held_lease(election);
            if held_lease.is_none_or(|it| it.lease.token != token) {
                return Err(Failure::Lost(self.changes.borrow().leader().cloned()));
            }
            if self.next_renewal > now {
                let pause = self
                    .next_renewal
                    .since(now)
                    .min(self.held_lease.valid_for(now))
                    .min(SLEEP_MAX);
                tokio::select! {
                    () = tokio::time::sleep(pause) => {}
                    // The sender may end with the agent.
                    _ = self.changes.changed() => {}
                }
                continue;
            }
            let ttl = self.held_lease.lease.ttl;
            self.next_renewal = now + ttl / RETRY_PARTS;
            match agent.renew(claim).await {
                Ok(held_lease) => {
                    // The lease lasts from the moment at which the renewal was sent.
                    let next_renewal = now + ttl / RENEW_PARTS;
                    self.next_renewal = next_renewal.max(Boottime::now() + ttl / RETRY_PARTS);
                    self.held_lease = held_lease.clone();
                    return Ok(held_lease);
                }
                Err(loss @ Failure::Lost(_)) => return Err(loss),
                Err(failure) if logged_reasons.is_new(&failure.to_string()) => {
                    tracing::warn!(
                        election = &**election,
                        token = token.0,
                        %failure,
                        "renewing the lease of an open connection failed; trying again until the \
                         lease expires"
                    );
                }
                Err(_) => {}
            }
        }
    }
}
