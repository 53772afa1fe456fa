//! Hands a lease over to the candidate that an operator has chosen.
//!
//! The application has not requested this, so it is stopped as in a pause. The successor gets the lease when the
//! application has resigned, or when the last deadline that the application may know has passed. All checks come first,
//! so a refused transfer changes nothing.

use std::sync::Arc;
use std::time::Duration;

use raft_leases::Boottime;
use tokio::sync::watch;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tracing::{debug, info, warn};

use super::{Agent, HeldLease, SLEEP_MAX, Withdrawal};
use crate::backend::{Claim, Consistency, Failure, Lease, View};

/// Number of renewals in a time to live, while a lease is kept for its successor.
const RENEWALS_PER_TTL: u32 = 3;
/// Longest pause between these renewals, so that a transfer ends soon after its lease was lost.
const RENEWAL_PAUSE_MAX: Duration = Duration::from_secs(2);

/// A transfer that has begun. The transfer goes on if its caller disconnects.
#[derive(Debug)]
pub struct Transfer {
    election: Arc<str>,
    /// The lease, with the last deadline that the application may know.
    held_lease: HeldLease,
    pub(super) successor: Arc<str>,
    /// Cancelled when the application has resigned, so that its deadline does not matter.
    pub(super) resigned: CancellationToken,
    result: watch::Sender<Option<Result<View, TransferError>>>,
}

/// The result of a transfer request that was accepted.
#[derive(Debug)]
pub enum TransferStart {
    /// The chosen candidate is the holder, so there is nothing to do.
    AlreadyLeads(View),
    Begun(Arc<Transfer>),
}

/// Why a transfer did not begin. Nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransferRefusal {
    #[error("the election has no leader, so there is no lease to hand over")]
    NoLeader,
    #[error("this sidecar does not hold the lease; send the request to the sidecar of {0}")]
    HeldElsewhere(Arc<str>),
    #[error(
        "no candidate with the name {0} waits for this election, so the lease stays with its \
         holder; a candidate waits while its acquire request with wait_ms is open, or while it is \
         healthy in mode auto"
    )]
    NotWaiting(Arc<str>),
    #[error(
        "--backend {0} has no queue, so a successor cannot be chosen and the lease stays with its \
         holder; to let any other candidate lead, pause this sidecar"
    )]
    NoQueue(&'static str),
    #[error("the lease is already being handed over to {0}")]
    OtherSuccessor(Arc<str>),
    #[error("this sidecar is already releasing the lease, so a successor cannot be chosen")]
    Ending,
    /// The backend did not respond.
    #[error(transparent)]
    Backend(#[from] Failure),
}

/// Why a transfer that has begun did not reach its successor. The application has stopped leading.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransferError {
    #[error(
        "the lease has ended, but {0} does not lead: the candidate stopped waiting during the \
         transfer, or the lease expired first; the queue decides who leads next"
    )]
    SuccessorGone(Arc<str>),
    #[error(
        "the application was told to stop, but handing its lease over was not confirmed, so the \
         lease may expire and go to the first candidate in the queue: {0}"
    )]
    Unconfirmed(Failure),
}

// === impl Transfer ===

impl Transfer {
    /// Time until the lease is handed over, unless the application resigns earlier.
    #[must_use]
    pub fn remaining(&self) -> Duration {
        self.held_lease.valid_for(Boottime::now())
    }

    /// Waits for the end of the transfer, and returns the election with its new leader.
    ///
    /// # Errors
    /// The successor does not lead, or that is unknown.
    pub async fn end(&self) -> Result<View, TransferError> {
        let mut results = self.result.subscribe();
        loop {
            if let Some(result) = results.borrow_and_update().clone() {
                return result;
            }
            // This cannot fail, because the sender is a field of `self`.
            let _ = results.changed().await;
        }
    }

    pub(super) fn claim(&self) -> Claim<'_> {
        Claim::of(&self.election, &self.held_lease.lease)
    }
}

// === impl Agent ===

impl Agent {
    /// Begins to hand a lease of this sidecar over to a waiting candidate. A repeated request gets the
    /// transfer that is in progress.
    ///
    /// Only the holder's own sidecar can do this, because other sidecars neither know the deadline of the application
    /// nor can stop it.
    ///
    /// # Errors
    /// The transfer is not possible. The lease stays as it is.
    pub async fn transfer(
        self: &Arc<Self>,
        election: &Arc<str>,
        successor: &Arc<str>,
    ) -> Result<TransferStart, TransferRefusal> {
        if let Some(transfer) = self.transfer_in(election) {
            return join(transfer, successor);
        }
        let Some(HeldLease { lease, .. }) = self.held_lease(election) else {
            let view = self.read(election, Consistency::Local).await?;
            return Err(not_holder(&view));
        };

        let view = self.read(election, Consistency::Linearizable).await?;
        if view.lease.as_ref().map(|current| current.token) != Some(lease.token) {
            return Err(not_holder(&view));
        }
        if self.leases().is_withdrawn(election, lease.session) {
            // The lease began to end while this request was checked.
            let transfer = self.transfer_in(election).ok_or(TransferRefusal::Ending)?;
            return join(transfer, successor);
        }
        if lease.holder == *successor {
            return Ok(TransferStart::AlreadyLeads(view));
        }

        match self.backend.is_waiting(election, successor).await {
            Ok(true) => self.begin_transfer(election, &lease, successor),
            Ok(false) => Err(TransferRefusal::NotWaiting(Arc::clone(successor))),
            Err(Failure::Unsupported(backend)) => Err(TransferRefusal::NoQueue(backend)),
            Err(failure) => Err(failure.into()),
        }
    }

