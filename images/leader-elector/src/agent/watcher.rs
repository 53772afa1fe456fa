//! Watches the elections in which this sidecar holds a lease. If another sidecar ends or takes over the lease, the
//! application is notified.
//!
//! The watch can only end a lease earlier than its deadline, never extend it.

use std::sync::Arc;
use std::time::Duration;

use raft_leases::Boottime;
use tokio::sync::watch;
use tokio::time::MissedTickBehavior;

use super::{Agent, LeaseCheck};
use crate::backend::{Claim, Consistency, Lease, View};

/// How often the task checks whether the sidecar still holds the lease.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

impl Agent {
    /// Follows an election until the sidecar does not hold the lease any longer.
    pub(super) fn follow(self: &Arc<Self>, election: &Arc<str>, lease: Lease) {
        let agent = Arc::clone(self);
        let election = Arc::clone(election);
        self.watchers
            .spawn(async move { agent.watch_lease(Claim::of(&election, &lease)).await });
    }

    /// Compares the lease with every view of its election, until the sidecar does not hold it any longer.
    async fn watch_lease(self: &Arc<Self>, claim: Claim<'_>) {
        let election = claim.election;
        let mut checks = tokio::time::interval(CHECK_INTERVAL);
        checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut views = None;
        while self.leases().holds(election, claim.session, claim.token) {
            tokio::select! {
                is_open = next_view(&mut views) => if !is_open {
                    views = None;
                    continue;
                },
                _ = checks.tick() => {}
            }
            if views.is_none() {
                views = self.backend.watch(election).await.ok();
            }

            let Some(receiver) = &mut views else { continue };
            let view = receiver.borrow_and_update().clone();
            if self.compare_with_view(claim, &view) {
                continue;
            }
            // This view cannot be older than the lease, because the read begins after the lease was granted.
            if let Ok(view) = self.read(election, Consistency::Linearizable).await
                && !self.compare_with_view(claim, &view)
            {
                self.end_lost_lease(claim);
            }
        }
    }

    /// Ends the lease if the view proves that it is over. Returns false if the view proves nothing.
    fn compare_with_view(self: &Arc<Self>, claim: Claim<'_>, view: &View) -> bool {
        let lease = (claim.session, claim.token);
        let check = self
            .leases()
            .compare(Boottime::now(), claim.election, lease, view);
        if let LeaseCheck::Over(loss) = &check {
            self.lose(loss);
        }
        check != LeaseCheck::Unsure
    }
}

/// Waits for a new view. Without a watch, this waits forever. Returns false when the watch has
/// ended.
async fn next_view(views: &mut Option<watch::Receiver<View>>) -> bool {
    match views {
        Some(views) => views.changed().await.is_ok(),
        None => std::future::pending().await,
    }
}
