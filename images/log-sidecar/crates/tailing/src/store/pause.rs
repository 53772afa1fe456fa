//! Computes the delay before a failed request to the store is retried.

use std::time::Duration;

use retry_policy::RetryPolicy;
use timestamps::WallMs;

use super::Failure;

/// Pauses before jitter is added.
const RETRY: RetryPolicy = RetryPolicy {
    first_pause: Duration::from_millis(100),
    pause_max: Duration::from_secs(30),
};
/// Longest pause during a drain. The store may be back at any moment, and the process exits when the grace period ends.
const LONGEST_IN_DRAIN: Duration = Duration::from_millis(500);

/// The pause between two tries. A drain that begins during the pause shortens it.
#[derive(Clone, Copy, Debug)]
pub struct Pause(Duration);

impl Pause {
    /// A pause of this length outside of a drain.
    #[must_use]
    pub fn new(length: Duration) -> Self {
        Self(length)
    }

    /// The pause after this many earlier failures, with exponential backoff. The last digits of `now` serve as
    /// jitter, which keeps sidecars from retrying at the same moment.
    #[must_use]
    pub fn after(attempt: u32, failure: &Failure, now: WallMs) -> Self {
        let length = match failure {
            Failure::Unavailable {
                after: Some(after), ..
            } => *after,
            _ => RETRY.pause(attempt),
        };
        let jitter = (now.ticks() % 100) as f64 / 200.0;
        Self(length.min(RETRY.pause_max).mul_f64(0.75 + jitter))
    }

    /// How long to sleep before the next call; `None` if the pause is over. The steps are short, so that the caller
    /// notices a drain.
    #[must_use]
    pub fn next_step(self, waited: Duration, is_draining: bool) -> Option<Duration> {
        let length = if is_draining {
            self.0.min(LONGEST_IN_DRAIN)
        } else {
            self.0
        };
        let remaining = length.saturating_sub(waited);
        (!remaining.is_zero()).then(|| remaining.min(LONGEST_IN_DRAIN))
    }
}
