//! Repeats a check until it passes, or a reading until an operation ends.

use std::sync::mpsc::{self, RecvTimeoutError};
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

/// Calls `read` repeatedly while `operation` runs, and returns all readings.
pub(super) fn sample_during<T: Send>(
    read: impl Fn() -> T + Send,
    operation: impl FnOnce() -> Result<()>,
) -> Result<Vec<T>> {
    std::thread::scope(|scope| {
        let (running, ended) = mpsc::channel::<()>();
        let sampler = scope.spawn(move || {
            let mut readings = vec![read()];
            while ended.recv_timeout(PAUSE) == Err(RecvTimeoutError::Timeout) {
                readings.push(read());
            }
            readings
        });
        operation()?;
        drop(running);
        Ok(sampler.join().expect("a reading does not panic"))
    })
}
