//! Enters an election as a candidate, and cleans up if the caller has disconnected.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use raft_leases::FencingToken;

use super::{Agent, HeldLease};
use crate::backend::{Acquire, Claim, Consistency, Failure, Grant, Session, spawn_release};

/// A request to lead an election.
#[derive(Clone, Debug, Default)]
pub struct Candidacy {
    /// Name of the election.
    pub election: Arc<str>,
    /// Name of the candidate. The default is [`super::AgentConfig::id`].
    pub holder: Option<Arc<str>>,
    /// Time to live of the lease. The default is [`super::AgentConfig::ttl`].
    pub ttl: Option<Duration>,
    /// How long to wait in the queue.
    pub wait: Duration,
    /// JSON for others to read.
    pub metadata: Option<Arc<str>>,
    /// Identifies the request, so that it can be repeated.
    pub request_id: Option<Arc<str>>,
    /// The session of an earlier candidacy that continues. The default is a new one.
    pub session: Option<Session>,
    /// Whether the lease is useless after the caller has disconnected, even if the request has an id.
    pub bound: bool,
}

/// A candidacy in progress. If the caller disconnects or the result is unknown, the candidacy is
/// taken back. Otherwise the lease would block the election until it expires.
struct Attempt {
    agent: Arc<Agent>,
    election: Arc<str>,
    session: Session,
    /// Whether the candidacy is taken back when this is dropped.
    revocable: bool,
}

// === impl Agent ===

impl Agent {
    /// Acquires a lease, or waits for it.
    ///
    /// # Errors
    /// The backend refuses the request or does not respond. [`Failure::Unknown`] if the lease was already over when the
    /// response came, and [`Failure::Invalid`] at a witness.
    pub async fn acquire(self: &Arc<Self>, candidacy: Candidacy) -> Result<HeldLease, Failure> {
        self.may_lead()?;
        let election = candidacy.election;
        // A session that the caller has sent may already hold a lease, which must not be ended here.
        let is_new_session = candidacy.session.is_none();
        let session = match candidacy.session {
            Some(session) => session,
            None => new_session()?,
        };

        // A client whose request has an id may repeat the request to get the lease.
        let revocable = is_new_session && (candidacy.bound || candidacy.request_id.is_none());
        let acquire = Acquire {
            election: Arc::clone(&election),
            holder: candidacy
                .holder
                .unwrap_or_else(|| Arc::clone(&self.config.id)),
            session,
            ttl: candidacy.ttl.unwrap_or(self.config.ttl),
            priority: self.config.priority,
            wait: !candidacy.wait.is_zero(),
            metadata: candidacy.metadata,
            request_id: candidacy.request_id,
        };

        if !is_new_session && self.leases().token(&election, session).is_some() {
            match self.acquire_again(acquire.clone()).await {
                Err(failure) if failure.is_held_by_other() && acquire.wait => {}
                result => return result,
            }
        }

        let _follower = self.followers.add(&election, acquire.metadata.as_deref());
        let mut stopping = self.stopping();
        let mut attempt = Attempt {
            agent: Arc::clone(self),
            election: Arc::clone(&election),
            session,
            revocable,
        };
        let grant = tokio::select! {
            biased;
            _ = stopping.wait_for(|stopping| *stopping) => {
                attempt.revocable = is_new_session;
                return Err(self.why_stopping());
            }
            grant = self.backend.acquire(acquire, candidacy.wait) => grant,
        };
        let held_lease = match grant {
            Ok(grant) => self.confirm_or_renew(&election, grant).await,
            Err(failure) => Err(failure),
        };
        match &held_lease {
            Ok(held_lease) => {
                self.acquire_log.note_success(&election);
                if candidacy.bound {
                    self.note_renewal_by_sidecar(&election, held_lease);
                }
            }
            Err(failure) => self.acquire_log.note_failure(&election, failure),
        }

        // With a known result, there is nothing to take back.
        attempt.revocable &= matches!(held_lease, Err(Failure::Unknown(_)));
        held_lease
    }

