//! The bytes that wait to be written to a connection.

/// Memory that an empty buffer keeps, in bytes. Idle connections therefore need very little.
const KEEP_BYTES: usize = 2 * 1024;
/// When this many bytes at the front were written, the others are moved to the front.
const COMPACT_BYTES: usize = 256 * 1024;

/// A queue of bytes. They are contiguous, so that a single `write` can take all of them.
#[derive(Debug, Default)]
pub(crate) struct Buffer {
    bytes: Vec<u8>,
    /// How many of the `bytes` were written.
    sent: usize,
    /// Capacity that is kept if it is more than [`KEEP_BYTES`].
    keep_bytes: usize,
}

impl Buffer {
    /// Lets the buffer keep a capacity of up to `bytes` bytes for reuse.
    pub(crate) fn keep_capacity(&mut self, bytes: usize) {
        self.keep_bytes = bytes;
    }

    /// Number of bytes that were not written.
    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.bytes.len() - self.sent
    }

    /// Number of bytes in memory, which include written ones until they are removed from the front.
    #[inline]
    pub(crate) fn held_bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Whether all bytes were written.
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.bytes.len() == self.sent
    }

    /// The bytes that were not written.
    #[inline]
    pub(crate) fn pending(&self) -> &[u8] {
        &self.bytes[self.sent..]
    }

    /// The buffer, to append bytes to it. The bytes before its end must not be changed.
    #[inline]
    pub(crate) fn tail(&mut self) -> &mut Vec<u8> {
        &mut self.bytes
    }

    /// Appends bytes.
    #[inline]
    pub(crate) fn extend(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }

    /// Removes the first `sent` bytes, which were written.
    #[inline]
    pub(crate) fn consume(&mut self, sent: usize) {
        self.sent += sent;
        if self.sent == self.bytes.len() {
            self.clear(KEEP_BYTES.max(self.keep_bytes));
        } else if self.sent >= COMPACT_BYTES && self.sent >= self.bytes.len() / 2 {
            if self.bytes.capacity() <= self.keep_bytes {
                self.bytes.drain(..self.sent);
            } else {
                remove_front(&mut self.bytes, self.sent);
            }
            self.sent = 0;
        }
    }

    /// Empties the buffer, and frees its memory if that is more than `keep_bytes`.
    pub(crate) fn clear(&mut self, keep_bytes: usize) {
        self.sent = 0;
        if self.bytes.capacity() > keep_bytes {
            self.bytes = Vec::new();
        } else {
            self.bytes.clear();
        }
    }
}

/// Removes the first `count` bytes. Frees the memory that they leave if it is much more than the others need, because
/// the memory limit counts only the bytes in use.
#[inline]
pub(crate) fn remove_front(bytes: &mut Vec<u8>, count: usize) {
    let rest = &bytes[count..];
    if bytes.capacity() > rest.len() * 2 + KEEP_BYTES {
        *bytes = rest.to_vec();
    } else {
        bytes.drain(..count);
    }
}
