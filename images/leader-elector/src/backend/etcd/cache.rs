//! An in-memory copy of all elections in etcd. The cache sends no requests; `follow` keeps it up to date.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use raft_leases::Boottime;
use tokio::sync::watch;

use super::expiry::Expiry;
use super::gateway::Error;
use super::message::{Event, EventKind, KeyValue};
use super::table::{ElectionState, GrantedTokens, Keys, Record};
use crate::backend::Session;
use crate::backend::views::{Observation, Source, Views};

/// A copy of all elections in etcd.
#[derive(Debug)]
pub(super) struct Cache {
    keys: Keys,
    pub(super) views: Views,
    inner: Mutex<Inner>,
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
    Leads(Record),
    /// The election is free, and this candidate is the next one.
    Next(Record, GrantedTokens),
    /// Other candidates come first.
    Waits,
    /// The copy does not have this candidate.
    Unknown,
}

// === impl Cache ===

impl Cache {
    pub(super) fn new(keys: Keys) -> Self {
        Self {
            keys,
            views: Views::default(),
            inner: Mutex::default(),
        }
    }

    /// Revision of etcd up to which the copy is complete.
    pub(super) fn revision(&self) -> u64 {
        self.inner.lock().revision
    }

    pub(super) fn elections(&self) -> usize {
        self.inner.lock().elections.len()
    }

    /// Makes sure that this version can read an election, as far as its keys are known here.
    pub(super) fn check_format(&self, election: &str) -> Result<(), Error> {
        match self.inner.lock().elections.get(election) {
            Some(election) => election.state.check_format(),
            None => Ok(()),
        }
    }

    /// Notifies of every change of an election, including its queue.
    pub(super) fn changes(&self, election: &Arc<str>) -> watch::Receiver<u64> {
        self.inner
            .lock()
            .elections
            .entry(Arc::clone(election))
            .or_default()
            .last_change
            .subscribe()
    }

    /// The holder that has lost its key without resigning, until its lease would have expired.
    pub(super) fn removed_leader(&self, election: &str) -> Option<RemovedLeader> {
        let inner = self.inner.lock();
        let election = inner.elections.get(election)?;
        let removed = election.removed_leader.as_ref()?;
        let may_lead =
            Boottime::now() < removed.ends && !election.state.has_resigned(&removed.record);
        may_lead.then(|| removed.clone())
    }

    /// The holders whose etcd leases are due for a query, with their elections.
    pub(super) fn holders_to_poll(&self) -> Vec<(Arc<str>, Record)> {
        let now = Boottime::now();
        let mut holders = Vec::new();
        for (name, election) in &self.inner.lock().elections {
            if let Some(holder) = &election.state.leader
                && election.expiry.is_due(now)
            {
                holders.push((Arc::clone(name), holder.clone()));
            }
        }
        holders
    }

    /// Stores how long the etcd lease of a holder lasts, according to the response to a request that was sent at
    /// `sent_at`.
    pub(super) fn note_remaining(
        &self,
        election: &str,
        holder: &Record,
        sent_at: Boottime,
        remaining: Option<Duration>,
    ) {
        if let Some(election) = self.inner.lock().elections.get_mut(election)
            && election.state.leader.as_ref() == Some(holder)
        {
            election.expiry.note(sent_at, Boottime::now(), remaining);
        }
    }

    /// The holders and waiting candidates whose etcd leases may be forgotten, with their elections.
    pub(super) fn possible_orphans(&self) -> Vec<(Arc<str>, Record)> {
        let mut records = Vec::new();
        for (name, CachedElection { state, .. }) in &self.inner.lock().elections {
            for record in state.leader.iter().chain(&state.queue) {
                if record.lease_id.may_be_forgotten() && state.check_format().is_ok() {
                    records.push((Arc::clone(name), record.clone()));
                }
            }
        }
        records
    }

