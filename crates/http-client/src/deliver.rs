//! Retries a request until its server accepts it.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::bail;
use reqwest::{RequestBuilder, StatusCode};
use retry_policy::RetryPolicy;

use crate::{Error, retry_after};

/// Sends a request until the server responds with a success status. `request` creates it for each attempt.
///
/// There are no retries after `time_limit`. The maximum pause of `policy` also caps the server's `Retry-After`.
///
/// `is_transient` selects the statuses that are retried. `on_repeat` gets each new error before the retry. An error
/// that has occurred before is not passed again.
///
/// # Errors
/// The server refuses the request, or the time limit has expired. This is the error of the last attempt.
pub async fn deliver(
    request: impl Fn() -> RequestBuilder,
    policy: RetryPolicy,
    time_limit: Duration,
    is_transient: impl Fn(StatusCode) -> bool,
    mut on_repeat: impl FnMut(String),
) -> anyhow::Result<()> {
    let begun = Instant::now();
    let mut backoff = policy.backoff();
    let mut errors = BTreeSet::new();
    loop {
        let (error, may_repeat, wanted_pause) = match request().send().await {
            Ok(response) if response.status().is_success() => return Ok(()),
            Ok(response) => (
                format!("the server responded with status {}", response.status()),
                is_transient(response.status()),
                retry_after(response.headers()),
            ),
            Err(error) => (Error::from(error).to_string(), true, None),
        };
        if !may_repeat || begun.elapsed() >= time_limit {
            bail!(error);
        }
        if errors.insert(error.clone()) {
            on_repeat(error);
        }
        // With `Retry-After: 0`, the requests would follow each other without a pause.
        let next_pause = wanted_pause.unwrap_or_default().max(backoff.next_pause());
        tokio::time::sleep(next_pause.min(policy.pause_max)).await;
    }
}
