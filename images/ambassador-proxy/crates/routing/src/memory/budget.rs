//! Counts the memory of a worker's requests and replies, and compares it with `--memory-max`.
//!
//! Half of `--memory-max` is divided among the workers. The other half is a reserve from which they borrow. So one
//! worker can serve a large request, and another always has memory for small ones. A worker that stays within its own
//! part never touches the reserve.
//!
//! | memory in use | share of the worker's limit | consequence |
//! | --- | --- | --- |
//! | requests that wait for servers | 1/4 | a client is read only after its earlier replies have arrived |
//! | requests that wait for servers | 1/2 | servers with long queues get only small requests |
//! | requests that wait for servers | 7/8 | servers with long queues get no requests |
//! | everything | 3/4 | no input is read ahead, see `read_ahead` |
//! | everything | 7/8 | clients lose their memory until 3/4 are in use, see `shedding` |
//! | everything | 1 | all new requests fail |

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use crate::limits::SPARE_BYTES_MAX;

/// A worker borrows this many bytes more than it needs, so that it seldom touches the reserve.
const BORROW_EXTRA_BYTES: usize = 256 * 1024;
/// Maximum capacity that an empty buffer of a shared connection keeps.
const BUSY_BUFFER_BYTES_MAX: usize = 1280 * 1024;
/// Longest request that may use the memory which larger requests have to leave free.
const SMALL_REQUEST_BYTES: usize = 4 * 1024;

/// The memory that a worker uses, and how much it may use.
#[derive(Debug)]
pub struct Budget {
    /// Bytes that all clients and connections to servers hold.
    bytes: usize,
    /// The part of `bytes` that connections to servers hold.
    server_bytes: usize,
    /// Bytes that the worker may use without borrowing.
    own_bytes: usize,
    /// `own_bytes`, and the bytes that the worker has borrowed.
    limit: usize,
    /// Above this number of `bytes`, the worker borrows more or takes memory away from clients.
    shed_above: usize,
    /// Bytes that no worker has borrowed.
    reserve: Arc<AtomicUsize>,
}

impl Budget {
    /// The budgets of `workers` workers, which may use `bytes_max` bytes together.
    pub fn divide(bytes_max: usize, workers: usize) -> Vec<Budget> {
        // This leaves room for the multiplications below.
        let bytes_max = bytes_max.min(usize::MAX / 16);
        let own_bytes = match workers {
            1 => bytes_max,
            _ => bytes_max / 2 / workers,
        };
        let reserve = Arc::new(AtomicUsize::new(bytes_max - own_bytes * workers));
        let budget = |_| Budget {
            bytes: 0,
            server_bytes: 0,
            own_bytes,
            limit: own_bytes,
            shed_above: own_bytes / 8 * 7,
            reserve: Arc::clone(&reserve),
        };
        (0..workers).map(budget).collect()
    }

    /// Bytes that all clients and connections to servers hold.
    #[inline]
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Notes that a client holds `new` bytes instead of `old`.
    #[inline]
    pub(crate) fn update_client(&mut self, old: usize, new: usize) {
        self.bytes = self.bytes + new - old;
    }

    /// Notes that a connection to a server holds `new` bytes instead of `old`.
    #[inline]
    pub(crate) fn update_server(&mut self, old: usize, new: usize) {
        self.bytes = self.bytes + new - old;
        self.server_bytes = self.server_bytes + new - old;
    }

    /// Whether there is memory for another request.
    #[inline]
    pub(crate) fn has_room(&mut self) -> bool {
        self.raise_limit_to(self.bytes)
    }

    /// Whether a request of this length may join a long queue. If such requests could take all memory, one slow server
    /// would make the requests for all others fail.
    #[inline]
    pub(crate) fn has_room_to_queue(&mut self, request_bytes: usize) -> bool {
        if request_bytes <= SMALL_REQUEST_BYTES {
            self.raise_limit_to(self.server_bytes / 7 * 8)
        } else {
            self.raise_limit_to(self.server_bytes * 2)
        }
    }

