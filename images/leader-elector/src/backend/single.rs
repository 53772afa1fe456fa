//! Stores leases in the memory of this process, for development.
//!
//! This is the replicated table without replication. After a restart, all leases are gone, but
//! tokens still grow, because they begin at the wall clock.

mod core;

use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use raft_leases::election::{Command, Outcome};
use raft_leases::{Boottime, FencingToken};
use tokio::sync::{Notify, watch};

use self::core::Core;
use super::{
    Acquire, Backend, Claim, ClusterStatus, Consistency, Failure, Grant, Lease, MemberStatus,
    NotReady, Reply, Session, View,
};

/// Longest sleep until the next expiration, because timers stop while the machine sleeps.
const SLEEP_MAX: Duration = Duration::from_millis(500);
/// Pause before the next attempt that is suggested to a candidate if the end of the current lease is unknown. This
/// cannot happen.
const RETRY_DEFAULT: Duration = Duration::from_secs(1);

/// Leases in this process.
pub struct Single {
    name: Arc<str>,
    core: Mutex<Core>,
    /// Wakes the task that ends leases, because a new lease may end before the others.
    new_deadline: Notify,
}

/// A place in a queue. The candidate leaves the queue when this is dropped.
struct QueueGuard<'s> {
    single: &'s Single,
    election: Arc<str>,
    session: Session,
    /// Whether the candidate has got the lease, or was removed from the queue.
    is_settled: bool,
}

// === impl Single ===

impl Single {
    /// Creates a backend with a single member called `name`. Its tokens are above `token_base`. Leases
    /// expire while [`Single::run`] is polled.
    #[must_use]
    pub fn new(name: Arc<str>, token_base: FencingToken) -> Arc<Self> {
        let core = Mutex::new(Core::new(token_base));
        Arc::new(Self {
            name,
            core,
            new_deadline: Notify::new(),
        })
    }

    /// Ends leases that have expired. Never returns.
    pub async fn run(self: Arc<Self>) {
        loop {
            let now = Boottime::now();
            let next_expiry = {
                let mut core = self.core();
                core.expire(now);
                core.next_expiry()
            };
            let pause = match next_expiry {
                Some(time) => time.since(now).min(SLEEP_MAX),
                None => Duration::MAX,
            };
            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                () = self.new_deadline.notified() => {}
            }
        }
    }

    fn core(&self) -> MutexGuard<'_, Core> {
        // A panic cannot leave these data half changed, so they can be used after one.
        self.core.lock()
    }

    /// Carries out a command. Returns the time at which it was applied, and its result.
    fn apply(&self, command: Command) -> (Boottime, Outcome) {
        let now = Boottime::now();
        let outcome = self.core().apply(now, command);
        (now, outcome)
    }

    /// The failure for a candidate while another one leads.
    fn held_failure(&self, leader: Lease) -> Failure {
        let now = Boottime::now();
        let end = self.core().ends(&leader);
        Failure::Held {
            retry_after: end.map_or(RETRY_DEFAULT, |end| end.since(now)),
            leader,
        }
    }

    /// Acquires a lease, or waits for at most `wait`.
    async fn acquire_or_wait(
        &self,
        mut acquire: Acquire,
        wait: Duration,
    ) -> Result<Grant, Failure> {
        acquire.wait = !wait.is_zero();
        let election = Arc::clone(&acquire.election);
        let pause = acquire.ttl / 3;
        let (since, outcome) = self.apply(Command::Acquire(acquire));
        self.new_deadline.notify_one();
        let session = match outcome {
            Outcome::Queued(session) => session,
            other => return self.to_grant(since, other),
        };
        let mut changes = {
            let mut core = self.core();
            core.enter(session);
            core.subscribe(&election, since)
        };
        let guard = QueueGuard {
            single: self,
            election,
            session,
            is_settled: false,
        };
        let until = since + wait;
        loop {
            let now = Boottime::now();
            tokio::select! {
                // The sender lives as long as this backend.
                _ = changes.changed() => {}
                () = tokio::time::sleep(pause.min(until.since(now)).min(SLEEP_MAX)) => {}
            }
            match self.apply(Claim::of_session(&guard.election, session).renewal()) {
                (now, Outcome::Queued(_)) if now < until => {}
                (_, Outcome::Queued(_)) => return Err(self.timeout_failure(&guard)),
                (since, other) => {
                    guard.keep();
                    return self.to_grant(since, other);
                }
            }
        }
    }

    /// The failure of a candidate that has waited long enough. The candidate leaves the queue when `guard` is
    /// dropped.
    fn timeout_failure(&self, guard: &QueueGuard<'_>) -> Failure {
        let lease = self.core().lease(&guard.election);
        // A waiting candidate gets a free lease at once, so another candidate must hold it.
        lease.map_or(Failure::Lost(None), |lease| self.held_failure(lease))
    }

    fn to_grant(&self, since: Boottime, outcome: Outcome) -> Result<Grant, Failure> {
        match outcome {
            Outcome::Holds(lease) => Ok(Grant { lease, since }),
            Outcome::Held(leader) => Err(self.held_failure(leader)),
            Outcome::Duplicate(leader) => Err(Failure::DuplicateId(leader)),
            Outcome::Gone(leader) => Err(Failure::Lost(leader)),
            Outcome::Full => Err(Failure::Limit(
                "too many elections, or too many candidates for this election; try again later",
            )),
            // A candidate in the queue has no lease to renew.
            Outcome::Done | Outcome::Queued(_) => Err(Failure::Lost(None)),
        }
    }
}

