//! Limits the time and the size of a response of the queue.

use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use http_client::Error;
use queue::{Reply, Request};
use reqwest::Response;
use tokio::time::timeout;

/// Longest wait for a response.
pub(super) const TIMEOUT: Duration = Duration::from_secs(90);
/// Longest wait for the response to a request for work, after the time in which the queue may wait for an item.
const CLAIM_TIMEOUT: Duration = Duration::from_secs(20);
/// How often [`CLAIM_TIMEOUT`] is doubled at most.
const DOUBLINGS_MAX: u32 = 4;
/// A response gets one more second for this number of bytes.
const BYTES_PER_SECOND: u64 = 1024 * 1024;
/// Maximum size of a response without items.
const BYTES_MAX: usize = 256 * 1024 * 1024;
/// Maximum size of a response with items. The item of a join has the small texts of all its parts, so this is more than
/// the largest record of a queue in files, which has 3 GiB.
const ITEM_BYTES_MAX: usize = u32::MAX as usize;

/// Counts the requests for work that have timed out since the last item arrived. Each of them doubles the time for the
/// next one, because a busy queue may need longer to give out a large join.
#[derive(Default)]
pub(super) struct ClaimTimeouts(AtomicU32);

/// The limits for the response to one request.
pub(super) struct ResponseLimits {
    /// Longest wait until the response begins.
    pub(super) wait: Duration,
    bytes_max: usize,
}

// === impl ClaimTimeouts ===

impl ClaimTimeouts {
    pub(super) fn count(&self) {
        self.0.fetch_add(1, Relaxed);
    }

    /// Begins again at zero if the reply to a request for work has items.
    pub(super) fn reset_after(&self, reply: &Reply) {
        if matches!(reply, Reply::Items(page) if !page.items.is_empty()) {
            self.0.store(0, Relaxed);
        }
    }

    fn time_limit(&self) -> Duration {
        CLAIM_TIMEOUT * (1 << self.0.load(Relaxed).min(DOUBLINGS_MAX))
    }
}

// === impl ResponseLimits ===

impl ResponseLimits {
    pub(super) fn of(request: &Request, timeouts: &ClaimTimeouts) -> Self {
        let wait = match request {
            Request::Claim(claim) => Duration::from_millis(claim.wait_ms) + timeouts.time_limit(),
            _ => TIMEOUT,
        };
        let bytes_max = match request {
            Request::Claim(_) | Request::List(_) | Request::Item(_) | Request::Published(_) => {
                ITEM_BYTES_MAX
            }
            _ => BYTES_MAX,
        };
        Self { wait, bytes_max }
    }

    /// Reads the body of a response. A long one gets more time.
    pub(super) async fn read_body(&self, response: Response) -> Result<Vec<u8>, Error> {
        let length = response.content_length().unwrap_or(0);
        let seconds = length.min(self.bytes_max as u64) / BYTES_PER_SECOND;
        let time_limit = self.wait + Duration::from_secs(seconds);

        timeout(time_limit, http_client::body(response, self.bytes_max))
            .await
            .map_err(|_| timed_out())?
    }
}

pub(super) fn timed_out() -> Error {
    Error::Lost("timed out".to_owned())
}

#[cfg(test)]
mod tests {
    use queue::{Claim, Item, Page};

    use super::*;

    #[test]
    fn claims_get_more_time_after_each_timeout_until_an_item_arrives() {
        let timeouts = ClaimTimeouts::default();
        let claim = Request::Claim(Claim::default());
        let seconds = || ResponseLimits::of(&claim, &timeouts).wait.as_secs();
        let mut page = Page::default();

        for expected in [20, 40, 80, 160, 320, 320] {
            assert_eq!(seconds(), expected);
            timeouts.count();
            timeouts.reset_after(&Reply::Items(page.clone()));
        }
        page.items.push(Item::default());
        timeouts.reset_after(&Reply::Items(page));
        assert_eq!(seconds(), 20);
    }

    #[tokio::test]
    async fn only_a_response_with_items_may_have_the_size_of_a_large_join() {
        let response = || Response::from(axum::http::Response::new(vec![0; BYTES_MAX + 1]));

        let claim =
            ResponseLimits::of(&Request::Claim(Claim::default()), &ClaimTimeouts::default());
        let body = claim.read_body(response()).await.unwrap();
        assert_eq!(body.len(), BYTES_MAX + 1);

        let status = ResponseLimits::of(&Request::Status, &ClaimTimeouts::default());
        assert!(status.read_body(response()).await.is_err());
    }
}
