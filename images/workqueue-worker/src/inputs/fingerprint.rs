//! Compares an input file with the one that an earlier call has processed, and reads it only if necessary.

use std::fmt;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;

use aws_lc_rs::digest::{self, Context, SHA256};
use queue::ItemId;
use queue::id::{input_id, split_input_id};

use crate::inputs::walk::Stamp;

/// The first 64 bits of a file's SHA-256. It is only compared with other versions of the same file.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Digest(u64);

/// The content that a file had while it had this stamp.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Fingerprint {
    pub(crate) stamp: Stamp,
    pub(crate) digest: Digest,
}

/// What is known about the content of an input file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FileContent {
    pub(crate) stamp: Stamp,
    digest: Option<Digest>,
}

/// Reads a file to its end, and returns its SHA-256.
pub(crate) fn sha256_of(file: impl Read) -> io::Result<digest::Digest> {
    let mut file = BufReader::with_capacity(64 * 1024, file);
    let mut hasher = Context::new(&SHA256);
    while let chunk @ [_, ..] = file.fill_buf()? {
        hasher.update(chunk);
        let length = chunk.len();
        file.consume(length);
    }
    Ok(hasher.finish())
}

// === impl Digest ===

impl Digest {
    pub(crate) fn read(path: &Path) -> io::Result<Self> {
        let first_bytes = sha256_of(File::open(path)?)?
            .as_ref()
            .first_chunk()
            .copied();
        Ok(Self(u64::from_be_bytes(first_bytes.unwrap_or_default())))
    }

    /// The id of an input with this content. `version` has all else that distinguishes inputs of this name.
    pub(crate) fn id(self, name: &str, version: &str) -> ItemId {
        input_id(name, &format!("{version} {}", self.0))
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:016x}", self.0)
    }
}

// === impl Fingerprint ===

impl Fingerprint {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (stamp, digest) = text
            .split_once('-')
            .filter(|(_, digest)| digest.len() == 16)?;
        Some(Self {
            stamp: Stamp(u64::from_str_radix(stamp, 16).ok()?),
            digest: Digest(u64::from_str_radix(digest, 16).ok()?),
        })
    }
}

impl fmt::Display for Fingerprint {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:016x}-{:016x}", self.stamp.0, self.digest.0)
    }
}

// === impl FileContent ===

impl FileContent {
    pub(crate) fn unread(stamp: Stamp) -> Self {
        Self {
            stamp,
            digest: None,
        }
    }

    pub(crate) fn is_unread(&self) -> bool {
        self.digest.is_none()
    }

    /// Compares the file with the one that the queue knows as `id`. Returns another id if the content differs.
    pub(crate) fn distinguish(
        &mut self,
        path: &Path,
        id: &ItemId,
        known: Fingerprint,
    ) -> Option<ItemId> {
        let digest = if known.stamp == self.stamp {
            known.digest
        } else {
            self.digest.or_else(|| Digest::read(path).ok())?
        };
        self.digest = Some(digest);
        let (name, version) = split_input_id(id)?;
        (digest != known.digest).then(|| digest.id(name, version))
    }

    /// The fingerprint for the queue. It is empty for an unreadable file, whose upload or command reports the error.
    pub(crate) fn fingerprint(&self, path: &Path) -> String {
        let stamp = self.stamp;
        let digest = self.digest.or_else(|| Digest::read(path).ok());
        digest.map_or_default(|digest| Fingerprint { stamp, digest }.to_string())
    }
}
