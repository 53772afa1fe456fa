//! Writes selected lines as text or JSON, with their source and in time order if that is requested.

use std::io::{self, Write};

use jiff::Timestamp;
use serde_json::{Value, json};
use tailing::generation::unescaped;

use super::sort::SortedLines;
use crate::commands::request::Request;
use crate::owner::{KINDS, Owner};

/// The destination of selected lines.
pub(super) struct LineOutput<'a, W> {
    out: W,
    request: &'a Request<'a>,
    sorter: Option<SortedLines>,
    /// The members that a line of the current file has in JSON.
    members: Value,
    /// The text before each line of the current file; empty without `--with-source`.
    prefix: String,
    /// Whether the last line that was printed has an end.
    is_at_line_start: bool,
    has_printed: bool,
}

impl<'a, W: Write> LineOutput<'a, W> {
    pub(super) fn new(out: W, request: &'a Request<'a>) -> Self {
        Self {
            out,
            request,
            sorter: request.is_sorted.then(SortedLines::new),
            members: Value::Null,
            prefix: String::new(),
            is_at_line_start: true,
            has_printed: false,
        }
    }

    /// Sets where the following lines come from.
    pub(super) fn set_source(&mut self, stream: &str, escaped_file: &str, owner: &Owner) {
        self.members = json!({"stream": stream, "line": ""});
        for (kind, name) in owner {
            self.members[kind] = json!(name);
        }
        if !self.request.has_source {
            return;
        }

        let file = String::from_utf8_lossy(&unescaped(escaped_file)).into_owned();
        self.members["file"] = json!(file);

        let names: Vec<&str> = ["host"]
            .iter()
            .chain(&KINDS)
            .filter_map(|kind| owner.get(kind))
            .map(String::as_str)
            .collect();
        let source = if names.is_empty() {
            format!("{stream} {file}: ")
        } else {
            format!("{stream} {} {file}: ", names.join("/"))
        };
        // A file name may have line breaks, or commands for the terminal.
        self.prefix = source.replace(char::is_control, "?");
    }

    /// Prints a line, which has its line break unless it is the last one of a file.
    pub(super) fn line(&mut self, line: &[u8], time: Timestamp) -> io::Result<()> {
        let text = line.trim_suffix(b"\n");
        let formatted = if self.request.is_json {
            self.members["line"] = json!(String::from_utf8_lossy(text));
            format!("{}\n", self.members).into_bytes()
        } else if self.request.has_source || self.request.is_sorted {
            [self.prefix.as_bytes(), text, b"\n"].concat()
        } else {
            return self.bytes(line);
        };
        match &mut self.sorter {
            Some(sorter) => sorter.push(time, &formatted),
            None => self.bytes(&formatted),
        }
    }

    /// Separates two groups of lines, as grep does. Sorted lines have no groups, and JSON must stay valid.
    pub(super) fn separator(&mut self) -> io::Result<()> {
        if !self.has_printed || self.request.is_json || self.request.is_sorted {
            return Ok(());
        }
        self.end_line()?;
        self.bytes(b"--\n")
    }

    /// Prints content as it is.
    pub(super) fn bytes(&mut self, content: &[u8]) -> io::Result<()> {
        if let Some(last_byte) = content.last() {
            self.is_at_line_start = *last_byte == b'\n';
            self.has_printed = true;
        }
        self.out.write_all(content)
    }

    /// Adds a line break, unless the last line has one.
    pub(super) fn end_line(&mut self) -> io::Result<()> {
        if self.is_at_line_start {
            return Ok(());
        }
        self.bytes(b"\n")
    }

    pub(super) fn take_has_printed(&mut self) -> bool {
        std::mem::take(&mut self.has_printed)
    }

    pub(super) fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }

    /// Prints the lines that were held back for sorting.
    pub(super) fn finish(&mut self) -> io::Result<()> {
        if let Some(sorter) = self.sorter.take() {
            sorter.write_to(&mut self.out)?;
        }
        self.flush()
    }
}
