//! Repeats a check until it passes.

use std::time::Duration;

use anyhow::Result;
use e2e::wait;

const PAUSE: Duration = Duration::from_millis(500);

pub(super) fn eventually<T>(check: impl FnMut() -> Result<T>) -> Result<T> {
    within(Duration::from_secs(90), check)
}

/// Returns the last error of `check` if the time runs out.
pub(super) fn within<T>(limit: Duration, mut check: impl FnMut() -> Result<T>) -> Result<T> {
    let mut last_error = None;
    wait::until_every(PAUSE, "a check to pass", limit, || {
        Ok(check().map_err(|error| last_error = Some(error)).ok())
    })
    .map_err(|timeout| last_error.unwrap_or(timeout))
}
