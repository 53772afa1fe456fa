//! Reads a file with its trailing zeros and its holes, so that the end of its text can be found.

use std::fs;
use std::io;
use std::os::unix::fs::FileExt;

use rustix::fs::{SeekFrom, seek};
use rustix::io::Errno;
use tailing::disk::text_end::Bytes;

/// A file as the file system has it.
pub(super) struct RawFile<'f>(pub(super) &'f fs::File);

impl Bytes for RawFile<'_> {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.0.read_at(buffer, offset)
    }

    fn written_parts(&self, size: u64) -> io::Result<Vec<(u64, u64)>> {
        let mut parts = Vec::new();
        let mut at = 0;
        while at < size {
            let from = match seek(self.0, SeekFrom::Data(at)) {
                Ok(from) => from,
                Err(Errno::NXIO) => break,
                Err(Errno::INVAL | Errno::OPNOTSUPP) => return Ok(vec![(0, size)]),
                Err(error) => return Err(error.into()),
            };
            let to = seek(self.0, SeekFrom::Hole(from))?.min(size);
            parts.push((from, to));
            at = to.max(from + 1);
        }
        Ok(parts)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use tailing::disk::text_end::TextEnd;

    use super::*;

    fn end_of(parts: &[&[u8]]) -> u64 {
        let mut file = tempfile::tempfile().unwrap();
        for part in parts {
            file.write_all(part).unwrap();
        }
        let size = file.metadata().unwrap().len();
        TextEnd::default().find(&RawFile(&file), size, 1).unwrap()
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
        let file = tempfile::tempfile().unwrap();
        file.set_len(1 << 40).unwrap();
        let mut end = TextEnd::default();
        assert_eq!(end.find(&RawFile(&file), 1 << 40, 1).unwrap(), 0);
        FileExt::write_at(&file, b"one\n", 0).unwrap();
        assert_eq!(end.find(&RawFile(&file), 1 << 40, 1).unwrap(), 4);
        FileExt::write_at(&file, b"two\n", 4).unwrap();
        assert_eq!(end.find(&RawFile(&file), 1 << 40, 1).unwrap(), 8);
    }
}
