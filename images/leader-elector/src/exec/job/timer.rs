//! Waits for a due time on the wall clock.

use std::time::Duration;

use jiff::Timestamp;
use tokio::time::sleep;

use crate::schedule::planner::Planner;

/// Longest sleep, because timers do not follow steps of the wall clock.
pub(super) const SLEEP_MAX: Duration = Duration::from_secs(1);

pub(super) async fn sleep_until_due(planner: &mut Planner<'_>) {
    loop {
        let time_to_next = planner.time_to_next(Timestamp::now());
        if time_to_next.is_zero() {
            return;
        }
        sleep(time_to_next.min(SLEEP_MAX)).await;
    }
}
