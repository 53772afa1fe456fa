//! Waits until this instance leads: for a lease of the sidecar, or for the lock.

use std::fs::File;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use management::LoggedReasons;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::leadership::Leadership;
use super::lock::DirectoryLock;
use super::marks::Mark;
use super::sidecar::{Lease, RequestError, Sidecar};
use crate::config::{ArbiterConfig, ExecConfig};

/// Pause before the next request for a lease, after a failure or a loss.
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// What decides which instance leads.
pub(super) enum Arbiter<'c> {
    Sidecar(Sidecar<'c>),
    /// The directory, and the mark that names the job of this instance while it leads.
    Lock(&'c Path, Mark),
}

/// Which job the leader runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LeaderJob {
    Own,
    Other,
    /// No leader is known, or it has not named its job.
    Unknown,
}

impl<'c> Arbiter<'c> {
    pub(super) fn new(config: &'c ExecConfig) -> Result<Self> {
        match &config.arbiter {
            ArbiterConfig::Sidecar(sidecar) => Ok(Self::Sidecar(Sidecar::new(sidecar)?)),
            ArbiterConfig::Lock(dir) => Ok(Self::Lock(dir, Mark::of_job(config.job().as_ref()))),
        }
    }

    pub(super) fn sidecar(&self) -> Option<&Sidecar<'c>> {
        match self {
            Self::Sidecar(sidecar) => Some(sidecar),
            Self::Lock(..) => None,
        }
    }

    /// Compares the job of the leader with that of this instance.
    pub(super) async fn leader_job(&self) -> LeaderJob {
        let is_own = match self {
            Self::Sidecar(sidecar) => sidecar.leader().await.map(|leader| {
                leader.is_some_and(|leader| leader.exec_job == sidecar.metadata().exec_job)
            }),
            Self::Lock(dir, own) => {
                let mark = File::open(dir).ok().and_then(Mark::of_holder);
                mark.map(|mark| mark == *own)
            }
        };
        match is_own {
            Some(true) => LeaderJob::Own,
            Some(false) => LeaderJob::Other,
            None => LeaderJob::Unknown,
        }
    }

    /// Waits for leadership after `pause`. Fails if this instance never will lead, or after `cancel`.
    pub(super) async fn acquire(
        &self,
        pause: Duration,
        kill_after: Option<Duration>,
        cancel: &CancellationToken,
    ) -> Result<Leadership<'_>> {
        match self {
            Self::Sidecar(sidecar) => {
                let lease = wait_for_lease(sidecar, pause, cancel).await?;
                Ok(Leadership::by_lease(sidecar, lease, kill_after))
            }
            Self::Lock(dir, mark) => {
                let lock = cancel.run_until_cancelled(wait_for_lock(dir, pause)).await;
                let lock = lock.context("waiting for the lock was cancelled")??;
                mark.set(&lock);
                Ok(Leadership::by_lock(lock, kill_after))
            }
        }
    }
}

async fn wait_for_lock(dir: &Path, pause: Duration) -> Result<DirectoryLock> {
    sleep(pause).await;
    if let Some(lock) = DirectoryLock::try_acquire(dir)? {
        return Ok(lock);
    }
    info!(lock = %dir.display(), "another instance holds the lock; standing by");
    Ok(DirectoryLock::acquire(dir).await?)
}

async fn wait_for_lease(
    sidecar: &Sidecar<'_>,
    mut pause: Duration,
    cancel: &CancellationToken,
) -> Result<Lease> {
    info!(sidecar = sidecar.address(), "waiting for the lease");
    let mut logged_reasons = LoggedReasons::default();
    loop {
        cancel.run_until_cancelled(sleep(pause)).await;
        pause = RETRY_PAUSE;
        match sidecar.acquire(cancel).await {
            Ok(lease) => return Ok(lease),
            Err(error) if cancel.is_cancelled() => return Err(error.into()),
            Err(RequestError::Held) => {}
            Err(RequestError::Refused(reason)) => {
                bail!(
                    "the command is not started: the leader-elector at {} refused the request \
                     for a lease: {reason}",
                    sidecar.address()
                )
            }
            Err(error) => {
                let reason = error.to_string();
                if logged_reasons.is_new(&reason) {
                    warn!(
                        reason,
                        "failed to acquire the lease from the sidecar; retrying"
                    );
                }
            }
        }
    }
}
