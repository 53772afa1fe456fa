//! Sorts lines by time in bounded memory. Lines of equal time keep their order, so a stack trace stays together.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Read, Seek, Write};

use jiff::Timestamp;

/// Lines beyond this size go to temporary files. `cat` may share a container's memory limit with the uploads.
pub(super) const MEMORY_BYTES_MAX: usize = 64 * 1024 * 1024;

/// The time of a line in nanoseconds since the epoch, and its text.
type Line = (i128, Vec<u8>);

/// An external merge sort.
pub(super) struct Sorter {
    lines: Vec<Line>,
    bytes: usize,
    bytes_max: usize,
    /// Temporary files with sorted lines, in the order in which they were written.
    runs: Vec<BufReader<File>>,
}

impl Sorter {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self {
            lines: Vec::new(),
            bytes: 0,
            bytes_max,
            runs: Vec::new(),
        }
    }

    pub(super) fn push(&mut self, time: Timestamp, text: Vec<u8>) -> io::Result<()> {
        self.bytes += text.capacity() + size_of::<Line>();
        self.lines.push((time.as_nanosecond(), text));
        if self.bytes > self.bytes_max {
            self.write_run().map_err(|error| with_advice(&error))?;
        }
        Ok(())
    }

    pub(super) fn write_to(mut self, out: &mut impl Write) -> io::Result<()> {
        if self.runs.is_empty() {
            return self
                .take_sorted()
                .try_for_each(|(_, text)| out.write_all(&text));
        }
        self.write_run().map_err(|error| with_advice(&error))?;

        let mut next_lines = BinaryHeap::new();
        for (index, run) in self.runs.iter_mut().enumerate() {
            next_lines.extend(read_line(run)?.map(|(time, text)| Reverse((time, index, text))));
        }
        while let Some(Reverse((_, index, text))) = next_lines.pop() {
            out.write_all(&text)?;
            let next_line = read_line(&mut self.runs[index])?;
            next_lines.extend(next_line.map(|(time, text)| Reverse((time, index, text))));
        }
        Ok(())
    }

    fn take_sorted(&mut self) -> impl Iterator<Item = Line> {
        self.bytes = 0;
        self.lines.sort_by_key(|(time, _)| *time);
        self.lines.drain(..)
    }

    fn write_run(&mut self) -> io::Result<()> {
        let mut run = BufWriter::new(tempfile::tempfile()?);
        for (time, text) in self.take_sorted() {
            run.write_all(&time.to_le_bytes())?;
            run.write_all(&text.len().to_le_bytes())?;
            run.write_all(&text)?;
        }
        let mut file = run.into_inner()?;
        file.rewind()?;
        self.runs.push(BufReader::new(file));
        Ok(())
    }
}

fn read_line(run: &mut BufReader<File>) -> io::Result<Option<Line>> {
    if run.fill_buf()?.is_empty() {
        return Ok(None);
    }
    let mut time = [0; size_of::<i128>()];
    run.read_exact(&mut time)?;
    let mut length = [0; size_of::<usize>()];
    run.read_exact(&mut length)?;
    let mut text = vec![0; usize::from_le_bytes(length)];
    run.read_exact(&mut text)?;
    Ok(Some((i128::from_le_bytes(time), text)))
}

fn with_advice(error: &io::Error) -> io::Error {
    io::Error::other(format!(
        "--sort cannot write a temporary file: {error}; set TMPDIR to a writable directory, or select fewer lines"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn temporary_files_give_the_order_of_a_stable_sort() {
        let mut rng = testing::Rng::from_environment();
        let mut sorter = Sorter::new(4096);
        let mut lines = Vec::new();
        for number in 0..1000 {
            let time = Timestamp::from_second(rng.below(20).try_into().unwrap()).unwrap();
            let text = format!("{number}\n");
            sorter.push(time, text.clone().into_bytes()).unwrap();
            lines.push((time, text));
        }
        assert!(sorter.runs.len() > 2);

        let mut sorted = Vec::new();
        sorter.write_to(&mut sorted).unwrap();
        lines.sort_by_key(|(time, _)| *time);
        let expected: String = lines.into_iter().map(|(_, text)| text).collect();
        assert_eq!(String::from_utf8(sorted).unwrap(), expected);
    }
}
