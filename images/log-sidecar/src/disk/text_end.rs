//! Finds where the text of a log ends, if only zeros follow it.
//!
//! Some programs give a log its full length from the start, and write lines over the zeros: log4j2 with a
//! memory-mapped file, and programs that call `fallocate`. On network file systems, new lines can read as zeros
//! for a moment. In both cases the zeros are reserved space, not log content.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use rustix::fs::{SeekFrom, seek};
use rustix::io::Errno;
use timestamps::WallNs;

/// Bytes that are read at a time.
const PIECE_BYTES: u64 = 64 * 1024;
/// Maximum number of zero bytes at the end of a line in UTF-16 or UTF-32.
const WIDE_ZEROS: u64 = 3;

/// Caches the offset at which the text of a file ends.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct TextEnd {
    /// Size of the file, and time of its last write.
    written: (u64, WallNs),
    end: u64,
}

impl TextEnd {
    /// The end of the text in a file of this size.
    ///
    /// # Errors
    /// The file cannot be read.
    pub(super) fn find(&mut self, file: &File, size: u64, modified_at: WallNs) -> io::Result<u64> {
        let is_as_written = self.written == (size, modified_at);
        // Writing to mapped memory does not always change the time of the file.
        if is_as_written && (self.end == size || is_zero_at(file, self.end)?) {
            return Ok(self.end);
        }
        self.end = if size > 0 && is_zero_at(file, size - 1)? {
            find_last_byte(file, size)?
        } else {
            size
        };
        self.written = (size, modified_at);
        Ok(self.end)
    }
}

fn is_zero_at(file: &File, offset: u64) -> io::Result<bool> {
    let mut byte = [1];
    file.read_at(&mut byte, offset)?;
    Ok(byte == [0])
}

/// Returns the offset after the last non-zero byte, or the file size if the trailing zeros belong to a
/// character in UTF-16 or UTF-32.
fn find_last_byte(file: &File, size: u64) -> io::Result<u64> {
    let mut end = 0;
    for (from, to) in written_parts(file, size)?.into_iter().rev() {
        if let Some(text_end) = last_byte_in(file, from, to)? {
            end = text_end;
            break;
        }
    }
    let has_wide_end = size - end <= WIDE_ZEROS && is_wide(file, end)?;
    Ok(if has_wide_end { size } else { end })
}

fn last_byte_in(file: &File, from: u64, to: u64) -> io::Result<Option<u64>> {
    let mut piece = vec![0; PIECE_BYTES.min(to - from) as usize];
    let mut end = to;
    while end > from {
        let start = end.saturating_sub(PIECE_BYTES).max(from);
        let length = usize::try_from(end - start).unwrap_or_default();
        let read_bytes = file.read_at(&mut piece[..length], start)?;
        let last_non_zero = piece[..read_bytes].iter().rposition(|byte| *byte != 0);
        if let Some(last_non_zero) = last_non_zero {
            return Ok(Some(start + last_non_zero as u64 + 1));
        }
        end = start;
    }
    Ok(None)
}

/// Whether the text before `end` is in UTF-16 or UTF-32, in which line feeds have zeros beside them.
fn is_wide(file: &File, end: u64) -> io::Result<bool> {
    let mut byte_order_mark = [0; 2];
    file.read_at(&mut byte_order_mark, 0)?;
    let start = end.saturating_sub(8);
    let mut last_bytes = vec![1; usize::try_from(end - start).unwrap_or_default()];
    file.read_at(&mut last_bytes, start)?;
    Ok(byte_order_mark == [0xff, 0xfe] || last_bytes.contains(&0))
}

/// The parts of a file that are written, as far as the file system knows: 41 GB of a sparse file may hold a few
/// kilobytes.
fn written_parts(file: &File, size: u64) -> io::Result<Vec<(u64, u64)>> {
    let mut parts = Vec::new();
    let mut at = 0;
    while at < size {
        let from = match seek(file, SeekFrom::Data(at)) {
            Ok(from) => from,
            Err(Errno::NXIO) => break,
            Err(Errno::INVAL | Errno::OPNOTSUPP) => return Ok(vec![(0, size)]),
            Err(error) => return Err(error.into()),
        };
        let to = seek(file, SeekFrom::Hole(from))?.min(size);
        parts.push((from, to));
        at = to.max(from + 1);
    }
    Ok(parts)
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    fn end_of(parts: &[&[u8]]) -> u64 {
        let mut file = tempfile::tempfile().unwrap();
        for part in parts {
            file.write_all(part).unwrap();
        }
        let size = file.metadata().unwrap().len();
        TextEnd::default()
            .find(&file, size, WallNs::new(1))
            .unwrap()
    }

    #[test]
    fn trailing_zeros_are_not_part_of_the_text() {
        let zeros = vec![0; 200_000];
        assert_eq!(end_of(&[b"one\n"]), 4);
        assert_eq!(end_of(&[b"one\n", &zeros]), 4);
        assert_eq!(end_of(&[&zeros]), 0);
        assert_eq!(end_of(&[b"one\n", &zeros, b"two\n"]), 200_008);
        assert_eq!(end_of(&[b"one\n", &zeros, b"two\n", &zeros]), 200_008);
    }

    #[test]
    fn text_in_utf_16_ends_with_a_zero() {
        assert_eq!(end_of(&[b"a\0\n\0"]), 4);
        assert_eq!(end_of(&[b"\xff\xfe\x2d\x4e\n\0"]), 6);
        assert_eq!(end_of(&[b"a line\n\0"]), 7);
    }

    #[test]
    fn lines_written_over_zeros_are_found_without_a_new_modification_time() {
        if testing::file_system::lacks(testing::file_system::Property::Holes) {
            return;
        }
        let file = tempfile::tempfile().unwrap();
        file.set_len(1 << 40).unwrap();
        let mut end = TextEnd::default();
        assert_eq!(end.find(&file, 1 << 40, WallNs::new(1)).unwrap(), 0);
        FileExt::write_at(&file, b"one\n", 0).unwrap();
        assert_eq!(end.find(&file, 1 << 40, WallNs::new(1)).unwrap(), 4);
        FileExt::write_at(&file, b"two\n", 4).unwrap();
        assert_eq!(end.find(&file, 1 << 40, WallNs::new(1)).unwrap(), 8);
    }
}
