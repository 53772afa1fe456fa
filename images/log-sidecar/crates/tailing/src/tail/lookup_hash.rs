//! A hash of the first bytes of a log, under which its copies look it up.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;

use crate::disk::File;

/// Logs are found by this many of their first bytes.
pub(super) const LOOKUP_BYTES: usize = 64;

/// A hash of the first bytes of a log, as far as they were read. The hash is short, because it only selects candidates.
#[derive(Clone, Copy, Debug)]
pub(super) struct LookupHash {
    length: u8,
    pub(super) hash: u32,
}

impl LookupHash {
    pub(super) fn new(bytes: &[u8]) -> Self {
        Self {
            length: bytes.len() as u8,
            hash: hashed(bytes) as u32,
        }
    }

    /// Whether a file of this size has more bytes by which its log can be found.
    pub(super) fn may_grow(&self, size: u64) -> bool {
        usize::from(self.length) < LOOKUP_BYTES && u64::from(self.length) < size
    }

    /// Whether a file with these first bytes begins alike. `None` if too few bytes are known to decide.
    pub(super) fn is_in(&self, first_bytes: &[u8]) -> Option<bool> {
        let bytes = first_bytes.get(..usize::from(self.length))?;
        (!bytes.is_empty()).then(|| Self::new(bytes).hash == self.hash)
    }
}

/// Reads the bytes by which logs are found from a file whose text has this size.
pub(super) fn read_lookup_bytes(file: &impl File, size: u64) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; LOOKUP_BYTES.min(usize::try_from(size).unwrap_or(usize::MAX))];
    let length = file.read_at(&mut bytes, 0)?;
    bytes.truncate(length);
    Ok(bytes)
}

pub(super) fn hashed(value: &(impl Hash + ?Sized)) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
