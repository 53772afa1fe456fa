//! Acquires a lease in etcd: enters the queue, keeps the place alive, and leaves the queue.

use std::sync::Arc;
use std::time::Duration;

use raft_leases::Boottime;
use raft_leases::election::{ELECTIONS_MAX, QUEUE_MAX};
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::task::TaskTracker;

use super::follow::{Cache, QueuePlace};
use super::gateway::{Error, Repeat};
use super::message::{KeptAlive, Range, TimeToLive, Txn, encode};
use super::table::{ElectionState, GrantedTokens, Record, RecordValue, check_format, lease_id};
use super::{ATTEMPTS_MAX, change_failure, contended, no_effect, read_failure};
use crate::backend::{Acquire, Claim, Failure, Grant, Lease, Session};
use serde_json::json;

/// Shortest pause between two renewals of a place in the queue.
const KEEP_ALIVE_PAUSE_MIN: Duration = Duration::from_millis(100);
/// Pause between two checks whether the lease of a holder without a key has ended.
const DELETED_LEASE_PAUSE: Duration = Duration::from_millis(250);

/// Ends the etcd lease of a candidate when this is dropped, so that no lease is granted to a client
/// that has disconnected.
struct QueueGuard {
    cache: Arc<Cache>,
    tasks: TaskTracker,
    session: Option<Session>,
}

/// Result of the attempt to enter an election.
enum EnterResult {
    Granted(Grant),
    /// The candidate waits in the queue.
    Queued,
    /// The election was changed, so the attempt must be repeated.
    Again,
    /// The transaction may have been carried out, so the election must be read again.
    Unknown,
}

/// Result of waiting in the queue.
enum WaitResult {
    Granted(Grant),
    /// The candidate is not in the queue any longer, and must enter it again.
    Gone,
    TimeIsUp,
}

impl Cache {
    /// Acquires a lease, or waits for it until `until`.
    pub(super) async fn acquire(
        self: &Arc<Self>,
        tasks: &TaskTracker,
        acquire: &Acquire,
        until: Instant,
    ) -> Result<Grant, Failure> {
        if self.elections() >= ELECTIONS_MAX && self.views.get(&acquire.election).is_none() {
            return Err(Failure::Limit(
                "etcd already has the maximum of 10000 elections; use one of them",
            ));
        }
        let mut guard = QueueGuard {
            cache: Arc::clone(self),
            tasks: tasks.clone(),
            session: None,
        };
        let mut may_be_done = false;
        for _ in 0..ATTEMPTS_MAX {
            let state = self
                .state(&acquire.election)
                .await
                .map_err(|error| read_failure(may_be_done, error))?;
            if let Some(leader) = state.leader.as_ref().filter(|leader| leader.is_of(acquire)) {
                if state.tokens.needs_new_token(leader) {
                    self.replace_token(&acquire.election, leader, state.tokens)
                        .await
                        .map_err(change_failure)?;
                    continue;
                }
                let session = leader.session;
                let token = leader.token;
                let claim = Claim {
                    election: &acquire.election,
                    session,
                    token,
                };
                let grant = self.confirm(claim).await?;
                guard.session = None;
                return Ok(grant);
            }

            let queue_record = state.queue.iter().find(|record| record.is_of(acquire));
            if state.leader.is_none() && queue_record.is_none() {
                self.note_removal(&acquire.election, &state);
                self.outwait_deleted_lease(&acquire.election, until).await?;
            }
            let session = match queue_record {
                Some(record) => record.session,
                None => match self.enter(acquire, &state, &mut guard).await? {
                    EnterResult::Granted(grant) => return Ok(grant),
                    EnterResult::Queued => acquire.session,
                    EnterResult::Again => continue,
                    EnterResult::Unknown => {
                        may_be_done = true;
                        continue;
                    }
                },
            };

            guard.session = Some(session);
            match self.wait(acquire, session, until).await {
                WaitResult::Granted(grant) => {
                    guard.session = None;
                    return Ok(grant);
                }
                WaitResult::Gone => {}
                WaitResult::TimeIsUp => {
                    // This also ends the lease, if it was granted in the last moment.
                    self.revoke(session).await.map_err(change_failure)?;
                    guard.session = None;
                    return Err(self.refusal(acquire).await);
                }
            }
        }
        Err(contended())
    }

