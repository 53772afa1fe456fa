//! Skips the zeros at the beginning of a truncated log.
//!
//! A program that has opened its log without `O_APPEND` keeps its offset when `copytruncate` empties the file. Its next
//! line then follows a hole, which is not a part of the log. Copies and archives of the file have the same zeros.

use std::fs;
use std::io::{self, BufRead, BufReader, Read};
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use rustix::fs::{SeekFrom, seek};
use tailing::disk::WINDOW_BYTES;

use super::offset_reader::OffsetReader;
use super::saved_holes::{Hole, Revision, SavedHoles};

/// Minimum number of zeros in a hole. The same number of bytes after the hole must be text. Other zeros belong to
/// binary content.
pub(super) const HOLE_BYTES_MIN: u64 = 16;

/// The hole in an uncompressed file.
#[derive(Default)]
pub(super) struct LeadingHole {
    length: u64,
    /// Whether the offsets of the file include the hole.
    is_saved: bool,
    /// The revision of [`SavedHoles`] that has decided `is_saved`.
    revision: Revision,
}

impl LeadingHole {
    /// The position in the file from which offsets count.
    pub(super) fn skipped(&self) -> u64 {
        if self.is_saved { 0 } else { self.length }
    }

    pub(super) fn is_stale(&self, saved: &SavedHoles) -> bool {
        self.length > 0 && self.revision != saved.revision()
    }

    /// Finds the hole again in a file that has changed. The text of the file ends at `end`.
    pub(super) fn update(
        &mut self,
        file: &Arc<fs::File>,
        end: u64,
        saved: &SavedHoles,
    ) -> io::Result<()> {
        let is_zero_at = |offset| {
            let mut byte = [0];
            file.read_at(&mut byte, offset).map(|_| byte == [0])
        };
        if end == 0 || !is_zero_at(0)? {
            *self = Self::default();
            return Ok(());
        }

        let has_moved =
            self.length == 0 || is_zero_at(self.length)? || !is_zero_at(self.length - 1)?;
        let known_zeros = if has_moved {
            // Without support for sparse files, all zeros are read.
            seek(file, SeekFrom::Data(0)).unwrap_or(0)
        } else {
            self.length
        };
        let mut reader = BufReader::new(OffsetReader(Arc::clone(file), known_zeros));
        let mut hole = read_hole(&mut reader)?;
        hole.length += known_zeros;
        if has_moved && !is_hole(&hole) {
            *self = Self::default();
            return Ok(());
        }

        // Reserved space after the text will be overwritten.
        hole.text
            .truncate(end.saturating_sub(hole.length).min(WINDOW_BYTES) as usize);
        *self = Self {
            length: hole.length,
            revision: saved.revision(),
            is_saved: saved.includes(&hole, |buffer, offset| file.read_at(buffer, offset))?,
        };
        Ok(())
    }
}

/// The content of an archive without its leading hole, unless that hole `is_saved`.
pub(super) fn skip(
    content: impl Read + Send + 'static,
    is_saved: impl FnOnce(&Hole) -> io::Result<bool>,
) -> io::Result<Box<dyn Read + Send>> {
    let mut reader = BufReader::new(content);
    let hole = read_hole(&mut reader)?;
    let kept_zeros = if is_hole(&hole) && !is_saved(&hole)? {
        0
    } else {
        hole.length
    };
    let beginning = io::repeat(0)
        .take(kept_zeros)
        .chain(io::Cursor::new(hole.text));
    Ok(Box::new(beginning.chain(reader)))
}

fn is_hole(hole: &Hole) -> bool {
    let is_before_text = (hole.text.iter().take(HOLE_BYTES_MIN as usize))
        .take_while(|byte| **byte != b'\n')
        .all(|byte| *byte != 0);
    hole.length >= HOLE_BYTES_MIN && is_before_text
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

fn read_hole(reader: &mut impl BufRead) -> io::Result<Hole> {
    let length = skip_zeros(reader)?;
    let mut text = Vec::new();
    reader.take(WINDOW_BYTES).read_to_end(&mut text)?;
    Ok(Hole { length, text })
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
            let mut hole = LeadingHole::default();
            hole.update(&file, zeros + rest.len() as u64, &SavedHoles::default())
                .unwrap();
            assert_eq!(hole.skipped(), if is_hole { zeros } else { 0 });

            let mut content = Vec::new();
            skip(OffsetReader(file, 0), |_| Ok(false))
                .unwrap()
                .read_to_end(&mut content)
                .unwrap();
            assert_eq!(
                content.len() as u64,
                zeros - hole.skipped() + rest.len() as u64
            );
            assert!(content.ends_with(rest));
        }
    }
}