    /// Looks for a removed holder in the response to a read, which may be ahead of the watch.
    pub(super) fn note_removal(&self, election: &str, state: &ElectionState) {
        let mut inner = self.inner.lock();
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
        let inner = self.inner.lock();
        let Some(CachedElection { state, .. }) = inner.elections.get(election) else {
            return QueuePlace::Unknown;
        };
        if let Some(leader) = &state.leader
            && leader.session == session
        {
            return QueuePlace::Leads(leader.clone());
        }
        let is_own = |record: &Record| record.session == session;
        let may_grant = state.leader.is_none() && state.check_format().is_ok();
        match state.queue.first() {
            Some(first) if may_grant && is_own(first) => {
                QueuePlace::Next(first.clone(), state.tokens)
            }
            _ if state.queue.iter().any(is_own) => QueuePlace::Waits,
            _ => QueuePlace::Unknown,
        }
    }

    /// Publishes the leader of an election.
    pub(super) fn publish_leader(
        &self,
        election: &Arc<str>,
        revision: u64,
        leader: Option<&Record>,
        observed: Boottime,
        source: Source,
    ) {
        let version = leader.map_or(revision, |record| record.revision);
        let lease = leader.map(|record| self.keys.lease(record));
        self.views.update(
            election,
            Observation {
                revision,
                version,
                lease,
                observed,
                source,
            },
        );
    }

    /// Stores the changes that the watch has reported.
    pub(super) fn apply_events(&self, events: Vec<Event>) {
        let now = Boottime::now();
        let mut changed_elections = BTreeMap::new();
        let mut inner = self.inner.lock();
        for event in events {
            inner.revision = inner.revision.max(event.kv.mod_revision);
            if let Some(election) = inner.apply(&self.keys, event.kind, &event.kv) {
                changed_elections.insert(election, inner.revision);
            }
        }
        self.publish(&inner, changed_elections, now, Source::Event);
    }

    /// Replaces the copy with all keys of `revision`, which were requested at `sent_at`.
    pub(super) fn replace(&self, kvs: &[KeyValue], revision: u64, sent_at: Boottime) {
        let mut new_copy = Inner::default();
        for kv in kvs {
            new_copy.apply(&self.keys, EventKind::Put, kv);
        }

        let mut inner = self.inner.lock();
        inner.revision = revision;
        inner.keys = new_copy.keys;
        let complete_at = std::mem::replace(&mut inner.complete_at, sent_at);
        let mut changed_elections = BTreeMap::new();
        for (name, election) in &mut inner.elections {
            let state = new_copy.elections.remove(name).unwrap_or_default().state;
            let previous_state = std::mem::replace(&mut election.state, state);
            election.note_holder(previous_state.leader, complete_at);
            changed_elections.insert(Arc::clone(name), revision);
        }
        for (name, election) in new_copy.elections {
            changed_elections.insert(Arc::clone(&name), revision);
            inner.elections.insert(name, election);
        }
        self.publish(&inner, changed_elections, sent_at, Source::Response);
    }

    /// Whether the copy has this number of keys, and the same latest change.
    pub(super) fn matches(&self, key_count: u64, latest_revision: Option<u64>) -> bool {
        let inner = self.inner.lock();
        let latest_known = inner.keys.values().max().copied();
        latest_known == latest_revision && inner.keys.len() as u64 == key_count
    }

    /// Records that the copy was complete at this time.
    pub(super) fn confirm_complete(&self, time: Boottime) {
        self.inner.lock().complete_at = time;
        self.views.confirm_all(time);
    }

    /// Notifies clients that watch the changed elections, and waiting candidates.
    fn publish(
        &self,
        inner: &Inner,
        changed_elections: BTreeMap<Arc<str>, u64>,
        observed: Boottime,
        source: Source,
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
                source,
            );
            election.last_change.send_replace(revision);
        }
    }
}

// === impl CachedElection ===

impl CachedElection {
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
