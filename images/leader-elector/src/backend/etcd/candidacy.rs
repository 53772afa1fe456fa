//! Acquires a lease in etcd: enters the queue, keeps the place alive, and leaves the queue.

use std::sync::Arc;
use std::time::Duration;

use raft_leases::election::{ELECTIONS_MAX, QUEUE_MAX};
use raft_leases::{Boottime, FencingToken};
use tokio::time::{Instant, sleep, sleep_until};

use super::cache::QueuePlace;
use super::client::EtcdClient;
use super::gateway::{Error, Repeat};
use super::lease_id::LeaseId;
use super::table::{ElectionState, Key, Record, RecordValue};
use super::{ATTEMPTS_MAX, change_failure, contended, no_effect, read_failure};
use crate::backend::views::Source;
use crate::backend::{Acquire, Claim, Failure, Grant, Session, spawn_release};
use serde_json::json;

/// Shortest pause between two renewals of a place in the queue.
const KEEP_ALIVE_PAUSE_MIN: Duration = Duration::from_millis(100);
/// Pause between two checks whether the lease of a holder without a key has ended.
const DELETED_LEASE_PAUSE: Duration = Duration::from_millis(250);

/// Ends the etcd lease of a candidate when this is dropped, so that no lease is granted to a client
/// that has disconnected.
struct QueueGuard<'a> {
    client: &'a Arc<EtcdClient>,
    election: &'a Arc<str>,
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

