//! Limits the memory for the bodies of clients' requests, and for reading, decompressing and merging the responses of
//! leaves, for all requests together.
//!
//! Earlier requests do not predict how long the responses to a new one are. So a request reserves nothing for them, and
//! their bytes are counted as they arrive. While memory is short, reading waits, and TCP makes the senders wait too.
//!
//! If all requests filled the memory at the same pace, none of them could finish. So some memory is kept free for the
//! request that has the most. That amount is an estimate, which can delay a request but never refuses one.

mod recipients;
mod reservation;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use management::Slot;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use self::recipients::Recipients;
pub(crate) use self::reservation::Reservation;

/// Highest number of requests that wait for calls, and of those that wait for memory. Each of them takes memory as
/// well.
pub(crate) const WAITING_MAX: usize = 96;
/// Share of its remaining time that a request may wait for calls, or for memory.
pub(crate) const WAITING_SHARE: f64 = 0.5;
/// The memory is divided by this number. A request with at most one part is small, and waits only if the memory is
/// full.
const SMALL_PARTS: u64 = 1024;
/// The memory is divided by this number. One part is left for small requests, and for errors of the estimate.
const SPARE_PARTS: u64 = 8;
/// A request that waits for memory looks for stalled clients at this interval.
const STALL_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Why a request gets no further memory, as a message for the client.
#[derive(Debug, Eq, PartialEq, thiserror::Error)]
#[error("{0}")]
pub(crate) struct NoMemory(String);

/// The memory of all requests.
pub(crate) struct MemoryPool {
    bytes_max: u64,
    ledger: Mutex<Ledger>,
    /// Notified when a request has stopped reading, or has returned its memory.
    changed: Notify,
}

#[derive(Default)]
struct Ledger {
    /// Bytes of all request bodies and responses in memory.
    used_bytes: u64,
    /// The part of `used_bytes` whose requests need no further memory, because they are being merged or sent.
    complete_bytes: u64,
    /// The bytes and the number of each request that still reads responses and is not small.
    large_readers: BTreeSet<(u64, u64)>,
    /// Estimated peak memory of a request that is not small. It rises at once and falls slowly.
    usual_bytes: u64,
    /// Number of requests that still read responses, and had to wait for memory.
    delayed: usize,
    last_number: u64,
    recipients: Recipients,
}

/// The memory of one request, which is the sum of its [`Reservation`]s.
pub(crate) struct RequestMemory {
    pool: Arc<MemoryPool>,
    number: u64,
    /// The end of the request's timeout.
    end: Instant,
    account: Mutex<Account>,
}

#[derive(Default)]
struct Account {
    bytes: u64,
    peak_bytes: u64,
    is_complete: bool,
    /// Set when the request first waits for memory.
    waits_until: Option<Instant>,
    /// Whether a response was dropped because other requests had the memory.
    lost_to_contention: bool,
    /// Whether the request alone needed more than the whole budget.
    exceeds_budget: bool,
}

// === impl MemoryPool ===

impl MemoryPool {
    pub(crate) fn new(bytes_max: u64) -> Self {
        Self {
            bytes_max,
            ledger: Mutex::default(),
            changed: Notify::new(),
        }
    }

    pub(crate) fn bytes_max(&self) -> u64 {
        self.bytes_max
    }

    pub(crate) fn used_bytes(&self) -> u64 {
        self.ledger.lock().used_bytes
    }

    fn is_small(&self, bytes: u64) -> bool {
        bytes <= self.bytes_max / SMALL_PARTS
    }

    /// Begins to count for a request whose timeout is over at `end`. `None` if too many requests wait for memory.
    pub(crate) fn admit(self: &Arc<Self>, end: Instant) -> Option<RequestMemory> {
        let mut ledger = self.ledger.lock();
        if ledger.delayed >= WAITING_MAX && ledger.used_bytes > self.bytes_max / 2 {
            return None;
        }
        ledger.last_number += 1;
        Some(RequestMemory {
            pool: Arc::clone(self),
            number: ledger.last_number,
            end,
            account: Mutex::default(),
        })
    }
}

// === impl RequestMemory ===

impl RequestMemory {
    /// Counts further bytes. Waits while other requests need the memory.
    ///
    /// # Errors
    /// All requests together would have more than is allowed.
    async fn add(&self, bytes: u64) -> Result<(), NoMemory> {
        loop {
            let changed = self.pool.changed.notified();
            let Some(waits_until) = self.try_add(bytes)? else {
                return Ok(());
            };
            let next_try = waits_until.min(Instant::now() + STALL_CHECK_INTERVAL);
            // After `waits_until`, the next try takes the memory or fails. Boxed, because it is seldom needed.
            let _ = Box::pin(timeout_at(next_try, changed)).await;
        }
    }

    /// Counts the bytes, or returns until when the request may wait for them.
    fn try_add(&self, bytes: u64) -> Result<Option<Instant>, NoMemory> {
        let bytes_max = self.pool.bytes_max;
        let mut ledger = self.pool.ledger.lock();
        let mut account = self.account.lock();
        let own_bytes = account.bytes + bytes;
        let all_bytes = ledger.used_bytes + bytes;
        let fits = all_bytes <= bytes_max;
        let is_small = self.pool.is_small(own_bytes);

        let should_wait = if is_small {
            !fits
        } else {
            own_bytes <= bytes_max && ledger.should_wait(account.bytes, bytes, bytes_max)
        };
        if should_wait && Instant::now() < self.end && ledger.recipients.evict_stalled() {
            return Ok(Some(self.end));
        }
        // Other requests may be waiting for a complete one, so it must not wait for them.
        if should_wait && !account.is_complete {
            let now = Instant::now();
            let waits_until = *account.waits_until.get_or_insert_with(|| {
                ledger.delayed += 1;
                now + self.end.duration_since(now).mul_f64(WAITING_SHARE)
            });
            if now < waits_until {
                return Ok(Some(waits_until));
            }
        }
        if own_bytes > bytes_max {
            account.exceeds_budget = true;
            return Err(NoMemory(format!(
                "this request alone needs {own_bytes} bytes or more, and --answers-max allows \
                 {bytes_max}; send a smaller request, let the leaves send less, or raise \
                 --answers-max and the memory limit of the container"
            )));
        }
        if !fits {
            account.lost_to_contention = true;
            account.peak_bytes = account.peak_bytes.max(own_bytes);
            return Err(NoMemory(format!(
                "all requests together need {all_bytes} bytes, and --answers-max allows {bytes_max}; \
                 try again later"
            )));
        }
        self.set_bytes(&mut ledger, &mut account, own_bytes);
        Ok(None)
    }

