//! Keeps a copy of all elections in etcd, with a single watch.
//!
//! A watch can be cut off without an error. So etcd is asked every second for the number of keys
//! and for the latest change. If these match the copy, all views are true at that time. If they
//! differ repeatedly, all elections are read again.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use management::{LoggedReasons, lock};
use raft_leases::Boottime;
use serde_json::json;
use tokio::sync::{Notify, watch};
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};
use tracing::{info, warn};

use super::expiry::Expiry;
use super::gateway::{Error, Gateway, Repeat};
use super::lines::Lines;
use super::message::{EventKind, KeyValue, Range, Watched, encode};
use super::table::{ElectionState, GrantedTokens, Keys, Record};
use crate::backend::views::{Observation, Views};
use crate::backend::{AcquireLog, Session, View};

/// Pause between two checks of the copy.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// Number of checks in a row that must find a difference before everything is read again. A watch
/// is often a little late.
const DIFFERENCES_MAX: u32 = 3;
/// Pause before a failed read or watch is repeated.
const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// Maximum number of keys in one answer.
const PAGE: u64 = 500;
/// Longest wait until etcd has confirmed a watch.
const WATCH_TIMEOUT: Duration = Duration::from_secs(3);

/// A copy of all elections in etcd.
#[derive(Debug)]
pub(super) struct Cache {
    pub(super) gateway: Gateway,
    pub(super) keys: Keys,
    pub(super) views: Views,
    pub(super) acquire_log: Arc<AcquireLog>,
    inner: Mutex<Inner>,
    /// Whether all elections were read at least once.
    pub(super) is_synced: watch::Sender<bool>,
    /// Result of the last check, or the reason why etcd did not answer.
    health: Mutex<Result<(), String>>,
    list_again: Notify,
}

#[derive(Debug, Default)]
struct Inner {
    /// Revision of etcd up to which the copy is complete.
    revision: u64,
    /// The last time at which the copy is known to have been complete.
    complete_at: Boottime,
    elections: BTreeMap<Arc<str>, CachedElection>,
    /// The revision that has written each key. Checks compare these.
    keys: BTreeMap<Vec<u8>, u64>,
}

#[derive(Debug, Default)]
struct CachedElection {
    state: ElectionState,
    /// Revision of the last change of one of the election's keys.
    last_change: watch::Sender<u64>,
    /// When the etcd lease of the holder expires.
    expiry: Expiry,
    /// The last holder that has lost its key without resigning.
    removed_leader: Option<RemovedLeader>,
}

/// A holder whose key has vanished without a resignation: its etcd lease has expired or was revoked,
/// or an operator has deleted the key.
#[derive(Clone, Debug)]
pub(super) struct RemovedLeader {
    pub(super) record: Record,
    /// When the holder stops leading at the latest, even if it is cut off.
    pub(super) ends: Boottime,
    /// When the holder stops leading if its etcd lease is gone. After an expiry, this time has passed.
    pub(super) ends_without_etcd_lease: Boottime,
}

/// Position of a candidate in an election.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum QueuePlace {
    /// This candidate holds the lease. The second value has the tokens granted so far.
    Leads(Record, GrantedTokens),
    /// The election is free, and this candidate is the next one.
    Next(Record, GrantedTokens),
    /// Other candidates come first.
    Waits,
    /// The copy does not have this candidate.
    Unknown,
}

// === impl Cache ===

impl Cache {
    pub(super) fn new(gateway: Gateway, keys: Keys) -> Self {
        Self {
            gateway,
            keys,
            views: Views::default(),
            acquire_log: Arc::default(),
            inner: Mutex::default(),
            is_synced: watch::Sender::new(false),
            health: Mutex::new(Err("no request to etcd has succeeded yet".to_owned())),
            list_again: Notify::new(),
        }
    }

    pub(super) fn health(&self) -> Result<(), String> {
        lock(&self.health).clone()
    }

    /// Revision of etcd up to which the copy is complete.
    pub(super) fn revision(&self) -> u64 {
        lock(&self.inner).revision
    }

    pub(super) fn elections(&self) -> usize {
        lock(&self.inner).elections.len()
    }

    /// Makes sure that this version can read an election, as far as its keys are known here.
    pub(super) fn check_format(&self, election: &str) -> Result<(), Error> {
        match lock(&self.inner).elections.get(election) {
            Some(election) => election.state.check_format(),
            None => Ok(()),
        }
    }

