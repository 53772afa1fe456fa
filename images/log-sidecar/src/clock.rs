//! Reads the wall clock.

use std::time::{SystemTime, UNIX_EPOCH};

use timestamps::WallMs;

/// The current time by the wall clock.
#[must_use]
pub(crate) fn wall_time() -> WallMs {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH);
    WallMs::after_origin(since_epoch.unwrap_or_default())
}
