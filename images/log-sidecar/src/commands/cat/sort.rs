//! Sorts lines by time in bounded memory. Lines of equal time keep their order, so a stack trace stays together.

use std::io::{self, Write};

use external_sort::Sorter;
use jiff::Timestamp;

/// Lines beyond this size go to a temporary file. `cat` may share a container's memory limit with the uploads.
const MEMORY_BYTES_MAX: usize = 64 * 1024 * 1024;

pub(super) struct SortedLines(Sorter);

impl SortedLines {
    pub(super) fn new() -> Self {
        Self(Sorter::new(std::env::temp_dir(), MEMORY_BYTES_MAX))
    }

    pub(super) fn push(&mut self, time: Timestamp, text: &[u8]) -> io::Result<()> {
        // The bytes of a number that is never negative have the order of the number.
        let key = time.as_nanosecond().abs_diff(i128::MIN).to_be_bytes();
        self.0.push(&key, text).map_err(|error| {
            io::Error::other(format!(
                "--sort: {error}; set TMPDIR to a writable directory, or select fewer lines"
            ))
        })
    }

    pub(super) fn write_to(self, out: &mut impl Write) -> io::Result<()> {
        self.0.finish(|_, text| out.write_all(text))
    }
}
