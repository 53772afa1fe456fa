//! Mutexes that count how long threads wait for them.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};

use crate::Families;

/// Upper limits of the buckets for waiting times, in microseconds. A last bucket has the longer waits.
const BUCKETS_US: [u64; 6] = [10, 100, 1000, 10_000, 100_000, 1_000_000];

/// The counters of all names, in the order of their first use.
static ALL: Mutex<Vec<Arc<Counters>>> = Mutex::new(Vec::new());

/// A mutex that appears in `/mgmt/v1/locks` and in the metrics. Mutexes with the same name are counted together.
///
/// A thread that gets the lock at once pays for one addition. The clock is read only by threads that must wait.
#[derive(Debug)]
pub struct NamedMutex<T> {
    value: Mutex<T>,
    counters: Arc<Counters>,
}

/// The response of `/mgmt/v1/locks`.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct LocksReport {
    /// All names. The lock for which threads have waited longest is the first.
    pub locks: Vec<LockReport>,
}

/// The counters of all mutexes with one name, since the start of the process.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct LockReport {
    /// What the lock protects.
    pub name: String,
    /// How often a thread has taken the lock.
    pub acquisitions: u64,
    /// How often a thread had to wait.
    pub waits: u64,
    /// Threads that wait at this moment.
    pub waiting: u64,
    /// The sum of all waits, in microseconds.
    pub wait_us: u64,
    /// The longest wait, in microseconds.
    pub wait_us_max: u64,
    /// The waits by their length, with the shortest first.
    pub histogram: Vec<WaitBucket>,
}

/// The waits that were longer than those of the previous bucket, up to a limit.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct WaitBucket {
    /// The limit in microseconds. The last bucket has none.
    pub up_to_us: Option<u64>,
    /// The number of these waits.
    pub waits: u64,
}

#[derive(Debug, Default)]
struct Counters {
    name: &'static str,
    acquisitions: AtomicU64,
    /// Threads that wait at this moment.
    waiting: AtomicU64,
    wait_us: AtomicU64,
    wait_us_max: AtomicU64,
    /// The number of waits in each bucket.
    waits: [AtomicU64; BUCKETS_US.len() + 1],
}

// === impl NamedMutex ===

impl<T> NamedMutex<T> {
    /// Puts a value behind a lock. The name describes what the lock protects, such as `series`.
    pub fn new(name: &'static str, value: T) -> Self {
        Self {
            value: Mutex::new(value),
            counters: Counters::of(name),
        }
    }

    /// Waits for the lock, also after a thread has panicked while it had the lock.
    pub fn lock(&self) -> MutexGuard<'_, T> {
        let guard = self.try_lock().unwrap_or_else(|| self.wait());
        self.counters.acquisitions.fetch_add(1, Relaxed);
        guard
    }

    /// Takes the lock if it is free. This is not counted.
    pub fn try_lock(&self) -> Option<MutexGuard<'_, T>> {
        self.value.try_lock()
    }

    #[cold]
    fn wait(&self) -> MutexGuard<'_, T> {
        let counters = &self.counters;
        let start = Instant::now();
        counters.waiting.fetch_add(1, Relaxed);
        let guard = self.value.lock();
        counters.waiting.fetch_sub(1, Relaxed);

        let wait_us = u64::try_from(start.elapsed().as_micros()).unwrap_or(u64::MAX);
        let bucket = BUCKETS_US.partition_point(|limit| *limit < wait_us);
        counters.waits[bucket].fetch_add(1, Relaxed);
        counters.wait_us.fetch_add(wait_us, Relaxed);
        counters.wait_us_max.fetch_max(wait_us, Relaxed);
        guard
    }
}

// === impl Counters ===

impl Counters {
    fn of(name: &'static str) -> Arc<Self> {
        let mut all = ALL.lock();
        if let Some(known) = all.iter().find(|counters| counters.name == name) {
            return Arc::clone(known);
        }
        let counters = Arc::new(Self {
            name,
            ..Self::default()
        });
        all.push(Arc::clone(&counters));
        counters
    }

    fn waits(&self) -> u64 {
        self.waits.iter().map(|count| count.load(Relaxed)).sum()
    }

    fn report(&self) -> LockReport {
        let limits = BUCKETS_US.map(Some).into_iter().chain([None]);
        let bucket = |(up_to_us, count): (Option<u64>, &AtomicU64)| WaitBucket {
            up_to_us,
            waits: count.load(Relaxed),
        };
        LockReport {
            name: self.name.to_owned(),
            acquisitions: self.acquisitions.load(Relaxed),
            waits: self.waits(),
            waiting: self.waiting.load(Relaxed),
            wait_us: self.wait_us.load(Relaxed),
            wait_us_max: self.wait_us_max.load(Relaxed),
            histogram: limits.zip(&self.waits).map(bucket).collect(),
        }
    }
}

/// Reads the counters of all named mutexes.
#[must_use]
pub fn report() -> LocksReport {
    let mut locks: Vec<LockReport> = ALL
        .lock()
        .iter()
        .map(|counters| counters.report())
        .collect();
    locks.sort_by_key(|lock| std::cmp::Reverse(lock.wait_us));
    LocksReport { locks }
}

/// Adds the counters of all named mutexes to `families`.
pub fn add_metrics(families: &mut Families) {
    let all = ALL.lock().clone();
    families.counters(
        "lock_acquisitions_total",
        &["name"],
        "Lock acquisitions",
        all.iter()
            .map(|it| ([it.name], it.acquisitions.load(Relaxed))),
    );
    families.counters(
        "lock_waits_total",
        &["name"],
        "Lock acquisitions that had to wait",
        all.iter().map(|it| ([it.name], it.waits())),
    );
    families.counters(
        "lock_wait_seconds_total",
        &["name"],
        "Time spent waiting for the lock, in seconds",
        all.iter()
            .map(|it| ([it.name], it.wait_us.load(Relaxed) as f64 / 1e6)),
    );
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_thread_that_waits_is_counted_while_it_waits_and_afterwards() {
        let mutex = NamedMutex::new("contended in a test", 0);
        std::thread::scope(|scope| {
            let _guard = mutex.lock();
            scope.spawn(|| *mutex.lock() += 1);
            testing::wait::until("the thread waits", || {
                json!(mutex.counters.report())["waiting"] == 1
            });
        });

        let counted = json!(mutex.counters.report());
        assert_eq!(counted["acquisitions"], 2);
        assert_eq!(counted["waits"], 1);
        assert_eq!(counted["waiting"], 0);
        assert_eq!(counted["wait_us"], counted["wait_us_max"]);
    }
}
