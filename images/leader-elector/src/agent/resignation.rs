//! Keeps a lease for an application that needs time to stop, which it requests with `await_resign`.
//!
//! A pause, a drain or a shutdown of the sidecar usually frees a lease at once. Such a lease stays
//! until its application has resigned or its deadline has passed.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use management::lock;
use tokio_util::sync::CancellationToken;

use super::{Agent, HeldLease};
use crate::backend::{Claim, Failure, Session};

/// The resignations for which withdrawals wait, by election and session.
#[derive(Debug, Default)]
pub(super) struct AwaitedResignations(Mutex<HashMap<(Arc<str>, Session), CancellationToken>>);

impl AwaitedResignations {
    /// Returns a token that is cancelled when the application has resigned.
    pub(super) fn expect(&self, claim: Claim<'_>) -> CancellationToken {
        let key = (Arc::clone(claim.election), claim.session);
        lock(&self.0).entry(key).or_default().clone()
    }

    /// Takes the token of a lease, if a withdrawal waits for its resignation.
    pub(super) fn take(&self, claim: Claim<'_>) -> Option<CancellationToken> {
        lock(&self.0).remove(&(Arc::clone(claim.election), claim.session))
    }
}

impl Agent {
    /// Promises that this sidecar frees a lease only after a resignation or its deadline.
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