    /// The transfer of exactly this lease, if one is in progress. Token 0 stands for any token.
    pub(super) fn transfer_of(&self, claim: Claim<'_>) -> Option<Arc<Transfer>> {
        let transfers = self.transfers.lock();
        let transfer = transfers.get(claim.election)?;
        let is_same = claim.matches(&transfer.held_lease.lease);
        is_same.then(|| Arc::clone(transfer))
    }

    fn transfer_in(&self, election: &str) -> Option<Arc<Transfer>> {
        self.transfers.lock().get(election).cloned()
    }

    /// Fixes the deadline of the lease, and starts the task of the transfer.
    fn begin_transfer(
        self: &Arc<Self>,
        election: &Arc<str>,
        lease: &Lease,
        successor: &Arc<str>,
    ) -> Result<TransferStart, TransferRefusal> {
        let mut transfers = self.transfers.lock();
        if let Some(transfer) = transfers.get(election) {
            return join(Arc::clone(transfer), successor);
        }
        let withdrawal = self.leases().withdraw(election, lease.session, lease.token);
        let withdrawal = withdrawal.ok_or(TransferRefusal::Ending)?;

        let transfer = Arc::new(Transfer {
            election: Arc::clone(election),
            held_lease: withdrawal.held_lease.clone(),
            successor: Arc::clone(successor),
            resigned: CancellationToken::new(),
            result: watch::Sender::new(None),
        });
        transfers.insert(Arc::clone(election), Arc::clone(&transfer));
        info!(
            election = &**election,
            token = lease.token.0,
            successor = &**successor,
            remaining_ms = management::duration::millis(transfer.remaining()),
            "transferring the lease: the successor leads when the application has resigned or its \
             deadline has passed"
        );

        let agent = Arc::clone(self);
        let transfer_of_task = Arc::clone(&transfer);
        self.tasks
            .spawn(async move { agent.run_transfer(&transfer_of_task, &withdrawal).await });
        Ok(TransferStart::Begun(transfer))
    }

    /// Carries out a transfer, and reports its result.
    async fn run_transfer(self: &Arc<Self>, transfer: &Transfer, withdrawal: &Withdrawal) {
        let election = &transfer.election;
        let resignation = self.hand_over(transfer, withdrawal).await;
        let result = self.verify(transfer, resignation).await;
        match &result {
            Ok(_) => info!(
                election = &**election,
                successor = &*transfer.successor,
                "the lease was transferred"
            ),
            Err(error) => warn!(election = &**election, %error, "transferring the lease failed"),
        }

        self.leases()
            .end_withdrawal(election, transfer.claim().session);
        self.transfers.lock().remove(election);
        transfer.result.send_replace(Some(result));
    }

    /// Stops the application, and resigns in favour of the successor when the application cannot rely
    /// on the lease any longer.
    async fn hand_over(
        self: &Arc<Self>,
        transfer: &Transfer,
        withdrawal: &Withdrawal,
    ) -> Result<(), Failure> {
        let application_stops = async {
            self.stop_application(withdrawal).await;
            sleep_until(transfer.held_lease.deadline).await;
        };
        tokio::select! {
            () = application_stops => {}
            () = transfer.resigned.cancelled() => {}
            loss = self.keep_for_successor(transfer) => {
                self.end_lost_lease(transfer.claim());
                return Err(loss);
            }
        }

        let successor = Arc::clone(&transfer.successor);
        self.release(transfer.claim(), Some(successor)).await
    }

    /// Renews the lease in the backend without giving the application a later deadline. An expired
    /// lease would go to the first candidate in the queue. Returns if the lease is lost.
    async fn keep_for_successor(&self, transfer: &Transfer) -> Failure {
        loop {
            match self.backend.renew(transfer.claim()).await {
                Ok(_) => {}
                Err(loss @ Failure::Lost(_)) => return loss,
                Err(failure) => debug!(
                    election = &*transfer.election,
                    %failure,
                    "renewing a lease during its transfer failed; trying again"
                ),
            }
            let pause = transfer.held_lease.lease.ttl / RENEWALS_PER_TTL;
            sleep(pause.min(RENEWAL_PAUSE_MAX)).await;
        }
    }

    /// Reads whether the successor leads. A resignation that failed may have been carried out, also by
    /// the application.
    async fn verify(
        &self,
        transfer: &Transfer,
        resignation: Result<(), Failure>,
    ) -> Result<View, TransferError> {
        let view = self
            .read(&transfer.election, Consistency::Linearizable)
            .await
            .map_err(TransferError::Unconfirmed)?;
        let holder = view.lease.as_ref().map(|lease| &lease.holder);
        if holder == Some(&transfer.successor) {
            return Ok(view);
        }
        match resignation {
            Ok(()) | Err(Failure::Lost(_)) => Err(TransferError::SuccessorGone(Arc::clone(
                &transfer.successor,
            ))),
            Err(failure) => Err(TransferError::Unconfirmed(failure)),
        }
    }
}

/// Lets a request share the transfer in progress, if both have the same successor.
fn join(transfer: Arc<Transfer>, successor: &Arc<str>) -> Result<TransferStart, TransferRefusal> {
    if transfer.successor == *successor {
        return Ok(TransferStart::Begun(transfer));
    }
    let other_successor = Arc::clone(&transfer.successor);
    Err(TransferRefusal::OtherSuccessor(other_successor))
}

/// The refusal of a sidecar that does not hold the lease which the view shows.
fn not_holder(view: &View) -> TransferRefusal {
    match &view.lease {
        Some(lease) => TransferRefusal::HeldElsewhere(Arc::clone(&lease.holder)),
        None => TransferRefusal::NoLeader,
    }
}

pub(super) async fn sleep_until(deadline: Boottime) {
    while Boottime::now() < deadline {
        sleep(deadline.since(Boottime::now()).min(SLEEP_MAX)).await;
    }
}
