//! Ties a part of a request's memory to the buffer that uses it.

use std::sync::Arc;

use axum::body::Bytes;

use super::{NoMemory, RequestMemory};

/// Bytes that count for `--answers-max` until this value is dropped.
pub(crate) struct Reservation {
    memory: Arc<RequestMemory>,
    bytes: usize,
}

/// A buffer with the reservation for its memory.
struct ReservedBuffer {
    buffer: Bytes,
    _reservation: Reservation,
}

impl Reservation {
    pub(crate) fn new(memory: &Arc<RequestMemory>) -> Self {
        Self {
            memory: Arc::clone(memory),
            bytes: 0,
        }
    }

    /// Reserves further bytes. Waits while other requests need the memory.
    ///
    /// # Errors
    /// All requests together would have more than is allowed.
    pub(crate) async fn grow(&mut self, bytes: usize) -> Result<(), NoMemory> {
        self.memory.add(bytes as u64).await?;
        self.bytes += bytes;
        Ok(())
    }

    /// Reserves further bytes if they are free at this moment, for work that the request can do without.
    pub(crate) fn grow_if_free(&mut self, bytes: usize) -> bool {
        let is_free = self.memory.add_if_free(bytes as u64);
        if is_free {
            self.bytes += bytes;
        }
        is_free
    }

    pub(crate) fn memory(&self) -> &RequestMemory {
        &self.memory
    }

    /// Sets the size without waiting, even above the limit, because the memory is in use already.
    pub(crate) fn set(&mut self, bytes: usize) {
        if bytes != self.bytes {
            self.memory.replace(self.bytes as u64, bytes as u64);
            self.bytes = bytes;
        }
    }

    /// Reserves just the length of a buffer, until the last reference to the returned buffer is dropped.
    pub(crate) fn attach(mut self, buffer: Bytes) -> Bytes {
        self.set(buffer.len());
        Bytes::from_owner(ReservedBuffer {
            buffer,
            _reservation: self,
        })
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.set(0);
    }
}

impl AsRef<[u8]> for ReservedBuffer {
    fn as_ref(&self) -> &[u8] {
        &self.buffer
    }
}
