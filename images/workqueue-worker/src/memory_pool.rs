//! Shares a fixed amount of memory among tasks that wait for no client, in the order of their arrival.

use tokio::sync::{Semaphore, SemaphorePermit};

/// The shared memory. A permit is one KiB.
pub(crate) struct Pool {
    permits: Semaphore,
    size_kib: u32,
}

/// The memory of one task, until this is dropped.
pub(crate) type Reservation<'a> = Option<SemaphorePermit<'a>>;

impl Pool {
    pub(crate) fn new(bytes: u64) -> Self {
        let size_kib = u32::try_from(bytes / 1024).unwrap_or(u32::MAX);
        Self {
            permits: Semaphore::new(size_kib as usize),
            size_kib,
        }
    }

    /// Waits until all these bytes are free. A task that needs more than the whole pool runs alone.
    pub(crate) async fn take(&self, bytes: u64) -> Reservation<'_> {
        let kib = u32::try_from(bytes.div_ceil(1024)).unwrap_or(u32::MAX);
        // The semaphore is never closed.
        self.permits.acquire_many(kib.min(self.size_kib)).await.ok()
    }
}