    /// Notifies of every change of an election, including its queue.
    pub(super) fn changes(&self, election: &Arc<str>) -> watch::Receiver<u64> {
        lock(&self.inner)
            .elections
            .entry(Arc::clone(election))
            .or_default()
            .last_change
            .subscribe()
    }

    /// The holder that has lost its key without resigning, until its lease would have expired.
    pub(super) fn removed_leader(&self, election: &str) -> Option<RemovedLeader> {
        let inner = lock(&self.inner);
        let election = inner.elections.get(election)?;
        let removed = election.removed_leader.as_ref()?;
        let may_lead =
            Boottime::now() < removed.ends && !election.state.has_resigned(&removed.record);
        may_lead.then(|| removed.clone())
    }

    /// The holders about whose etcd leases etcd should be asked, with their elections.
    pub(super) fn holders_to_ask_about(&self) -> Vec<(Arc<str>, Record)> {
        let now = Boottime::now();
        let mut holders = Vec::new();
        for (name, election) in &lock(&self.inner).elections {
            if let Some(holder) = &election.state.leader
                && election.expiry.is_due(now)
            {
                holders.push((Arc::clone(name), holder.clone()));
            }
        }
        holders
    }

    /// Stores how long the etcd lease of a holder lasts, as the answer to a request of `sent_at` says.
    pub(super) fn note_remaining(
        &self,
        election: &str,
        holder: &Record,
        sent_at: Boottime,
        remaining: Option<Duration>,
    ) {
        if let Some(election) = lock(&self.inner).elections.get_mut(election)
            && election.state.leader.as_ref() == Some(holder)
        {
            election.expiry.note(sent_at, Boottime::now(), remaining);
        }
    }

    /// The holders and waiting candidates whose etcd leases may be forgotten, with their elections.
    pub(super) fn possible_orphans(&self) -> Vec<(Arc<str>, Record)> {
        let mut records = Vec::new();
        for (name, CachedElection { state, .. }) in &lock(&self.inner).elections {
            for record in state.leader.iter().chain(&state.queue) {
                if record.lease_id.may_be_forgotten() && state.check_format().is_ok() {
                    records.push((Arc::clone(name), record.clone()));
                }
            }
        }
        records
    }

    /// Looks for a removed holder in the answer to a read, which may be ahead of the watch.
    pub(super) fn note_removal(&self, election: &str, state: &ElectionState) {
        let mut inner = lock(&self.inner);
        // With other tokens, the copy may be the newer one.
        if let Some(election) = inner.elections.get_mut(election)
            && election.state.tokens == state.tokens
            && state.leader.is_none()
            && let Some(record) = election.state.leader.clone()
        {
            election.removed_leader = RemovedLeader::find(record, state, &election.expiry);
        }
    }

    pub(super) fn queue_place(&self, election: &str, session: Session) -> QueuePlace {
        let inner = lock(&self.inner);
        let Some(state) = inner
            .elections
            .get(election)
            .map(|election| &election.state)
        else {
            return QueuePlace::Unknown;
        };
        if let Some(leader) = state
            .leader
            .as_ref()
            .filter(|leader| leader.belongs_to(session))
        {
            return QueuePlace::Leads(leader.clone(), state.tokens);
        }
        let Some(position) = state
            .queue
            .iter()
            .position(|record| record.belongs_to(session))
        else {
            return QueuePlace::Unknown;
        };
        match state.leader {
            None if position == 0 && state.check_format().is_ok() => {
                QueuePlace::Next(state.queue[0].clone(), state.tokens)
            }
            _ => QueuePlace::Waits,
        }
    }

    /// Publishes the leader of an election. `is_answer` says whether this is the answer to a request.
    pub(super) fn publish_leader(
        &self,
        election: &Arc<str>,
        revision: u64,
        leader: Option<&Record>,
        observed: Boottime,
        is_answer: bool,
    ) -> View {
        let version = leader.map_or(revision, |record| record.revision);
        let lease = leader.map(|record| self.keys.lease(record));
        self.views.update(
            election,
            Observation {
                revision,
                version,
                lease,
                observed,
                is_answer,
            },
        );
        self.views.get(election).unwrap_or_default()
    }

    // === following ===

