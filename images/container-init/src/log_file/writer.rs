//! Appends lines to the log, and resumes after a failure without joining or repeating lines.

use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

use memchr::memchr;
use serde::{Deserialize, Serialize};

use super::files::{FileError, Log, begins_like_text};
use super::line_buffer::count_lines;

pub(super) struct Writer {
    dir: PathBuf,
    log: Option<Log>,
    /// The bytes that complete the last line of the log, after a write has ended in the middle of it.
    rest_of_line: Vec<u8>,
}

/// The result of a write.
#[derive(Deserialize, Serialize)]
pub(super) struct Report {
    /// The path of the log, or why it cannot be written.
    pub(super) file: Result<String, String>,
    pub(super) lost_lines: u64,
    /// Whether a later write must delete rotated files, even if there are no new lines.
    pub(super) has_files_of_burst: bool,
}

impl Writer {
    pub(super) fn new(dir: &Path) -> Self {
        Self {
            dir: dir.to_owned(),
            log: None,
            rest_of_line: Vec::new(),
        }
    }

    /// Appends whole lines.
    pub(super) fn write(&mut self, mut lines: &[u8]) -> Report {
        if self.log.take_if(|log| !log.is_in_place()).is_some() {
            self.rest_of_line.clear();
        }
        let result = self.append(&mut lines);
        Report {
            file: result
                .map(|path| path.display().to_string())
                .map_err(|error| error.to_string()),
            lost_lines: count_lines(lines),
            has_files_of_burst: self.log.as_mut().is_some_and(Log::clean_up),
        }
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

            if log.is_empty() && !begins_like_text(lines) {
                self.rest_of_line = b"\n".to_vec();
                continue;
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
