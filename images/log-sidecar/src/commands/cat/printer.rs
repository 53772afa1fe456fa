//! Prints the wanted lines of content that comes in pieces of any length.

use std::io::{self, Write};

use anyhow::Result;
use memchr::memchr;
use serde_json::json;
use tailing::generation::Origin;

use super::{Notes, Request, stored};
use crate::commands::read::Part;
use crate::container::{Entry, Output};
use crate::owner::Owner;
use crate::times::{LineTimes, TimeFormat};

/// Longest line that is joined from its parts. A longer line is printed as several, so that a line without an
/// end does not fill the memory.
const MESSAGE_BYTES_MAX: usize = 64 * 1024 * 1024;

/// A writer that receives the content of one file after the other and prints the selected lines.
pub(super) struct Printer<'a, W> {
    out: W,
    request: &'a Request<'a>,
    /// Stream and name of the file.
    file: (String, String),
    /// Namespace, pod and container of the current object.
    owner: Owner,
    /// Reads the times of the lines; `None` if lines are not chosen by them.
    times: Option<LineTimes>,
    /// Whether the current object was uploaded within the requested time range. `None` if its lines have their
    /// own timestamps.
    is_part_wanted: Option<bool>,
    /// Whether the current object was uploaded within the requested time range, and `--times` is `auto`.
    is_uploaded_in_time: bool,
    /// Beginning of a line whose end is in the next piece.
    line: Vec<u8>,
    /// Lines that a container wrote to each of its outputs, joined from the parts that were read so far.
    messages: [Message; 2],
    /// Whether the last line that was printed has an end.
    is_at_line_start: bool,
    findings: FileFindings,
}

/// Properties of the current file that the user may need a note about.
#[derive(Default)]
struct FileFindings {
    has_parts_with_times: bool,
    has_parts_without_times: bool,
    /// Whether `--only` was given and some lines do not name their output.
    has_lines_without_output: bool,
    /// Whether lines were skipped because of their timestamps, although they were uploaded within the range.
    has_late_lines: bool,
}

/// A line that a container runtime may have split.
#[derive(Default)]
struct Message {
    text: Vec<u8>,
    /// Whether the first part of the line was selected; `None` until that part has arrived.
    is_wanted: Option<bool>,
}

// === impl Printer ===

impl<'a, W: Write> Printer<'a, W> {
    pub(super) fn new(out: W, request: &'a Request<'a>) -> Self {
        let times = request.line_times();
        Self {
            out,
            request,
            file: <(String, String)>::default(),
            owner: Owner::new(),
            times: times.map(|format| LineTimes::new(format, request.zone.clone())),
            is_part_wanted: None,
            is_uploaded_in_time: false,
            line: Vec::new(),
            messages: <[Message; 2]>::default(),
            is_at_line_start: true,
            findings: FileFindings::default(),
        }
    }

    /// Adds the name of the current file to the notes that apply to it.
    pub(super) fn add_notes(&self, file: &str, notes: &mut Notes) {
        let findings = &self.findings;
        let is_auto = self.request.times == Some(TimeFormat::Auto);
        if findings.has_parts_without_times && (is_auto || !findings.has_parts_with_times) {
            notes.without_times.push(file.to_owned());
        }
        if self.times.as_ref().is_some_and(LineTimes::lacks_zone) {
            notes.without_zone.push(file.to_owned());
        }
        if findings.has_late_lines {
            notes.with_late_lines.push(file.to_owned());
        }
        if findings.has_lines_without_output {
            notes.without_output.push(file.to_owned());
        }
    }

    /// Ends the output of the previous file, and resets the state for the next one.
    pub(super) fn begin_file(&mut self, origin: &Origin) -> io::Result<()> {
        let file = (origin.stream.clone(), origin.name.clone());
        // When a runtime rotates its log, the parts of a line may be in two files of the same name.
        if self.file != file {
            self.end_messages()?;
        }

        // The last line of the file before may have no line break.
        if !self.is_at_line_start {
            self.print(b"\n")?;
        }
        self.file = file;
        if let Some(times) = &mut self.times {
            times.begin_file();
        }

        self.findings = FileFindings::default();
        Ok(())
    }

