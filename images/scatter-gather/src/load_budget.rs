//! Limits the calls to leaves and the memory for request bodies and responses, for all requests together.
//!
//! The number of requests is a poor measure of the load: one request can need a thousand calls. So each request
//! reserves its calls. When they are used up, some requests wait, and the others are refused at once.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout};

use crate::memory_budget::{MemoryPool, RequestMemory, WAITING_MAX, WAITING_SHARE};

/// Names the limits because of which a request is refused, as a message for the client.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Overloaded(String);

/// The limits, and how much of them is taken.
pub(crate) struct LoadBudget {
    calls: Arc<Semaphore>,
    pub(crate) calls_max: u32,
    pub(crate) memory: Arc<MemoryPool>,
    waiting: AtomicUsize,
}

/// The share of one request in the limit of calls. It is returned when dropped.
pub(crate) type CallPermits = OwnedSemaphorePermit;

/// Counts a request that waits.
struct Waiting<'r>(&'r AtomicUsize);

// === impl LoadBudget ===

impl LoadBudget {
    pub(crate) fn new(calls_max: u32, bytes_max: u64) -> Self {
        Self {
            calls: Arc::new(Semaphore::new(calls_max as usize)),
            calls_max,
            memory: Arc::new(MemoryPool::new(bytes_max)),
            waiting: AtomicUsize::new(0),
        }
    }

    /// Number of calls that requests have reserved.
    pub(crate) fn used_calls(&self) -> usize {
        self.calls_max as usize - self.calls.available_permits()
    }

    /// Begins to count the memory of a request whose timeout is over at `end`.
    ///
    /// # Errors
    /// Too many requests wait for memory already.
    pub(crate) fn admit(&self, end: Instant) -> Result<Arc<RequestMemory>, Overloaded> {
        let memory = self.memory.admit(end).ok_or_else(|| self.refusal())?;
        Ok(Arc::new(memory))
    }

    /// Reserves the calls for a request whose timeout is over at `end`. A request that needs more calls than are
    /// allowed gets all of them.
    ///
    /// # Errors
    /// The budget is used up, and too many requests wait already, or this one has waited for too long.
    pub(crate) async fn take(&self, calls: usize, end: Instant) -> Result<CallPermits, Overloaded> {
        let calls = u32::try_from(calls).unwrap_or(u32::MAX).min(self.calls_max);
        self.take_calls(calls, end)
            .await
            .ok_or_else(|| self.refusal())
    }

    async fn take_calls(&self, calls: u32, end: Instant) -> Option<CallPermits> {
        if let Ok(permits) = Arc::clone(&self.calls).try_acquire_many_owned(calls) {
            return Some(permits);
        }
        let _waiting = Waiting::begin(&self.waiting)?;
        let wait_max = end.duration_since(Instant::now()).mul_f64(WAITING_SHARE);
        let acquiring = Arc::clone(&self.calls).acquire_many_owned(calls);
        timeout(wait_max, acquiring).await.ok()?.ok()
    }

    fn refusal(&self) -> Overloaded {
        Overloaded(format!(
            "too many leaf requests are in flight (--calls-max {}), or requests and responses use too \
             much memory (--answers-max {}); try again later",
            self.calls_max,
            self.memory.bytes_max()
        ))
    }
}

// === impl Waiting ===

impl<'r> Waiting<'r> {
    /// `None` if too many requests wait already.
    fn begin(count: &'r AtomicUsize) -> Option<Self> {
        let waiting = Self(count);
        (count.fetch_add(1, Relaxed) < WAITING_MAX).then_some(waiting)
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test(start_paused = true)]
    #[expect(clippy::disallowed_methods, reason = "the test waits for each task")]
    async fn requests_wait_for_the_budget_until_too_many_wait() {
        let budget = Arc::new(LoadBudget::new(10, 1_000_000));
        let wait_max = Duration::from_secs(1);
        let end = move || Instant::now() + 2 * wait_max;
        let calls = budget.take(1000, end()).await.unwrap();
        let begun = Instant::now();
        assert!(budget.take(1, end()).await.is_err());
        assert_eq!(begun.elapsed(), wait_max);

        let waiting: Vec<_> = (0..WAITING_MAX)
            .map(|_| {
                let budget = Arc::clone(&budget);
                tokio::spawn(async move { budget.take(4, end()).await.is_ok() })
            })
            .collect();
        while budget.waiting.load(Relaxed) < WAITING_MAX {
            tokio::task::yield_now().await;
        }
        let begun = Instant::now();
        assert!(budget.take(1, end()).await.is_err());
        assert_eq!(begun.elapsed(), Duration::ZERO, "too many wait");

        drop(calls);
        for request in waiting {
            assert!(request.await.unwrap());
        }
    }
}
