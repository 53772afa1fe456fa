//! The names and the formats of the seal, the last object of a generation.
//!
//! All formats are read, regardless of the configuration, because an archive may have been written with each of them.

use crate::generation::Compression;
use crate::object::{self, Seal};

/// The names that a seal may have in the directory of its generation.
pub(crate) const NAMES: [&str; 3] = ["seal", "seal.zst", "seal.gz"];

/// How new seals are written.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Layout {
    /// The seal is JSON, and has the name `seal`.
    Classic,
    /// The seal is a compressed object without content, so a program that reads all objects gets only log lines.
    Lines,
}

// === impl Layout ===

impl Layout {
    /// Returns the name and the bytes of the object that holds a seal.
    pub(crate) fn object(self, seal: &Seal, compression: Compression) -> (&'static str, Vec<u8>) {
        // Converting this type to JSON cannot fail.
        let json = serde_json::to_vec(seal).unwrap_or_default();
        let [plain_name, zstd_name, gzip_name] = NAMES;
        let name = match (self, compression) {
            (Self::Classic, _) => return (plain_name, json),
            (Self::Lines, Compression::Zstd) => zstd_name,
            (Self::Lines, Compression::Gzip) => gzip_name,
        };

        let mut compressed = compression.empty_object().to_vec();
        object::append_trailer(&mut compressed, json, compression);
        (name, compressed)
    }
}

// === impl Seal ===

impl Seal {
    /// Reads a seal of any layout.
    pub(crate) fn parse(object: &[u8]) -> Option<Self> {
        let json = object::trailer(object).unwrap_or(object);
        serde_json::from_slice(json).ok()
    }
}
