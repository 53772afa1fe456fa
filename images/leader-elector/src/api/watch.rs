//! Watches an election with server-sent events or long polls.
//!
//! Each event has the whole state at the time of sending. States that a client was too slow to
//! receive are skipped. Versions never decrease, even if a client changes to a sidecar that is
//! behind the last one.

use std::sync::Arc;
use std::time::Duration;

use hyper::body::Bytes;
use raft_leases::Boottime;
use tokio::sync::{OwnedSemaphorePermit, watch};

use super::SLEEP_MAX;
use super::problem::Problem;
use super::response::ElectionState;
use super::sse::event;
use crate::agent::{Agent, ObservedElection};
use crate::backend::Consistency;

/// A client that watches an election.
pub(super) struct Watcher {
    agent: Arc<Agent>,
    election: Arc<str>,
    seen: watch::Receiver<ObservedElection>,
    /// Older versions are not sent.
    since: u64,
    /// Whether the first state was sent.
    has_started: bool,
    _place: OwnedSemaphorePermit,
}

// === impl Watcher ===

impl Watcher {
    /// Creates a watcher. `since` is the version that the client already knows.
    pub(super) async fn new(
        agent: &Arc<Agent>,
        election: Arc<str>,
        since: Option<u64>,
        place: OwnedSemaphorePermit,
    ) -> Result<Self, Problem> {
        let seen = agent.watch(&election).await?;
        let since = first_version(agent, &election, &seen, since).await?;
        Ok(Self {
            agent: Arc::clone(agent),
            election,
            seen,
            since,
            has_started: false,
            _place: place,
        })
    }

    /// Returns the current state, and then each new one.
    pub(super) async fn event(&mut self) -> Option<Bytes> {
        loop {
            if self.has_started {
                self.seen.changed().await.ok()?;
            }
            let seen = self.seen.borrow_and_update().clone();
            let version = seen.view.version;
            if version < self.since {
                self.seen.changed().await.ok()?;
                self.seen.mark_changed();
                continue;
            }
            self.has_started = true;
            self.since = version;

            let state =
                ElectionState::new(&self.agent, &self.election, &seen.view, Consistency::Local);
            return Some(event(None, Some(version), &state));
        }
    }

    /// Returns the state as soon as it is newer than the client's, or the current one after `wait`.
    pub(super) async fn poll(mut self, wait: Duration) -> ObservedElection {
        let until = Boottime::now() + wait;
        let mut has_changed = false;
        loop {
            let seen = self.seen.borrow_and_update().clone();
            let now = Boottime::now();
            let is_new =
                seen.view.version > self.since || (has_changed && seen.view.version == self.since);
            if is_new || now >= until {
                return seen;
            }
            tokio::select! {
                result = self.seen.changed() => has_changed = result.is_ok(),
                () = tokio::time::sleep(until.since(now).min(SLEEP_MAX)) => {}
            }
        }
    }
}

/// Returns the version from which states are sent. A client may know a newer version than this
/// sidecar. Then the sidecar waits until it has caught up, or learns from its group that the
/// version belongs to a group which does not exist any more.
async fn first_version(
    agent: &Arc<Agent>,
    election: &Arc<str>,
    seen: &watch::Receiver<ObservedElection>,
    since: Option<u64>,
) -> Result<u64, Problem> {
    let Some(since) = since else { return Ok(0) };
    if since <= seen.borrow().view.version {
        return Ok(since);
    }
    let view = agent.read(election, Consistency::Linearizable).await?;
    Ok(since.min(view.version))
}
