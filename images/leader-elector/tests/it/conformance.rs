//! Tests that every backend must pass.

pub(crate) mod failures;
pub(crate) mod leases;
pub(crate) mod queue;
pub(crate) mod views;

use std::sync::Arc;
use std::time::Duration;

use leader_elector::backend::{Acquire, Backend, Claim, Failure, Grant, Session};
use tokio::time::timeout;

use crate::support::wait_until;

/// Time limit of a test. Only a failing test reaches it.
const CASE_MAX: Duration = Duration::from_secs(60);
/// Pause between two checks of a condition.
pub(crate) const LOOK_EVERY: Duration = Duration::from_millis(20);
/// The shortest time to live, for leases that should expire.
pub(crate) const SHORT: Duration = Duration::from_secs(1);
/// Time to live for leases that should last during the whole test.
pub(crate) const LONG: Duration = Duration::from_secs(20);
/// For requests that should get a lease after waiting.
pub(crate) const PATIENT: Duration = Duration::from_secs(30);

/// A backend with two sidecars of the same group.
pub(crate) trait Deployment: Sized {
    /// Whether the sidecars can be cut off from the place where leases are stored.
    const HAS_OUTAGES: bool = true;

    /// Starts the backend without any leases.
    async fn start() -> Self;

    /// The two sidecars.
    fn sidecars(&self) -> [Arc<dyn Backend>; 2];

    /// Number of candidates that wait for an election. `None` if the backend has no queue or does not
    /// show it.
    async fn waiting(&self, _election: &str) -> Option<usize> {
        None
    }

    /// Cuts the sidecars off, or connects them again.
    async fn cut(&mut self, off: bool);
}

/// Creates all tests for a backend.
macro_rules! conformance {
    ($place:ty) => {
        $crate::conformance::conformance!(@ $place:
            leases: exclusivity tokens_grow renewals_keep_a_lease a_lease_runs_out_on_time
                a_resignation_frees_at_once a_session_is_resumed_elsewhere
                a_request_sent_again_finds_its_lease a_lost_lease_stays_lost a_duplicate_holder_name_is_refused
                a_refusal_has_the_remaining_time_of_the_lease many_elections;
            queue: a_waiting_candidate_gets_a_resigned_lease
                a_waiting_candidate_gets_an_expired_lease
                a_candidate_that_stops_waiting_gets_no_lease waiting_ends_in_time the_first_goes_first
                a_successor_is_chosen a_transfer_reaches_its_successor_or_changes_nothing
                priority_goes_before_waiting_time;
            views: reads_see_writes a_watch_never_goes_back elections_are_listed;
            failures: an_outage_is_reported_and_survived a_lease_survives_a_short_outage;
        );
    };
    (@ $place:ty: $($module:ident: $($case:ident)*;)*) => {
        $($(
            #[test]
            fn $case() {
                $crate::conformance::run::<$place>(async |place| {
                    $crate::conformance::$module::$case(place).await;
                });
            }
        )*)*
    };
}
pub(crate) use conformance;

/// Runs a test with a new backend.
pub(crate) fn run<P: Deployment>(case: impl AsyncFnOnce(&mut P)) {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    runtime.block_on(async {
        let mut place = P::start().await;
        timeout(CASE_MAX, case(&mut place))
            .await
            .expect("the case ends in time");
    });
}

// === helpers for the tests ===

/// A request for a lease that lasts.
pub(crate) fn lease_request(election: &str, holder: &str, session: u64) -> Acquire {
    Acquire {
        election: election.into(),
        holder: holder.into(),
        session: Session(session),
        ttl: LONG,
        priority: 0,
        wait: false,
        metadata: None,
        request_id: None,
    }
}

/// A request for a lease that expires soon.
pub(crate) fn short_request(election: &str, holder: &str, session: u64) -> Acquire {
    Acquire {
        ttl: SHORT,
        ..lease_request(election, holder, session)
    }
}

/// Acquires a lease without waiting.
pub(crate) async fn take(backend: &Arc<dyn Backend>, acquire: Acquire) -> Result<Grant, Failure> {
    backend.acquire(acquire, Duration::ZERO).await
}

pub(crate) async fn renew(
    backend: &Arc<dyn Backend>,
    election: &str,
    grant: &Grant,
) -> Result<Grant, Failure> {
    backend
        .renew(Claim::of(&election.into(), &grant.lease))
        .await
}

pub(crate) async fn resign(
    backend: &Arc<dyn Backend>,
    election: &str,
    grant: &Grant,
) -> Result<(), Failure> {
    backend
        .resign(Claim::of(&election.into(), &grant.lease), None)
        .await
}

/// A request that runs beside the test. Dropping this disconnects the client.
pub(crate) struct BackgroundRequest<T>(tokio::task::JoinSet<T>);

impl<T: Send + 'static> BackgroundRequest<T> {
    pub(crate) fn start(future: impl Future<Output = T> + Send + 'static) -> Self {
        let mut set = tokio::task::JoinSet::new();
        set.spawn(future);
        Self(set)
    }

    pub(crate) async fn end(mut self) -> T {
        self.0.join_next().await.unwrap().unwrap()
    }

    pub(crate) fn has_ended(&mut self) -> bool {
        self.0.try_join_next().is_some()
    }
}

/// Waits for a lease, beside the test.
pub(crate) fn waits(
    backend: &Arc<dyn Backend>,
    acquire: Acquire,
) -> BackgroundRequest<Result<Grant, Failure>> {
    let backend = Arc::clone(backend);
    BackgroundRequest::start(async move { backend.acquire(acquire, PATIENT).await })
}

/// Waits until the queue has this many candidates, if the backend shows that.
pub(crate) async fn until_waiting<P: Deployment>(place: &P, election: &str, count: usize) {
    wait_until("they wait", async || {
        place.waiting(election).await.is_none_or(|it| it == count)
    })
    .await;
}
