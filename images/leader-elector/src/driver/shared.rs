//! State of the driver thread that other threads can read.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use management::NamedMutex;
use management::facts::event_lifetime;
use parking_lot::Mutex;
use raft_leases::bootstrap::{Fenced, Group, WaitReason};
use raft_leases::election::{Change, ELECTIONS_MAX, Table};
use raft_leases::pods::AwaitedVote;
use raft_leases::replica::Status;
use raft_leases::{AtomicBoottime, Boottime, FencingToken, MemberId};
use tokio::sync::watch;

use super::KnownPeers;
use super::slow_syncs::SlowSyncs;
use crate::view::View;

/// Maximum number of elections in this copy, in addition to those that are held or watched. The
/// replicated table has fewer.
const ELECTIONS_KEPT_MAX: usize = 2 * ELECTIONS_MAX;
/// A second group is reported for this time after the last contact, so that a scrape also catches a short meeting.
const CONFLICT_REPORT_TIME: Duration = Duration::from_mins(2);

/// Progress of a member in joining a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Phase {
    /// The member has just started.
    #[default]
    Starting,
    /// The member waits for others.
    Waiting(WaitReason),
    /// The member belongs to a group.
    Member,
}

/// State that the driver writes and all threads read.
pub struct Shared {
    name: Arc<str>,
    id: AtomicU64,
    phase: Mutex<Phase>,
    group: Mutex<Option<Group>>,
    status: NamedMutex<Status>,
    known: Mutex<KnownPeers>,
    /// Members that are connected but do not respond.
    silent: Mutex<Vec<MemberId>>,
    /// When a member last connected or disconnected.
    known_since: Mutex<Boottime>,
    /// Whether this process is about to exit. The lifecycle writes this, and the driver reads it.
    is_stopping: AtomicBool,
    is_vote_needed: AtomicBool,
    awaited_vote: Mutex<Option<AwaitedVote>>,
    elections: NamedMutex<HashMap<Arc<str>, WatchedElection>>,
    /// The version of all elections that are not in the map.
    forgotten_version: AtomicU64,
    /// When this member last heard from the leader of the group.
    contact: AtomicBoottime,
    /// When this member was started. No state is older.
    start: Boottime,
    fenced: Mutex<Option<Fenced>>,
    /// Until when a second group is reported.
    conflict_until: Mutex<Boottime>,
    lacks_spare_seed: AtomicBool,
    /// Added to all versions, so that they keep growing when this member moves to a group with a shorter log.
    version_offset: AtomicU64,
    /// Number of writes to the store.
    saves: AtomicU64,
    /// Total time of all writes to the store.
    saves_nanos: AtomicU64,
    slow_syncs: Mutex<SlowSyncs>,
}

/// An election, as this member has applied it.
struct WatchedElection {
    sender: watch::Sender<View>,
    /// The highest token of the election so far.
    token: FencingToken,
}

// === impl Shared: for readers ===

impl Shared {
    /// Name of this member.
    #[must_use]
    pub fn name(&self) -> &Arc<str> {
        &self.name
    }

    /// Id of this member.
    #[must_use]
    pub fn id(&self) -> MemberId {
        MemberId(self.id.load(Ordering::Relaxed))
    }

    /// Progress of this member in joining a group.
    #[must_use]
    pub fn phase(&self) -> Phase {
        self.phase.lock().clone()
    }

    /// The group of this member, if it has one.
    #[must_use]
    pub fn group(&self) -> Option<Group> {
        self.group.lock().clone()
    }

    /// State of the replica after its last turn.
    #[must_use]
    pub fn status(&self) -> Status {
        self.status.lock().clone()
    }

    /// Whether a member is this one, or has a connection to it.
    pub(crate) fn is_connected(&self, id: MemberId) -> bool {
        id == self.id() || self.known.lock().hellos.contains_key(&id)
    }

    /// Whether another member is connected but does not respond.
    pub(crate) fn is_silent(&self, id: MemberId) -> bool {
        id != self.id() && self.silent.lock().contains(&id)
    }

    /// Whether a member is connected and responds.
    pub(crate) fn is_reachable(&self, id: MemberId) -> bool {
        self.is_connected(id) && !self.is_silent(id)
    }

    /// Number of reachable voters, including this member, and number of all voters.
    pub(crate) fn reached_voters(&self) -> (usize, usize) {
        let voters = self.status().voters;
        let reached_voters = voters.iter().filter(|id| self.is_reachable(**id));
        (reached_voters.count(), voters.len())
    }

    /// The connected members, and the addresses that do not respond.
    pub(super) fn known(&self) -> KnownPeers {
        self.known.lock().clone()
    }

    /// When a member last connected or disconnected.
    pub(crate) fn known_since(&self) -> Boottime {
        *self.known_since.lock()
    }