    /// Reads all elections and then watches them, again and again.
    pub(super) async fn follow(&self) {
        let mut logged_reasons = LoggedReasons::default();
        loop {
            match self.follow_once(&mut logged_reasons).await {
                Ok(()) => info!("the watch of etcd ended; starting a new one"),
                Err(error) => {
                    let error = error.text();
                    if logged_reasons.is_new(&error) {
                        warn!(error, "watching the elections in etcd failed; trying again");
                    }
                    sleep(RETRY_PAUSE).await;
                }
            }
        }
    }

    async fn follow_once(&self, logged_reasons: &mut LoggedReasons) -> Result<(), Error> {
        self.list().await?;
        let (from, to) = self.keys.everything();
        let request = json!({ "create_request": {
            "key": encode(from.as_bytes()),
            "range_end": encode(to.as_bytes()),
            "start_revision": (self.revision() + 1).to_string(),
            "fragment": true,
        }});
        let mut lines = self.gateway.stream("/v3/watch", &request).await?;
        let Ok(first_message) = timeout(WATCH_TIMEOUT, self.read_message(&mut lines)).await else {
            return Err(Error::Unknown(
                "etcd did not confirm the watch in time".to_owned(),
            ));
        };
        let mut is_open = first_message?;
        self.is_synced.send_replace(true);
        logged_reasons.clear();
        while is_open {
            tokio::select! {
                result = self.read_message(&mut lines) => is_open = result?,
                () = self.list_again.notified() => is_open = false,
            }
        }
        Ok(())
    }

    /// Stores one message of the watch. Returns false at the end of the watch.
    async fn read_message(&self, lines: &mut Lines) -> Result<bool, Error> {
        let Some(line) = lines.next().await? else {
            return Ok(false);
        };
        let message: Watched = serde_json::from_slice(&line).map_err(|error| {
            Error::Unknown(format!(
                "a message in the watch of etcd could not be parsed: {error}"
            ))
        })?;
        if let Some(error) = message.error {
            return Err(Error::Unknown(format!(
                "etcd ended the watch with an error: {error}"
            )));
        }
        // etcd ends a watch whose start was compacted. Everything must be read again.
        if message.result.canceled {
            return Ok(false);
        }

        let now = Boottime::now();
        let mut changed_elections = BTreeMap::new();
        let mut inner = lock(&self.inner);
        for event in message.result.events {
            inner.revision = inner.revision.max(event.kv.mod_revision);
            if let Some(election) = inner.apply(&self.keys, event.kind, &event.kv) {
                changed_elections.insert(election, inner.revision);
            }
        }
        self.publish(&inner, changed_elections, now, false);
        Ok(true)
    }

    /// Reads all elections, and replaces the copy.
    async fn list(&self) -> Result<(), Error> {
        let (mut from, to) = self.keys.everything();
        let sent_at = Boottime::now();
        let mut revision = 0;
        let mut new_copy = Inner::default();
        loop {
            let request = json!({
                "key": encode(from.as_bytes()),
                "range_end": encode(to.as_bytes()),
                "limit": PAGE.to_string(),
                "revision": revision.to_string(),
            });
            let range: Range = self
                .gateway
                .call("/v3/kv/range", &request, Repeat::Yes)
                .await?;
            if revision == 0 {
                revision = range.header.revision;
            }
            for kv in &range.kvs {
                new_copy.apply(&self.keys, EventKind::Put, kv);
            }
            match range.kvs.last() {
                Some(last) if range.more => {
                    from = format!("{}\0", String::from_utf8_lossy(&last.key));
                }
                _ => break,
            }
        }

        let mut inner = lock(&self.inner);
        inner.revision = revision;
        inner.keys = new_copy.keys;
        let complete_at = std::mem::replace(&mut inner.complete_at, sent_at);
        let mut changed_elections = BTreeMap::new();
        for (name, election) in &mut inner.elections {
            let state = new_copy.elections.remove(name).unwrap_or_default().state;
            election.set_state(state, complete_at);
            changed_elections.insert(Arc::clone(name), revision);
        }
        for (name, election) in new_copy.elections {
            changed_elections.insert(Arc::clone(&name), revision);
            inner.elections.insert(name, election);
        }
        self.publish(&inner, changed_elections, sent_at, true);
        Ok(())
    }

