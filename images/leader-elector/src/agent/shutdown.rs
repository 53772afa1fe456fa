//! Ends leadership without a resignation of the application: starts the action for a loss, and releases all leases
//! before the sidecar pauses or stops.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::bail;
use raft_leases::Boottime;
use tokio::sync::watch;
use tracing::info;

use super::transfer::sleep_until;
use super::{Action, Agent, HeldLease, Loss, Withdrawal};
use crate::backend::{Claim, Failure};

/// How long [`Agent::liveness`] fails, unless the application proves earlier that it was restarted.
/// This is enough for three checks with pauses of ten seconds.
const LIVENESS_FAILS: Duration = Duration::from_secs(60);

impl Agent {
    /// Fails after leadership was lost, if the action is [`Action::Liveness`]. Passes again when the application
    /// requests leadership, or when its health check fails, because both show a restart.
    ///
    /// # Errors
    /// Leadership was lost.
    pub fn liveness(&self) -> anyhow::Result<()> {
        if Boottime::now() < self.broken_until.load() {
            bail!(
                "the application lost its leadership and must be restarted, as --on-lost liveness \
                 demands"
            );
        }
        Ok(())
    }

    /// Lets [`Agent::liveness`] pass again, because the application was probably restarted.
    pub(crate) fn application_lives(&self) {
        self.broken_until.store(Boottime::default());
    }

    /// Lets [`Agent::liveness`] fail for a while, so that the application is restarted.
    fn application_must_end(&self) {
        let until = Boottime::now() + LIVENESS_FAILS;
        self.broken_until.store(until);
    }

    /// Releases all leases, and acquires none from now on. Returns at once; the work is done when [`Agent::in_flight`]
    /// is 0.
    pub fn stop(&self) {
        self.is_paused.store(false, Ordering::Relaxed);
        self.set_stopping(true);
    }

    /// Does the same as [`Agent::stop`], but refused requests name a pause as the reason.
    pub fn pause(&self) {
        self.is_paused.store(true, Ordering::Relaxed);
        self.set_stopping(true);
    }

    /// Allows leases again.
    pub fn resume(&self) {
        self.set_stopping(false);
    }

    fn set_stopping(&self, is_stopping: bool) {
        // A notification without a change would make waiting candidates leave their queues.
        self.stopping.send_if_modified(|stopping| {
            let was_stopping = std::mem::replace(stopping, is_stopping);
            was_stopping != is_stopping
        });
    }

    /// Whether leases are forbidden by [`Agent::stop`] or [`Agent::pause`].
    #[must_use]
    pub fn is_stopping(&self) -> bool {
        *self.stopping.borrow()
    }

    /// Number of leases, and of resignations and actions that are in progress.
    #[must_use]
    pub fn in_flight(&self) -> u64 {
        (self.held() + self.tasks.len()) as u64
    }

    /// A receiver whose value is true after [`Agent::stop`] or [`Agent::pause`], and false again after [`Agent::resume`].
    pub(crate) fn stopping(&self) -> watch::Receiver<bool> {
        self.stopping.subscribe()
    }

    /// Releases all leases at the same time. Before that, the action for a loss gets its margin.
    pub(super) async fn resign_all(self: Arc<Self>) {
        let held_leases: Vec<_> = self
            .leases()
            .all()
            .map(|(election, held_lease)| (Arc::clone(election), held_lease.clone()))
            .collect();
        let mut resignations = tokio::task::JoinSet::new();
        for (election, held_lease) in held_leases {
            let agent = Arc::clone(&self);
            resignations.spawn(async move { agent.withdraw(&election, held_lease).await });
        }
        resignations.join_all().await;
    }

    /// Releases a lease that the application would have kept. The action for a loss starts and gets its margin, and
    /// then others may lead. Does nothing if the lease has ended or is already being withdrawn, so the application is
    /// notified only once.
    pub(crate) async fn withdraw(self: &Arc<Self>, election: &Arc<str>, held_lease: HeldLease) {
        let claim = Claim::of(election, &held_lease.lease);
        let withdrawal = self.leases().withdraw(election, claim.session, claim.token);
        let Some(withdrawal) = withdrawal else { return };

        if withdrawal.awaits_resignation {
            let resignation = self.awaited_resignations.expect(claim);
            self.stop_application(&withdrawal).await;
            info!(
                election = &**election,
                token = claim.token.0,
                "keeping the lease until the application resigns or the lease expires"
            );
            // The application may count its deadline from the response, or on another clock.
            let expiry = sleep_until(withdrawal.held_lease.expiry());
            resignation.run_until_cancelled(expiry).await;
        } else {
            self.stop_application(&withdrawal).await;
        }
        // A failure is logged, and the lease then expires.
        let _ = self.resign(claim, None).await;
        self.leases().end_withdrawal(election, claim.session);
    }

    /// Starts the action for a loss and gives it its margin. Afterwards this sidecar reports that its application does
    /// not lead, but the backend still has the lease.
    pub(super) async fn stop_application(self: &Arc<Self>, withdrawal: &Withdrawal) {
        let election = &withdrawal.election;
        let held_lease = &withdrawal.held_lease;
        self.setbacks
            .note_handover(election, held_lease.lease.token);
        let mut loss = Loss {
            election: Arc::clone(election),
            held_lease: held_lease.clone(),
            is_over: false,
        };

        let valid_for = held_lease.valid_for(Boottime::now());
        let margin = self.config.stop_margin.min(valid_for);
        if !margin.is_zero() {
            if !withdrawal.was_announced {
                self.act(&loss);
            }
            tokio::time::sleep(margin).await;
        }

        // During the margin the application may have resigned, or may have been notified of the expiry.
        let lease = &held_lease.lease;
        let ended_lease = self.leases().resign(election, lease.session, lease.token);
        if ended_lease.is_some() {
            self.report_resignation(election);
            loss.is_over = true;
            self.act(&loss);
        }
    }

    /// Refuses to renew a lease that is being withdrawn. The application keeps its deadline during the
    /// margin, and has lost the lease after that.
    pub(super) fn refuse_if_withdrawn(&self, claim: Claim<'_>) -> Result<(), Failure> {
        let leases = self.leases();
        if !leases.is_withdrawn(claim.election, claim.session) {
            return Ok(());
        }
        match leases.token(claim.election, claim.session) {
            Some(_) => Err(Failure::NoQuorum(
                "this sidecar is releasing the lease, so the application must stop leading"
                    .to_owned(),
            )),
            None => Err(Failure::Lost(None)),
        }
    }

    /// Starts the configured action for a loss.
    pub(super) fn act(self: &Arc<Self>, loss: &Loss) {
        let stop_margin = self.config.stop_margin;
        match &self.config.on_lost {
            Action::None => {}
            Action::Liveness => self.application_must_end(),
            action => {
                let action = action.clone();
                let loss = loss.clone();
                self.tasks
                    .spawn(async move { action.run(&loss, stop_margin).await });
            }
        }
    }
}
