//! Logs why leases cannot be acquired, each reason once.

use std::collections::BTreeSet;
use std::sync::Arc;

use management::LoggedReasons;
use parking_lot::Mutex;
use raft_leases::election::ELECTIONS_MAX;
use tracing::warn;

use super::Failure;

/// Logs each reason why acquiring fails once, however many elections it concerns.
///
/// A reason is logged again after an election that had failed has worked. Other elections prove
/// nothing, because a store may refuse only some of them.
#[derive(Debug, Default)]
pub struct AcquireLog(Mutex<Failures>);

/// The failures since the last recovery.
#[derive(Debug, Default)]
struct Failures {
    reasons: LoggedReasons,
    elections: BTreeSet<Arc<str>>,
}

impl AcquireLog {
    /// Logs a failure of the store if its reason is new. Mistakes of a client are not logged.
    pub fn note_failure(&self, election: &Arc<str>, failure: &Failure) {
        if matches!(failure, Failure::Held { .. }) {
            return self.note_success(election);
        }
        if !failure.is_store_failure() {
            return;
        }

        let mut failures = self.0.lock();
        if failures.elections.len() < ELECTIONS_MAX {
            failures.elections.insert(Arc::clone(election));
        }
        if failures.reasons.is_new(&failure.to_string()) {
            warn!(
                election = &**election,
                %failure,
                "acquiring a lease failed; the application does not lead until another attempt succeeds"
            );
        }
    }

    /// Notes that the store has granted a lease, or has named its holder.
    pub fn note_success(&self, election: &str) {
        let mut failures = self.0.lock();
        if failures.elections.contains(election) {
            *failures = Failures::default();
        }
    }
}