    /// Begins with the content of another object of the file.
    pub(super) fn begin_part(&mut self, part: &Part<'_>, owner: &Owner) -> Result<()> {
        // The replicas of a pod have files of the same stream and name.
        if self.owner != *owner {
            self.end_messages()?;
            self.owner.clone_from(owner);
        }

        let Some(times) = &mut self.times else {
            return Ok(());
        };
        let has_times = times.begin_part(part.content()?, part.written())?;
        let is_auto = self.request.times == Some(TimeFormat::Auto);
        let is_judged_by_upload = !has_times && is_auto;
        let is_uploaded_in_time = self.request.contains(stored(part.object));
        self.is_part_wanted = is_judged_by_upload.then_some(is_uploaded_in_time);
        self.is_uploaded_in_time = is_auto && is_uploaded_in_time;
        self.findings.has_parts_with_times |= has_times;
        self.findings.has_parts_without_times |= !has_times;
        Ok(())
    }

    /// Ends the last line of a file, which may have no line break.
    pub(super) fn end_file(&mut self) -> io::Result<()> {
        let line = std::mem::take(&mut self.line);
        if line.is_empty() {
            return Ok(());
        }
        self.line(&line)
    }

    /// Prints what is left after the last file.
    pub(super) fn finish(&mut self) -> io::Result<()> {
        self.end_messages()?;
        self.out.flush()
    }

    /// Takes a line with its line break.
    fn line(&mut self, line: &[u8]) -> io::Result<()> {
        let is_in_time = self.is_in_time(line);
        self.findings.has_late_lines |= self.is_uploaded_in_time && !is_in_time;
        let entry = self.request.is_message.then(|| Entry::parse(line));
        let Some(entry) = entry.flatten() else {
            let is_wanted = self.request.output.is_none();
            self.findings.has_lines_without_output |= !is_wanted;
            if is_in_time && is_wanted {
                self.text(line)?;
            }
            return Ok(());
        };

        let message = &mut self.messages[entry.output as usize];
        let only = self.request.output;
        let is_output_wanted = only.is_none_or(|output| output == entry.output);
        // All parts of a line belong to the time of the first one.
        let is_wanted = *message
            .is_wanted
            .get_or_insert(is_in_time && is_output_wanted);
        if is_wanted {
            message.text.extend_from_slice(&entry.text);
        }
        if entry.is_complete || message.text.len() > MESSAGE_BYTES_MAX {
            self.end_message(entry.output)?;
        }
        Ok(())
    }

    fn is_in_time(&mut self, line: &[u8]) -> bool {
        let Some(times) = &mut self.times else {
            return true;
        };
        if let Some(is_part_wanted) = self.is_part_wanted {
            return is_part_wanted;
        }
        // Lines before the first timestamp are older than all others.
        let time = times.of(line).unwrap_or(jiff::Timestamp::MIN);
        self.request.contains(time)
    }

    fn end_messages(&mut self) -> io::Result<()> {
        self.end_message(Output::Stdout)?;
        self.end_message(Output::Stderr)
    }

    fn end_message(&mut self, output: Output) -> io::Result<()> {
        let mut message = std::mem::take(&mut self.messages[output as usize]);
        if message.is_wanted != Some(true) {
            return Ok(());
        }
        message.text.push(b'\n');
        self.text(&message.text)
    }

    /// Prints a line of the wanted time, if its text is wanted too.
    fn text(&mut self, line: &[u8]) -> io::Result<()> {
        if let Some(pattern) = self.request.pattern
            && !pattern.is_match(line)
        {
            return Ok(());
        }
        if !self.request.is_json {
            return self.print(line);
        }
        let text = String::from_utf8_lossy(line.strip_suffix(b"\n").unwrap_or(line));
        let mut object = json!({"stream": self.file.0, "line": text});
        for (kind, name) in &self.owner {
            object[kind] = json!(name);
        }
        writeln!(self.out, "{object}")
    }

    fn print(&mut self, text: &[u8]) -> io::Result<()> {
        self.out.write_all(text)?;
        self.is_at_line_start = text
            .last()
            .map_or(self.is_at_line_start, |byte| *byte == b'\n');
        Ok(())
    }

    /// Whether content is printed without looking at its lines.
    fn prints_everything(&self) -> bool {
        let request = self.request;
        let looks_at_text = request.pattern.is_some() || request.is_message || request.is_json;
        self.times.is_none() && !looks_at_text
    }
}

impl<W: Write> Write for Printer<'_, W> {
    fn write(&mut self, content: &[u8]) -> io::Result<usize> {
        if self.prints_everything() {
            self.print(content)?;
            return Ok(content.len());
        }
        let mut rest = content;
        while let Some(line_end) = memchr(b'\n', rest) {
            let (line, next) = rest.split_at(line_end + 1);
            rest = next;
            if self.line.is_empty() {
                self.line(line)?;
                continue;
            }
            let mut whole_line = std::mem::take(&mut self.line);
            whole_line.extend_from_slice(line);
            self.line(&whole_line)?;
        }
        self.line.extend_from_slice(rest);
        Ok(content.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}
