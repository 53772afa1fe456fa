//! A mutex that threads get in turns.
//!
//! With an ordinary mutex, a running thread can lock again before a waiting thread has woken up. Under heavy load the
//! reader thread always runs, and a page with many slices would wait long for each of them.

use management::NamedMutex;
use parking_lot::{Mutex, MutexGuard};

#[cfg(test)]
mod tests;

/// A value behind a mutex. A waiting thread is always next: no other thread can lock twice in the meantime.
#[derive(Debug)]
pub struct FairMutex<T> {
    /// Held while waiting for the value only.
    turn: Mutex<()>,
    value: NamedMutex<T>,
}

// === impl FairMutex ===

impl<T> FairMutex<T> {
    /// Puts a value behind a lock that has this name in `/mgmt/v1/locks`.
    pub fn new(name: &'static str, value: T) -> Self {
        Self {
            turn: Mutex::new(()),
            value: NamedMutex::new(name, value),
        }
    }

    /// Waits for the value, also after a thread has panicked while it had the lock.
    pub fn lock(&self) -> MutexGuard<'_, T> {
        let turn = self.turn.lock();
        let value = self.value.lock();
        drop(turn);
        value
    }

    /// Whether the value is not locked.
    #[cfg(test)]
    pub(super) fn is_free(&self) -> bool {
        self.value.try_lock().is_some()
    }
}