    /// Announces that this process is about to exit, or takes that back.
    pub(crate) fn set_stopping(&self, is_stopping: bool) {
        self.is_stopping.store(is_stopping, Ordering::Relaxed);
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::Relaxed)
    }

    /// Whether this member should hand its vote over before it exits. Never true without `--follow-pods`.
    pub(crate) fn is_vote_needed(&self) -> bool {
        self.is_vote_needed.load(Ordering::Relaxed)
    }

    /// Why this member may not acquire or renew leases.
    pub(crate) fn fenced(&self) -> Option<Fenced> {
        *self.fenced.lock()
    }

    /// Whether this member has recently been connected to a second group.
    pub(crate) fn has_conflict(&self, now: Boottime) -> bool {
        now < *self.conflict_until.lock()
    }

    /// Whether the stop of one other member could fence this one. Never true without `--follow-pods`.
    pub(crate) fn lacks_spare_seed(&self) -> bool {
        self.lacks_spare_seed.load(Ordering::Relaxed)
    }

    /// Why this member will soon get a vote. Always `None` without `--follow-pods`.
    pub(crate) fn awaited_vote(&self) -> Option<AwaitedVote> {
        *self.awaited_vote.lock()
    }

    /// When this member last heard from the leader of the group.
    #[must_use]
    pub fn contact(&self) -> Boottime {
        self.contact.load()
    }

    /// The time as of which the published state is certainly complete.
    fn last_confirmed(&self) -> Boottime {
        self.contact().max(self.start)
    }

    /// Number of writes to the store, and the time that they took.
    #[must_use]
    pub fn writes(&self) -> (u64, Duration) {
        let nanos = self.saves_nanos.load(Ordering::Relaxed);
        (
            self.saves.load(Ordering::Relaxed),
            Duration::from_nanos(nanos),
        )
    }

    /// The recent slow writes to the store, if there are any.
    pub(crate) fn slow_syncs(&self, now: Boottime) -> Option<SlowSyncs> {
        self.slow_syncs.lock().current(now)
    }

    /// An election, as this member has applied it.
    #[must_use]
    pub fn view(&self, election: &str) -> View {
        let view = self
            .elections
            .lock()
            .get(election)
            .map(|it| it.sender.borrow().clone());
        View {
            observed: self.last_confirmed(),
            ..view.unwrap_or_else(|| self.unknown_election())
        }
    }

    /// The highest token of an election, as this member has applied it. 0 before the first lease.
    #[must_use]
    pub fn token_highest(&self, election: &str) -> FencingToken {
        self.elections
            .lock()
            .get(election)
            .map_or(FencingToken::UNSET, |election| election.token)
    }

    /// Follows an election from now on.
    #[must_use]
    pub fn watch(&self, election: &Arc<str>) -> watch::Receiver<View> {
        let mut elections = self.elections.lock();
        if let Some(watched_election) = elections.get(election) {
            return watched_election.sender.subscribe();
        }

        let (sender, receiver) = watch::channel(self.unknown_election());
        if elections.len() >= ELECTIONS_KEPT_MAX {
            // A free election that no client watches looks the same as an unknown one.
            elections.retain(|_, it| {
                it.sender.receiver_count() > 0 || it.sender.borrow().lease.is_some()
            });
        }
        elections.insert(
            Arc::clone(election),
            WatchedElection {
                sender,
                token: FencingToken::UNSET,
            },
        );
        receiver
    }

    /// The view of an unknown election.
    fn unknown_election(&self) -> View {
        View {
            version: self.forgotten_version.load(Ordering::Relaxed),
            ..View::default()
        }
    }

    /// All elections, as this member has applied them.
    #[must_use]
    pub fn views(&self) -> Vec<(Arc<str>, View)> {
        let observed = self.last_confirmed();
        let mut views = Vec::new();
        for (name, election) in &*self.elections.lock() {
            // An election without a token was watched, but never had a lease.
            if election.token > FencingToken::UNSET {
                let view = View {
                    observed,
                    ..election.sender.borrow().clone()
                };
                views.push((Arc::clone(name), view));
            }
        }
        views.sort_by(|(one, _), (other, _)| one.cmp(other));
        views
    }
}

// === impl Shared: for the driver ===

impl Shared {
    pub(crate) fn new(name: Arc<str>, id: MemberId) -> Self {
        Self {
            name,
            id: AtomicU64::new(id.0),
            phase: Mutex::default(),
            group: Mutex::default(),
            status: NamedMutex::new("group status", Status::default()),
            known: Mutex::default(),
            silent: Mutex::default(),
            known_since: Mutex::default(),
            is_stopping: AtomicBool::new(false),
            is_vote_needed: AtomicBool::new(false),
            awaited_vote: Mutex::default(),
            elections: NamedMutex::new("elections", HashMap::new()),
            forgotten_version: AtomicU64::new(0),
            contact: AtomicBoottime::default(),
            start: Boottime::now(),
            fenced: Mutex::default(),
            conflict_until: Mutex::default(),
            lacks_spare_seed: AtomicBool::new(false),
            version_offset: AtomicU64::new(0),
            saves: AtomicU64::new(0),
            saves_nanos: AtomicU64::new(0),
            slow_syncs: Mutex::default(),
        }
    }

    /// Returns whether the phase has changed.
    pub(super) fn set_phase(&self, phase: Phase) -> bool {
        let previous_phase = std::mem::replace(&mut *self.phase.lock(), phase.clone());
        previous_phase != phase
    }

