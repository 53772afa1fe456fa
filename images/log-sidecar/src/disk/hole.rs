//! Skips the zeros at the beginning of a truncated log.
//!
//! A program that has opened its log without `O_APPEND` keeps its offset when `copytruncate` empties the file. Its next
//! line then follows a hole, which is not a part of the log. Copies and archives of the file have the same zeros.

use std::fs;
use std::io::{self, BufRead, BufReader, Read};
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use rustix::fs::{SeekFrom, seek};

use super::offset_reader::OffsetReader;

/// Minimum number of zeros in a hole. The same number of bytes after the hole must be text. Other zeros belong to
/// binary content.
const HOLE_BYTES_MIN: u64 = 16;

/// The length of the hole in an uncompressed file.
#[derive(Default)]
pub(super) struct LeadingHole(AtomicU64);

impl LeadingHole {
    pub(super) fn length(&self) -> u64 {
        self.0.load(Relaxed)
    }

    /// Finds the hole again in a file that has changed. The text of the file ends at `end`.
    pub(super) fn update(&self, file: &Arc<fs::File>, end: u64) -> io::Result<()> {
        let is_zero_at = |offset| {
            let mut byte = [0];
            file.read_at(&mut byte, offset).map(|_| byte == [0])
        };
        let length = self.length();
        if end == 0 || !is_zero_at(0)? {
            self.0.store(0, Relaxed);
        } else if length == 0 || is_zero_at(length)? || !is_zero_at(length - 1)? {
            // Without support for sparse files, all zeros are read.
            let sparse_bytes = seek(file, SeekFrom::Data(0)).unwrap_or(0);
            let mut reader = BufReader::new(OffsetReader(Arc::clone(file), sparse_bytes));
            let zeros = sparse_bytes + skip_zeros(&mut reader)?;
            let is_hole = is_hole(zeros, &read_first_bytes(&mut reader)?);
            self.0.store(if is_hole { zeros } else { 0 }, Relaxed);
        }
        Ok(())
    }
}

/// The content of an archive without its leading hole.
pub(super) fn skip(content: impl Read + Send + 'static) -> io::Result<Box<dyn Read + Send>> {
    let mut reader = BufReader::new(content);
    let zeros = skip_zeros(&mut reader)?;
    let first_bytes = read_first_bytes(&mut reader)?;
    let kept_zeros = if is_hole(zeros, &first_bytes) {
        0
    } else {
        zeros
    };
    let beginning = io::repeat(0)
        .take(kept_zeros)
        .chain(io::Cursor::new(first_bytes));
    Ok(Box::new(beginning.chain(reader)))
}

fn is_hole(zeros: u64, next_bytes: &[u8]) -> bool {
    let text = next_bytes.split_inclusive(|byte| *byte == b'\n').next();
    zeros >= HOLE_BYTES_MIN && !text.unwrap_or_default().contains(&0)
}

fn skip_zeros(reader: &mut impl BufRead) -> io::Result<u64> {
    let mut total = 0;
    loop {
        let zeros = reader.fill_buf()?.iter().take_while(|it| **it == 0).count();
        if zeros == 0 {
            return Ok(total);
        }
        reader.consume(zeros);
        total += zeros as u64;
    }
}

fn read_first_bytes(reader: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    reader.take(HOLE_BYTES_MIN).read_to_end(&mut bytes)?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zeros_are_a_hole_only_before_text() {
        for (zeros, rest, is_hole) in [
            (100_000, &b"a line\n"[..], true),
            (20, b"a line\n", true),
            (1, b"a\0\n", false),
            (100_000, b"\x07\0\0\0binary", false),
        ] {
            let file = Arc::new(tempfile::tempfile().unwrap());
            file.write_all_at(rest, zeros).unwrap();
            let hole = LeadingHole::default();
            hole.update(&file, zeros + rest.len() as u64).unwrap();
            assert_eq!(hole.length(), if is_hole { zeros } else { 0 });

            let mut content = Vec::new();
            skip(OffsetReader(file, 0))
                .unwrap()
                .read_to_end(&mut content)
                .unwrap();
            assert_eq!(
                content.len() as u64,
                zeros - hole.length() + rest.len() as u64
            );
            assert!(content.ends_with(rest));
        }
    }
}
