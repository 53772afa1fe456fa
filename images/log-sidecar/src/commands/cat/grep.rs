//! Selects the lines that match `--grep`, with their records and their context.
//!
//! A record is a line with the lines that continue it, such as a stack trace. Without `--multiline`, each line is one.

use std::collections::VecDeque;
use std::io::{self, Write};

use jiff::Timestamp;
use regex::bytes::Regex;

use super::output::LineOutput;
use crate::commands::request::Request;
use crate::container::{Entry, Output};
use crate::times::LineFormat;
use crate::times::records::{RecordStarts, TRACEBACK, names_exception};

/// Maximum size of the lines that are kept in case a match follows. The oldest lines are dropped first.
const PENDING_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Filters consecutive lines.
pub(super) struct Grep<'a> {
    request: &'a Request<'a>,
    format: Option<&'a LineFormat>,
    starts: RecordStarts,
    record: Record,
    /// The output of the container that has written the latest line.
    output: Output,
    /// The latest record of the other output, which may still continue.
    interrupted: Record,
    /// The latest lines that were not printed.
    pending: VecDeque<PendingLine>,
    pending_bytes: usize,
    /// Number of lines that are still to be printed after the last match.
    remaining_after: usize,
    /// Whether lines were left out since the last printed one.
    has_gap: bool,
}

struct PendingLine {
    text: Vec<u8>,
    time: Timestamp,
    /// The number of its record.
    record: u64,
}

/// The record of the latest line of an output.
#[derive(Default)]
struct Record {
    number: u64,
    /// The lines from before an interruption that were not printed.
    earlier: Vec<PendingLine>,
    earlier_bytes: usize,
    /// Time of the first line; `None` at the beginning of a file.
    time: Option<Timestamp>,
    has_timestamp: bool,
    is_within_traceback: bool,
    is_match: bool,
}

// === impl Grep ===

impl<'a> Grep<'a> {
    pub(super) fn new(request: &'a Request<'a>, format: Option<&'a LineFormat>) -> Self {
        Self {
            request,
            format,
            starts: RecordStarts::default(),
            record: Record::default(),
            output: Output::Stdout,
            interrupted: Record {
                number: 1,
                ..Record::default()
            },
            pending: VecDeque::new(),
            pending_bytes: 0,
            remaining_after: 0,
            has_gap: true,
        }
    }

    /// Forgets the earlier lines, because the next line does not follow them.
    pub(super) fn interrupt(&mut self) {
        *self = Self::new(self.request, self.format);
    }

    pub(super) fn line(
        &mut self,
        line: &[u8],
        time: Timestamp,
        output: Option<Output>,
        out: &mut LineOutput<'_, impl Write>,
    ) -> io::Result<()> {
        let request = self.request;
        let is_match = request
            .pattern
            .as_ref()
            .is_none_or(|pattern| matches(pattern, line));
        let has_context = request.lines_before > 0 || request.lines_after > 0;
        if !has_context && !request.is_multiline {
            return if is_match {
                out.line(line, time)
            } else {
                Ok(())
            };
        }

        self.assign_to_record(line, output);
        let time = *self.record.time.get_or_insert(time);
        self.record.is_match |= is_match;
        if self.record.is_match {
            if std::mem::take(&mut self.has_gap) && has_context {
                out.separator()?;
            }
            for earlier in self.record.earlier.drain(..).chain(self.pending.drain(..)) {
                out.line(&earlier.text, earlier.time)?;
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
        self.pending.push_back(PendingLine {
            text: line.to_vec(),
            time,
            record: self.record.number,
        });
        while self.pending_bytes > PENDING_BYTES_MAX {
            self.drop_oldest();
        }
        Ok(())
    }

    /// Begins a new record, unless the line continues the current one of its output.
    fn assign_to_record(&mut self, line: &[u8], output: Option<Output>) {
        if !self.request.is_multiline {
            return self.begin_record(Record::default());
        }
        // A container runtime adds its timestamp to each line of a stack trace.
        let entry = Entry::parse(line);
        let text = entry.as_ref().map_or(line, |entry| &entry.text);
        let output = output
            .or(entry.as_ref().map(|entry| entry.output))
            .unwrap_or(self.output);
        if output != self.output {
            self.output = output;
            std::mem::swap(&mut self.record, &mut self.interrupted);
            self.keep_only_context();
        }
        let has_timestamp = self.starts.has_timestamp(self.format, text);
        if let Some(next) = self.record.advance(text, has_timestamp) {
            self.begin_record(next);
        }
    }

    fn begin_record(&mut self, record: Record) {
        let number = self.record.number.max(self.interrupted.number) + 1;
        self.record = Record { number, ..record };
        self.keep_only_context();
    }

    /// Drops the pending lines that a match in the next line would not print. An open record keeps its own.
    fn keep_only_context(&mut self) {
        while self.pending.len() > self.request.lines_before
            && let Some(line) = self.drop_oldest()
        {
            let mut open = [&mut self.record, &mut self.interrupted].into_iter();
            if let Some(record) =
                open.find(|it| it.number == line.record && it.earlier_bytes < PENDING_BYTES_MAX)
            {
                record.earlier_bytes += memory_of(&line.text);
                record.earlier.push(line);
            }
        }
    }

    fn drop_oldest(&mut self) -> Option<PendingLine> {
        let line = self.pending.pop_front()?;
        self.pending_bytes -= memory_of(&line.text);
        self.has_gap = true;
        Some(line)
    }
}

fn memory_of(line: &[u8]) -> usize {
    line.len() + size_of::<PendingLine>()
}

/// A line that ends in CRLF is tried with and without the CR, so that both `x$` and `x\r$` match.
fn matches(pattern: &Regex, line: &[u8]) -> bool {
    let text = line.trim_suffix(b"\n");
    // Only a pattern that spells the line break sees it. Otherwise `^$` and `\s$` would match every line.
    let names_line_break = || pattern.as_str().contains(r"\n");
    pattern.is_match(text)
        || line
            .strip_suffix(b"\r\n")
            .is_some_and(|text| pattern.is_match(text))
        || names_line_break() && pattern.is_match(line)
}

// === impl Record ===

impl Record {
    /// Returns the record that a line begins, unless it continues this one.
    fn advance(&mut self, text: &[u8], has_timestamp: bool) -> Option<Self> {
        if !has_timestamp && text.first().is_none_or(u8::is_ascii_whitespace) {
            return None;
        }

        // Python ends a stack trace with a line that is not indented.
        let ends_traceback = self.is_within_traceback;
        self.is_within_traceback = text.starts_with(TRACEBACK);
        let is_of_trace = ends_traceback || self.is_within_traceback || names_exception(text);
        let continues = !has_timestamp && (self.has_timestamp || is_of_trace);
        (!continues).then(|| Self {
            has_timestamp,
            ..Self::default()
        })
    }
}
