//! Finds where the text of a log ends, if only zeros stand behind it.
//!
//! Some programs give a log its full length from the start, and write lines over the zeros: log4j2 with a
//! memory-mapped file, and programs that call `fallocate`. On network file systems, new lines can read as zeros
//! for a moment. In both cases the zeros are room for lines, and not lines.

use std::io;

/// Bytes that are read at a time.
const PIECE_BYTES: u64 = 64 * 1024;
/// Maximum number of zero bytes at the end of a line in UTF-16 or UTF-32.
const WIDE_ZEROS: u64 = 3;

/// Raw access to a file, including its trailing zeros. The simulation has its own implementation.
pub trait Bytes {
    /// Reads bytes at an offset. Returns fewer than requested only at the end of the file.
    ///
    /// # Errors
    /// The system call fails.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize>;

    /// The parts of a file of this size that are written, as far as the file system knows: 41 GB of a sparse
    /// file may hold a few kilobytes.
    ///
    /// # Errors
    /// The system call fails.
    fn written_parts(&self, size: u64) -> io::Result<Vec<(u64, u64)>>;
}

/// Caches the offset at which the text of a file ends.
#[derive(Clone, Copy, Debug, Default)]
pub struct TextEnd {
    /// Size of the file, and time of its last write.
    written: (u64, u64),
    end: u64,
}

impl TextEnd {
    /// The end of the text in a file of this size.
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn find(&mut self, file: &impl Bytes, size: u64, modified_ns: u64) -> io::Result<u64> {
        let is_as_written = self.written == (size, modified_ns);
        // Writing to mapped memory does not always change the time of the file.
        if is_as_written && (self.end == size || is_zero_at(file, self.end)?) {
            return Ok(self.end);
        }
        self.end = if size > 0 && is_zero_at(file, size - 1)? {
            find_last_byte(file, size)?
        } else {
            size
        };
        self.written = (size, modified_ns);
        Ok(self.end)
    }
}

fn is_zero_at(file: &impl Bytes, offset: u64) -> io::Result<bool> {
    let mut byte = [1];
    file.read_at(&mut byte, offset)?;
    Ok(byte == [0])
}

/// Returns the offset after the last non-zero byte, or the file size if the trailing zeros belong to a
/// character in UTF-16 or UTF-32.
fn find_last_byte(file: &impl Bytes, size: u64) -> io::Result<u64> {
    let mut end = 0;
    for (from, to) in file.written_parts(size)?.into_iter().rev() {
        if let Some(text_end) = last_byte_in(file, from, to)? {
            end = text_end;
            break;
        }
    }
    let has_wide_end = size - end <= WIDE_ZEROS && is_wide(file, end)?;
    Ok(if has_wide_end { size } else { end })
}

fn last_byte_in(file: &impl Bytes, from: u64, to: u64) -> io::Result<Option<u64>> {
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
fn is_wide(file: &impl Bytes, end: u64) -> io::Result<bool> {
    let mut byte_order_mark = [0; 2];
    file.read_at(&mut byte_order_mark, 0)?;
    let start = end.saturating_sub(8);
    let mut last_bytes = vec![1; usize::try_from(end - start).unwrap_or_default()];
    file.read_at(&mut last_bytes, start)?;
    Ok(byte_order_mark == [0xff, 0xfe] || last_bytes.contains(&0))
}
