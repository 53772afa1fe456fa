//! Cuts one stream into whole lines, so that the lines of two streams can share a file.

use memchr::{memchr, memchr_iter, memrchr};

/// A longer line is split. This counts the bytes before the line end.
const LINE_BYTES_MAX: usize = 1024 * 1024;

/// Holds the line of a stream that has no end yet.
#[derive(Default)]
pub(crate) struct LineBuffer {
    unfinished: Vec<u8>,
}

impl LineBuffer {
    /// Passes on the lines that this chunk completes. The chunk must not be longer than the longest line.
    pub(crate) fn add(&mut self, mut chunk: &[u8], mut pass_on: impl FnMut(&[u8])) {
        if !self.unfinished.is_empty() {
            let room = LINE_BYTES_MAX - self.unfinished.len();
            let line_end = memchr(b'\n', chunk).unwrap_or(chunk.len());
            let (rest_of_line, after) = chunk.split_at(line_end.min(room));
            self.unfinished.extend_from_slice(rest_of_line);
            if after.is_empty() {
                return;
            }
            chunk = after.trim_prefix(b"\n");
            self.finish(&mut pass_on);
        }

        let whole_bytes = memrchr(b'\n', chunk).map_or(0, |end| end + 1);
        let (lines, unfinished) = chunk.split_at(whole_bytes);
        if !lines.is_empty() {
            pass_on(lines);
        }
        self.unfinished.extend_from_slice(unfinished);
    }

    /// Ends the unfinished line, if there is one.
    pub(crate) fn finish(&mut self, mut pass_on: impl FnMut(&[u8])) {
        if !self.unfinished.is_empty() {
            self.unfinished.push(b'\n');
            pass_on(&self.unfinished);
            self.unfinished.clear();
        }
    }
}

pub(super) fn count_lines(bytes: &[u8]) -> u64 {
    memchr_iter(b'\n', bytes).count() as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines_of(text: &[u8], chunk_bytes: usize) -> Vec<u8> {
        let mut buffer = LineBuffer::default();
        let mut output = Vec::new();
        let mut collect = |lines: &[u8]| {
            assert!(lines.ends_with(b"\n"));
            output.extend_from_slice(lines);
        };
        for chunk in text.chunks(chunk_bytes) {
            buffer.add(chunk, &mut collect);
        }
        buffer.finish(collect);
        output
    }

    #[test]
    fn bytes_stay_unchanged_wherever_the_chunks_end() {
        let text = b"one\r\n\n\n\xff\0two\nthree";
        for chunk_bytes in 1..=text.len() {
            assert_eq!(lines_of(text, chunk_bytes), [&text[..], b"\n"].concat());
        }
    }

    #[test]
    fn only_a_line_beyond_the_limit_is_split() {
        for (length, expected) in [(LINE_BYTES_MAX, 1), (LINE_BYTES_MAX + 1, 2)] {
            for chunk_bytes in [1000, 65_536] {
                let line = [vec![b'x'; length], vec![b'\n']].concat();
                let output = lines_of(&line, chunk_bytes);
                assert_eq!(count_lines(&output), expected);
                assert_eq!(output.len() as u64, length as u64 + expected);
            }
        }
    }
}
