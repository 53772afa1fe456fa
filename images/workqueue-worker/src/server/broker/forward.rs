//! Passes requests on to the process that serves a queue on Redis.

use std::time::{Duration, Instant};

use http_client::Error;
use queue::{Reply, Request};

use super::owner_link::WRONG_ADDRESS;
use super::{Broker, PendingRequest, Service, release};
use crate::client::{Client, may_be_repeated};
use crate::protocol::reply::Unavailable;

/// How long a request waits if the owner refuses connections. After a crash, its lease ends in this time.
const TAKEN_OVER_WITHIN: Duration = Duration::from_secs(15);
/// Pause before a request is sent again.
const PAUSE: Duration = Duration::from_millis(100);

impl Broker {
    /// Sends a request to the owner of the queue. If the owner has ended, the request waits for the next one, which
    /// may be this process.
    pub(super) async fn forward(self, mut pending: PendingRequest) {
        let deadline = Instant::now() + TAKEN_OVER_WITHIN;
        // A worker that has gone must not get items.
        let is_claim = matches!(pending.request, Request::Claim(_));
        let mut services = self.latest.service.subscribe();
        loop {
            let service = services.borrow_and_update().clone();
            let Service::Elsewhere(owner) = service else {
                return self.send_to_thread(pending);
            };

            let result = tokio::select! {
                biased;
                result = owner.call(pending.request.clone()) => result,
                () = pending.response.closed(), if is_claim => return,
                // A process that hangs, or whose machine is gone, would never respond.
                _ = services.changed() => {
                    if may_be_repeated(&pending.request) {
                        continue;
                    }
                    Err(Error::Lost("another process has taken its place".to_owned()))
                }
            };
            if matches!(result, Err(Error::NotSent(_))) && Instant::now() < deadline {
                tokio::time::sleep(PAUSE).await;
                continue;
            }

            let result = result.map_err(|error| unreachable(&owner.client, &error));
            if let Err(Ok(Reply::Items(page))) = pending.response.send(result)
                && is_claim
            {
                // The worker has disconnected. If this fails, the leases of its items end by themselves.
                let _ = owner.client.call(release(&page.items)).await;
            }
            return;
        }
    }
}

fn unreachable(owner: &Client, error: &Error) -> Unavailable {
    let reason = owner.unavailable(error).reason;
    let remedy = match error {
        Error::NotSent(_) => WRONG_ADDRESS,
        Error::Lost(_) => "",
    };
    Unavailable::new(format!(
        "forwarding the request to the queue's owner failed: {reason}{remedy}"
    ))
}