    /// Acquires a lease that this sidecar already holds. This continues if the caller disconnects or
    /// the process stops. A backend may end an interrupted candidacy, and with it a lease on which the
    /// application relies.
    async fn acquire_again(self: &Arc<Self>, mut acquire: Acquire) -> Result<HeldLease, Failure> {
        acquire.wait = false;
        let agent = Arc::clone(self);
        let renewal = self.tasks.spawn(async move {
            let election = Arc::clone(&acquire.election);
            let grant = agent.backend.acquire(acquire, Duration::ZERO).await?;
            agent.confirm_or_renew(&election, grant).await
        });
        renewal
            .await
            .unwrap_or_else(|error| Err(Failure::Unknown(error.to_string())))
    }

    /// Stores a lease that was granted. If its deadline has already passed, the lease is renewed first.
    async fn confirm_or_renew(
        self: &Arc<Self>,
        election: &Arc<str>,
        grant: Grant,
    ) -> Result<HeldLease, Failure> {
        let claim = Claim::of(election, &grant.lease);
        if let Some(held_lease) = self.confirm(election, grant) {
            return Ok(held_lease);
        }
        // The grant arrived after the deadline of the lease, but the backend may not have ended the lease yet.
        self.renew(claim).await
    }

    /// Takes a candidacy back.
    fn abandon(self: &Arc<Self>, election: &Arc<str>, session: Session) {
        // From now on this sidecar must not report that its application leads, because another candidate may lead soon.
        let held_token = {
            let mut leases = self.leases();
            let token = leases.token(election, session);
            if let Some(token) = token {
                leases.resign(election, session, token);
            }
            token
        };
        if held_token.is_some() {
            self.report_resignation(election);
        }

        let agent = Arc::clone(self);
        let election = Arc::clone(election);
        spawn_release(&self.tasks, async move {
            let view = agent.read(&election, Consistency::Local).await.ok();
            let shown_token = view
                .and_then(|view| view.lease)
                .filter(|lease| lease.session == session)
                .map(|lease| lease.token);
            // With token 0, the resignation also ends a candidacy whose request is still on its way.
            let token = held_token.or(shown_token).unwrap_or(FencingToken::UNSET);
            let claim = Claim {
                election: &election,
                session,
                token,
            };
            let _ = agent.release(claim, None).await;
        });
    }

    /// Makes sure that this sidecar may acquire and renew leases. It may not if it is a witness, is paused or is
    /// shutting down.
    pub(super) fn may_lead(&self) -> Result<(), Failure> {
        if self.config.witness {
            // A sidecar holds every lease that is renewed through it, so a witness refuses renewals too.
            return Err(Failure::Invalid(
                "this sidecar was started with --witness, so it holds no leases; send the request \
                 to another sidecar"
                    .to_owned(),
            ));
        }
        if self.is_stopping() {
            Err(self.why_stopping())
        } else {
            Ok(())
        }
    }

    /// The failure of a request for a lease during a pause, a drain or a shutdown.
    fn why_stopping(&self) -> Failure {
        let reason = if self.is_paused.load(Ordering::Relaxed) {
            "this sidecar is paused; try again later"
        } else {
            "this sidecar is shutting down"
        };
        Failure::NoQuorum(reason.to_owned())
    }
}

// === impl Attempt ===

impl Drop for Attempt {
    fn drop(&mut self) {
        if self.revocable {
            self.agent.abandon(&self.election, self.session);
        }
    }
}

/// A random session. The highest bit is 0, so that the session can be the id of its lease in etcd, where
/// sidecars of all versions find it.
fn new_session() -> Result<Session, Failure> {
    match getrandom::u64() {
        Ok(number) => Ok(Session((number >> 1).max(1))),
        Err(error) => Err(Failure::NoQuorum(format!(
            "the kernel gave no random number: {error}"
        ))),
    }
}
