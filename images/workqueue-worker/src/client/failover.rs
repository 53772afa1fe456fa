//! Fails over to another address of the queue when one refuses connections, returns an error, or hangs.
//!
//! A slow response proves nothing, because all processes of a queue wait during a takeover. So a request is abandoned
//! early only when another address responds and its own does not.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use futures_util::future::select_all;
use http_client::Error;
use queue::{Reply, Request};
use tokio::time::{sleep, timeout};

use super::Client;
use super::limits::TIMEOUT;
use super::routes::Route;
use crate::protocol::reply::Unavailable;

/// How long the first try of a request may take before a second one starts beside it. Each further try gets this much
/// more time.
const NEXT_TRY_AFTER: Duration = Duration::from_secs(1);
/// Time between the steps that test whether the address of a long request hangs.
const HANG_CHECK_STEP: Duration = Duration::from_secs(2);

impl Client {
    /// Sends a request to the addresses of the queue until one of them responds.
    pub(super) async fn call_any(&self, request: Request) -> Result<Reply, Unavailable> {
        if matches!(
            request,
            Request::Beat(_) | Request::Report(_) | Request::Pipeline
        ) {
            return self.race(request).await;
        }
        let may_be_repeated = may_be_repeated(&request);
        if self.routes.count() > 1 && !(may_be_repeated && self.was_accepted.load(Relaxed)) {
            // This finds an address that works at this moment, within a second for each one that hangs.
            self.race(Request::Pipeline).await?;
        }

        let mut errors = Vec::new();
        while errors.len() < self.routes.count() {
            let route = self.routes.current();
            let call = self.call_at(&route, request.clone());
            let error = match self.unless_hanging(&route, call).await {
                Ok(Ok(reply)) => return Ok(reply),
                Ok(Err(error)) | Err(error) => error,
            };
            self.leave(&route);
            errors.push(describe(&route, &error));
            if matches!(error, Error::Lost(_)) && !may_be_repeated {
                break;
            }
        }
        Err(Unavailable::new(errors.join("; ")))
    }

    /// Sends a request that is cheap and may be carried out twice. While its response is late, it is also sent over new
    /// connections, to one address after the other. The first response counts.
    async fn race(&self, request: Request) -> Result<Reply, Unavailable> {
        let start_try = |route: Arc<Route>| {
            let request = request.clone();
            async move { (self.call_at(&route, request).await, route) }.boxed()
        };
        let started = Instant::now();
        let first_route = self.routes.current();
        let mut last_route = Arc::clone(&first_route);
        let mut tries = vec![start_try(Arc::clone(&first_route))];
        let mut time_limit = NEXT_TRY_AFTER;
        let mut errors = Vec::new();

        loop {
            let ended = timeout(time_limit, select_all(&mut tries)).await;
            match ended.map(|(result, index, _)| (result, index)) {
                Ok(((Ok(reply), route), _)) => {
                    self.routes.switch(&first_route, &route);
                    return Ok(reply);
                }
                Ok(((Err(error), route), index)) => {
                    drop(tries.remove(index));
                    errors.push(describe(&route, &error));
                    if errors.len() >= self.routes.count() {
                        if tries.is_empty() {
                            break;
                        }
                        // The remaining try may be waiting for a takeover.
                        continue;
                    }
                }
                Err(_) if started.elapsed() > TIMEOUT => {
                    errors.push(describe(&last_route, &no_response()));
                    break;
                }
                Err(_) => {
                    // The oldest try stays, in case the queue is only slow.
                    tries.truncate(1);
                    time_limit += NEXT_TRY_AFTER;
                }
            }
            last_route = self.routes.after(&last_route);
            tries.push(start_try(Arc::clone(&last_route)));
        }

        errors.sort();
        errors.dedup();
        Err(Unavailable::new(errors.join("; ")))
    }

    /// Waits for a request or a transfer over a route. Fails if the process at its address hangs.
    pub(super) async fn unless_hanging<T>(
        &self,
        route: &Arc<Route>,
        request: impl Future<Output = T>,
    ) -> Result<T, Error> {
        tokio::select! {
            biased;
            result = request => Ok(result),
            other = self.replacement_of_hanging(route), if self.routes.count() > 1 => {
                self.routes.switch(route, &other);
                Err(no_response())
            }
        }
    }

    /// Returns a route that works, as soon as the address of this one hangs.
    async fn replacement_of_hanging(&self, route: &Arc<Route>) -> Arc<Route> {
        loop {
            sleep(HANG_CHECK_STEP).await;
            tokio::select! {
                biased;
                _ = self.call_at(route, Request::Pipeline) => {}
                other = self.other_working_route(route) => return other,
            }
        }
    }

    /// Finds another address that responds. Before and after that, the address of `route` has time to respond too.
    async fn other_working_route(&self, route: &Arc<Route>) -> Arc<Route> {
        let mut other = Arc::clone(route);
        loop {
            sleep(HANG_CHECK_STEP).await;
            other = self.routes.after(&other);
            if other.url == route.url {
                other = self.routes.after(&other);
            }
            let response = timeout(HANG_CHECK_STEP, self.call_at(&other, Request::Pipeline)).await;
            if matches!(response, Ok(Ok(_))) {
                sleep(HANG_CHECK_STEP).await;
                return other;
            }
        }
    }

    /// Sends new requests to the next address, because a request over this route has failed.
    pub(super) fn leave(&self, route: &Arc<Route>) {
        self.routes.switch(route, &self.routes.after(route));
    }
}

/// Whether a request is idempotent: it is harmless and gets the right reply even if the queue has already executed it.
pub(crate) fn may_be_repeated(request: &Request) -> bool {
    !matches!(
        request,
        Request::Submit(_)
            | Request::Requeue(_)
            | Request::Cancel(_)
            | Request::Forget(_)
            | Request::ForgetReplaced(_)
            | Request::ForgetInputs(_)
            | Request::Evict(_)
            | Request::Collect
            | Request::AdoptBlobs(_)
    )
}

fn no_response() -> Error {
    Error::Lost("the process at this address does not respond".to_owned())
}

pub(super) fn describe(route: &Route, error: &Error) -> String {
    format!("{}: {error}", route.shown())
}
