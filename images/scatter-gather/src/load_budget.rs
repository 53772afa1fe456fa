//! Limits the calls to leaves and the memory for their answers, for all requests together.
//!
//! The number of requests says little about the load: one request can need a thousand calls. So each request takes
//! as much of both as it will probably need. When the budget is used up, some requests wait, and the others are
//! refused at once.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Memory is handed out in pieces of this size.
const PIECE_BYTES: u64 = 64 * 1024;
/// Requests that wait for their share of the budget. Each of them takes memory as well.
const WAITING_MAX: usize = 96;

/// The limits, and how much of them is taken.
pub(crate) struct LoadBudget {
    calls: Arc<Semaphore>,
    calls_max: u32,
    pieces: Arc<Semaphore>,
    pieces_max: u32,
    bytes_max: u64,
    /// Bytes of all answers in memory.
    answer_memory: Arc<AtomicU64>,
    waiting: AtomicUsize,
}

/// The share of one request in the limit of calls.
pub(crate) struct CallPermits(
    #[expect(dead_code, reason = "it is returned when dropped")] OwnedSemaphorePermit,
);

/// The memory that the answers to one request take, until the client has got the merged answer.
pub(crate) struct AnswerMemory {
    all: Arc<AtomicU64>,
    bytes_max: u64,
    own: AtomicU64,
    _pieces: OwnedSemaphorePermit,
}

/// Counts a request that waits.
struct Waiting<'r>(&'r AtomicUsize);

// === impl LoadBudget ===

impl LoadBudget {
    pub(crate) fn new(calls_max: u32, bytes_max: u64) -> Self {
        let pieces_max = u32::try_from(bytes_max.div_ceil(PIECE_BYTES)).unwrap_or(u32::MAX >> 4);
        Self {
            calls: Arc::new(Semaphore::new(calls_max as usize)),
            calls_max,
            pieces: Arc::new(Semaphore::new(pieces_max as usize)),
            pieces_max,
            bytes_max,
            answer_memory: Arc::default(),
            waiting: AtomicUsize::new(0),
        }
    }

    /// Reserves calls and memory for a request with so many calls, whose answers have probably so many bytes. A request
    /// that needs more than there is gets all of it.
    ///
    /// # Errors
    /// The budget is used up, and too many requests wait already, or this one has waited for `wait_max`.
    pub(crate) async fn take(
        &self,
        calls: usize,
        bytes: u64,
        wait_max: Duration,
    ) -> Result<(CallPermits, AnswerMemory), String> {
        let calls = u32::try_from(calls).unwrap_or(u32::MAX).min(self.calls_max);
        let pieces = bytes.div_ceil(PIECE_BYTES).min(self.pieces_max.into()) as u32;

        let at_once = Arc::clone(&self.calls).try_acquire_many_owned(calls);
        if let Ok(calls) = at_once
            && let Ok(pieces) = Arc::clone(&self.pieces).try_acquire_many_owned(pieces)
        {
            return Ok((CallPermits(calls), self.hold(pieces)));
        }

        let Some(_waiting) = Waiting::begin(&self.waiting) else {
            return Err(self.refusal());
        };
        let both = async {
            let calls = Arc::clone(&self.calls).acquire_many_owned(calls).await;
            let pieces = Arc::clone(&self.pieces).acquire_many_owned(pieces).await;
            calls.ok().zip(pieces.ok())
        };
        match tokio::time::timeout(wait_max, both).await {
            Ok(Some((calls, pieces))) => Ok((CallPermits(calls), self.hold(pieces))),
            _ => Err(self.refusal()),
        }
    }

    fn hold(&self, pieces: OwnedSemaphorePermit) -> AnswerMemory {
        AnswerMemory {
            all: Arc::clone(&self.answer_memory),
            bytes_max: self.bytes_max,
            own: AtomicU64::new(0),
            _pieces: pieces,
        }
    }

    fn refusal(&self) -> String {
        format!(
            "too many calls to leaves are in progress (--calls-max {}), or their answers take too much \
             memory (--answers-max {}); try again later",
            self.calls_max, self.bytes_max
        )
    }
}

// === impl AnswerMemory ===

impl AnswerMemory {
    /// Counts bytes of an answer.
    ///
    /// # Errors
    /// The answers to all requests together have more than is allowed.
    pub(crate) fn add(&self, bytes: u64) -> Result<(), String> {
        self.own.fetch_add(bytes, Relaxed);
        let all = self.all.fetch_add(bytes, Relaxed) + bytes;
        if all <= self.bytes_max {
            return Ok(());
        }
        Err(format!(
            "the answers to all requests together have {all} bytes, and --answers-max allows {}",
            self.bytes_max
        ))
    }

    /// The bytes of this request's answers.
    pub(crate) fn bytes(&self) -> u64 {
        self.own.load(Relaxed)
    }
}

impl Drop for AnswerMemory {
    fn drop(&mut self) {
        self.all.fetch_sub(self.bytes(), Relaxed);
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
    use super::*;

    #[tokio::test(start_paused = true)]
    #[expect(clippy::disallowed_methods, reason = "the test waits for each task")]
    async fn requests_wait_for_the_budget_until_too_many_wait() {
        let budget = Arc::new(LoadBudget::new(10, 1_000_000));
        let wait_max = Duration::from_secs(1);
        let (calls, answer_memory) = budget.take(1000, 0, wait_max).await.unwrap();
        let begun = tokio::time::Instant::now();
        assert!(budget.take(1, 0, wait_max).await.is_err());
        assert_eq!(begun.elapsed(), wait_max);

        let waiting: Vec<_> = (0..WAITING_MAX)
            .map(|_| {
                let budget = Arc::clone(&budget);
                tokio::spawn(async move { budget.take(4, 0, wait_max).await.is_ok() })
            })
            .collect();
        while budget.waiting.load(Relaxed) < WAITING_MAX {
            tokio::task::yield_now().await;
        }
        let begun = tokio::time::Instant::now();
        assert!(budget.take(1, 0, wait_max).await.is_err());
        assert_eq!(begun.elapsed(), Duration::ZERO, "too many wait");

        drop((calls, answer_memory));
        for request in waiting {
            assert!(request.await.unwrap());
        }
    }

    #[tokio::test]
    async fn memory_is_counted_for_all_requests() {
        let budget = LoadBudget::new(10, 1_000_000);
        let take = async || budget.take(1, 0, Duration::ZERO).await.unwrap().1;
        let (first, second) = (take().await, take().await);
        assert!(first.add(700_000).is_ok());
        assert!(second.add(400_000).unwrap_err().contains("--answers-max"));
        drop(second);
        assert!(first.add(300_000).is_ok());
        assert_eq!(first.bytes(), 1_000_000);
    }
}
