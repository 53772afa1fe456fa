//! Follows a gzip log that grows by whole members, as that of nginx with `access_log … gzip`.
//!
//! Each member is decompressed once when it is complete, and a read begins at a member near its offset. So the cost
//! depends on the new lines, and not on the size of the file.

use std::fs;
use std::io::{self, BufReader, Read};
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use flate2::bufread::GzDecoder;

use super::archive_format::Format;
use super::offset_reader::OffsetReader;

/// A file with more text in one member is taken for an archive, and is read when it is quiet.
const MEMBER_BYTES_MAX: u64 = 8 << 20;
/// One update stops after this much text, because other logs wait meanwhile.
const UPDATE_BYTES_MAX: u64 = 32 << 20;
/// Minimum amount of text between two positions at which a read can begin.
const START_DISTANCE_BYTES: u64 = 128 << 10;

/// The complete members at the beginning of a gzip file.
#[derive(Default)]
pub(super) struct Members {
    /// Where some of the members begin, in ascending order.
    starts: Vec<Position>,
    end: Position,
    /// Checksum and length of the last member. A file without them at `end` was overwritten.
    trailer: Option<[u8; 8]>,
    count: u64,
    /// The size of the file when an update last found new members and read all of them.
    known_size: u64,
    /// Whether the file has a large member, a hole or nested compression.
    is_archive: bool,
}

/// The boundary between two members.
#[derive(Clone, Copy, Default)]
pub(super) struct Position {
    pub(super) compressed: u64,
    pub(super) text: u64,
}

impl Members {
    /// Reads the new members of a file of this size, and returns the size of the text in all complete members. `None`
    /// if that is unknown or the file may be an archive. A quiet file must end with a complete member.
    pub(super) fn text_size(
        &mut self,
        file: &Arc<fs::File>,
        size: u64,
        is_quiet: bool,
    ) -> Option<u64> {
        self.forget_if_overwritten(file);
        if self.is_archive || is_quiet && self.count < 2 {
            return None;
        }

        let previous_end = self.end;
        while self.end.compressed < size && self.read_next(file, size).is_some() {
            if self.end.text - previous_end.text > UPDATE_BYTES_MAX {
                return None;
            }
        }
        if self.end.text > previous_end.text {
            self.known_size = size;
        }
        // A later time with the same text would cause a comparison of the whole file.
        let is_known = self.end.compressed == size || !is_quiet && self.known_size == size;
        (is_known && self.count > 1).then_some(self.end.text)
    }

    /// Whether an incomplete member follows the known ones in a file of this size.
    pub(super) fn has_partial(&self, size: u64) -> bool {
        self.count > 1 && self.end.compressed < size
    }

    /// The position from which the text at `offset` is reached soonest. `None` stands for the beginning of the file.
    pub(super) fn start_before(&mut self, file: &fs::File, offset: u64) -> Option<Position> {
        self.forget_if_overwritten(file);
        let count = self.starts.partition_point(|start| start.text <= offset);
        self.starts[..count].last().copied()
    }

    fn forget_if_overwritten(&mut self, file: &fs::File) {
        if trailer(file, self.end.compressed) != self.trailer {
            *self = Self::default();
        }
    }

    /// Adds the next member. `None` if it is incomplete or damaged, or shows that the file is an archive.
    fn read_next(&mut self, file: &Arc<fs::File>, size: u64) -> Option<()> {
        let start = self.end;
        let rest = OffsetReader(Arc::clone(file), start.compressed).take(size - start.compressed);
        let mut input = BufReader::new(rest);
        let mut text = GzDecoder::new(&mut input).take(MEMBER_BYTES_MAX + 1);

        let mut first_bytes = Vec::new();
        text.by_ref().take(4).read_to_end(&mut first_bytes).ok()?;
        let length = first_bytes.len() as u64 + io::copy(&mut text, &mut io::sink()).ok()?;
        let is_nested = first_bytes
            .first_chunk()
            .copied()
            .and_then(Format::of)
            .is_some();
        let has_other_offsets = start.text == 0 && (is_nested || first_bytes.starts_with(&[0]));
        if length > MEMBER_BYTES_MAX || has_other_offsets {
            self.is_archive = true;
            return None;
        }

        let last_start = self.starts.last().map_or(0, |last| last.text);
        if start.text >= last_start + START_DISTANCE_BYTES {
            self.starts.push(start);
        }
        self.end = Position {
            compressed: size - input.get_ref().limit() - input.buffer().len() as u64,
            text: start.text + length,
        };
        self.trailer = trailer(file, self.end.compressed);
        self.count += 1;
        Some(())
    }
}

/// The last bytes of the member that ends at this offset.
fn trailer(file: &fs::File, end: u64) -> Option<[u8; 8]> {
    let mut bytes = [0; 8];
    file.read_exact_at(&mut bytes, end.checked_sub(8)?).ok()?;
    Some(bytes)
}
