//! Hedges requests during shutdown, so that one stalled request does not use up the grace period.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use management::TrafficSource;
use object_storage::Counters;
use tailing::store::pause::Pause;
use tokio::time::{Instant, sleep, timeout};

/// How often a request that waits checks whether it should be sent again.
const CHECK_EVERY: Duration = Duration::from_millis(500);
/// During a drain, a request is sent again when nothing was sent or received for this long.
const SILENT_AFTER: Duration = Duration::from_secs(2);
/// Maximum number of copies of a request that wait at the same time. That is as many as are sent within the default
/// grace period.
const REQUESTS_MAX: usize = 12;

/// Shortens the waits for a store during a drain.
pub(super) struct Hedging {
    is_draining: AtomicBool,
    counters: Arc<Counters>,
}

impl Hedging {
    pub(super) fn new(counters: Arc<Counters>) -> Self {
        Self {
            is_draining: AtomicBool::new(false),
            counters,
        }
    }

    pub(super) fn set_draining(&self, is_draining: bool) {
        self.is_draining.store(is_draining, Ordering::Relaxed);
    }

    fn is_draining(&self) -> bool {
        self.is_draining.load(Ordering::Relaxed)
    }

    pub(super) async fn pause(&self, pause: Pause) {
        let started = Instant::now();
        while let Some(step) = pause.next_step(started.elapsed(), self.is_draining()) {
            sleep(step).await;
        }
    }

    /// Sends a request, and returns the first result. During a drain, the request is repeated while the store is
    /// silent: its connection may be dead although the store is back, and the timeout is longer than the grace period.
    /// Earlier requests go on, because the store may only be slow.
    pub(super) async fn send<T>(&self, request: &impl AsyncFn() -> T) -> T {
        let mut requests = FuturesUnordered::new();
        requests.push(request());
        let mut moved_bytes = self.moved_bytes();
        let mut silent_since = Instant::now();
        loop {
            if let Ok(Some(result)) = timeout(CHECK_EVERY, requests.next()).await {
                return result;
            }
            let previous_bytes = std::mem::replace(&mut moved_bytes, self.moved_bytes());
            if moved_bytes != previous_bytes {
                silent_since = Instant::now();
            }
            let may_repeat = self.is_draining() && requests.len() < REQUESTS_MAX;
            if may_repeat && silent_since.elapsed() >= SILENT_AFTER {
                requests.push(request());
                silent_since = Instant::now();
            }
        }
    }

    /// Bytes that were sent to the store or received from it.
    fn moved_bytes(&self) -> u64 {
        self.counters
            .snapshot()
            .into_iter()
            .map(|it| it.bytes_in + it.bytes_out)
            .sum()
    }
}
