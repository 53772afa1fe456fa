//! Changes Lease objects. A change always names the version of the object that it replaces, so no
//! change of another client is lost.

use std::sync::Arc;
use std::time::Duration;

use raft_leases::{Boottime, FencingToken, token_base};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

use super::backoff::{RETRY, jitter, next_pause};
use super::error::{Error, change_failure, no_effect};
use super::object::Object;
use super::observe::{LeaseObjects, ObservedLease, SLEEP_MAX};
use crate::backend::{Acquire, Claim, Failure, Grant, Session, View, spawn_release};

/// How often a change is repeated if another client has changed the object first.
const ATTEMPTS_MAX: usize = 16;
/// Longest random pause before such a repetition.
const CONFLICT_JITTER: Duration = Duration::from_millis(30);
/// Pause before a candidate reads a Lease again that this sidecar does not watch.
const RETRY_EVERY: Duration = Duration::from_secs(2);
/// Longest random pause of waiting candidates when a Lease becomes free.
const FREE_JITTER: Duration = Duration::from_millis(20);

/// How a waiting candidate learns that a lease is free.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WaitMode {
    /// This sidecar watches the Lease object.
    Watch,
    /// The candidate tries again at intervals.
    Poll,
}

/// Releases a lease that was granted to a client that has disconnected.
struct LeaseGuard<'a> {
    objects: &'a Arc<LeaseObjects>,
    election: &'a Arc<str>,
    session: Option<Session>,
}

impl LeaseObjects {
    /// Acquires a lease, or waits for it until `until`.
    pub(super) async fn acquire(
        self: &Arc<Self>,
        acquire: &Acquire,
        until: Instant,
        wait_mode: WaitMode,
    ) -> Result<Grant, Failure> {
        let mut changes = self.views.subscribe(&acquire.election, 0);
        let mut backoff = RETRY.backoff();
        loop {
            let failure = match self.take(acquire).await {
                Ok(grant) => return Ok(grant),
                Err(failure) => failure,
            };
            let now = Instant::now();
            if now >= until {
                return Err(failure);
            }
            self.acquire_log.note_failure(&acquire.election, &failure);
            match failure {
                Failure::Held { .. } => {
                    backoff.reset();
                    let retry = match wait_mode {
                        WaitMode::Watch => until,
                        WaitMode::Poll => until.min(now + RETRY_EVERY + jitter(RETRY_EVERY / 5)),
                    };
                    self.until_free(&acquire.election, &mut changes, retry)
                        .await;
                }
                Failure::NoQuorum(_)
                | Failure::AccessDenied(_)
                | Failure::NoNamespace(_)
                | Failure::Unknown(_) => {
                    sleep_until(until.min(now + next_pause(&mut backoff))).await;
                }
                _ => return Err(failure),
            }
        }
    }

    /// Waits until a Lease is free or has expired, but not longer than `until`.
    async fn until_free(
        &self,
        election: &Arc<str>,
        changes: &mut watch::Receiver<View>,
        until: Instant,
    ) {
        // The view shows a deleted Lease as free, so it cannot tell when this wait is over.
        while let Some(deleted) = self.last_seen(election).deleted_lease(Boottime::now()) {
            let pause = deleted.ends.since(Boottime::now()).min(SLEEP_MAX);
            tokio::select! {
                () = sleep(pause) => {}
                () = sleep_until(until) => return,
            }
        }
        loop {
            let end = self.last_seen(election).ends();
            let remaining = end.map_or(Duration::ZERO, |end| end.since(Boottime::now()));
            // Even if the Lease has expired, the next attempt comes after a short pause.
            let pause = remaining.clamp(CONFLICT_JITTER, SLEEP_MAX);
            // The view is dropped at once, because it is locked until then.
            let until_lease_is_free =
                async { drop(changes.wait_for(|view| view.lease.is_none()).await) };
            tokio::select! {
                () = until_lease_is_free => return sleep(jitter(FREE_JITTER)).await,
                () = sleep(pause) => if remaining <= pause {
                    return;
                },
                () = sleep_until(until) => return,
            }
        }
    }

    /// Acquires a lease if it is free or has expired.
    async fn take(self: &Arc<Self>, acquire: &Acquire) -> Result<Grant, Failure> {
        let mut guard = LeaseGuard {
            objects: self,
            election: &acquire.election,
            session: None,
        };
        for _ in 0..ATTEMPTS_MAX {
            let last_seen = self
                .read_for(&acquire.election, Some(acquire.ttl))
                .await
                .map_err(no_effect)?;
            let new = self.grant_if_free(acquire, &last_seen)?;

            let since = Boottime::now();
            guard.session = Some(acquire.session);
            let result = match last_seen.object {
                Some(_) => self.server.replace(&new).await,
                None => self.server.create(&new).await,
            };
            let result = self
                .store_result(&acquire.election, result, &new, since)
                .await;
            guard.session = None;
            match result {
                Ok(last_seen) => return to_grant(&last_seen, since),
                Err(Error::Conflict | Error::Absent) => sleep(jitter(CONFLICT_JITTER)).await,
                Err(error) => return Err(change_failure(error)),
            }
        }
        Err(contended())
    }

