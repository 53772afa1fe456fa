//! One period in which this instance leads, by a lease or by the lock.

use std::os::fd::{AsFd, BorrowedFd};
use std::time::Duration;

use management::{LoggedReasons, duration};
use raft_leases::Boottime;
use tokio::sync::watch;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use super::deadlines::Deadlines;
use super::lock::DirectoryLock;
use super::sidecar::{Lease, RequestError, Sidecar};

/// Pause before a failed renewal is repeated.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// New followers are unready until the next renewal, so even a long lease is renewed this often.
const RENEWAL_PAUSE_MAX: Duration = Duration::from_secs(5);
/// The default of `--kill-after` with a lock. This is within Docker's default grace period.
const LOCK_KILL_AFTER: Duration = Duration::from_secs(5);
const LOCK_CHECK_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Leadership<'a> {
    basis: Basis<'a>,
    deadlines: watch::Sender<Deadlines>,
    lost: CancellationToken,
}

enum Basis<'a> {
    Lease(&'a Sidecar<'a>, Lease),
    Lock(DirectoryLock),
}

impl<'a> Leadership<'a> {
    pub(super) fn by_lease(
        sidecar: &'a Sidecar<'a>,
        lease: Lease,
        kill_after: Option<Duration>,
    ) -> Self {
        let deadlines = Deadlines::new(lease.end(), lease.ttl, kill_after);
        if kill_after > Some(deadlines.kill_after()) {
            warn!(
                used = duration::format(deadlines.kill_after()),
                "--kill-after is capped at half of the lease's time to live; set a longer --ttl"
            );
        }
        Self::new(Basis::Lease(sidecar, lease), deadlines)
    }

    pub(super) fn by_lock(lock: DirectoryLock, kill_after: Option<Duration>) -> Self {
        let deadlines = Deadlines::unlimited(kill_after.unwrap_or(LOCK_KILL_AFTER));
        Self::new(Basis::Lock(lock), deadlines)
    }

    fn new(basis: Basis<'a>, deadlines: Deadlines) -> Self {
        Self {
            basis,
            deadlines: watch::Sender::new(deadlines),
            lost: CancellationToken::new(),
        }
    }

    pub(super) fn lease(&self) -> Option<&Lease> {
        match &self.basis {
            Basis::Lease(_, lease) => Some(lease),
            Basis::Lock(_) => None,
        }
    }

    pub(super) fn lock(&self) -> Option<BorrowedFd<'_>> {
        match &self.basis {
            Basis::Lease(..) => None,
            Basis::Lock(lock) => Some(lock.as_fd()),
        }
    }

    /// When a command must stop. Each renewal moves this.
    pub(super) fn deadlines(&self) -> watch::Receiver<Deadlines> {
        self.deadlines.subscribe()
    }

    /// Waits until leadership has ended before its deadline, and returns the reason.
    pub(super) async fn lost(&self) -> &'static str {
        self.lost.cancelled().await;
        match self.basis {
            Basis::Lease(..) => "the sidecar has ended the lease",
            Basis::Lock(_) => "the directory of --lock was removed or replaced",
        }
    }

    /// Renews the lease, or watches the locked directory. This must be polled for as long as this instance leads.
    pub(super) async fn keep(&self) -> ! {
        match &self.basis {
            Basis::Lease(sidecar, lease) => self.renew_until_lost(sidecar, lease).await,
            Basis::Lock(lock) => {
                while !lock.is_replaced() {
                    sleep(LOCK_CHECK_INTERVAL).await;
                }
            }
        }
        self.lost.cancel();
        std::future::pending().await
    }

    /// Lets the next instance lead at once. No process of the command may be left.
    pub(super) async fn release(self) {
        if let Basis::Lease(sidecar, lease) = &self.basis {
            sidecar.resign(lease).await;
        }
    }

    /// Renews the lease again and again. Returns when the sidecar reports that the lease has ended.
    async fn renew_until_lost(&self, sidecar: &Sidecar<'_>, lease: &Lease) {
        let kill_after = self.deadlines.borrow().kill_after();
        let mut logged_reasons = LoggedReasons::default();
        let mut next_renewal = Boottime::now() + renewal_pause(lease.ttl);
        loop {
            sleep(next_renewal.since(Boottime::now())).await;
            next_renewal = Boottime::now() + renewal_pause(lease.ttl);
            match sidecar.renew(lease).await {
                Ok(()) => {
                    logged_reasons.clear();
                    let deadlines = Deadlines::new(lease.end(), lease.ttl, Some(kill_after));
                    self.deadlines.send_replace(deadlines);
                }
                Err(RequestError::Lost) => return,
                Err(error) => {
                    let reason = error.to_string();
                    if logged_reasons.is_new(&reason) {
                        warn!(
                            reason,
                            "renewing the lease failed; trying again while the lease lasts"
                        );
                    }
                    next_renewal = Boottime::now() + RETRY_PAUSE;
                }
            }
        }
    }
}

/// The pause between two renewals. `SIGTERM` comes well before the end of the lease, so renewals are more frequent
/// than the sidecar advises. From 10 seconds on, a command survives an outage of half its lease.
fn renewal_pause(ttl: Duration) -> Duration {
    Duration::from_secs(1)
        .clamp(ttl / 10, ttl / 5)
        .min(RENEWAL_PAUSE_MAX)
}