    pub(super) fn set_fenced(&self, fenced: Option<Fenced>) {
        *self.fenced.lock() = fenced;
    }

    pub(super) fn note_conflict(&self, now: Boottime) {
        *self.conflict_until.lock() = now + CONFLICT_REPORT_TIME;
    }

    pub(super) fn set_lacks_spare_seed(&self, lacks_seed: bool) {
        self.lacks_spare_seed.store(lacks_seed, Ordering::Relaxed);
    }

    /// Stores that this member has left its group and has a new id. Clients see all leases end.
    pub(super) fn start_over(&self, id: MemberId) {
        self.id.store(id.0, Ordering::Relaxed);
        self.set_phase(Phase::Starting);
        self.set_fenced(None);
        *self.group.lock() = None;

        let status = std::mem::take(&mut *self.status.lock());
        self.version_offset
            .fetch_add(status.applied + 1, Ordering::Relaxed);
        let ended_leases = self.views().into_iter().map(|(election, _)| Change {
            token: self.token_highest(&election),
            election,
            version: 0,
            lease: None,
        });
        self.publish(ended_leases.collect());
    }

    /// Stores that this member belongs to a group.
    pub(super) fn set_group(&self, group: &Group) {
        self.set_phase(Phase::Member);
        *self.group.lock() = Some(group.clone());
    }

    pub(super) fn set_status(&self, status: Status) {
        *self.status.lock() = status;
    }

    pub(super) fn set_known(&self, now: Boottime, known: KnownPeers) {
        let mut previous = self.known.lock();
        if !previous.hellos.keys().eq(known.hellos.keys()) {
            *self.known_since.lock() = now;
        }
        *previous = known;
    }

    pub(super) fn set_silent(&self, silent: Vec<MemberId>) {
        *self.silent.lock() = silent;
    }

    pub(super) fn set_vote_needed(&self, is_needed: bool) {
        self.is_vote_needed.store(is_needed, Ordering::Relaxed);
    }

    pub(super) fn set_awaited_vote(&self, vote: Option<AwaitedVote>) {
        *self.awaited_vote.lock() = vote;
    }

    pub(super) fn set_contact(&self, now: Boottime) {
        self.contact.store(now);
    }

    /// Counts a write to the store.
    pub(super) fn count_save(&self, duration: Duration) {
        self.saves.fetch_add(1, Ordering::Relaxed);
        let nanos = u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX);
        self.saves_nanos.fetch_add(nanos, Ordering::Relaxed);
        self.slow_syncs
            .lock()
            .note(Boottime::now(), duration, event_lifetime());
    }

    /// Stores changed leases, and notifies the clients that watch them.
    pub(super) fn publish(&self, changes: Vec<Change>) {
        if changes.is_empty() {
            return;
        }
        let observed = Boottime::now();
        // Commands in one log entry share its version, so only the state after the last of them is
        // published. Otherwise a watcher that continues from this version would miss the later changes.
        let last_changes: HashMap<Arc<str>, Change> = changes
            .into_iter()
            .map(|change| (Arc::clone(&change.election), change))
            .collect();

        let mut elections = self.elections.lock();
        for (election, change) in last_changes {
            let token = change.token;
            let view = View {
                lease: change.lease,
                version: change.version + self.version_offset.load(Ordering::Relaxed),
                observed,
            };
            match elections.get_mut(&election) {
                Some(watched_election) => {
                    watched_election.token = token;
                    watched_election.sender.send_replace(view);
                }
                None => {
                    let sender = watch::channel(view).0;
                    elections.insert(election, WatchedElection { sender, token });
                }
            }
        }
    }

    /// Forgets free elections up to this version, as the replicated table has done.
    pub(super) fn set_forgotten(&self, version: u64) {
        let version = version + self.version_offset.load(Ordering::Relaxed);
        if self.forgotten_version.swap(version, Ordering::Relaxed) == version {
            return;
        }
        self.elections.lock().retain(|_, it| {
            let view = it.sender.borrow();
            view.version >= version || view.lease.is_some() || it.sender.receiver_count() > 0
        });
    }

    /// Publishes all elections of the table, for example after a start.
    pub(super) fn publish_table(&self, table: &Table) {
        self.set_forgotten(table.version_forgotten());
        let changes = table
            .elections()
            .map(|(name, election)| election.to_change(name));
        self.publish(changes.collect());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elections_that_the_table_has_forgotten_are_removed() {
        let shared = Shared::new("a".into(), MemberId(1));
        for version in 1..=100 {
            let election: Arc<str> = format!("e-{version}").into();
            shared.publish(vec![Change {
                election,
                version,
                token: FencingToken(version),
                lease: None,
            }]);
        }
        let receiver = shared.watch(&"e-1".into());
        shared.set_forgotten(91);
        let names: Vec<_> = shared.views().into_iter().map(|(name, _)| name).collect();
        assert_eq!(names.len(), 11, "{names:?}");
        assert_eq!(
            shared.view("e-50").version,
            91,
            "the same as an election without requests"
        );
        drop(receiver);
    }
}
