//! Keeps the leases of this sidecar with their deadlines. Only this module decides whether the
//! application leads.
//!
//! The deadline of a lease is 0.9 of its time to live after the last successful renewal was sent
//! ([`crate::backend::Grant::since`]). Other sidecars wait for the whole time to live after they
//! have seen the renewal. So clocks may run up to 5 % too fast or too slow.
//!
//! This sidecar holds every lease that is acquired or renewed through it, even an unknown one: an
//! application that has kept its session and token can continue after a restart of the sidecar. A
//! renewal for another member of the group is the exception, and is only passed on. This module
//! never extends a deadline by itself. The application does that, or [`crate::campaign`], or the
//! connection to which a lease is bound.

mod candidacy;
mod exec_metadata;
mod followers;
mod jobs;
mod leases;
mod loss;
mod observer;
mod queries;
mod resignation;
mod setbacks;
mod shutdown;
mod transfer;
mod watcher;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use management::outcomes::{Outcomes, Setback};
use management::{Latency, NamedMutex};
use parking_lot::{Mutex, MutexGuard};
use raft_leases::{AtomicBoottime, Boottime, FencingToken};
use tokio::sync::{Notify, watch};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::{info, warn};

pub use candidacy::Candidacy;
pub(crate) use exec_metadata::{ExecMetadata, JobIdentity, SHARED_ELECTION_REMEDY};
pub(crate) use followers::Followers;
pub(crate) use jobs::{Incident, JobReport, Jobs, RunCounts};
pub use leases::{
    Confirmation, DEADLINE_TENTHS, HeldLease, LeaseCheck, Leases, Loss, Withdrawal, deadline,
};
pub use loss::{Action, ActionError};
pub use observer::ObservedElection;
pub(crate) use setbacks::Setbacks;
pub use transfer::{Transfer, TransferError, TransferRefusal, TransferStart};

use crate::backend::{AcquireLog, Backend, Claim, Consistency, Failure, Grant, Lease};
use observer::Observers;
use resignation::AwaitedResignations;

/// Longest sleep until the next deadline, because timers stop while the machine sleeps.
const SLEEP_MAX: Duration = Duration::from_millis(500);

/// Configuration of an agent.
#[derive(Clone, Debug, Default)]
pub struct AgentConfig {
    /// Name of this candidate, if the application sends none.
    pub id: Arc<str>,
    /// Names of the elections. The first one is the default.
    pub elections: Vec<Arc<str>>,
    /// Time to live of a lease, if the application requests none.
    pub ttl: Duration,
    /// Shortest time to live that an application can request. The group must be able to elect a Raft leader within half
    /// of it.
    pub ttl_min: Duration,
    /// Waiting candidates are served by priority, highest first.
    pub priority: i64,
    /// Action when the application loses a lease.
    pub on_lost: Action,
    /// How long before the deadline the action starts.
    pub stop_margin: Duration,
    /// Whether this sidecar has no application, and so never holds a lease.
    pub witness: bool,
    /// Whether the sidecar also waits for the resignation of leases that it renews itself.
    pub await_resign: bool,
}

/// Counters for metrics.
#[derive(Debug, Default)]
pub struct Counters {
    /// Leases that the application has acquired.
    pub gained: AtomicU64,
    /// Leases that ended although the application had not resigned.
    pub lost: AtomicU64,
    /// Leases that were released.
    pub resigned: AtomicU64,
    /// Successful renewals.
    pub renewed: AtomicU64,
    /// Failed renewals.
    pub not_renewed: AtomicU64,
    /// The recent renewals, for the status.
    pub renewals: Outcomes,
    /// Time that the backend takes for a renewal.
    pub renewal_latency: Latency,
}

/// Holds the leases of this sidecar and watches their deadlines.
pub struct Agent {
    backend: Arc<dyn Backend>,
    config: AgentConfig,
    leases: NamedMutex<Leases>,
    /// Transfers in progress, by election. If both are locked, this is locked before `leases`.
    transfers: Mutex<HashMap<Arc<str>, Arc<Transfer>>>,
    awaited_resignations: AwaitedResignations,
    observers: Observers,
    counters: Counters,
    setbacks: Setbacks,
    jobs: Jobs,
    followers: Followers,
    acquire_log: Arc<AcquireLog>,
    /// Wakes the task that watches the deadlines, because a new lease may have an earlier one.
    new_deadline: Notify,
    /// Until when the liveness check fails.
    broken_until: AtomicBoottime,
    /// True while this sidecar may hold no leases, because of a pause, a drain or a shutdown.
    stopping: watch::Sender<bool>,
    /// Whether a pause is the reason for `stopping`.
    is_paused: AtomicBool,
    /// Resignations, transfers and actions that are in progress. A shutdown waits for them.
    tasks: TaskTracker,
    /// Tasks that watch elections.
    watchers: TaskTracker,
}

