//! Turns durations into the numbers that histograms, averages and counters store.

use std::time::Duration;

/// A duration in whole microseconds.
#[inline]
#[must_use]
pub fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}