    /// Makes sure that no holder relies on a lease whose key an operator has deleted. Such a holder
    /// still has its etcd lease, unlike one whose lease has expired.
    ///
    /// # Errors
    /// [`Failure::Held`] while the holder may still lead.
    async fn check_deleted_lease(&self, election: &str) -> Result<(), Failure> {
        let Some(removed) = self.removed_leader(election) else {
            return Ok(());
        };
        let answer = self.time_to_live(removed.record.session).await;
        if answer.is_ok_and(|etcd_lease| etcd_lease.granted_ttl == 0) {
            return Ok(());
        }
        Err(Failure::Held {
            leader: self.keys.lease(&removed.record),
            retry_after: removed.ends.since(Boottime::now()),
        })
    }

    /// Waits until no holder relies on a lease whose key was deleted, but not longer than `until`.
    async fn outwait_deleted_lease(&self, election: &str, until: Instant) -> Result<(), Failure> {
        while let Err(held) = self.check_deleted_lease(election).await {
            if Instant::now() >= until {
                return Err(held);
            }
            sleep_until(until.min(Instant::now() + DELETED_LEASE_PAUSE)).await;
        }
        Ok(())
    }

    /// Acquires a free lease, or enters the queue if the candidate may wait.
    async fn enter(
        &self,
        acquire: &Acquire,
        state: &ElectionState,
        guard: &mut QueueGuard,
    ) -> Result<EnterResult, Failure> {
        match (&state.leader, state.queue.first()) {
            (Some(leader), _) if !acquire.wait => {
                return Err(self.held_failure(leader, acquire).await);
            }
            // The election is free, but another candidate waits. The lease belongs to that candidate.
            (None, Some(first)) if !acquire.wait => {
                let result = self
                    .hand_over(&acquire.election, None, Some(first), state.tokens)
                    .await;
                return result.map(|_| EnterResult::Again).map_err(change_failure);
            }
            _ if state.queue.len() >= QUEUE_MAX => {
                return Err(Failure::Limit(
                    "too many candidates wait for this election; try again later",
                ));
            }
            _ => {}
        }

        let since = Boottime::now();
        self.grant_lease(acquire).await?;
        guard.session = Some(acquire.session);
        let value = RecordValue::new(acquire, self.keys.token_after(state.tokens));
        let request = self.keys.enter(acquire, &value, state.tokens, acquire.wait);
        match self
            .gateway
            .call::<Txn>("/v3/kv/txn", &request, Repeat::No)
            .await
        {
            Ok(txn) if txn.succeeded => {
                let session = acquire.session;
                let revision = txn.header.revision;
                let record = Record {
                    session,
                    revision,
                    token: value.token,
                    value,
                };
                guard.session = None;
                self.publish_leader(&acquire.election, revision, Some(&record), since, true);
                Ok(EnterResult::Granted(Grant {
                    lease: self.keys.lease(&record),
                    since,
                }))
            }
            Ok(_) if acquire.wait => Ok(EnterResult::Queued),
            Ok(_) | Err(Error::NoLease) => Ok(EnterResult::Again),
            Err(Error::Unknown(_)) => {
                // The etcd lease stays until it expires, so that the repeated request can find it.
                guard.session = None;
                Ok(EnterResult::Unknown)
            }
            Err(error) => Err(no_effect(error)),
        }
    }

    /// Creates an etcd lease that lasts at least as long as the requested time to live.
    async fn grant_lease(&self, acquire: &Acquire) -> Result<(), Failure> {
        let seconds = u64::try_from(acquire.ttl.as_millis().div_ceil(1000)).unwrap_or(u64::MAX);
        let seconds = seconds.max(1);
        let request = json!({ "ID": lease_id(acquire.session), "TTL": seconds.to_string() });
        for _ in 0..ATTEMPTS_MAX {
            let call =
                self.gateway
                    .call::<serde_json::Value>("/v3/lease/grant", &request, Repeat::Yes);
            match call.await {
                Ok(_) => return Ok(()),
                Err(Error::LeaseExists) => {}
                // An etcd lease without keys has no effect.
                Err(error) => return Err(no_effect(error)),
            }
            // The session has used this etcd lease before. It can be used again if it is not shorter.
            match self.keep_alive(acquire.session).await.map_err(no_effect)? {
                Some(remaining_seconds) if remaining_seconds >= seconds => return Ok(()),
                Some(_) => self.revoke(acquire.session).await.map_err(no_effect)?,
                None => {}
            }
        }
        Err(contended())
    }

