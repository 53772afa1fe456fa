//! A fingerprint of the first bytes of a file, by which a log is recognised.
//!
//! Every saved byte is fingerprinted, so the hash must be fast, and it must be resumable after a restart.
//! POLYVAL (RFC 8452) is both: its whole state is one block. Two different files of the same length collide
//! with a probability of less than 1 in 2^80, unless they were crafted to collide.

use std::io::{self, Read};

use polyval::universal_hash::UniversalHash;
use polyval::{BLOCK_SIZE, Block, Polyval};
use serde::{Deserialize, Serialize};

/// The POLYVAL key. Its value is arbitrary, but all versions must use the same one.
const KEY: [u8; BLOCK_SIZE] = 0x9d3c_5be1_74a8_06f2_e15b_c07d_3a96_48cf_u128.to_be_bytes();
/// The fingerprint of an empty file. It is not zero, because a zero state would stay zero for a file of zeros
/// of any length.
const INITIAL_STATE: [u8; BLOCK_SIZE] = [0xff; BLOCK_SIZE];
/// Bytes that are read at a time to compare a file.
const READ_BYTES: usize = 64 * 1024;

/// State of [`Fingerprint`] after some whole blocks.
#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[serde(transparent)]
pub struct HashState(#[serde(with = "hex")] [u8; BLOCK_SIZE]);

/// The fingerprint of the first bytes of a file, as the application wrote them.
///
/// More bytes can be added after a restart. For that, the journal keeps the state after the last whole block. The
/// few bytes after that block are read from the file again ([`Fingerprint::resume`]), so no text of a log is written to
/// the journal.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub struct Fingerprint {
    /// Number of bytes that the fingerprint covers.
    pub end: u64,
    /// State after the last whole block.
    pub state: HashState,
    /// The bytes after the last whole block. Missing after a restart.
    #[serde(skip)]
    rest: Rest,
}

/// A partial block. It is stored inline without an allocation, because there may be thousands of logs.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
struct Rest {
    bytes: [u8; BLOCK_SIZE - 1],
    length: u8,
}

// === impl Fingerprint ===

impl Default for Fingerprint {
    /// The empty fingerprint, with which every file begins.
    fn default() -> Self {
        Self::from_journal(0, HashState(INITIAL_STATE))
    }
}

impl Fingerprint {
    /// A fingerprint that no file has: for content that was saved and is known to be gone.
    #[must_use]
    pub(crate) fn unlike_any_file(end: u64) -> Self {
        Self::from_journal(end, HashState([0; BLOCK_SIZE]))
    }

    /// Restores the fingerprint of `end` bytes from the state that the journal keeps: see [`Fingerprint::state`].
    #[must_use]
    pub(crate) fn from_journal(end: u64, state: HashState) -> Self {
        Self {
            end,
            state,
            rest: Rest::default(),
        }
    }

    /// Reads the first `end` bytes; `None` if there are fewer.
    ///
    /// # Errors
    /// The reader fails.
    pub fn read(mut reader: impl Read, end: u64) -> io::Result<Option<Self>> {
        let mut fingerprint = Self::default();
        let mut piece = vec![0; READ_BYTES.min(usize::try_from(end).unwrap_or(READ_BYTES))];
        while fingerprint.end < end {
            let remaining = usize::try_from(end - fingerprint.end).unwrap_or(usize::MAX);
            let piece_end = remaining.min(piece.len());
            match reader.read(&mut piece[..piece_end]) {
                Ok(0) => return Ok(None),
                Ok(length) => fingerprint.update(&piece[..length]),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(Some(fingerprint))
    }

    /// Adds the bytes that follow.
    pub fn update(&mut self, bytes: &[u8]) {
        self.end += bytes.len() as u64;
        let mut bytes = bytes;
        let rest = self.rest.as_slice();
        if !rest.is_empty() {
            let missing = BLOCK_SIZE - rest.len();
            let Some((first, others)) = bytes.split_at_checked(missing) else {
                self.rest = Rest::of(&[rest, bytes].concat());
                return;
            };
            self.state.add(&[rest, first].concat());
            bytes = others;
        }
        let (blocks, rest) = bytes.split_at(bytes.len() - bytes.len() % BLOCK_SIZE);
        self.state.add(blocks);
        self.rest = Rest::of(rest);
    }

    /// Offset of the last partial block, which the journal does not keep.
    #[must_use]
    pub(crate) fn resumes_at(&self) -> u64 {
        self.end - self.end % BLOCK_SIZE as u64
    }

    /// Supplies the bytes after the last whole block, so that the fingerprint can be extended.
    pub fn resume(&mut self, rest: &[u8]) {
        self.rest = Rest::of(rest);
    }

    /// Whether the last partial block is known, so that the fingerprint can be extended.
    #[must_use]
    pub(crate) fn is_resumed(&self) -> bool {
        self.resumes_at() + u64::from(self.rest.length) == self.end
    }

    /// Whether both fingerprints cover the same bytes. If one was not resumed, the last partial block is not
    /// compared: at most 15 bytes, which the `Window` before the same offset covers.
    #[must_use]
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        let are_resumed = self.is_resumed() && other.is_resumed();
        let same_rest = !are_resumed || self.rest == other.rest;
        (self.end, self.state) == (other.end, other.state) && same_rest
    }
}

// === impl Rest ===

impl Rest {
    /// Copies the first bytes of `text`, at most one less than a block.
    fn of(text: &[u8]) -> Self {
        let mut rest = Self::default();
        for (byte, text) in rest.bytes.iter_mut().zip(text) {
            *byte = *text;
            rest.length += 1;
        }
        rest
    }