impl EtcdClient {
    /// Acquires a lease, or waits for it until `until`.
    pub(super) async fn acquire(
        self: &Arc<Self>,
        acquire: &Acquire,
        until: Instant,
    ) -> Result<Grant, Failure> {
        let election = &acquire.election;
        if self.cache.elections() >= ELECTIONS_MAX && self.cache.views.get(election).is_none() {
            return Err(Failure::Limit(
                "etcd already has the maximum of 10000 elections; use one of them",
            ));
        }
        let mut guard = QueueGuard {
            client: self,
            election,
            session: None,
        };
        let mut may_be_done = false;
        for _ in 0..ATTEMPTS_MAX {
            let state = self
                .state(election)
                .await
                .map_err(|error| read_failure(may_be_done, error))?;
            if let Some(leader) = state.leader.as_ref().filter(|leader| leader.is_of(acquire)) {
                // An earlier copy of the request may have got the lease under another session.
                let claim = Claim::of(election, &self.keys.lease(leader));
                let grant = self.confirm(claim).await?;
                guard.session = None;
                return Ok(grant);
            }

            let queue_record = state.queue.iter().find(|record| record.is_of(acquire));
            if state.leader.is_none() && queue_record.is_none() {
                self.cache.note_removal(election, &state);
                self.wait_for_deleted_lease(election, until).await?;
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
                    self.leave(election, session)
                        .await
                        .map_err(change_failure)?;
                    guard.session = None;
                    return Err(self.refusal(acquire).await);
                }
            }
        }
        Err(contended())
    }

    /// Makes sure that no holder relies on a lease that an operator has revoked, or whose key an
    /// operator has deleted.
    ///
    /// # Errors
    /// [`Failure::Held`] while the holder may still lead.
    async fn check_deleted_lease(&self, election: &str) -> Result<(), Failure> {
        let Some(removed) = self.cache.removed_leader(election) else {
            return Ok(());
        };
        // After a deletion the holder still has its etcd lease, unlike after an expiry.
        if Boottime::now() >= removed.ends_without_etcd_lease
            && self.has_lease(removed.record.lease_id).await == Ok(false)
        {
            return Ok(());
        }
        Err(Failure::Held {
            leader: self.keys.lease(&removed.record),
            retry_after: removed.ends.since(Boottime::now()),
        })
    }

    /// Waits until no holder relies on a lease whose key was deleted, but not longer than `until`.
    async fn wait_for_deleted_lease(&self, election: &str, until: Instant) -> Result<(), Failure> {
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
        guard: &mut QueueGuard<'_>,
    ) -> Result<EnterResult, Failure> {
        match (&state.leader, state.queue.first()) {
            (Some(leader), _) if !acquire.wait => {
                return Err(self.held_failure(leader, acquire).await);
            }
            // The election is free, but another candidate waits. The lease belongs to that candidate.
            (None, Some(first)) if !acquire.wait => {
                return self
                    .hand_over(&acquire.election, None, Some(first), state.tokens)
                    .await
                    .map(|_| EnterResult::Again)
                    .map_err(change_failure);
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
        let request = self.keys.enter(acquire, &value, state.tokens);
        match self.transaction(&request).await {
            Ok(txn) if txn.succeeded => {
                let session = acquire.session;
                let revision = txn.header.revision;
                let record = Record {
                    key: Key::Leader,
                    session,
                    lease_id: LeaseId::of(session),
                    revision,
                    token: FencingToken(value.token),
                    value,
                };
                guard.session = None;
                self.cache.publish_leader(
                    &acquire.election,
                    revision,
                    Some(&record),
                    since,
                    Source::Response,
                );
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
        let id = LeaseId::of(acquire.session);
        let request = json!({ "ID": id.to_string(), "TTL": seconds.to_string() });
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
            match self.keep_alive(id).await.map_err(no_effect)? {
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
        let election = &acquire.election;
        let mut changes = self.cache.changes(election);
        let keep_alive_pause = (acquire.ttl / 3).max(KEEP_ALIVE_PAUSE_MIN);
        let mut next_keep_alive = Instant::now() + keep_alive_pause;
        loop {
            changes.mark_unchanged();
            let mut awaits_deleted_lease = false;
            match self.cache.queue_place(election, session) {
                QueuePlace::Leads(record) => {
                    let claim = Claim::of(election, &self.keys.lease(&record));
                    match self.confirm(claim).await {
                        Ok(grant) => return WaitResult::Granted(grant),
                        Err(Failure::Lost(_)) => return WaitResult::Gone,
                        Err(failure) => self.acquire_log.note_failure(election, &failure),
                    }
                }
                QueuePlace::Next(record, tokens) => {
                    awaits_deleted_lease = self.check_deleted_lease(election).await.is_err();
                    if !awaits_deleted_lease {
                        // If this fails, another attempt follows after the next renewal.
                        let next = Some(&record);
                        let result = self.hand_over(election, None, next, tokens).await;
                        self.log_failed_change(election, result);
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
                    match self.keep_session(session).await {
                        Ok(live_ids) if live_ids.is_empty() => return WaitResult::Gone,
                        Ok(_) if self.has_lost_place(election, session).await => return WaitResult::Gone,
                        Ok(_) => {}
                        Err(error) => {
                            self.acquire_log.note_failure(election, &no_effect(error));
                        }
                    }
                }
            }
        }
    }

    /// Whether the key of a waiting candidate was deleted, although its etcd lease exists.
    async fn has_lost_place(&self, election: &Arc<str>, session: Session) -> bool {
        if self.cache.queue_place(election, session) != QueuePlace::Unknown {
            return false;
        }
        // The copy may be behind.
        let Ok(state) = self.state(election).await else {
            return false;
        };
        let mut records = state.leader.iter().chain(&state.queue);
        !records.any(|record| record.session == session)
    }

    /// Logs why a change for a waiting candidate has failed. Its client is not notified, and keeps waiting.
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

    /// Ends an etcd lease without waiting for the response. If this fails, the etcd lease expires by itself.
    /// `election` is the election in which the session may still be a candidate.
    pub(super) fn revoke_later(self: &Arc<Self>, election: Option<Arc<str>>, session: Session) {
        let client = Arc::clone(self);
        spawn_release(&self.tasks, async move {
            let result = match election {
                Some(election) => client.leave(&election, session).await,
                None => client.revoke(session).await,
            };
            if let Err(error) = result {
                tracing::debug!(
                    error = error.to_string(),
                    "revoking an unused etcd lease failed; it will expire by itself"
                );
            }
        });
    }

    /// The failure for a candidate while another one leads.
    async fn held_failure(&self, leader: &Record, acquire: &Acquire) -> Failure {
        let lease_id = leader.lease_id;
        let leader = self.keys.lease(leader);
        if leader.holder == acquire.holder && !acquire.wait {
            return Failure::DuplicateId(leader);
        }
        let remaining = match self.time_to_live(lease_id).await {
            Ok(response) => Duration::from_secs(response.ttl),
            Err(_) => leader.ttl,
        };
        let retry_after = remaining.min(leader.ttl);
        Failure::Held {
            leader,
            retry_after,
        }
    }
}

// === impl QueueGuard ===

impl Drop for QueueGuard<'_> {
    fn drop(&mut self) {
        if let Some(session) = self.session {
            self.client
                .revoke_later(Some(Arc::clone(self.election)), session);
        }
    }
}
