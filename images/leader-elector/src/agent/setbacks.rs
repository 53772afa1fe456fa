//! Remembers lost leases and crashed commands for the status. A planned handover is neither.

use std::collections::VecDeque;
use std::sync::Arc;

use management::facts::{Facts, event_lifetime};
use management::outcomes::{Outcomes, Setback};
use parking_lot::Mutex;
use raft_leases::FencingToken;

/// Maximum number of leases whose end is remembered.
const ENDED_MAX: usize = 1024;
const LOSS_REMEDY: &str = "fix the cause that another finding names, if any; otherwise check whether the leader \
                           was killed, or whether it, this sidecar or the backend stalled; a longer --ttl \
                           outlasts longer stalls";
const CRASH_REMEDY: &str = "read the command's last output in the log of that container";

/// The recent interruptions of the leaders' work.
pub(crate) struct Setbacks {
    losses: Outcomes,
    crashes: Outcomes,
    /// Leases whose end is accounted for. Both the sidecar and `exec` may notice one end, and reports are retried.
    ended: Mutex<VecDeque<(Arc<str>, FencingToken)>>,
}

impl Default for Setbacks {
    fn default() -> Self {
        Self {
            losses: Outcomes::over(event_lifetime()),
            crashes: Outcomes::over(event_lifetime()),
            ended: Mutex::default(),
        }
    }
}

impl Setbacks {
    /// Notes that this sidecar ends a lease on purpose.
    pub(super) fn note_handover(&self, election: &Arc<str>, token: FencingToken) {
        self.mark_ended(election, token);
    }

    pub(crate) fn note_loss(&self, election: &Arc<str>, token: FencingToken, leader: &str) {
        if self.mark_ended(election, token) {
            let reason = format!("{leader} had to stop leading the election {election}");
            record(&self.losses, "a lease was lost", &reason, LOSS_REMEDY);
        }
    }

    /// `token` is missing if the command has failed before it got a lease.
    pub(crate) fn note_crash(
        &self,
        election: &Arc<str>,
        token: Option<FencingToken>,
        container: &str,
        exit_code: u8,
    ) {
        if token.is_none_or(|token| self.mark_ended(election, token)) {
            let reason = format!("exit code {exit_code} in {container}, election {election}");
            record(&self.crashes, "the command crashed", &reason, CRASH_REMEDY);
        }
    }

    pub(crate) fn report(&self, facts: &mut Facts) {
        self.losses.report("lost leases", facts);
        self.crashes.report("command", facts);
    }

    /// Returns false if the end of this lease was already known.
    fn mark_ended(&self, election: &Arc<str>, token: FencingToken) -> bool {
        let lease = (Arc::clone(election), token);
        let mut ended = self.ended.lock();
        if ended.contains(&lease) {
            return false;
        }
        if ended.len() == ENDED_MAX {
            ended.pop_front();
        }
        ended.push_back(lease);
        true
    }
}

fn record(outcomes: &Outcomes, event: &'static str, reason: &str, remedy: &'static str) {
    // The start counts as a success, however long ago it was. Otherwise one failure in a year would be trouble.
    outcomes.succeed();
    outcomes.record(Setback::Failed, event, reason, remedy);
}