// === impl Agent ===

impl Agent {
    /// Creates an agent. Its deadlines are watched while [`Agent::run`] is polled.
    #[must_use]
    pub fn new(backend: Arc<dyn Backend>, config: AgentConfig) -> Arc<Self> {
        Arc::new(Self {
            acquire_log: backend.acquire_log(),
            backend,
            config,
            leases: NamedMutex::new("leases", Leases::default()),
            transfers: Mutex::default(),
            awaited_resignations: AwaitedResignations::default(),
            observers: Observers::default(),
            counters: Counters::default(),
            setbacks: Setbacks::default(),
            jobs: Jobs::default(),
            followers: Followers::default(),
            new_deadline: Notify::new(),
            broken_until: AtomicBoottime::default(),
            stopping: watch::Sender::new(false),
            is_paused: AtomicBool::new(false),
            tasks: TaskTracker::new(),
            watchers: TaskTracker::new(),
        })
    }

    /// Watches the deadlines, and releases all leases at a pause or a shutdown. Never returns.
    pub async fn run(self: Arc<Self>) {
        let mut stopping = self.stopping.subscribe();
        let margin = self.config.stop_margin;
        loop {
            let now = Boottime::now();
            let (losses, next_deadline) = {
                let mut leases = self.leases();
                let losses = leases.expire(now, margin);
                (losses, leases.next_deadline(margin))
            };
            for loss in losses {
                self.lose(&loss);
            }

            let pause = match next_deadline {
                Some(deadline) => deadline.since(now).min(SLEEP_MAX),
                None => Duration::MAX,
            };
            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                () = self.new_deadline.notified() => {}
                _ = stopping.changed() => {
                    if *stopping.borrow_and_update() {
                        let agent = Arc::clone(&self);
                        self.tasks.spawn(async move { agent.resign_all().await });
                    }
                }
            }
        }
    }

    /// The configuration of this agent.
    #[must_use]
    pub fn config(&self) -> &AgentConfig {
        &self.config
    }

    /// The election of requests that do not name one.
    #[must_use]
    pub fn default_election(&self) -> Arc<str> {
        self.config
            .elections
            .first()
            .cloned()
            .unwrap_or_else(|| "default".into())
    }

    /// Counters for metrics.
    #[must_use]
    pub fn counters(&self) -> &Counters {
        &self.counters
    }

    /// Lost leases and crashed commands, for the status.
    pub(crate) fn setbacks(&self) -> &Setbacks {
        &self.setbacks
    }

    /// The results of scheduled jobs.
    pub(crate) fn jobs(&self) -> &Jobs {
        &self.jobs
    }

    /// The `exec` processes that wait at this sidecar.
    pub(crate) fn followers(&self) -> &Followers {
        &self.followers
    }

    /// Tracks tasks that continue after their request.
    #[must_use]
    pub fn tasks(&self) -> &TaskTracker {
        &self.tasks
    }

    /// Renews a lease.
    ///
    /// # Errors
    /// The backend refuses the request or does not respond. Except for [`Failure::Lost`], the lease continues until its
    /// deadline. A witness always gets [`Failure::Invalid`].
    pub async fn renew(self: &Arc<Self>, claim: Claim<'_>) -> Result<HeldLease, Failure> {
        if self.awaited_resignations.fencing_token(claim).is_some() {
            return Err(Failure::Lost(None));
        }
        self.may_lead()?;
        self.refuse_if_withdrawn(claim)?;
        let claim = self.with_held_token(claim);
        let election = claim.election;
        let time_to_deadline =
            self.leases()
                .valid_for(Boottime::now(), election, claim.session, claim.token);
        let is_held_here = time_to_deadline.is_some();

        // After the end of the lease, a result would be useless to the application.
        let time_limit = match time_to_deadline {
            Some(duration) => duration,
            // The lease was acquired at another sidecar, or before this process was started.
            None => {
                let view = self.read(election, Consistency::Local).await?;
                let lease = view.lease.filter(|lease| claim.matches(lease));
                lease.map_or(self.config.ttl, |lease| lease.ttl) * DEADLINE_TENTHS / 10
            }
        };
        let timer = self.counters.renewal_latency.start_timer();
        let result = match timeout(time_limit, self.backend.renew(claim)).await {
            Ok(result) => result,
            Err(_) => Err(Failure::Unknown(
                "the lease expired before the renewal was confirmed".to_owned(),
            )),
        };
        timer.observe_duration();

        match result {
            Ok(grant) => {
                if Boottime::now() < deadline(grant.since, grant.lease.ttl) {
                    self.counters.renewals.succeed();
                } else {
                    self.note_failed_renewal("it was confirmed after the lease had expired");
                }
                self.refuse_if_withdrawn(claim)?;
                let held_lease = if !is_held_here && self.leads_elsewhere(&grant.lease) {
                    lease_held_elsewhere(grant)
                } else {
                    self.confirm(election, grant)
                };
                let counter = match held_lease {
                    Some(_) => &self.counters.renewed,
                    None => &self.counters.not_renewed,
                };
                counter.fetch_add(1, Ordering::Relaxed);
                held_lease.ok_or_else(|| {
                    Failure::Unknown(
                        "the renewal was confirmed after the lease had expired".to_owned(),
                    )
                })
            }
            Err(failure) => {
                self.counters.not_renewed.fetch_add(1, Ordering::Relaxed);
                if failure.is_store_failure() {
                    self.note_failed_renewal(&failure.to_string());
                }
                if matches!(failure, Failure::Lost(_)) {
                    self.end_lost_lease(claim);
                }
                Err(failure)
            }
        }
    }

    fn note_failed_renewal(&self, reason: &str) {
        let remedy = "check the latency of the backend and the network to it, or use a longer TTL";
        let renewals = &self.counters.renewals;
        renewals.record(Setback::Failed, "a renewal failed", reason, remedy);
    }

    /// Releases a lease. From now on this sidecar reports that its application does not lead, whatever the result is.
    /// During a transfer, the lease goes to the successor of the transfer.
    ///
    /// # Errors
    /// The backend refuses the request or does not respond. Repeating a resignation succeeds.
    pub async fn resign(
        self: &Arc<Self>,
        claim: Claim<'_>,
        successor: Option<Arc<str>>,
    ) -> Result<(), Failure> {
        // A shutdown must not find the agent idle between the end of the lease and its release.
        let _in_flight = self.tasks.token();
        let sent_token = claim.token;
        let transfer = self.transfer_of(claim);
        let (claim, successor) = match &transfer {
            Some(transfer) => (transfer.claim(), Some(Arc::clone(&transfer.successor))),
            None => (self.with_held_token(claim), successor),
        };
        let Claim {
            election,
            session,
            token,
        } = claim;
        let (is_repeated, was_held) = {
            let mut leases = self.leases();
            let is_repeated = leases.has_resigned(session, sent_token);
            let held_lease = leases.resign(election, session, token);
            if sent_token != token {
                // The client may repeat the request with token 0, and then gets the same result.
                leases.resign(election, session, sent_token);
            }
            (is_repeated, held_lease.is_some())
        };
        if was_held {
            self.report_resignation(election);
        }

        // A transfer or a withdrawal stops waiting after the release.
        let transfer_guard = transfer.as_ref().map(|it| it.resigned.clone().drop_guard());
        let withdrawal_guard = self
            .awaited_resignations
            .take(claim)
            .map(CancellationToken::drop_guard);

        // The release continues if the application disconnects, and a shutdown waits for it.
        let agent = Arc::clone(self);
        let election = Arc::clone(election);
        let release = self.tasks.spawn(async move {
            let _guards = (transfer_guard, withdrawal_guard);
            let claim = Claim {
                election: &election,
                session,
                token,
            };
            agent.release(claim, successor).await
        });
        let result = release.await;
        match result.unwrap_or_else(|error| Err(Failure::Unknown(error.to_string()))) {
            // The backend does not know the lease any longer, which is what the caller wants.
            Err(Failure::Lost(_)) if is_repeated || was_held => Ok(()),
            result => result,
        }
    }

    /// Frees a lease in the backend, and logs the result.
    async fn release(&self, claim: Claim<'_>, successor: Option<Arc<str>>) -> Result<(), Failure> {
        let election = &**claim.election;
        let token = claim.token;
        // Token 0 belongs to a candidate that only leaves the queue.
        let is_lease = token != FencingToken::UNSET;

        let result = self.backend.resign(claim, successor).await;
        match &result {
            Ok(()) if is_lease => info!(
                election,
                token = token.0,
                "the lease was released; another candidate can lead"
            ),
            Err(failure) if is_lease && failure.is_store_failure() => {
                warn!(election, token = token.0, %failure, "releasing the lease failed; the lease will expire");
            }
            _ => {}
        }
        result
    }

    /// The lease that this sidecar holds in an election, if it has not reached its deadline.
    #[must_use]
    pub fn held_lease(&self, election: &str) -> Option<HeldLease> {
        self.leases().held_lease(Boottime::now(), election).cloned()
    }

    /// The token of [`Agent::held_lease`].
    pub(crate) fn held_token(&self, election: &str) -> Option<FencingToken> {
        Some(self.held_lease(election)?.lease.token)
    }

    /// Replaces token 0, which stands for any token of the session, by the token of the lease that
    /// this sidecar holds for the session.
    #[must_use]
    pub fn with_held_token<'a>(&self, claim: Claim<'a>) -> Claim<'a> {
        if claim.token != FencingToken::UNSET {
            return claim;
        }
        let held_token = self.leases().token(claim.election, claim.session);
        let held_token = held_token.or_else(|| self.awaited_resignations.fencing_token(claim));
        Claim {
            token: held_token.unwrap_or(FencingToken::UNSET),
            ..claim
        }
    }

    /// Number of leases that this sidecar holds.
    #[must_use]
    pub fn held(&self) -> usize {
        self.leases().len()
    }

    /// Whether the lease belongs to the application of another member of the group. That member reports that its
    /// application leads, so this one must not.
    fn leads_elsewhere(&self, lease: &Lease) -> bool {
        if lease.holder == self.config.id {
            return false;
        }
        let members = self.backend.cluster().members;
        members.iter().any(|member| *member.name == *lease.holder)
    }

    /// Stores a granted or renewed lease. Returns `None` if the lease is already over.
    fn confirm(self: &Arc<Self>, election: &Arc<str>, grant: Grant) -> Option<HeldLease> {
        let confirmation = self.leases().confirm(Boottime::now(), election, grant);
        if let Some(loss) = &confirmation.earlier_lease {
            self.lose(loss);
        }
        if confirmation.is_new || confirmation.is_prolonged {
            self.application_lives();
        }
        if confirmation.is_new
            && let Some(HeldLease { lease, .. }) = &confirmation.held_lease
        {
            info!(
                election = &**election,
                token = lease.token.0,
                "the application became the leader"
            );
            self.follow(election, lease.clone());
            self.counters.gained.fetch_add(1, Ordering::Relaxed);
            self.observers.refresh(self, election);
            self.new_deadline.notify_one();
        }
        confirmation.held_lease
    }

    /// Counts that this sidecar has given up a lease, and notifies the clients that watch the election.
    fn report_resignation(self: &Arc<Self>, election: &Arc<str>) {
        self.counters.resigned.fetch_add(1, Ordering::Relaxed);
        self.observers.refresh(self, election);
    }

    /// Ends a lease here because the backend has ended it, and notifies the application.
    fn end_lost_lease(self: &Arc<Self>, claim: Claim<'_>) {
        let now = Boottime::now();
        let loss = self
            .leases()
            .end_lease(now, claim.election, claim.session, claim.token);
        if let Some(loss) = &loss {
            self.lose(loss);
        }
    }

    /// Handles a lease that ends although the application has not resigned, or that will end soon.
    fn lose(self: &Arc<Self>, loss: &Loss) {
        if loss.is_over {
            self.counters.lost.fetch_add(1, Ordering::Relaxed);
            warn!(
                election = &*loss.election,
                token = loss.held_lease.lease.token.0,
                "the application lost its leadership: the lease was not renewed in time, or was \
                 taken away"
            );
            self.note_loss(loss);
            self.observers.refresh(self, &loss.election);
        }
        self.act(loss);
    }

    /// Adds a loss to the status, unless the application may have intended it. An application can let a lock expire,
    /// or resign at another sidecar, but `exec` does neither.
    fn note_loss(&self, loss: &Loss) {
        let HeldLease { lease, deadline } = &loss.held_lease;
        let election = &loss.election;
        if let Some(container) = ExecMetadata::container_of(lease) {
            self.setbacks.note_loss(election, lease.token, &container);
        } else if *deadline <= Boottime::now() && self.config.elections.contains(election) {
            self.setbacks
                .note_loss(election, lease.token, &lease.holder);
        }
    }

    fn leases(&self) -> MutexGuard<'_, Leases> {
        // A panic cannot leave these data half changed, so they can be used after one.
        self.leases.lock()
    }
}

/// The lease of another sidecar that was renewed through this one, or `None` if its deadline has
/// passed.
fn lease_held_elsewhere(grant: Grant) -> Option<HeldLease> {
    let deadline = deadline(grant.since, grant.lease.ttl);
    if Boottime::now() >= deadline {
        return None;
    }
    Some(HeldLease {
        lease: grant.lease,
        deadline,
    })
}