    /// Whether input may be stored that could also wait in the buffers of the kernel.
    pub(crate) fn has_room_to_read_ahead(&mut self) -> bool {
        self.raise_limit_to(self.bytes / 3 * 4)
    }

    /// Whether enough bytes are queued for servers that clients have to slow down.
    #[inline]
    pub(crate) fn is_congested(&self) -> bool {
        self.server_bytes > self.limit / 4
    }

    /// Whether there are too many clients for each of them to keep empty buffers, which the budget does not count.
    #[inline]
    pub(crate) fn is_crowded(&self, clients: usize) -> bool {
        clients * SPARE_BYTES_MAX > self.own_bytes
    }

    /// The capacity that each of `buffers` busy buffers may keep while it is empty. The budget does not count it.
    pub(crate) fn spare_bytes_for(&self, buffers: usize) -> usize {
        (self.own_bytes / 16 / buffers).min(BUSY_BUFFER_BYTES_MAX)
    }

    /// Whether the worker has to take memory away from clients.
    #[inline]
    pub(crate) fn must_shed(&mut self) -> bool {
        self.bytes > self.shed_above && !self.raise_limit_to(self.bytes / 7 * 8)
    }

    /// Whether the worker has taken enough memory away from clients.
    pub(crate) fn has_shed_enough(&self) -> bool {
        self.bytes <= self.limit / 4 * 3
    }

    /// Notes that the worker has taken what it could from clients. If that was not enough, the next attempt waits until
    /// more memory is in use, because each attempt looks at all clients.
    pub(crate) fn finish_shedding(&mut self) {
        self.shed_above = usize::MAX;
        self.lower_shedding_mark();
    }

    /// Gives borrowed memory back that the worker does not need. Called in each turn of the worker.
    #[inline]
    pub(crate) fn settle(&mut self) {
        let kept = self.own_bytes.max(self.bytes * 2);
        if self.limit > kept {
            self.reserve.fetch_add(self.limit - kept, Relaxed);
            self.limit = kept;
        }
        self.lower_shedding_mark();
    }

    #[inline]
    fn lower_shedding_mark(&mut self) {
        let mark = self.shed_above.min(self.bytes + self.limit / 16);
        self.shed_above = mark.max(self.limit / 8 * 7);
    }

    /// Makes the limit at least `wanted` bytes. Returns `false` if the reserve has too little.
    #[inline]
    fn raise_limit_to(&mut self, wanted: usize) -> bool {
        if wanted > self.limit {
            self.borrow(wanted - self.limit + BORROW_EXTRA_BYTES);
        }
        wanted <= self.limit
    }

    /// Takes up to `bytes` bytes from the reserve.
    #[cold]
    fn borrow(&mut self, bytes: usize) {
        let take = |available: usize| (available > 0).then(|| available.saturating_sub(bytes));
        if let Ok(available) = self.reserve.try_update(Relaxed, Relaxed, take) {
            self.limit += available.min(bytes);
            self.lower_shedding_mark();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Budget;

    const MIB: usize = 1 << 20;

    #[test]
    fn a_worker_borrows_the_reserve_and_gives_it_back() {
        let mut budgets = Budget::divide(16 * MIB, 4);
        let [first, second, ..] = &mut budgets[..] else {
            panic!("there are four budgets")
        };

        // The first worker gets its own 2 MiB, and the reserve of 8 MiB.
        first.update_client(0, 10 * MIB);
        assert!(first.has_room());
        first.update_client(0, 1);
        assert!(!first.has_room());

        second.update_client(0, MIB);
        assert!(!second.must_shed());
        second.update_client(MIB, 5 * MIB);
        assert!(second.must_shed());

        first.update_client(10 * MIB + 1, 0);
        first.settle();
        assert!(!second.must_shed());
    }
}
