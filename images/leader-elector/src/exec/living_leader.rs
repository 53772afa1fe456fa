//! Waits for proof that another instance leads. A lease alone is no proof, because it outlasts a holder that was
//! killed. A renewal is.

use std::time::Duration;

use raft_leases::Boottime;
use tokio::time::sleep;

use super::sidecar::{RequestError, Sidecar};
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

/// Returns when the holder of the lease has renewed it.
pub(super) async fn wait_for(sidecar: &Sidecar<'_>) {
    let mut first_sighting: Option<Sighting> = None;
    loop {
        sleep(POLL_INTERVAL).await;
        let sent_at = Boottime::now();
        match sidecar.countdown().await {
            Ok(Some(countdown)) => {
                let sighting = Sighting::new(countdown, sent_at, Boottime::now());
                match first_sighting.as_ref().filter(|it| it.id == sighting.id) {
                    Some(first) if sighting.end_min > first.end_max => return,
                    Some(_) => {}
                    None => first_sighting = Some(sighting),
                }
            }
            // An older sidecar lacks the call, and can only tell whether there is a lease.
            Err(RequestError::Refused(_)) if sidecar.knows_leader().await => return,
            // A backend may extend all leases after an outage.
            Ok(None) | Err(_) => first_sighting = None,
        }
    }
}