    fn as_slice(&self) -> &[u8] {
        &self.bytes[..usize::from(self.length)]
    }
}

// === impl HashState ===

impl HashState {
    /// Adds whole blocks.
    fn add(&mut self, bytes: &[u8]) {
        let (blocks, _) = Block::slice_as_chunks(bytes);
        let Some((first, others)) = blocks.split_first() else {
            return;
        };
        // POLYVAL begins with a state of zeros, and adds each block to the state before it multiplies. So it goes
        // on from this state if that is added to the first block.
        let mut first = *first;
        for (byte, state) in first.iter_mut().zip(self.0) {
            *byte ^= state;
        }
        let mut hash = Polyval::new(&KEY.into());
        hash.update(&[first]);
        hash.update(others);
        self.0 = hash.finalize().into();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fingerprint_does_not_depend_on_the_size_of_its_pieces() {
        let text: Vec<u8> = (0..1000_u32).flat_map(u32::to_be_bytes).collect();
        let whole = Fingerprint::read(&text[..], 4000).unwrap().unwrap();
        for piece in [1, 7, 15, 16, 17, 64, 1000] {
            let mut fingerprint = Fingerprint::default();
            for bytes in text.chunks(piece) {
                fingerprint.update(bytes);
                // Storing and reading the state has the same effect as a restart.
                let written = serde_json::to_string(&fingerprint).unwrap();
                let mut read: Fingerprint = serde_json::from_str(&written).unwrap();
                let from = usize::try_from(read.resumes_at()).unwrap();
                let to = usize::try_from(read.end).unwrap();
                read.resume(&text[from..to]);
                fingerprint = read;
            }
            assert!(fingerprint.is_same(&whole), "in pieces of {piece}");
        }
        assert_eq!(Fingerprint::read(&text[..], 4001).unwrap(), None);
    }

    #[test]
    fn a_changed_byte_changes_the_fingerprint() {
        for letter in [b'a', 0] {
            let text = [letter; 200];
            let whole = Fingerprint::read(&text[..], 200).unwrap().unwrap();
            for place in 0..200 {
                let mut other = text;
                other[place] = b'b';
                let other = Fingerprint::read(&other[..], 200).unwrap().unwrap();
                assert!(!whole.is_same(&other), "byte {place}");
            }
            let nothing = Fingerprint::unlike_any_file(200);
            assert!(!nothing.is_same(&whole) && !whole.is_same(&nothing));
        }
    }

    /// Versions that hash differently would take each other's logs for new ones.
    #[test]
    fn the_journal_of_each_version_has_the_same_fingerprint() {
        let fingerprint = Fingerprint::read(&b"a line of a log that is saved\n"[..], 30).unwrap();
        let written = serde_json::to_string(&fingerprint).unwrap();
        assert_eq!(
            written,
            r#"{"end":30,"state":"7ae0ff554e8ca711236d9b66c2bdd50e"}"#
        );
    }
}