    /// Notifies clients that watch the changed elections, and waiting candidates.
    fn publish(
        &self,
        inner: &Inner,
        changed_elections: BTreeMap<Arc<str>, u64>,
        observed: Boottime,
        is_answer: bool,
    ) {
        for (name, revision) in changed_elections {
            let Some(election) = inner.elections.get(&name) else {
                continue;
            };
            self.publish_leader(
                &name,
                revision,
                election.state.leader.as_ref(),
                observed,
                is_answer,
            );
            election.last_change.send_replace(revision);
        }
    }

    // === checking ===

    /// Checks every second whether the copy is complete.
    pub(super) async fn check(&self) {
        let mut ticks = interval(CHECK_EVERY);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut differences = 0;
        loop {
            ticks.tick().await;
            let sent_at = Boottime::now();
            let is_complete = self.is_complete().await;
            let health = match &is_complete {
                Ok(_) => self.gateway.check_space().await,
                Err(error) => Err(error.clone()),
            };
            match is_complete {
                Ok(true) => {
                    differences = 0;
                    lock(&self.inner).complete_at = sent_at;
                    self.views.confirm_all(sent_at);
                }
                Ok(false) => differences += 1,
                Err(_) => {}
            }
            if differences >= DIFFERENCES_MAX {
                differences = 0;
                warn!("the watch of etcd has missed changes; reading all elections again");
                self.list_again.notify_one();
            }
            *lock(&self.health) = health.map_err(Error::text);
        }
    }

    /// Whether the copy has the same number of keys and the same latest change as etcd.
    async fn is_complete(&self) -> Result<bool, Error> {
        let (from, to) = self.keys.everything();
        let request = json!({
            "key": encode(from.as_bytes()),
            "range_end": encode(to.as_bytes()),
            "limit": "1",
            "sort_order": "DESCEND",
            "sort_target": "MOD",
            "keys_only": true,
        });
        let range: Range = self
            .gateway
            .call("/v3/kv/range", &request, Repeat::Yes)
            .await?;
        let latest = range.kvs.first().map(|kv| kv.mod_revision);
        let inner = lock(&self.inner);
        let latest_known = inner.keys.values().max().copied();
        Ok(*self.is_synced.borrow()
            && latest_known == latest
            && inner.keys.len() as u64 == range.count)
    }
}

// === impl CachedElection ===

impl CachedElection {
    /// Replaces the state, and notes if the holder has changed.
    fn set_state(&mut self, state: ElectionState, complete_at: Boottime) {
        let previous_leader = std::mem::replace(&mut self.state, state).leader;
        self.note_holder(previous_leader, complete_at);
    }

    /// Compares the holder with the one before the last change of the state, which happened after
    /// `complete_at`.
    fn note_holder(&mut self, previous_leader: Option<Record>, complete_at: Boottime) {
        if self.state.leader == previous_leader {
            return;
        }
        if let Some(leader) = &self.state.leader {
            self.expiry = Expiry::of_new_holder(complete_at, leader.ttl());
        } else if let Some(record) = previous_leader {
            self.removed_leader = RemovedLeader::find(record, &self.state, &self.expiry);
        }
    }
}

// === impl RemovedLeader ===

impl RemovedLeader {
    /// Describes a holder that `state` does not have any longer. Returns `None` if it has resigned.
    fn find(record: Record, state: &ElectionState, expiry: &Expiry) -> Option<Self> {
        if state.has_resigned(&record) {
            return None;
        }
        let now = Boottime::now();
        Some(Self {
            // No renewal is confirmed without the key, so the last one was sent before now.
            ends: now + record.ttl(),
            ends_without_etcd_lease: expiry.holder_deadline(now, record.ttl()),
            record,
        })
    }
}

// === impl Inner ===

impl Inner {
    /// Stores a change of a key. Returns the election to which the key belongs.
    fn apply(&mut self, keys: &Keys, kind: EventKind, kv: &KeyValue) -> Option<Arc<str>> {
        if kind == EventKind::Put {
            self.keys.insert(kv.key.clone(), kv.mod_revision);
        } else {
            self.keys.remove(&kv.key);
        }
        let (name, key) = keys.parse(&kv.key)?;
        let name: Arc<str> = name.into();
        let new_value = (kind == EventKind::Put).then_some(kv);
        let election = self.elections.entry(Arc::clone(&name)).or_default();
        let previous_leader = election.state.leader.clone();
        election.state.apply(keys, key, new_value);
        election.note_holder(previous_leader, self.complete_at);
        Some(name)
    }
}
