//! The client that reads and changes elections in etcd.

use std::sync::Arc;

use parking_lot::Mutex;
use raft_leases::{Boottime, FencingToken};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::sync::{Notify, watch};
use tokio_util::task::TaskTracker;

use super::cache::Cache;
use super::change_failure;
use super::gateway::{Error, Gateway, Repeat};
use super::lease_id::LeaseId;
use super::message::{KeepAliveResponse, Range, TimeToLive, Txn, encode};
use super::table::{ElectionState, GrantedTokens, Key, Keys, Record, check_format};
use crate::backend::views::Source;
use crate::backend::{AcquireLog, Claim, Failure, Grant, NotReady, Session};

/// Sends requests and transactions to etcd, and keeps the [`Cache`] up to date.
#[derive(Debug)]
pub(super) struct EtcdClient {
    pub(super) gateway: Gateway,
    pub(super) keys: Keys,
    pub(super) cache: Cache,
    pub(super) acquire_log: Arc<AcquireLog>,
    /// Whether all elections were read at least once.
    pub(super) is_synced: watch::Sender<bool>,
    /// Result of the last check, or the reason why etcd did not respond.
    pub(super) health: Mutex<Result<(), NotReady>>,
    /// Restarts the watch, because it has missed changes.
    pub(super) list_again: Notify,
    pub(super) tasks: TaskTracker,
}

impl EtcdClient {
    pub(super) fn new(gateway: Gateway, keys: Keys) -> Self {
        Self {
            gateway,
            cache: Cache::new(keys.clone()),
            keys,
            acquire_log: Arc::default(),
            is_synced: watch::Sender::new(false),
            health: Mutex::new(Err(NotReady(
                "no request to etcd has succeeded yet".to_owned(),
            ))),
            list_again: Notify::new(),
            tasks: TaskTracker::new(),
        }
    }

    pub(super) fn health(&self) -> Result<(), NotReady> {
        self.health.lock().clone()
    }

    /// Reads a key or a range of keys.
    pub(super) async fn range(&self, request: &Value) -> Result<Range, Error> {
        self.gateway
            .call("/v3/kv/range", request, Repeat::Yes)
            .await
    }

    /// Renews a lease. This extends the etcd lease and then checks whether the session still leads. The check is
    /// needed, because the etcd lease continues after a transfer, and the response to the extension may come from an
    /// etcd member that is cut off.
    pub(super) async fn confirm(&self, claim: Claim<'_>) -> Result<Grant, Failure> {
        let since = Boottime::now();
        let live_ids = self
            .keep_session(claim.session)
            .await
            .map_err(change_failure)?;
        let Some(leader) = self.leader(claim.election).await.map_err(change_failure)? else {
            return Err(Failure::Lost(None));
        };

        let lease = self.keys.lease(&leader);
        if claim.matches(&lease) && live_ids.contains(&leader.lease_id) {
            Ok(Grant { lease, since })
        } else {
            Err(Failure::Lost(Some(lease)))
        }
    }

    /// Extends the etcd leases of a session, and returns the ids of those that exist.
    pub(super) async fn keep_session(&self, session: Session) -> Result<Vec<LeaseId>, Error> {
        let mut live_ids = Vec::new();
        for id in LeaseId::all_of(session) {
            if self.keep_alive(id).await?.is_some() {
                live_ids.push(id);
            }
        }
        Ok(live_ids)
    }

    /// Sends a request that names one etcd lease and can be repeated.
    async fn lease_request<T: DeserializeOwned>(
        &self,
        path: &str,
        id: LeaseId,
    ) -> Result<T, Error> {
        let request = json!({ "ID": id.to_string() });
        self.gateway.call(path, &request, Repeat::Yes).await
    }

