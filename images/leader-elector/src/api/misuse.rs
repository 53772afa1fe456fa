//! Warns once about requests that are valid, but probably do not do what their sender expects.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Once};

use parking_lot::Mutex;
use tracing::warn;

use crate::agent::{Agent, Candidacy, HeldLease};
use crate::backend::{Failure, Session};

/// The advice for a request for a lease that has a query string.
pub(super) const QUERY_IS_IGNORED: &str = "parameters in the URL of a request for a lease are ignored; send wait_ms and the others in a JSON body";

/// Signs of mistakes in the application. They affect only the log.
pub(super) struct Misuse {
    /// Number of requests that are waiting for the lease of the default election.
    waiting: AtomicUsize,
    /// The session that led the default election when a request for it was last refused.
    contested: Mutex<Option<Session>>,
    empty_body_warning: Once,
    query_warning: Once,
}

/// Counts a request until it has a result or its client disconnects.
struct Waiting<'a>(&'a AtomicUsize);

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

        let _waiting = Waiting::new(&self.waiting);
        let result = agent.acquire(candidacy).await;
        if let Err(Failure::Held { leader, .. } | Failure::DuplicateId(leader)) = &result {
            *self.contested.lock() = Some(leader.session);
        }
        result
    }

    /// Warns if the lease on which an empty body acts has a competitor behind this sidecar. A single process that has
    /// restarted is refused too, but does not use its old lease afterwards.
    pub(super) fn note_empty_body(&self, election: &str, session: Session) {
        let has_competitor =
            self.waiting.load(Ordering::Relaxed) > 0 || *self.contested.lock() == Some(session);
        if has_competitor {
            self.empty_body_warning.call_once(|| {
                warn!(
                    election,
                    "several processes seem to share this sidecar, so an empty body can renew or release the lease \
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
    fn new(count: &'a AtomicUsize) -> Self {
        count.fetch_add(1, Ordering::Relaxed);
        Self(count)
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}
