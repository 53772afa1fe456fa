//! Sorts more records than fit into memory, by a merge of sorted runs in a temporary file.
//!
//! A database that gets its records in the order of their keys writes each page once. In another order, it writes
//! most of its pages again for each commit.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, BufRead, BufReader, BufWriter, Read, Seek, Write};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;

use crate::file_names::SORTING_FILE;
use anyhow::{Context, Result};
use queue::records::Record;

/// Size of the batches in which the sorted records are passed on.
const BATCH_BYTES: usize = 1024 * 1024;

/// Collects records in any order.
pub(crate) struct Sorter {
    file: File,
    /// Position in the file at which each run ends.
    run_ends: Vec<u64>,
}

/// The rest of a sorted run.
struct Run<'a> {
    file: &'a File,
    position: u64,
    end: u64,
}

// === impl Sorter ===

impl Sorter {
    pub(crate) fn new(dir: &Path) -> Result<Self> {
        let path = dir.join(SORTING_FILE);
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).truncate(true);
        let file = options.mode(0o600).open(&path);
        let file =
            file.with_context(|| format!("creating the temporary file {} failed", path.display()))?;
        fs::remove_file(&path)?;
        Ok(Self {
            file,
            run_ends: Vec::new(),
        })
    }

    pub(crate) fn add(&mut self, mut records: Vec<Record>) -> Result<()> {
        records.sort_unstable();
        let mut output = BufWriter::new(&self.file);
        for (key, value) in &records {
            for bytes in [key, value] {
                output.write_all(&u32::try_from(bytes.len())?.to_be_bytes())?;
                output.write_all(bytes)?;
            }
        }
        self.run_ends.push(output.stream_position()?);
        Ok(())
    }

    /// Calls `take` with all records in the order of their keys, some at a time.
    pub(crate) fn finish(self, mut take: impl FnMut(&[Record]) -> Result<()>) -> Result<()> {
        let mut runs = Vec::new();
        let mut next_records = BinaryHeap::new();
        let mut position = 0;
        for &end in &self.run_ends {
            let mut run = BufReader::new(Run {
                file: &self.file,
                position,
                end,
            });
            if let Some(record) = read_record(&mut run)? {
                next_records.push(Reverse((record, runs.len())));
            }
            runs.push(run);
            position = end;
        }

        let mut batch = Vec::new();
        let mut batch_bytes = 0;
        while let Some(Reverse((record, run))) = next_records.pop() {
            if let Some(next) = read_record(&mut runs[run])? {
                next_records.push(Reverse((next, run)));
            }
            batch_bytes += record.0.len() + record.1.len();
            batch.push(record);
            if batch_bytes >= BATCH_BYTES || next_records.is_empty() {
                take(&batch)?;
                batch.clear();
                batch_bytes = 0;
            }
        }
        Ok(())
    }
}

fn read_record(run: &mut impl BufRead) -> io::Result<Option<Record>> {
    if run.fill_buf()?.is_empty() {
        return Ok(None);
    }
    let key = read_bytes(run)?;
    let value = read_bytes(run)?;
    Ok(Some((key, value)))
}

fn read_bytes(run: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    run.read_exact(&mut length)?;
    let mut bytes = vec![0; u32::from_be_bytes(length) as usize];
    run.read_exact(&mut bytes)?;
    Ok(bytes)
}

// === impl Run ===

impl Read for Run<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let wanted = (self.end - self.position).min(buffer.len() as u64) as usize;
        let length = self.file.read_at(&mut buffer[..wanted], self.position)?;
        self.position += length as u64;
        Ok(length)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_records_come_out_in_the_order_of_their_keys() {
        let dir = tempfile::tempdir().unwrap();
        let record = |number: u8| (vec![number], vec![number; usize::from(number) * 100]);
        let mut sorter = Sorter::new(dir.path()).unwrap();
        for rest in [2, 0, 7, 1] {
            let numbers = (0..=255).rev().filter(|number| number % 3 == rest);
            sorter.add(numbers.map(record).collect()).unwrap();
        }

        let mut sorted = Vec::new();
        let result = sorter.finish(|batch| {
            sorted.extend_from_slice(batch);
            Ok(())
        });
        result.unwrap();
        assert!(sorted.into_iter().eq((0..=255).map(record)));
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
    }
}
