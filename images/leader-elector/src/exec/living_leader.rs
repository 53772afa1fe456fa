//! Waits for proof that another instance leads. A lease alone is no proof, because it outlasts a holder that was
//! killed. A renewal is.

use std::time::Duration;

use management::LoggedReasons;
use raft_leases::Boottime;
use tokio::time::sleep;
use tracing::{info, warn};

use super::sidecar::Sidecar;
use super::state_file::PublishedState;
use crate::agent::SHARED_ELECTION_REMEDY;
use crate::api::exec::Countdown;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Covers rounding, and the drift of the sidecar's clock.
const TOLERANCE: Duration = Duration::from_millis(250);

/// Bounds for the end of a lease, on the clock of this process.
struct Sighting {
    id: String,
    end_min: Boottime,
    end_max: Boottime,
}

impl Sighting {
    fn new(countdown: Countdown, sent_at: Boottime, received_at: Boottime) -> Self {
        Self {
            id: countdown.id,
            end_min: sent_at + Duration::from_millis(countdown.remaining_ms_min),
            end_max: received_at + Duration::from_millis(countdown.remaining_ms_max) + TOLERANCE,
        }
    }
}

/// What a follower has seen of a lease that was not renewed yet.
#[derive(Default)]
pub(super) struct LeaderWatch {
    /// The earliest end of the lease at the last look.
    lease_end: Option<Boottime>,
}

impl LeaderWatch {
    /// Returns when the holder of the lease has renewed it after this call.
    pub(super) async fn wait_for_renewal(&mut self, sidecar: &Sidecar<'_>) {
        let mut first_sighting: Option<Sighting> = None;
        loop {
            let sent_at = Boottime::now();
            match sidecar.expiry().await.map(|expiry| expiry.countdown) {
                Ok(Some(countdown)) => {
                    let sighting = Sighting::new(countdown, sent_at, Boottime::now());
                    match &first_sighting {
                        // The new lease may be the one that this instance has just been granted.
                        Some(first) if first.id != sighting.id => first_sighting = Some(sighting),
                        Some(first) if sighting.end_min > first.end_max => break,
                        _ => {
                            self.lease_end = Some(sighting.end_min);
                            first_sighting.get_or_insert(sighting);
                        }
                    }
                }
                // A backend may extend all leases after an outage.
                Ok(None) | Err(_) => first_sighting = None,
            }
            sleep(POLL_INTERVAL).await;
        }
        self.lease_end = None;
    }

    /// The earliest end of the lease that was last seen, if [`Self::wait_for_renewal`] was interrupted.
    pub(super) fn take_lease_end(&mut self) -> Option<Boottime> {
        self.lease_end.take()
    }
}

/// Lets `probe --ready` pass, because another instance has proved that it leads.
pub(super) fn announce(state: &PublishedState) {
    state.note_living_leader();
    info!("another instance holds the lease; standing by");
}

/// Warns if the leader runs another job than this instance would.
pub(super) async fn compare_jobs(sidecar: &Sidecar<'_>, logged_reasons: &mut LoggedReasons) {
    let Some(leader) = sidecar.leader().await.flatten() else {
        return;
    };
    if let Some(difference) = sidecar.metadata().difference_to(&leader)
        && logged_reasons.is_new(&difference)
    {
        warn!(
            difference,
            remedy = SHARED_ELECTION_REMEDY,
            "the leader of this election runs another job"
        );
    }
}
