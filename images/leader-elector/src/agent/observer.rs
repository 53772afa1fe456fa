//! Shows elections to clients that watch them: the backend's view, together with this sidecar's own
//! leases.
//!
//! All clients that watch an election share one task, which ends with the last of them.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use raft_leases::Boottime;
use tokio::sync::watch;
use tokio::time::MissedTickBehavior;

use super::Agent;
use crate::backend::{Consistency, Failure, Lease, View};

/// How often the task checks whether the view is still confirmed, and whether any client is left.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// An election as clients see it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ObservedElection {
    /// The view of the backend.
    pub view: View,
    /// Whether this sidecar holds the lease, and the deadline has not passed.
    pub is_leader: bool,
    /// Whether the lease was confirmed within its time to live. The name of an unconfirmed leader is
    /// outdated.
    pub confirmed: bool,
}

/// All elections that clients of this sidecar watch.
#[derive(Default)]
pub(super) struct Observers(Mutex<HashMap<Arc<str>, Arc<watch::Sender<ObservedElection>>>>);

// === impl ObservedElection ===

impl ObservedElection {
    /// Combines a view of an election with the leases of this sidecar.
    #[must_use]
    pub fn new(agent: &Agent, election: &str, view: View) -> Self {
        let now = Boottime::now();
        let leases = agent.leases();
        let held_lease = leases.held_lease(now, election);
        let confirmed = view.lease.as_ref().is_some_and(|lease| {
            // This sidecar knows its own leases best, also at the moment of a deadline.
            if leases.holds(election, lease.session, lease.token) {
                return held_lease.is_some();
            }
            let is_recent = now.since(view.observed) < lease.ttl;
            is_recent && !leases.is_over(lease.session, lease.token)
        });
        Self {
            is_leader: held_lease.is_some(),
            confirmed,
            view,
        }
    }

    /// The current lease, unless it is outdated.
    #[must_use]
    pub fn leader(&self) -> Option<&Lease> {
        self.view.lease.as_ref().filter(|_| self.confirmed)
    }
}

// === impl Observers ===

impl Observers {
    /// Notifies all clients that watch this election that the sidecar has acquired or lost its lease.
    pub(super) fn refresh(&self, agent: &Agent, election: &str) {
        let sender = self.0.lock().get(election).cloned();
        if let Some(sender) = sender {
            publish(agent, election, &sender, None);
        }
    }

    /// Shares the task that watches this election, if there is one.
    fn join(&self, election: &str) -> Option<watch::Receiver<ObservedElection>> {
        self.0.lock().get(election).map(|sender| sender.subscribe())
    }

    /// Removes an election that no client watches any longer. Returns whether it was removed, and so
    /// whether its task must end.
    fn remove_unwatched(&self, election: &str) -> bool {
        let mut map = self.0.lock();
        let is_unwatched = map
            .get(election)
            .is_none_or(|sender| sender.receiver_count() == 0);
        if is_unwatched {
            map.remove(election);
        }
        is_unwatched
    }
}

// === impl Agent ===

impl Agent {
    /// Follows an election from now on. Clients of the same election share one task.
    ///
    /// # Errors
    /// The backend refuses the request or does not respond.
    pub async fn watch(
        self: &Arc<Self>,
        election: &Arc<str>,
    ) -> Result<watch::Receiver<ObservedElection>, Failure> {
        if let Some(receiver) = self.observers.join(election) {
            return Ok(receiver);
        }

        let views = self.backend.watch(election).await?;
        let view = self.read(election, Consistency::Local).await?;
        let (sender, receiver) = watch::channel(ObservedElection::new(self, election, view));
        let sender = Arc::new(sender);
        {
            let mut map = self.observers.0.lock();
            if let Some(other) = map.get(election) {
                return Ok(other.subscribe());
            }
            map.insert(Arc::clone(election), Arc::clone(&sender));
        }

        let agent = Arc::clone(self);
        let election = Arc::clone(election);
        self.watchers
            .spawn(async move { observe(&agent, &election, &sender, views).await });
        Ok(receiver)
    }
}

async fn observe(
    agent: &Agent,
    election: &Arc<str>,
    sender: &watch::Sender<ObservedElection>,
    mut views: watch::Receiver<View>,
) {
    let mut checks = tokio::time::interval(CHECK_INTERVAL);
    checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut is_open = true;
    loop {
        let view = tokio::select! {
            result = views.changed(), if is_open => {
                is_open = result.is_ok();
                views.borrow_and_update().clone()
            }
            _ = checks.tick() => {
                if agent.observers.remove_unwatched(election) {
                    return;
                }
                if !is_open && let Ok(new_views) = agent.backend.watch(election).await {
                    views = new_views;
                    is_open = true;
                }
                // If the read fails, the last view stays, and its age grows.
                match agent.read(election, Consistency::Local).await {
                    Ok(view) => view,
                    Err(_) => sender.borrow().view.clone(),
                }
            }
        };
        publish(agent, election, sender, Some(view));
    }
}

/// Shows a newer view, or combines the last one with the current leases. Clients are woken if
/// anything but the age has changed.
fn publish(
    agent: &Agent,
    election: &str,
    sender: &watch::Sender<ObservedElection>,
    view: Option<View>,
) {
    sender.send_if_modified(|seen| {
        let view = match view {
            Some(view) if view.version >= seen.view.version => view,
            _ => seen.view.clone(),
        };
        let next = ObservedElection::new(agent, election, view);
        let is_changed = next.view.version != seen.view.version
            || next.view.lease != seen.view.lease
            || next.is_leader != seen.is_leader
            || next.confirmed != seen.confirmed;
        *seen = next;
        is_changed
    });
}
