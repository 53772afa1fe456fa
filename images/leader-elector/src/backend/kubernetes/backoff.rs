//! Exponential backoff and jitter for requests to the API server.

use std::time::Duration;

use retry_policy::{Backoff, RetryPolicy};

/// Pauses between two attempts to reach the API server.
pub(super) const RETRY: RetryPolicy = RetryPolicy {
    first_pause: Duration::from_millis(250),
    pause_max: Duration::from_secs(2),
};

/// The pause after one more failure. It has jitter, so that tasks that failed together do not retry together.
pub(super) fn next_pause(backoff: &mut Backoff) -> Duration {
    let pause = backoff.next_pause();
    pause + jitter(pause / 2)
}

/// A random pause up to `max`, so that sidecars that have seen the same event do not act at the
/// same time.
pub(super) fn jitter(max: Duration) -> Duration {
    let random = getrandom::u32().unwrap_or(u32::MAX / 2);
    max.mul_f64(f64::from(random) / f64::from(u32::MAX))
}
