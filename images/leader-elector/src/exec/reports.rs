//! Tells the sidecar how the work under a lease has ended, because `exec` has no status of its own.

use std::time::Duration;

use management::facts::event_lifetime;
use reqwest::RequestBuilder;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// The longest time for which a report delays the release of the lease, or the exit.
const WAIT_MAX: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The reports that are on their way.
#[derive(Default)]
pub(super) struct Reports(JoinSet<()>);

impl Reports {
    /// Sends reports. Retries continue in the background, because a lease is often lost while the sidecar is down.
    pub(super) async fn send(&mut self, requests: impl IntoIterator<Item = RequestBuilder>) {
        let earlier_count = self.0.len();
        for request in requests {
            self.0.spawn(async move {
                let _ = timeout(event_lifetime(), deliver(request)).await;
            });
        }
        if self.0.len() == earlier_count {
            return;
        }
        let all_delivered = async { while self.0.join_next().await.is_some() {} };
        let _ = timeout(WAIT_MAX, all_delivered).await;
    }
}

/// Any response ends the attempts, because a refusal would be repeated.
async fn deliver(request: RequestBuilder) {
    while let Some(attempt) = request.try_clone() {
        if attempt.send().await.is_ok() {
            return;
        }
        sleep(RETRY_PAUSE).await;
    }
}