impl Backend for Single {
    fn name(&self) -> &'static str {
        "single"
    }

    fn acquire(&self, acquire: Acquire, wait: Duration) -> Reply<'_, Grant> {
        Box::pin(self.acquire_or_wait(acquire, wait))
    }

    fn renew<'a>(&'a self, claim: Claim<'a>) -> Reply<'a, Grant> {
        Box::pin(async move {
            let (since, outcome) = self.apply(claim.renewal());
            self.to_grant(since, outcome)
        })
    }

    fn resign<'a>(&'a self, claim: Claim<'a>, successor: Option<Arc<str>>) -> Reply<'a, ()> {
        Box::pin(async move {
            match self.core().lease(claim.election) {
                Some(lease) if lease.session == claim.session && lease.token == claim.token => {}
                other => return Err(Failure::Lost(other)),
            }
            let (_, outcome) = self.apply(claim.resignation(successor));
            match outcome {
                Outcome::Gone(leader) => Err(Failure::Lost(leader)),
                _ => Ok(()),
            }
        })
    }

    fn is_waiting<'a>(&'a self, election: &'a Arc<str>, holder: &'a Arc<str>) -> Reply<'a, bool> {
        Box::pin(async move { Ok(self.core().is_waiting(election, holder)) })
    }

    fn read<'a>(&'a self, election: &'a Arc<str>, _: Consistency) -> Reply<'a, View> {
        Box::pin(async move { Ok(self.core().view(election, Boottime::now())) })
    }

    fn watch<'a>(&'a self, election: &'a Arc<str>) -> Reply<'a, watch::Receiver<View>> {
        Box::pin(async move { Ok(self.core().subscribe(election, Boottime::now())) })
    }

    fn known_elections(&self) -> Vec<(Arc<str>, View)> {
        self.core().views(Boottime::now())
    }

    fn token_highest<'a>(&'a self, election: &'a Arc<str>) -> Reply<'a, FencingToken> {
        Box::pin(async move { Ok(self.core().token_highest(election)) })
    }

    fn ready(&self) -> Result<(), NotReady> {
        Ok(())
    }

    fn cluster(&self) -> ClusterStatus {
        let member = MemberStatus {
            name: self.name.to_string(),
            id: format!("{:016x}", 1),
            role: "voter",
            leads: true,
            reachable: true,
            silent: false,
        };
        ClusterStatus {
            backend: "single",
            name: self.name.to_string(),
            quorum: true,
            applied: self.core().applied(),
            members: vec![member],
            ..ClusterStatus::default()
        }
    }
}

// === impl QueueGuard ===

impl QueueGuard<'_> {
    /// The candidate has left the queue as a holder, or was removed from it.
    fn keep(mut self) {
        self.is_settled = true;
    }
}

impl Drop for QueueGuard<'_> {
    fn drop(&mut self) {
        let mut core = self.single.core();
        // The same request may have been sent twice, and both requests share this place.
        if core.leave(self.session) && !self.is_settled {
            let claim = Claim::of_session(&self.election, self.session);
            core.apply(Boottime::now(), claim.resignation(None));
        }
    }
}
