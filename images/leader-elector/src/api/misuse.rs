//! Notices requests that are valid, but probably do not do what their sender expects.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Once};

use parking_lot::Mutex;
use raft_leases::FencingToken;
use tracing::warn;

use crate::agent::{Agent, Candidacy, HeldLease};
use crate::backend::Failure;

/// The advice for a request for a lease that has a query string.
pub(super) const QUERY_IS_IGNORED: &str = "parameters in the URL of a request for a lease are ignored; send wait_ms and the others in a JSON body";

/// Signs of mistakes in the application.
pub(super) struct Misuse {
    /// Number of requests that are waiting for the lease of the default election.
    waiting: AtomicUsize,
    /// The latest lease of the default election during which a request for it has ended without success.
    contested: Mutex<Option<FencingToken>>,
    empty_body_warning: Once,
    query_warning: Once,
}

/// Counts a request until it has a result or its client disconnects. Unless it has won, it then contests the lease.
struct Waiting<'a> {
    misuse: &'a Misuse,
    agent: &'a Agent,
    has_won: bool,
}

// === impl Misuse ===

impl Misuse {
    pub(super) fn new() -> Self {
        Self {
            waiting: AtomicUsize::new(0),
            contested: Mutex::new(None),
            empty_body_warning: Once::new(),
            query_warning: Once::new(),
        }
    }

    /// Calls [`Agent::acquire`], and records whether the request competes for the default election. Empty bodies
    /// cannot reach other elections.
    pub(super) async fn track_acquire(
        &self,
        agent: &Arc<Agent>,
        candidacy: Candidacy,
    ) -> Result<HeldLease, Failure> {
        if candidacy.election != agent.default_election() {
            return agent.acquire(candidacy).await;
        }

        let mut waiting = Waiting::new(self, agent);
        let result = agent.acquire(candidacy).await;
        waiting.has_won = result.is_ok();
        if let Err(Failure::Held { leader, .. } | Failure::DuplicateId(leader)) = &result {
            self.contest(Some(leader.token));
        }
        result
    }

    fn contest(&self, token: Option<FencingToken>) {
        let mut contested = self.contested.lock();
        *contested = token.max(*contested);
    }

    /// Whether a process has failed to get this lease. It may resign at its exit, like the one that leads.
    pub(super) fn is_contested(&self, token: FencingToken) -> bool {
        *self.contested.lock() == Some(token)
    }

    /// Warns if the lease on which an empty body acts has a competitor behind this sidecar. A single process that has
    /// restarted is refused too, but does not use its old lease afterwards.
    pub(super) fn note_empty_body(&self, election: &str, token: FencingToken) {
        if self.waiting.load(Ordering::Relaxed) > 0 || self.is_contested(token) {
            self.empty_body_warning.call_once(|| {
                warn!(
                    election,
                    "several processes seem to share this sidecar, so an empty body can renew the lease \
                     of another process; send the last successful response as the body of /renewLeadership and /resign"
                );
            });
        }
    }

    /// Warns that the query string of a request for a lease has no effect.
    pub(super) fn note_query(&self) {
        self.query_warning.call_once(|| warn!("{QUERY_IS_IGNORED}"));
    }
}

// === impl Waiting ===

impl<'a> Waiting<'a> {
    fn new(misuse: &'a Misuse, agent: &'a Agent) -> Self {
        misuse.waiting.fetch_add(1, Ordering::Relaxed);
        Self {
            misuse,
            agent,
            has_won: false,
        }
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        if !self.has_won {
            let election = self.agent.default_election();
            self.misuse.contest(self.agent.held_token(&election));
        }
        self.misuse.waiting.fetch_sub(1, Ordering::Relaxed);
    }
}