    /// Waits in the queue until the lease is granted, and keeps the place alive.
    async fn wait(
        self: &Arc<Self>,
        acquire: &Acquire,
        session: Session,
        until: Instant,
    ) -> WaitResult {
        let mut changes = self.changes(&acquire.election);
        let keep_alive_pause = (acquire.ttl / 3).max(KEEP_ALIVE_PAUSE_MIN);
        let mut next_keep_alive = Instant::now() + keep_alive_pause;
        loop {
            changes.mark_unchanged();
            let mut awaits_deleted_lease = false;
            match self.queue_place(&acquire.election, session) {
                QueuePlace::Leads(record, tokens) if tokens.needs_new_token(&record) => {
                    // If the store does not answer, the next keep-alive is followed by another try.
                    let result = self.replace_token(&acquire.election, &record, tokens).await;
                    self.log_failed_change(&acquire.election, result);
                }
                QueuePlace::Leads(record, _) => {
                    let election = &acquire.election;
                    let token = record.token;
                    match self
                        .confirm(Claim {
                            election,
                            session,
                            token,
                        })
                        .await
                    {
                        Ok(grant) => return WaitResult::Granted(grant),
                        Err(Failure::Lost(_)) => return WaitResult::Gone,
                        Err(failure) => self.acquire_log.note_failure(election, &failure),
                    }
                }
                QueuePlace::Next(record, tokens) => {
                    awaits_deleted_lease =
                        self.check_deleted_lease(&acquire.election).await.is_err();
                    if !awaits_deleted_lease {
                        // If this fails, another attempt follows after the next renewal.
                        let next = Some(&record);
                        let result = self.hand_over(&acquire.election, None, next, tokens).await;
                        self.log_failed_change(&acquire.election, result);
                    }
                }
                QueuePlace::Waits | QueuePlace::Unknown => {}
            }
            tokio::select! {
                result = changes.changed() => if result.is_err() { return WaitResult::Gone },
                () = sleep(DELETED_LEASE_PAUSE), if awaits_deleted_lease => {}
                () = sleep_until(until) => return WaitResult::TimeIsUp,
                () = sleep_until(next_keep_alive) => {
                    next_keep_alive = Instant::now() + keep_alive_pause;
                    match self.keep_alive(session).await {
                        Ok(Some(_)) => {}
                        Ok(None) => return WaitResult::Gone,
                        Err(error) => {
                            self.acquire_log.note_failure(&acquire.election, &no_effect(error));
                        }
                    }
                }
            }
        }
    }

    /// Logs why a change for a waiting candidate has failed. Its client is not told, and goes on
    /// waiting.
    fn log_failed_change(&self, election: &Arc<str>, result: Result<bool, Error>) {
        if let Err(error) = result {
            self.acquire_log
                .note_failure(election, &change_failure(error));
        }
    }

    /// The reason why a lease was not granted in time.
    async fn refusal(&self, acquire: &Acquire) -> Failure {
        match self.state(&acquire.election).await {
            Ok(ElectionState {
                leader: Some(leader),
                ..
            }) => self.held_failure(&leader, acquire).await,
            Ok(_) => match self.check_deleted_lease(&acquire.election).await {
                Ok(()) => Failure::NoQuorum(
                    "the election is free, but the lease was not granted in time; try again"
                        .to_owned(),
                ),
                Err(held) => held,
            },
            Err(error) => no_effect(error),
        }
    }

    /// The failure for a candidate while another one leads.
    async fn held_failure(&self, leader: &Record, acquire: &Acquire) -> Failure {
        let leader = self.keys.lease(leader);
        if leader.holder == acquire.holder && !acquire.wait {
            return Failure::DuplicateId(leader);
        }
        let remaining = match self.time_to_live(leader.session).await {
            Ok(answer) => Duration::from_secs(answer.ttl),
            Err(_) => leader.ttl,
        };
        let retry_after = remaining.min(leader.ttl);
        Failure::Held {
            leader,
            retry_after,
        }
    }

    // === requests ===

    /// Renews a lease. This extends the etcd lease and then checks whether the session still leads. The
    /// check is needed, because the etcd lease continues after a transfer, and the answer to the
    /// extension may come from an etcd member that is cut off.
    pub(super) async fn confirm(&self, claim: Claim<'_>) -> Result<Grant, Failure> {
        let Claim {
            election,
            session,
            token,
        } = claim;
        let since = Boottime::now();
        let is_alive = self
            .keep_alive(session)
            .await
            .map_err(change_failure)?
            .is_some();
        let leader = self.leader(election).await.map_err(change_failure)?;
        let lease = leader.map(|leader| self.keys.lease(&leader));
        let is_own = |lease: &Lease| lease.session == session && [0, lease.token].contains(&token);
        match lease {
            Some(lease) if is_alive && is_own(&lease) => Ok(Grant { lease, since }),
            other => Err(Failure::Lost(other)),
        }
    }

