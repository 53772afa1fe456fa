//! Knows the `exec` processes that wait at this sidecar, so that the status can name two jobs that share an election.

use std::sync::{Arc, Weak};

use management::facts::{Facts, Level};
use parking_lot::Mutex;

use super::exec_metadata::{ExecMetadata, SHARED_ELECTION_REMEDY};
use crate::backend::View;

#[derive(Default)]
pub(crate) struct Followers(Mutex<Vec<Weak<Follower>>>);

/// An `exec` that waits for a lease. It is known until this is dropped.
pub(super) struct Follower {
    election: Arc<str>,
    metadata: ExecMetadata,
}

impl Followers {
    /// Adds a candidate, if its metadata is that of `exec`.
    pub(super) fn add(&self, election: &Arc<str>, metadata: Option<&str>) -> Option<Arc<Follower>> {
        let metadata = ExecMetadata::parse(metadata?)?;
        let follower = Arc::new(Follower {
            election: Arc::clone(election),
            metadata,
        });
        let mut followers = self.0.lock();
        followers.retain(|follower| follower.strong_count() > 0);
        followers.push(Arc::downgrade(&follower));
        Some(follower)
    }

    /// Warns if a follower has another job than the leader of its election.
    pub(crate) fn report(&self, elections: &[(Arc<str>, View)], facts: &mut Facts) {
        let followers = self.0.lock();
        let mut waiting = followers.iter().filter_map(Weak::upgrade);
        if let Some(cause) = waiting.find_map(|follower| follower.conflict(elections)) {
            facts.report(
                Level::Warning,
                "shared election",
                &cause,
                SHARED_ELECTION_REMEDY,
            );
        }
    }
}

impl Follower {
    fn conflict(&self, elections: &[(Arc<str>, View)]) -> Option<String> {
        let (election, view) = elections.iter().find(|(name, _)| *name == self.election)?;
        let leader = ExecMetadata::parse(view.lease.as_ref()?.metadata.as_deref()?)?;
        let difference = self.metadata.difference_to(&leader)?;
        Some(format!("in the election {election}, {difference}"))
    }
}