    /// Returns the object as it must be written to acquire the lease. If an earlier copy of the request
    /// has acquired the lease, the object renews it.
    ///
    /// # Errors
    /// Another candidate holds the lease.
    fn grant_if_free(
        &self,
        acquire: &Acquire,
        last_seen: &ObservedLease,
    ) -> Result<Object, Failure> {
        // Tokens are above the wall clock, because the last token is missing after the Lease was deleted or
        // a backup was restored.
        let token_after = |last_token: FencingToken| {
            FencingToken(last_token.max(self.token_floor).max(token_base()).0 + 1)
        };
        if let Some(object) = last_seen.object.as_ref().filter(|it| it.is_of(acquire)) {
            return Ok(object.renewed());
        }
        let now = Boottime::now();
        if let Some(deleted) = last_seen.deleted_lease(now) {
            return Err(Failure::Held {
                leader: deleted.lease.clone(),
                retry_after: deleted.ends.since(now),
            });
        }
        let Some(object) = &last_seen.object else {
            return Ok(
                Object::new(&acquire.election).grant(acquire, token_after(FencingToken::UNSET))
            );
        };
        if last_seen.is_free(now) {
            let last_token = object.token().unwrap_or(FencingToken::UNSET);
            return Ok(object.grant(acquire, token_after(last_token)));
        }
        let Some(leader) = object.lease() else {
            return Err(contended());
        };
        if leader.holder == acquire.holder && !acquire.wait {
            return Err(Failure::DuplicateId(leader));
        }
        let retry_after = last_seen.ends().map_or(leader.ttl, |end| end.since(now));
        Err(Failure::Held {
            leader,
            retry_after,
        })
    }

    /// Renews a lease. The first attempt relies on the last known version of the object.
    pub(super) async fn renew(&self, claim: Claim<'_>) -> Result<Grant, Failure> {
        let election = claim.election;
        let is_own = |object: &Object| object.is_held_by(claim.session, claim.token);
        let mut last_seen = self.last_seen(election);
        let mut is_repeated = false;
        for _ in 0..ATTEMPTS_MAX {
            let Some(object) = last_seen.object.filter(is_own) else {
                last_seen = self.read(election).await.map_err(no_effect)?;
                if last_seen.object.as_ref().is_some_and(is_own) {
                    continue;
                }
                return Err(Failure::Lost(last_seen.lease()));
            };
            let since = Boottime::now();
            let new = object.renewed();
            let result = self.server.replace(&new).await;
            match self.store_result(election, result, &new, since).await {
                Ok(last_seen) => return to_grant(&last_seen, since),
                Err(Error::Conflict | Error::Absent) => {
                    last_seen = self.read(election).await.map_err(no_effect)?;
                }
                // The API server responds again, and the renewal has not arrived. The lease may expire before the
                // application sends another one.
                Err(Error::Unknown(_)) if !is_repeated && self.server.health().is_ok() => {
                    is_repeated = true;
                    last_seen = self.last_seen(election);
                }
                Err(error) => return Err(change_failure(error)),
            }
        }
        Err(contended())
    }

    /// Releases a lease.
    pub(super) async fn resign(&self, claim: Claim<'_>) -> Result<(), Failure> {
        let election = claim.election;
        for _ in 0..ATTEMPTS_MAX {
            let last_seen = self.read(election).await.map_err(no_effect)?;
            let object = match &last_seen.object {
                Some(object) if object.is_held_by(claim.session, claim.token) => object,
                _ => return Err(Failure::Lost(last_seen.lease())),
            };
            let since = Boottime::now();
            let new = object.freed();
            let result = self.server.replace(&new).await;
            match self.store_result(election, result, &new, since).await {
                Ok(_) => return Ok(()),
                Err(Error::Conflict | Error::Absent) => sleep(jitter(CONFLICT_JITTER)).await,
                Err(error) => return Err(change_failure(error)),
            }
        }
        Err(contended())
    }

    /// Stores the result of a write. If the result is unknown, reads the object to find out.
    async fn store_result(
        &self,
        election: &Arc<str>,
        result: Result<Object, Error>,
        new: &Object,
        sent_at: Boottime,
    ) -> Result<ObservedLease, Error> {
        match result {
            Ok(object) => Ok(self.store_object(election, object, Some(sent_at))),
            Err(Error::Unknown(text)) => {
                if let Ok(last_seen) = self.read(election).await
                    && let Some(object) = &last_seen.object
                    && object.renewal_marks() == new.renewal_marks()
                {
                    return Ok(last_seen);
                }
                Err(Error::Unknown(text))
            }
            Err(error) => Err(error),
        }
    }
}

/// The grant of the lease that an object shows after a successful write.
fn to_grant(last_seen: &ObservedLease, since: Boottime) -> Result<Grant, Failure> {
    let lease = last_seen.lease().ok_or(Failure::Lost(None))?;
    Ok(Grant { lease, since })
}

fn contended() -> Failure {
    Failure::NoQuorum(
        "too many conflicts with concurrent changes of the Lease object; retry the request"
            .to_owned(),
    )
}

// === impl LeaseGuard ===

impl Drop for LeaseGuard<'_> {
    fn drop(&mut self) {
        let Some(session) = self.session else { return };
        let objects = Arc::clone(self.objects);
        let election = Arc::clone(self.election);
        spawn_release(&self.objects.tasks, async move {
            let _ = objects.resign(Claim::of_session(&election, session)).await;
        });
    }
}
