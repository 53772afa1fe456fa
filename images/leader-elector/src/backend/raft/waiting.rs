//! Waits for a lease in the queue of an election.

use std::sync::Arc;
use std::time::Duration;

use raft_leases::election::{Outcome, TOKEN_NONE};
use raft_leases::{Boottime, FencingToken};
use tokio::time::{Instant, sleep_until};

use super::{AcquireResult, Raft, Session};
use crate::backend::{Acquire, Claim, Failure, Grant};

/// Number of renewals of a waiting candidate in its time to live.
const RENEWALS_PER_TTL: u32 = 3;

/// A place in the queue. The candidate leaves the queue when this is dropped.
struct QueueGuard<'r> {
    raft: &'r Raft,
    election: Arc<str>,
    session: Session,
    /// Token for the resignation when this is dropped. 0 also releases a lease that was granted in the meantime.
    /// [`TOKEN_NONE`] keeps it, because the same request may have got it elsewhere.
    token: FencingToken,
    /// Whether the candidate has got the lease, or is not in the queue any longer.
    is_settled: bool,
}

impl Raft {
    /// Acquires a lease, and waits for at most `wait`.
    ///
    /// This member learns of the lease from its own copy of the table, an unknown time after the lease
    /// was granted. So the lease counts from the last successful renewal of the candidate: it was not
    /// granted earlier, and lasts for at least its time to live after that renewal.
    pub(super) async fn acquire_waiting(
        &self,
        acquire: Acquire,
        wait: Duration,
    ) -> Result<Grant, Failure> {
        let until = Instant::now() + wait;
        loop {
            let (session, sent_at) = match self.acquire_once(acquire.clone()).await? {
                AcquireResult::Granted(grant) => return Ok(grant),
                AcquireResult::Queued(session, sent_at) => (session, sent_at),
            };
            let is_shared_place = session != acquire.session;
            match self.wait(&acquire, session, sent_at, until).await {
                // The place belonged to an earlier copy of the same request, whose caller has left it. This
                // caller can still get a place of its own.
                Err(Failure::Lost(_)) if is_shared_place && Instant::now() < until => {}
                result => return result,
            }
        }
    }

    /// Waits in the queue until the lease is granted or the time is over. `last_renewal` is the time of the
    /// last request that has confirmed the place.
    async fn wait(
        &self,
        acquire: &Acquire,
        session: Session,
        mut last_renewal: Boottime,
        mut until: Instant,
    ) -> Result<Grant, Failure> {
        let election = &acquire.election;
        let ttl = acquire.ttl;
        let mut views = self.shared.watch(election);
        let token = if acquire.request_id.is_some() {
            TOKEN_NONE
        } else {
            FencingToken::UNSET
        };
        let mut guard = QueueGuard {
            raft: self,
            election: Arc::clone(election),
            session,
            token,
            is_settled: false,
        };

        let pause = ttl / RENEWALS_PER_TTL;
        let mut next_renewal = Instant::now() + pause;
        loop {
            views.borrow_and_update();
            if let Some(lease) = self.lease_of(election, session) {
                if Boottime::now().since(last_renewal) < ttl / 2 {
                    return Ok(guard.keep_lease(Grant {
                        lease,
                        since: last_renewal,
                    }));
                }
                // The rest of the lease is too short, so it is renewed first.
                next_renewal = Instant::now();
            }
            tokio::select! {
                result = views.changed() => {
                    if result.is_err() {
                        return Err(Failure::Unknown(
                            "this sidecar stopped while the request was waiting".to_owned(),
                        ));
                    }
                }
                () = sleep_until(next_renewal) => {
                    let sent_at = Boottime::now();
                    match self.renew_place(election, session).await {
                        Ok(Outcome::Holds(lease)) => {
                            return Ok(guard.keep_lease(Grant { lease, since: sent_at }));
                        }
                        Ok(Outcome::Queued(_)) => last_renewal = sent_at,
                        Ok(Outcome::Gone(leader)) => {
                            guard.is_settled = true;
                            return Err(Failure::Lost(leader));
                        }
                        Ok(_) => return Err(super::unexpected()),
                        // Without a quorum no lease is granted, but the group may recover.
                        Err(_) if Boottime::now().since(last_renewal) < ttl => {}
                        Err(error) => return Err(error),
                    }
                    next_renewal = Instant::now() + pause;
                }
                () = sleep_until(until) => {
                    if self.lease_of(election, session).is_some() {
                        // The lease was granted in the last moment. A renewal shows how long it lasts.
                        next_renewal = Instant::now();
                        until += ttl;
                        continue;
                    }
                    let leader = self.shared.view(election).lease;
                    return Err(match leader {
                        Some(leader) => self.held_failure(leader).await,
                        None => Failure::Lost(None),
                    });
                }
            }
        }
    }

    /// Renews the place in the queue, or the lease if it was granted in the meantime.
    async fn renew_place(&self, election: &Arc<str>, session: Session) -> Result<Outcome, Failure> {
        self.execute(Claim::of_session(election, session).renewal())
            .await
    }
}

// === impl QueueGuard ===

impl QueueGuard<'_> {
    /// The caller gets the lease, so the lease is not released when this is dropped.
    fn keep_lease(&mut self, grant: Grant) -> Grant {
        self.is_settled = true;
        grant
    }
}

impl Drop for QueueGuard<'_> {
    fn drop(&mut self) {
        if !self.is_settled {
            let claim = Claim {
                election: &self.election,
                session: self.session,
                token: self.token,
            };
            self.raft.send_without_reply(claim.resignation(None));
        }
    }
}
