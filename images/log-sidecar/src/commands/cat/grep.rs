//! Selects the lines that match `--grep`, with their records and their context.
//!
//! A record is a line with the lines that continue it, such as a stack trace. Without `--multiline`, each line is one.

use std::collections::VecDeque;
use std::io::{self, Write};

use jiff::Timestamp;
use regex::bytes::Regex;

use super::output::LineOutput;
use crate::commands::request::Request;
use crate::container::Entry;
use crate::times::has_timestamp;

/// Maximum size of the lines that are kept in case a match follows. The oldest lines are dropped first.
const PENDING_BYTES_MAX: usize = 16 * 1024 * 1024;

/// First line of a stack trace of Python, which ends with a line that is not indented.
const TRACEBACK: &[u8] = b"Traceback (";

/// Filters consecutive lines.
pub(super) struct Grep<'a> {
    request: &'a Request<'a>,
    record: Record,
    /// The latest lines that were not printed, with their times.
    pending: VecDeque<(Vec<u8>, Timestamp)>,
    pending_bytes: usize,
    /// Number of lines that are still to be printed after the last match.
    remaining_after: usize,
    /// Whether lines were left out since the last printed one.
    has_gap: bool,
}

/// The record of the latest line.
#[derive(Default)]
struct Record {
    /// Time of the first line; `None` at the beginning of a file.
    time: Option<Timestamp>,
    has_timestamp: bool,
    is_within_traceback: bool,
    is_match: bool,
}

// === impl Grep ===

impl<'a> Grep<'a> {
    pub(super) fn new(request: &'a Request<'a>) -> Self {
        Self {
            request,
            record: Record::default(),
            pending: VecDeque::new(),
            pending_bytes: 0,
            remaining_after: 0,
            has_gap: true,
        }
    }

    /// Forgets the earlier lines, because the next line does not follow them.
    pub(super) fn interrupt(&mut self) {
        *self = Self::new(self.request);
    }

    pub(super) fn line(
        &mut self,
        line: &[u8],
        time: Timestamp,
        out: &mut LineOutput<'_, impl Write>,
    ) -> io::Result<()> {
        let request = self.request;
        let is_match = request.pattern.is_none_or(|pattern| matches(pattern, line));
        let has_context = request.lines_before > 0 || request.lines_after > 0;
        if !has_context && !request.is_multiline {
            return if is_match {
                out.line(line, time)
            } else {
                Ok(())
            };
        }

        self.assign_to_record(line);
        let time = *self.record.time.get_or_insert(time);
        self.record.is_match |= is_match;
        if self.record.is_match {
            if std::mem::take(&mut self.has_gap) && has_context {
                out.separator()?;
            }
            for (line, time) in self.pending.drain(..) {
                out.line(&line, time)?;
            }
            self.pending_bytes = 0;
            self.remaining_after = request.lines_after;
            return out.line(line, time);
        }
        if self.remaining_after > 0 {
            self.remaining_after -= 1;
            return out.line(line, time);
        }

        self.pending_bytes += memory_of(line);
        self.pending.push_back((line.to_vec(), time));
        while self.pending_bytes > PENDING_BYTES_MAX {
            self.drop_oldest();
        }
        Ok(())
    }

    /// Begins a new record, unless the line continues the current one.
    fn assign_to_record(&mut self, line: &[u8]) {
        if self.request.is_multiline {
            // A container runtime adds its timestamp to each line of a stack trace.
            let entry = Entry::parse(line);
            let text = entry.as_ref().map_or(line, |entry| &entry.text);
            if self.record.advance(text) {
                return;
            }
        } else {
            self.record = Record::default();
        }
        while self.pending.len() > self.request.lines_before {
            self.drop_oldest();
        }
    }

    fn drop_oldest(&mut self) {
        if let Some((line, _)) = self.pending.pop_front() {
            self.pending_bytes -= memory_of(&line);
            self.has_gap = true;
        }
    }
}

fn memory_of(line: &[u8]) -> usize {
    line.len() + size_of::<(Vec<u8>, Timestamp)>()
}

/// A line that ends in CRLF is tried with and without the CR, so that both `x$` and `x\r$` match.
fn matches(pattern: &Regex, line: &[u8]) -> bool {
    pattern.is_match(line)
        || line
            .strip_suffix(b"\r\n")
            .is_some_and(|text| pattern.is_match(text))
}

// === impl Record ===

impl Record {
    /// Returns whether a line continues this record. Otherwise this becomes the record that the line begins.
    fn advance(&mut self, text: &[u8]) -> bool {
        let has_timestamp = text.starts_with(b"{\"") || has_timestamp(text);
        if !has_timestamp && text.first().is_none_or(u8::is_ascii_whitespace) {
            return true;
        }

        let ends_traceback = self.is_within_traceback;
        self.is_within_traceback = text.starts_with(TRACEBACK);
        let is_of_trace = ends_traceback || self.is_within_traceback || names_exception(text);
        if !has_timestamp && (self.has_timestamp || is_of_trace) {
            return true;
        }
        *self = Self {
            has_timestamp,
            ..Self::default()
        };
        false
    }
}

/// Whether a line begins like `java.io.IOException:` or `Caused by:`.
fn names_exception(text: &[u8]) -> bool {
    let name = text
        .split(|byte| *byte == b':' || byte.is_ascii_whitespace())
        .next()
        .unwrap_or_default();
    let is_class =
        name.contains(&b'.') && (name.ends_with(b"Exception") || name.ends_with(b"Error"));
    is_class || text.starts_with(b"Caused by:")
}
