//! Remembers the elections of etcd and Kubernetes for clients that watch them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use raft_leases::Boottime;
use raft_leases::election::ELECTIONS_MAX;
use tokio::sync::watch;

use super::{Lease, View};

/// Maximum number of elections that are remembered, in addition to those that are held or watched.
const KEPT_MAX: usize = 2 * ELECTIONS_MAX;

/// All remembered elections.
#[derive(Debug, Default)]
pub(super) struct Views {
    entries: Mutex<BTreeMap<Arc<str>, Entry>>,
    /// How often the store went back to an older state.
    rewinds: AtomicU64,
}

#[derive(Debug, Default)]
struct Entry {
    /// When the last view was stored.
    stored_at: Boottime,
    /// Revision of the store up to which the view is true. Views of older revisions are ignored.
    revision: u64,
    sender: watch::Sender<View>,
}

/// An election, as the store has shown it.
#[derive(Clone, Debug)]
pub(super) struct Observation {
    /// Revision of the store at which this was true.
    pub(super) revision: u64,
    /// Version of the lease, which must not be higher than that of any later change.
    pub(super) version: u64,
    pub(super) lease: Option<Lease>,
    /// A moment at which this was true.
    pub(super) observed: Boottime,
    pub(super) source: Source,
}

/// How the store has shown an election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source {
    /// In the response to a request.
    Response,
    /// In an event that the store has sent by itself, which may be late.
    Event,
}

// === impl Views ===

impl Views {
    /// Stores a view, unless a newer one is known. Returns whether the view was stored.
    ///
    /// If a response is older than earlier responses, the store was restored from a backup. Then the older state
    /// counts.
    pub(super) fn update(&self, election: &Arc<str>, observation: Observation) -> bool {
        let mut entries = self.entries.lock();
        if let Some(entry) = entries.get(election)
            && observation.revision < entry.revision
        {
            if observation.source == Source::Event || observation.observed <= entry.stored_at {
                return false;
            }
            tracing::warn!(
                from = entry.revision,
                to = observation.revision,
                "etcd or Kubernetes went back to an older state, such as a restored backup; using \
                 the older state"
            );
            self.rewinds.fetch_add(1, Ordering::Relaxed);
            for entry in entries.values_mut() {
                entry.revision = 0;
            }
        }

        let entry = entry(&mut entries, election);
        entry.revision = observation.revision;
        entry.stored_at = Boottime::now();
        entry.sender.send_if_modified(|view| {
            view.observed = view.observed.max(observation.observed);
            if view.lease == observation.lease {
                return false;
            }
            view.version = observation.version.max(view.version + 1);
            view.lease = observation.lease;
            true
        });
        true
    }

    /// Revision of the store up to which the view of an election is true.
    pub(super) fn revision(&self, election: &str) -> u64 {
        self.entries
            .lock()
            .get(election)
            .map_or(0, |entry| entry.revision)
    }

    /// How often the store went back to an older state.
    pub(super) fn rewinds(&self) -> u64 {
        self.rewinds.load(Ordering::Relaxed)
    }

    /// Whether a client watches the election.
    pub(super) fn is_watched(&self, election: &str) -> bool {
        self.entries
            .lock()
            .get(election)
            .is_some_and(|entry| entry.sender.receiver_count() > 0)
    }

    /// Stores that all views were still true at this time.
    pub(super) fn confirm_all(&self, time: Boottime) {
        for entry in self.entries.lock().values() {
            entry.sender.send_if_modified(|view| {
                view.observed = view.observed.max(time);
                false
            });
        }
    }

    pub(super) fn get(&self, election: &str) -> Option<View> {
        self.entries
            .lock()
            .get(election)
            .map(|entry| entry.sender.borrow().clone())
    }

