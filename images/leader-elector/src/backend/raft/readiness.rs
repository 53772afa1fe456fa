//! Decides whether this member lets its pod be ready. Kubernetes stops the next pod of a rollout as soon as it does.

use std::sync::atomic::Ordering;
use std::time::Duration;

use management::PodReadiness;
use raft_leases::Boottime;
use raft_leases::pods::AwaitedVote;

use super::Raft;
use crate::backend::{Backend, NotReady};

/// Longest wait for a vote that only makes the group larger. During a rollout that changes `--max-voters`, the leader
/// may never give it.
const GROWTH_WAIT_MAX: Duration = Duration::from_secs(30);
/// Longest time for which a new pod waits to find a working group. DNS may be late, or there may be no group at all.
const SEARCH_WAIT_MAX: Duration = Duration::from_secs(20);
/// Longest time for which a new pod waits for its place in a group whose leader it hears.
const JOIN_WAIT_MAX: Duration = Duration::from_mins(1);

impl Raft {
    /// Delays a rollout for a bounded time, until the group can spare the next pod. A pod that was ready stays ready.
    pub(crate) fn pod_readiness(&self) -> PodReadiness {
        let has_joined = self.has_joined.load(Ordering::Relaxed);
        let (wait_max, goal) = if has_joined {
            (SEARCH_WAIT_MAX, "appear in the peer list")
        } else if self.has_leader() {
            (JOIN_WAIT_MAX, "get its place in the group")
        } else {
            (SEARCH_WAIT_MAX, "find a working group")
        };

        let is_ready = (has_joined && !self.shared.lacks_spare_seed())
            || self.shared.is_bootstrapping()
            || Boottime::now().since(self.start) >= wait_max;
        let was_ready = self.was_pod_ready.fetch_or(is_ready, Ordering::Relaxed);
        if was_ready || is_ready {
            return PodReadiness::Ready;
        }
        PodReadiness::Waiting(format!(
            "this member waits up to {} seconds to {goal}",
            wait_max.as_secs()
        ))
    }

    /// Fails while other members refuse this one, and it has no leader. With `follows_pods`, also fails until this
    /// member has passed [`Self::check_joined`] once.
    pub(crate) async fn check_membership(&self, follows_pods: bool) -> Result<(), NotReady> {
        if let Some(refusal) = self.shared.refusal()
            && !self.has_leader()
        {
            return Err(NotReady(refusal));
        }
        // A later loss of the majority leaves the pod ready, because the application may do other work than leading.
        if follows_pods && !self.has_joined.load(Ordering::Relaxed) {
            self.check_joined().await?;
            self.has_joined.store(true, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Passes if this member has the present state of the group, reaches the other members, and has the vote that the
    /// group needs from it.
    async fn check_joined(&self) -> Result<(), NotReady> {
        self.ready()?;
        // An old disk may show a vote that this member has handed over. The second read ends in a later turn of the
        // driver, so the state after the first one is published by then.
        for _ in 0..2 {
            self.refresh()
                .await
                .map_err(|_| NotReady(self.why_not_ready()))?;
        }

        // The leader may be the next pod to stop, so a connection to it alone is not enough.
        if let Some(name) = self.shared.unreached_voter() {
            return Err(NotReady(format!(
                "this member cannot connect to {name} yet, although other members can"
            )));
        }

        let unchanged_for = Boottime::now().since(self.shared.known_since());
        match self.shared.awaited_vote() {
            None => Ok(()),
            Some(AwaitedVote::Replacement) => Err(NotReady(
                "this member waits for the vote of a member that is stopping or unreachable"
                    .to_owned(),
            )),
            Some(AwaitedVote::Growth) if unchanged_for < GROWTH_WAIT_MAX => Err(NotReady(
                "this member has joined the group and waits for its vote".to_owned(),
            )),
            Some(AwaitedVote::Growth) => Ok(()),
        }
    }
}
