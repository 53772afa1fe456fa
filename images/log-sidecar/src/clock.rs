//! Reads the wall clock.

use std::time::{SystemTime, UNIX_EPOCH};

use management::duration::millis;

/// The current time in milliseconds since the epoch.
#[must_use]
pub(crate) fn wall_ms() -> u64 {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH);
    millis(since_epoch.unwrap_or_default())
}
