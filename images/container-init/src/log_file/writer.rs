//! Appends lines to the log, and resumes after a failure without joining or repeating lines.

use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

use memchr::memchr;

use super::files::{FileError, Log};
use super::line_buffer::count_lines;

pub(super) struct Writer {
    dir: PathBuf,
    log: Option<Log>,
    /// The bytes that complete the last line of the log, after a write has ended in the middle of it.
    rest_of_line: Vec<u8>,
}

pub(super) struct WriteFailure {
    pub(super) error: FileError,
    pub(super) lost_lines: u64,
}

impl Writer {
    pub(super) fn new(dir: &Path) -> Self {
        Self {
            dir: dir.to_owned(),
            log: None,
            rest_of_line: Vec::new(),
        }
    }

    /// Appends whole lines, and returns the path of the log.
    pub(super) fn write(&mut self, mut lines: &[u8]) -> Result<PathBuf, WriteFailure> {
        if self.log.take_if(|log| !log.is_in_place()).is_some() {
            self.rest_of_line.clear();
        }
        self.append(&mut lines).map_err(|error| WriteFailure {
            error,
            lost_lines: count_lines(lines),
        })
    }

    /// Leaves the lines that were not written in `lines`.
    fn append(&mut self, lines: &mut &[u8]) -> Result<PathBuf, FileError> {
        loop {
            let log = match &mut self.log {
                Some(log) => log,
                None => {
                    let log = Log::claim(&self.dir)?;
                    if log.has_unfinished_line() {
                        self.rest_of_line = b"\n".to_vec();
                    }
                    self.log.insert(log)
                }
            };
            let (written, result) = write_some(log, &self.rest_of_line);
            self.rest_of_line.drain(..written);
            result?;

            let Ok(room) = log.make_room() else {
                // Claiming a log again reports the error, or finds another name.
                self.log = None;
                continue;
            };
            if lines.is_empty() {
                return Ok(log.path.clone());
            }

            let part = &lines[..end_of_line(lines, usize::try_from(room).unwrap_or(usize::MAX))];
            let (written, result) = write_some(log, part);
            let started = end_of_line(part, written);
            self.rest_of_line = part[written..started].to_vec();
            *lines = &lines[started..];
            result?;
        }
    }
}

/// The length of the first whole lines that have at least `bytes` bytes, or else that of all lines.
fn end_of_line(lines: &[u8], bytes: usize) -> usize {
    let Some(last) = bytes.min(lines.len()).checked_sub(1) else {
        return 0;
    };
    memchr(b'\n', &lines[last..]).map_or(lines.len(), |offset| last + offset + 1)
}

/// Writes until everything is written or an error occurs, and returns how many bytes were written.
fn write_some(log: &Log, bytes: &[u8]) -> (usize, Result<(), FileError>) {
    let mut written = 0;
    while written < bytes.len() {
        let error = match (&log.file).write(&bytes[written..]) {
            Ok(0) => io::Error::from(ErrorKind::WriteZero),
            Ok(length) => {
                written += length;
                continue;
            }
            Err(error) if error.kind() == ErrorKind::Interrupted => continue,
            Err(error) => error,
        };
        return (written, Err(FileError::at(&log.path)(error)));
    }
    (written, Ok(()))
}