    /// Follows an election from now on. An unknown election counts as free since `revision`.
    pub(super) fn subscribe(&self, election: &Arc<str>, revision: u64) -> watch::Receiver<View> {
        let mut entries = self.entries.lock();
        if !entries.contains_key(election) {
            let view = View {
                version: revision,
                ..View::default()
            };
            let new_entry = Entry {
                revision,
                sender: watch::Sender::new(view),
                ..Entry::default()
            };
            *entry(&mut entries, election) = new_entry;
        }
        entry(&mut entries, election).sender.subscribe()
    }

    pub(super) fn list(&self) -> Vec<(Arc<str>, View)> {
        self.entries
            .lock()
            .iter()
            .map(|(name, entry)| (Arc::clone(name), entry.sender.borrow().clone()))
            .collect()
    }
}

/// Returns the entry of an election. If the map is full, free elections without clients are
/// removed.
fn entry<'e>(entries: &'e mut BTreeMap<Arc<str>, Entry>, election: &Arc<str>) -> &'e mut Entry {
    if entries.len() >= KEPT_MAX && !entries.contains_key(election) {
        entries.retain(|_, entry| {
            let is_watched = entry.sender.receiver_count() > 0;
            is_watched || entry.sender.borrow().lease.is_some()
        });
    }
    entries.entry(Arc::clone(election)).or_default()
}

#[cfg(test)]
mod tests {
    use raft_leases::FencingToken;

    use std::time::Duration;

    use super::*;
    use crate::backend::Session;

    fn lease(token: u64) -> Option<Lease> {
        let holder = "a".into();
        let ttl = Duration::from_secs(1);
        Some(Lease {
            holder,
            session: Session(token),
            token: FencingToken(token),
            ttl,
            metadata: None,
        })
    }

    fn event(revision: u64, version: u64, lease: Option<Lease>) -> Observation {
        Observation {
            revision,
            version,
            lease,
            observed: Boottime(Duration::from_secs(revision)),
            source: Source::Event,
        }
    }

    #[test]
    fn an_event_that_is_older_than_the_view_is_ignored() {
        let views = Views::default();
        let name = Arc::from("e");
        let mut watch = views.subscribe(&name, 0);
        views.update(&name, event(9, 9, None));
        assert!(
            !watch.has_changed().unwrap(),
            "the election was free before"
        );
        views.update(&name, event(7, 7, lease(7)));
        assert_eq!(views.get("e").unwrap().lease, None);
        views.update(&name, event(12, 11, lease(11)));
        assert_eq!(watch.borrow_and_update().version, 11);
        views.update(&name, event(13, 11, lease(11)));
        assert!(!watch.has_changed().unwrap(), "the lease has not changed");
        assert_eq!(
            views.get("e").unwrap().observed,
            Boottime(Duration::from_secs(13))
        );
    }

    #[test]
    fn the_state_of_a_restored_backup_is_shown_with_a_higher_version() {
        let views = Views::default();
        let name = Arc::from("e");
        let mut watch = views.subscribe(&name, 0);
        assert!(views.update(&name, event(900, 900, lease(7))));
        let version = watch.borrow_and_update().version;
        let early_response = Observation {
            source: Source::Response,
            ..event(5, 5, lease(1))
        };
        assert!(
            !views.update(&name, early_response.clone()),
            "the request was sent before the newer view was stored"
        );
        let late_response = Observation {
            observed: Boottime::now() + Duration::from_secs(1),
            ..early_response
        };
        assert!(views.update(&name, late_response));
        let view = watch.borrow_and_update().clone();
        assert_eq!((view.lease, view.version > version), (lease(1), true));
        assert_eq!(views.rewinds(), 1);
    }

    #[test]
    fn free_elections_without_clients_are_removed_first() {
        let views = Views::default();
        let held = Arc::from("held");
        views.update(&held, event(1, 1, lease(1)));
        let receiver = views.subscribe(&"watched".into(), 0);
        for number in 0..2 * KEPT_MAX {
            views.update(&number.to_string().into(), event(1, 1, None));
        }
        assert!(views.entries.lock().len() <= KEPT_MAX);
        assert!(views.get("held").is_some() && views.is_watched("watched"));
        drop(receiver);
    }
}