    /// Extends an etcd lease. Returns its remaining seconds, or `None` if it does not exist.
    pub(super) async fn keep_alive(&self, id: LeaseId) -> Result<Option<u64>, Error> {
        match self.lease_request("/v3/lease/keepalive", id).await {
            Ok(KeepAliveResponse { result }) => Ok(Some(result.ttl).filter(|seconds| *seconds > 0)),
            Err(Error::NoLease) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Reads how long an etcd lease lasts, without extending it.
    pub(super) async fn time_to_live(&self, id: LeaseId) -> Result<TimeToLive, Error> {
        self.lease_request("/v3/lease/timetolive", id).await
    }

    /// Whether etcd knows a lease.
    pub(super) async fn has_lease(&self, id: LeaseId) -> Result<bool, Error> {
        match self.time_to_live(id).await {
            Ok(etcd_lease) => Ok(etcd_lease.granted_ttl > 0),
            Err(Error::NoLease) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Ends the etcd leases of a session. etcd then deletes all their keys.
    pub(super) async fn revoke(&self, session: Session) -> Result<(), Error> {
        for id in LeaseId::all_of(session) {
            match self.lease_request::<Value>("/v3/lease/revoke", id).await {
                Ok(_) | Err(Error::NoLease) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Ends a candidacy. If the lease was granted in the last moment, the next candidate need not wait
    /// for its end.
    pub(super) async fn leave(&self, election: &str, session: Session) -> Result<(), Error> {
        // If this fails, the next candidate waits longer than it must.
        let _ = self
            .change(self.keys.leave(election, LeaseId::of(session)))
            .await;
        self.revoke(session).await
    }

    /// Ends the wait for a holder whose key an operator has removed, because that holder has resigned.
    pub(super) async fn release_removed_lease(&self, claim: Claim<'_>, state: &ElectionState) {
        self.cache.note_removal(claim.election, state);
        let Some(removed) = self.cache.removed_leader(claim.election) else {
            return;
        };
        let is_own = removed.record.session == claim.session
            && [FencingToken::UNSET, removed.record.token].contains(&claim.token);
        let is_last_holder =
            state.leader.is_none() && state.tokens.highest() <= removed.record.token;
        if is_own && is_last_holder {
            // If this fails, the next candidate waits longer than it must.
            let _ = self
                .change(self.keys.mark_resigned(claim.election, state.tokens))
                .await;
        }
    }

    /// Reads the state of an election.
    pub(super) async fn state(&self, election: &Arc<str>) -> Result<ElectionState, Error> {
        let (from, to) = self.keys.election(election);
        let request = json!({ "key": encode(from.as_bytes()), "range_end": encode(to.as_bytes()) });
        let range = self.range(&request).await?;
        let state = ElectionState::of(&self.keys, &range.kvs);
        state.check_format()?;
        Ok(state)
    }

    /// Reads the leader of an election, and publishes the response.
    pub(super) async fn leader(&self, election: &Arc<str>) -> Result<Option<Record>, Error> {
        let sent_at = Boottime::now();
        let (from, _) = self.keys.election(election);
        let request = json!({ "key": encode(format!("{from}leader").as_bytes()) });
        let range = self.range(&request).await?;
        let mut leader = None;
        if let Some(kv) = range.kvs.first() {
            check_format(kv)?;
            leader = Record::read(&self.keys, Key::Leader, kv);
        }
        self.cache.publish_leader(
            election,
            range.header.revision,
            leader.as_ref(),
            sent_at,
            Source::Response,
        );
        Ok(leader)
    }

    /// Ends a lease and grants it to another candidate in one transaction. Returns false if the
    /// election was changed in the meantime, or if the candidate turns out to be gone.
    pub(super) async fn hand_over(
        &self,
        election: &Arc<str>,
        from: Option<&Record>,
        to: Option<&Record>,
        tokens: GrantedTokens,
    ) -> Result<bool, Error> {
        if let Some(to) = to
            && self.is_orphan(to).await?
        {
            self.delete_orphan(election, to).await?;
            return Ok(false);
        }
        self.change(self.keys.hand_over(election, from, to, tokens))
            .await
    }

    /// Sends a transaction once, because a second copy could find the effect of the first one.
    pub(super) async fn transaction(&self, request: &Value) -> Result<Txn, Error> {
        self.gateway.call("/v3/kv/txn", request, Repeat::No).await
    }

    /// Sends a transaction. Returns false if a compared value has changed.
    pub(super) async fn change(&self, request: Value) -> Result<bool, Error> {
        match self.transaction(&request).await {
            Ok(txn) => Ok(txn.succeeded),
            // The candidate or holder that the transaction names is gone.
            Err(Error::NoLease) => Ok(false),
            Err(error) => Err(error),
        }
    }
}
