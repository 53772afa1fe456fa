//! The SHA-256 of log lines. The labels of objects have it.

use std::fmt;

use aws_lc_rs::digest::{Context, SHA256};
use serde::{Deserialize, Serialize};

/// The SHA-256 of some bytes.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
#[serde(transparent)]
pub struct Digest(#[serde(with = "hex")] pub [u8; 32]);

/// Computes a [`Digest`] incrementally.
pub struct Sha256(Context);

// === impl Digest ===

impl Digest {
    /// The digest of these bytes.
    #[must_use]
    pub fn of(bytes: &[u8]) -> Self {
        let mut hash = Sha256::default();
        hash.update(bytes);
        hash.finish()
    }

    /// Continues a chain with an object. If an object is changed, dropped or moved, all digests after it differ.
    #[must_use]
    pub fn chained(self, content: Self, start: u64, end: u64) -> Self {
        Self::of(
            &[
                &self.0[..],
                &content.0,
                &start.to_be_bytes(),
                &end.to_be_bytes(),
            ]
            .concat(),
        )
    }

    /// The first 8 bytes of the digest, for uses where a short hash is enough.
    #[must_use]
    pub fn short(self) -> u64 {
        self.0
            .iter()
            .take(8)
            .fold(0, |hash, byte| hash << 8 | u64::from(*byte))
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

// === impl Sha256 ===

impl Default for Sha256 {
    fn default() -> Self {
        Self(Context::new(&SHA256))
    }
}

impl Sha256 {
    /// Adds bytes to the hash.
    pub fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    /// Returns the digest of all bytes that were added.
    #[must_use]
    pub fn finish(self) -> Digest {
        let mut digest = Digest::default();
        digest.0.copy_from_slice(self.0.finish().as_ref());
        digest
    }
}
