//! Keeps a lease on which the application may still rely, through a pause, a drain or a shutdown of the sidecar.
//!
//! An application that renews its lease was told how long it may lead, so the lease stays until that application has
//! resigned or the lease has expired. A lease that the sidecar renews is freed at once, unless `--await-resign` is set.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use raft_leases::FencingToken;
use tokio_util::sync::CancellationToken;

use super::{Agent, HeldLease};
use crate::backend::{Claim, Failure, Session};

/// The resignations for which withdrawals wait, by election and session.
#[derive(Debug, Default)]
pub(super) struct AwaitedResignations(Mutex<HashMap<(Arc<str>, Session), Resignation>>);

#[derive(Debug, Default)]
struct Resignation {
    fencing_token: FencingToken,
    done: CancellationToken,
}

impl AwaitedResignations {
    /// Returns a token that is cancelled when the application has resigned.
    pub(super) fn expect(&self, claim: Claim<'_>) -> CancellationToken {
        let key = (Arc::clone(claim.election), claim.session);
        let mut resignations = self.0.lock();
        let resignation = resignations.entry(key).or_default();
        resignation.fencing_token = claim.token;
        resignation.done.clone()
    }

    /// The fencing token of a session's lease, if a withdrawal waits for its resignation.
    pub(super) fn fencing_token(&self, claim: Claim<'_>) -> Option<FencingToken> {
        let key = (Arc::clone(claim.election), claim.session);
        self.0.lock().get(&key).map(|it| it.fencing_token)
    }

    /// Takes the token of a lease, if a withdrawal waits for its resignation.
    pub(super) fn take(&self, claim: Claim<'_>) -> Option<CancellationToken> {
        let key = (Arc::clone(claim.election), claim.session);
        self.0.lock().remove(&key).map(|it| it.done)
    }
}

impl Agent {
    /// Promises that this sidecar frees a lease only after a resignation or its expiry.
    ///
    /// # Errors
    /// [`Failure::Lost`] if this sidecar does not hold the lease, or has begun to release it.
    pub(crate) fn await_resignation(
        &self,
        election: &Arc<str>,
        held_lease: &HeldLease,
    ) -> Result<(), Failure> {
        let lease = &held_lease.lease;
        if self
            .leases()
            .await_resignation(election, lease.session, lease.token)
        {
            Ok(())
        } else {
            Err(Failure::Lost(None))
        }
    }

    /// Notes that the sidecar renews a lease in place of the application.
    pub(crate) fn note_renewal_by_sidecar(&self, election: &str, held_lease: &HeldLease) {
        if !self.config.await_resign {
            self.waive_resignation(election, held_lease);
        }
    }

    /// Lets a withdrawal free a lease at once.
    pub(crate) fn waive_resignation(&self, election: &str, held_lease: &HeldLease) {
        let lease = &held_lease.lease;
        self.leases()
            .waive_resignation(election, lease.session, lease.token);
    }

    /// The lease for whose resignation this sidecar waits in an election.
    pub(crate) fn awaited_lease(&self, election: &Arc<str>) -> Option<(Session, FencingToken)> {
        let resignations = self.awaited_resignations.0.lock();
        let ((_, session), resignation) = resignations
            .iter()
            .find(|((name, _), _)| name == election)?;
        Some((*session, resignation.fencing_token))
    }

    /// Renews a lease with the promise of [`Agent::await_resignation`]. A sidecar that has restarted
    /// learns of the promise in this way.
    pub(crate) async fn renew_awaiting_resignation(
        self: &Arc<Self>,
        claim: Claim<'_>,
    ) -> Result<HeldLease, Failure> {
        // The application must not try again, because the next leader waits until it has stopped.
        if self.leases().is_withdrawn(claim.election, claim.session) {
            return Err(Failure::Lost(None));
        }
        let held_lease = self.renew(claim).await?;
        self.await_resignation(claim.election, &held_lease)?;
        Ok(held_lease)
    }
}
