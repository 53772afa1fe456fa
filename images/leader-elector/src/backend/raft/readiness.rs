//! Decides whether this member lets its pod be ready. Kubernetes stops the next pod of a rollout as soon as it does.

use std::sync::atomic::Ordering;
use std::time::Duration;

use raft_leases::Boottime;
use raft_leases::pods::AwaitedVote;

use super::Raft;
use crate::backend::Backend;

/// Longest wait for a vote that only makes the group larger. During a rollout that changes `--max-voters`, the leader
/// may never give it.
const GROWTH_WAIT_MAX: Duration = Duration::from_secs(30);

impl Raft {
    /// Fails while other members refuse this one, and it has no leader. With `follows_pods`, also fails until this
    /// member has passed [`Self::check_joined`] once.
    pub(crate) async fn check_membership(&self, follows_pods: bool) -> Result<(), String> {
        if let Some(refusal) = self.shared.refusal()
            && !self.has_leader()
        {
            return Err(refusal);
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
    async fn check_joined(&self) -> Result<(), String> {
        self.ready()?;
        // An old disk may show a vote that this member has given up. The second read ends in a later turn of the driver,
        // so the state after the first one is published by then.
        for _ in 0..2 {
            self.refresh().await.map_err(|_| self.why_not_ready())?;
        }

        // The leader may be the next pod to stop, so a connection to it alone is not enough.
        if let Some(name) = self.shared.unreached_voter() {
            return Err(format!(
                "this member cannot connect to {name} yet, although other members can"
            ));
        }

        let unchanged_for = Boottime::now().since(self.shared.known_since());
        match self.shared.awaited_vote() {
            None => Ok(()),
            Some(AwaitedVote::Replacement) => Err(
                "this member waits for the vote of a member that is stopping or does not answer"
                    .to_owned(),
            ),
            Some(AwaitedVote::Growth) if unchanged_for < GROWTH_WAIT_MAX => {
                Err("this member has joined the group and waits for its vote".to_owned())
            }
            Some(AwaitedVote::Growth) => Ok(()),
        }
    }
}