    /// Extends an etcd lease. Returns its remaining seconds, or `None` if it does not exist.
    pub(super) async fn keep_alive(&self, session: Session) -> Result<Option<u64>, Error> {
        let request = json!({ "ID": lease_id(session) });
        let call = self
            .gateway
            .call::<KeptAlive>("/v3/lease/keepalive", &request, Repeat::Yes);
        match call.await {
            Ok(message) => Ok(Some(message.result.ttl).filter(|seconds| *seconds > 0)),
            Err(Error::NoLease) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Reads how long an etcd lease lasts, without extending it.
    async fn time_to_live(&self, session: Session) -> Result<TimeToLive, Error> {
        let request = json!({ "ID": lease_id(session) });
        self.gateway
            .call("/v3/lease/timetolive", &request, Repeat::Yes)
            .await
    }

    /// Ends an etcd lease. etcd then deletes all its keys.
    pub(super) async fn revoke(&self, session: Session) -> Result<(), Error> {
        let request = json!({ "ID": lease_id(session) });
        let call =
            self.gateway
                .call::<serde_json::Value>("/v3/lease/revoke", &request, Repeat::Yes);
        match call.await {
            Ok(_) | Err(Error::NoLease) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Reads the state of an election.
    pub(super) async fn state(&self, election: &Arc<str>) -> Result<ElectionState, Error> {
        let (from, to) = self.keys.election(election);
        let request = json!({ "key": encode(from.as_bytes()), "range_end": encode(to.as_bytes()) });
        let range: Range = self
            .gateway
            .call("/v3/kv/range", &request, Repeat::Yes)
            .await?;
        let state = ElectionState::of(&self.keys, &range.kvs);
        state.check_format()?;
        Ok(state)
    }

    /// Reads the leader of an election, and publishes the answer.
    pub(super) async fn leader(&self, election: &Arc<str>) -> Result<Option<Record>, Error> {
        let sent_at = Boottime::now();
        let (from, _) = self.keys.election(election);
        let request = json!({ "key": encode(format!("{from}leader").as_bytes()) });
        let range: Range = self
            .gateway
            .call("/v3/kv/range", &request, Repeat::Yes)
            .await?;
        let mut leader = None;
        if let Some(kv) = range.kvs.first() {
            check_format(kv)?;
            leader = Record::read(&self.keys, kv);
        }
        self.publish_leader(
            election,
            range.header.revision,
            leader.as_ref(),
            sent_at,
            true,
        );
        Ok(leader)
    }

    /// Ends a lease and grants it to another candidate in one transaction. Returns false if the
    /// election was changed in the meantime.
    pub(super) async fn hand_over(
        &self,
        election: &Arc<str>,
        from: Option<&Record>,
        to: Option<&Record>,
        tokens: GrantedTokens,
    ) -> Result<bool, Error> {
        self.change(self.keys.hand_over(election, from, to, tokens))
            .await
    }

    /// Gives the holder of an election a new token. Returns false if the election was changed in the
    /// meantime.
    async fn replace_token(
        &self,
        election: &Arc<str>,
        leader: &Record,
        tokens: GrantedTokens,
    ) -> Result<bool, Error> {
        self.change(self.keys.replace_token(election, leader, tokens))
            .await
    }

    /// Sends a transaction. Returns false if a compared value has changed.
    async fn change(&self, request: serde_json::Value) -> Result<bool, Error> {
        match self
            .gateway
            .call::<Txn>("/v3/kv/txn", &request, Repeat::No)
            .await
        {
            Ok(txn) => Ok(txn.succeeded),
            // The candidate or holder that the transaction names is gone.
            Err(Error::NoLease) => Ok(false),
            Err(error) => Err(error),
        }
    }
}

// === impl QueueGuard ===

impl Drop for QueueGuard {
    fn drop(&mut self) {
        if let Some(session) = self.session {
            revoke_later(&self.cache, &self.tasks, session);
        }
    }
}

/// Ends an etcd lease without waiting for the answer. If this fails, the etcd lease expires by
/// itself.
pub(super) fn revoke_later(cache: &Arc<Cache>, tasks: &TaskTracker, session: Session) {
    let cache = Arc::clone(cache);
    // Without a runtime the process is ending, and the etcd lease expires by itself.
    if let Ok(runtime) = tokio::runtime::Handle::try_current() {
        tasks.spawn_on(
            async move {
                if let Err(error) = cache.revoke(session).await {
                    tracing::debug!(
                        error = error.text(),
                        "revoking an unused etcd lease failed; it will expire by itself"
                    );
                }
            },
            &runtime,
        );
    }
}