    /// Counts further bytes if they are free at this moment.
    fn add_if_free(&self, bytes: u64) -> bool {
        let mut ledger = self.pool.ledger.lock();
        let mut account = self.account.lock();
        let fits = ledger.used_bytes + bytes <= self.pool.bytes_max;
        if fits {
            let own_bytes = account.bytes + bytes;
            self.set_bytes(&mut ledger, &mut account, own_bytes);
        }
        fits
    }

    /// Changes the size of one reservation, whatever the limit is.
    fn replace(&self, previous_bytes: u64, bytes: u64) {
        let mut ledger = self.pool.ledger.lock();
        let mut account = self.account.lock();
        let own_bytes = account.bytes - previous_bytes + bytes;
        self.set_bytes(&mut ledger, &mut account, own_bytes);
    }

    fn set_bytes(&self, ledger: &mut Ledger, account: &mut Account, bytes: u64) {
        let previous_largest = ledger.largest_reader();
        ledger.used_bytes = ledger.used_bytes - account.bytes + bytes;
        if account.is_complete {
            ledger.complete_bytes = ledger.complete_bytes - account.bytes + bytes;
        } else {
            ledger.large_readers.remove(&(account.bytes, self.number));
            if !self.pool.is_small(bytes) {
                ledger.large_readers.insert((bytes, self.number));
            }
        }

        // A request can become the largest through one call while its other calls wait. Those must then go on.
        let may_end_a_wait = bytes < account.bytes || ledger.largest_reader() != previous_largest;
        if may_end_a_wait && ledger.delayed > 0 {
            self.pool.changed.notify_waiters();
        }
        account.bytes = bytes;
        account.peak_bytes = account.peak_bytes.max(bytes);
    }

    /// The limit for all requests together.
    pub(crate) fn bytes_max(&self) -> u64 {
        self.pool.bytes_max
    }

    /// Reports that the request has all the memory that it needs, so that no memory is kept free for it.
    pub(crate) fn complete(&self) {
        let mut ledger = self.pool.ledger.lock();
        let mut account = self.account.lock();
        if std::mem::replace(&mut account.is_complete, true) {
            return;
        }
        ledger.complete_bytes += account.bytes;
        ledger.delayed -= usize::from(account.waits_until.is_some());
        ledger.large_readers.remove(&(account.bytes, self.number));
        if !self.pool.is_small(account.peak_bytes) {
            let reduced_bytes = ledger.usual_bytes - ledger.usual_bytes / 8;
            ledger.usual_bytes = account.peak_bytes.max(reduced_bytes);
            self.pool.changed.notify_waiters();
        }
    }

    /// Names the connection that gets the response. If its client reads nothing for longer than `stall_max`, a request
    /// that needs the memory closes it.
    pub(crate) fn set_recipient(&self, connection: Slot, stall_max: Duration) {
        let mut ledger = self.pool.ledger.lock();
        ledger.recipients.add(self.number, connection, stall_max);
    }

    /// Whether the request alone needed more than the whole budget, so that a retry cannot help.
    pub(crate) fn exceeds_budget(&self) -> bool {
        self.account.lock().exceeds_budget
    }

    /// Whether a response was dropped because other requests had the memory.
    pub(crate) fn lost_to_contention(&self) -> bool {
        self.account.lock().lost_to_contention
    }
}

impl Drop for RequestMemory {
    fn drop(&mut self) {
        self.complete();
        let mut ledger = self.pool.ledger.lock();
        let bytes = self.account.lock().bytes;
        ledger.used_bytes -= bytes;
        ledger.complete_bytes -= bytes;
        ledger.recipients.remove(self.number);
        self.pool.changed.notify_waiters();
    }
}

// === impl Ledger ===

impl Ledger {
    /// The number of the request that goes first while memory is short.
    fn largest_reader(&self) -> Option<u64> {
        self.large_readers.last().map(|&(_, number)| number)
    }

    /// Whether a request that has `own_bytes` and is not small should wait before it takes `further_bytes`.
    fn should_wait(&self, own_bytes: u64, further_bytes: u64, bytes_max: u64) -> bool {
        let all_bytes = self.used_bytes + further_bytes;
        let shared_bytes = bytes_max - bytes_max / SPARE_PARTS;
        if all_bytes + self.usual_bytes <= shared_bytes {
            return false;
        }

        let largest_bytes = self.large_readers.last().map_or(0, |&(bytes, _)| bytes);
        if own_bytes < largest_bytes {
            let kept_free_bytes = self.usual_bytes.saturating_sub(largest_bytes);
            return all_bytes + kept_free_bytes > shared_bytes;
        }
        // The other readers wait for this request, so it can wait only for complete ones.
        all_bytes > bytes_max && all_bytes - self.complete_bytes <= bytes_max
    }
}

#[cfg(test)]
mod tests;
