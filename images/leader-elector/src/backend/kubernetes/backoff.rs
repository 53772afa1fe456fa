//! Exponential backoff and jitter for requests to the API server.

use std::time::Duration;

use retry_policy::RetryPolicy;

/// Pauses between two attempts to reach the API server.
pub(super) const RETRY: RetryPolicy = RetryPolicy {
    first_pause: Duration::from_millis(250),
    pause_max: Duration::from_secs(2),
};
/// Pauses of a task that tries again after failures. They grow, and tasks that failed at the same
/// time do not try again at the same time.
#[derive(Debug, Default)]
pub(super) struct Backoff {
    failures: u32,
}

impl Backoff {
    /// The pause after one more failure.
    pub(super) fn next(&mut self) -> Duration {
        let pause = RETRY.pause(self.failures);
        self.failures = self.failures.saturating_add(1);
        pause + jitter(pause / 2)
    }
}

/// A random pause up to `max`, so that sidecars that have seen the same event do not act at the
/// same time.
pub(super) fn jitter(max: Duration) -> Duration {
    let random = getrandom::u32().unwrap_or(u32::MAX / 2);
    max.mul_f64(f64::from(random) / f64::from(u32::MAX))
}
