//! Sorts more records than fit into memory, by a merge of sorted runs in a temporary file.

#![forbid(unsafe_code)]

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Read, Seek, Write};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

/// A record begins with the lengths of its key and of its value.
const HEAD_BYTES: usize = 2 * size_of::<usize>();
const BUFFER_BYTES: usize = 64 * 1024;

/// Collects records in any order, and returns them in the order of their keys. Records with equal keys keep their order.
pub struct Sorter {
    dir: PathBuf,
    bytes_max: usize,
    /// The records since the last run.
    buffer: Vec<u8>,
    /// Where each of them begins.
    starts: Vec<usize>,
    /// Created for the first run.
    file: Option<File>,
    runs: Vec<Range<u64>>,
}

/// The rest of a sorted run.
struct Run<'a> {
    file: &'a File,
    rest: Range<u64>,
}

// === impl Sorter ===

impl Sorter {
    /// Records beyond `bytes_max` go to a file without a name in `dir`.
    #[must_use]
    pub fn new(dir: PathBuf, bytes_max: usize) -> Self {
        Self {
            dir,
            bytes_max,
            buffer: Vec::with_capacity(bytes_max),
            starts: Vec::new(),
            file: None,
            runs: Vec::new(),
        }
    }

    /// Adds a record.
    ///
    /// # Errors
    /// The temporary file cannot be written.
    pub fn push(&mut self, key: &[u8], value: &[u8]) -> io::Result<()> {
        let used = self.buffer.len() + size_of_val(&self.starts[..]);
        if used + HEAD_BYTES + key.len() + value.len() > self.bytes_max {
            self.write_run()?;
        }
        self.starts.push(self.buffer.len());
        for part in [
            &key.len().to_ne_bytes(),
            &value.len().to_ne_bytes(),
            key,
            value,
        ] {
            self.buffer.extend_from_slice(part);
        }
        Ok(())
    }

    /// Calls `take` with the key and the value of each record.
    ///
    /// # Errors
    /// `take` fails, or the temporary file cannot be used.
    pub fn finish<E: From<io::Error>>(
        mut self,
        mut take: impl FnMut(&[u8], &[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        if self.file.is_none() {
            self.sort();
            return self.starts.iter().try_for_each(|start| {
                let (key, value) = key_and_value(&self.buffer[*start..]);
                take(key, value)
            });
        }
        self.write_run()?;
        self.buffer = Vec::new();

        let mut runs = Vec::new();
        let mut next_records = BinaryHeap::new();
        for (index, (file, rest)) in self.file.iter().cycle().zip(self.runs).enumerate() {
            let run = runs.push_mut(BufReader::with_capacity(BUFFER_BYTES, Run { file, rest }));
            let (mut key, mut value) = (Vec::new(), Vec::new());
            if read_record(run, &mut key, &mut value)? {
                next_records.push(Reverse((key, index, value)));
            }
        }
        while let Some(Reverse((mut key, index, mut value))) = next_records.pop() {
            take(&key, &value)?;
            if read_record(&mut runs[index], &mut key, &mut value)? {
                next_records.push(Reverse((key, index, value)));
            }
        }
        Ok(())
    }

    fn sort(&mut self) {
        self.starts
            .sort_by_key(|start| key_and_value(&self.buffer[*start..]).0);
    }

    fn write_run(&mut self) -> io::Result<()> {
        self.sort();
        self.append_to_file().map_err(|error| {
            let message = format!(
                "writing a temporary file in {} failed: {error}",
                self.dir.display()
            );
            io::Error::new(error.kind(), message)
        })?;
        self.buffer.clear();
        self.starts.clear();
        Ok(())
    }

    fn append_to_file(&mut self) -> io::Result<()> {
        let file = self
            .file
            .take()
            .map_or_else(|| tempfile::tempfile_in(&self.dir), Ok)?;
        let mut output = BufWriter::with_capacity(BUFFER_BYTES, self.file.insert(file));
        let run_start = output.stream_position()?;
        for start in &self.starts {
            let record = &self.buffer[*start..];
            let [key_bytes, value_bytes] = lengths(record);
            output.write_all(&record[..HEAD_BYTES + key_bytes + value_bytes])?;
        }
        self.runs.push(run_start..output.stream_position()?);
        Ok(())
    }
}

fn lengths(record: &[u8]) -> [usize; 2] {
    let (numbers, _) = record.as_chunks();
    [numbers[0], numbers[1]].map(usize::from_ne_bytes)
}

fn key_and_value(record: &[u8]) -> (&[u8], &[u8]) {
    let [key_bytes, value_bytes] = lengths(record);
    record[HEAD_BYTES..][..key_bytes + value_bytes].split_at(key_bytes)
}

/// Returns false at the end of the run.
fn read_record(run: &mut impl BufRead, key: &mut Vec<u8>, value: &mut Vec<u8>) -> io::Result<bool> {
    if run.fill_buf()?.is_empty() {
        return Ok(false);
    }
    let mut head = [0; HEAD_BYTES];
    run.read_exact(&mut head)?;
    for (part, length) in [key, value].into_iter().zip(lengths(&head)) {
        part.resize(length, 0);
        run.read_exact(part)?;
    }
    Ok(true)
}

// === impl Run ===

impl Read for Run<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let wanted = (self.rest.end - self.rest.start).min(buffer.len() as u64) as usize;
        let length = self.file.read_at(&mut buffer[..wanted], self.rest.start)?;
        self.rest.start += length as u64;
        Ok(length)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_limit_gives_the_order_of_a_stable_sort() {
        let mut rng = testing::Rng::from_environment();
        let dir = tempfile::tempdir().unwrap();
        for (bytes_max, needs_file) in [(1, true), (4096, true), (1 << 20, false)] {
            let record = |number: usize| {
                (
                    vec![b'k'; rng.below(20)],
                    number.to_string().repeat(number % 9).into_bytes(),
                )
            };
            let mut records = Vec::from_iter((0..1000).map(record));
            let mut sorter = Sorter::new(dir.path().to_owned(), bytes_max);
            for (key, value) in &records {
                sorter.push(key, value).unwrap();
            }
            assert_eq!(sorter.file.is_some(), needs_file);
            assert_eq!(dir.path().read_dir().unwrap().count(), 0);

            let mut sorted = Vec::new();
            let result = sorter.finish(|key, value| {
                sorted.push((key.to_vec(), value.to_vec()));
                io::Result::Ok(())
            });
            result.unwrap();
            records.sort_by(|(one, _), (other, _)| one.cmp(other));
            assert_eq!(sorted, records);
        }
    }
}
