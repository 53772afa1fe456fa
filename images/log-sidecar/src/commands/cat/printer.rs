//! Prints the wanted lines of content that comes in pieces of any length.

use std::io::{self, Write};
use std::path::Path;

use anyhow::Result;
use jiff::Timestamp;
use jiff::tz::TimeZone;
use memchr::memchr;
use tailing::timeline::LogName;

use super::Notes;
use super::grep::Grep;
use super::output::LineOutput;
use super::untimed::{UntimedLines, Verdict};
use crate::commands::read::Part;
use crate::commands::request::Request;
use crate::commands::window::PlannedFile;
use crate::container::{Entry, Output};
use crate::owner::Owner;
use crate::times::{LineTimes, TimeFormat, zone_name};

/// Longest line that is joined from its parts. A longer line is printed as several, so that a line without an
/// end does not fill the memory.
const MESSAGE_BYTES_MAX: usize = 64 * 1024 * 1024;

/// A writer that receives the content of one file after the other and prints the selected lines.
pub(in crate::commands) struct Printer<'a, W> {
    out: LineOutput<'a, W>,
    grep: Grep<'a>,
    request: &'a Request<'a>,
    /// Stream and name of the file.
    file: (String, String),
    /// Namespace, pod and container of the current object.
    owner: Owner,
    /// Reads the times of the lines; `None` if lines are not chosen by them.
    times: Option<LineTimes>,
    /// Whether a line of the current object has a timestamp, or continues a record.
    has_part_times: bool,
    untimed: UntimedLines,
    /// Beginning of a line whose end is in the next piece.
    line: Vec<u8>,
    /// Lines that a container wrote to each of its outputs, joined from the parts that were read so far.
    messages: [Message; 2],
    /// When the current object was uploaded.
    uploaded: Timestamp,
    /// Offset in the file at which the previous object ended.
    end: u64,
    findings: FileFindings,
}

/// Properties of the current file that the user may need a note about.
#[derive(Default)]
struct FileFindings {
    described_zone: Option<TimeZone>,
    /// Whether a line was selected by only one of its two possible instants.
    has_uncertain_match: bool,
    /// Whether a selected line had two possible instants when it was read.
    has_uncertain_time: bool,
    has_parts_with_times: bool,
    has_parts_without_times: bool,
    /// Whether `--only` was given and some lines do not name their output.
    has_lines_without_output: bool,
}

/// A line that a container runtime may have split.
#[derive(Default)]
struct Message {
    text: Vec<u8>,
    /// Whether the first part of the line was selected; `None` until that part has arrived.
    is_wanted: Option<bool>,
    /// Time of the first part.
    time: Timestamp,
}

// === impl Printer ===

impl<'a, W: Write> Printer<'a, W> {
    pub(in crate::commands) fn new(out: W, request: &'a Request<'a>) -> Self {
        Self {
            out: LineOutput::new(out, request),
            grep: Grep::new(request, None),
            request,
            file: <(String, String)>::default(),
            owner: Owner::new(),
            times: None,
            has_part_times: false,
            untimed: UntimedLines::default(),
            line: Vec::new(),
            messages: <[Message; 2]>::default(),
            uploaded: Timestamp::MIN,
            end: 0,
            findings: FileFindings::default(),
        }
    }

    /// Adds the name of the current file to the notes that apply to it.
    pub(in crate::commands) fn add_notes(&self, file: &Path, notes: &mut Notes) {
        let findings = &self.findings;
        let is_auto = self.request.times == Some(TimeFormat::Auto);
        if findings.has_parts_without_times && (is_auto || !findings.has_parts_with_times) {
            notes.without_times.push(file);
        }
        if self.times.as_ref().is_some_and(LineTimes::lacks_zone)
            && findings.described_zone.is_none()
        {
            notes.without_zone.push(file);
        }
        if self
            .times
            .as_ref()
            .is_some_and(LineTimes::has_doubtful_dates)
        {
            notes.with_doubtful_dates.push(file);
        }
        if let Some(zone) = &findings.described_zone
            && self.request.differs_in(zone)
        {
            notes
                .with_other_zone
                .entry(zone_name(zone))
                .or_default()
                .push(file);
        }
        let may_be_missorted = self.request.is_sorted
            && findings.has_uncertain_time
            && self
                .times
                .as_ref()
                .is_some_and(LineTimes::has_uncertain_order);
        if findings.has_uncertain_match || may_be_missorted {
            notes.with_repeated_hour.push(file);
        }
        if self.times.as_ref().is_some_and(LineTimes::has_mismatch) {
            notes.with_mismatch.push(file);
        }
        if findings.has_lines_without_output {
            notes.without_output.push(file);
        }
    }

    /// Prepares for the objects of a section.
    pub(in crate::commands) fn begin_section(&mut self, file: &PlannedFile<'_>) -> io::Result<()> {
        if file.section.begins_file {
            self.begin_file(file.section.log)?;
        }
        self.findings.has_parts_without_times |= file.has_unjudged_lines;
        Ok(())
    }

    /// Ends the output of the previous file, and resets the state for the next one.
    fn begin_file(&mut self, log: LogName<'_>) -> io::Result<()> {
        let description = self.request.descriptions.of(log);
        let file = (log.stream.to_owned(), log.file.to_owned());
        // When a runtime rotates its log, the parts of a line may be in two files of the same name.
        if self.file != file {
            self.end_messages()?;
        }
        self.grep = Grep::new(self.request, description.format.as_ref());

        // The last line of the file before may have no line break.
        self.out.end_line()?;
        self.file = file;
        self.untimed = UntimedLines::default();
        self.times = self
            .request
            .line_times()
            .map(|format| LineTimes::described(format, &self.request.zone, description));
        self.findings = FileFindings {
            described_zone: description.zone.clone(),
            ..FileFindings::default()
        };
        Ok(())
    }

    /// Prints the wanted lines of the next object of the file.
    pub(in crate::commands) fn print_part(&mut self, part: &Part<'_>, owner: &Owner) -> Result<()> {
        self.begin_part(part, owner)?;
        io::copy(&mut part.content()?, self)?;
        Ok(())
    }

    /// Returns whether anything was printed since the last call.
    pub(in crate::commands) fn take_has_printed(&mut self) -> bool {
        self.out.take_has_printed()
    }

    fn begin_part(&mut self, part: &Part<'_>, owner: &Owner) -> Result<()> {
        // Neither a line nor the context of a match continues across objects that were left out.
        if part.object.start != self.end {
            self.end_file()?;
            self.grep.interrupt();
        }
        self.end = part.end();
        self.uploaded = part.uploaded();

        // The replicas of a pod have files of the same stream and name.
        if self.owner != *owner {
            self.end_messages()?;
            self.owner.clone_from(owner);
        }
        let (stream, name) = &self.file;
        match part.subdirectory() {
            Some(dir) => self.out.set_source(stream, &format!("{dir}/{name}"), owner),
            None => self.out.set_source(stream, name, owner),
        }

        let Some(times) = &mut self.times else {
            return Ok(());
        };
        let has_times = times.begin_part(part.content()?, part.written())?;
        // Only such a limit can lie between the two instants of a line, which makes a second pass worth its time.
        if self
            .request
            .limits()
            .any(|(_, _, limit)| times.is_repeated(limit))
        {
            times.look_ahead(part.content()?)?;
        }
        self.has_part_times = has_times;
        self.untimed.begin_part(part, has_times, self.request);
        self.findings.has_parts_with_times |= has_times;
        self.findings.has_parts_without_times |= !has_times;
        Ok(())
    }

    /// Ends the last line of a file, which may have no line break.
    pub(in crate::commands) fn end_file(&mut self) -> io::Result<()> {
        let line = std::mem::take(&mut self.line);
        if !line.is_empty() {
            self.line(&line)?;
        }
        self.print_waiting()
    }

    /// Prints what is left after the last file.
    pub(in crate::commands) fn finish(&mut self) -> io::Result<()> {
        self.end_messages()?;
        self.out.finish()
    }

    /// Takes a line with its line break.
    fn line(&mut self, line: &[u8]) -> io::Result<()> {
        let verdict = self.judge(line);
        let mut time = self
            .times
            .as_ref()
            .and_then(LineTimes::last)
            .unwrap_or(self.uploaded);
        if !self.request.contains(time) {
            time = self
                .times
                .as_ref()
                .and_then(LineTimes::alternative)
                .unwrap_or(time);
        }
        if verdict == Verdict::Waiting {
            self.untimed.wait(line, time);
            return Ok(());
        }
        self.print_waiting()?;
        self.filter(line, time, verdict == Verdict::Selected)
    }

    fn print_waiting(&mut self) -> io::Result<()> {
        let waiting = self.untimed.take_waiting();
        if !waiting.is_empty() {
            // The first line of their record was skipped, so they must not continue an earlier record.
            self.grep.interrupt();
        }
        for (line, time) in waiting {
            self.filter(&line, time, true)?;
        }
        Ok(())
    }

    /// Applies all conditions but the time range.
    fn filter(&mut self, line: &[u8], time: Timestamp, is_in_time: bool) -> io::Result<()> {
        let entry = self.request.is_message.then(|| Entry::parse(line));
        let Some(entry) = entry.flatten() else {
            let is_wanted = self.request.output.is_none();
            self.findings.has_lines_without_output |= !is_wanted;
            if is_in_time && is_wanted {
                self.grep.line(line, time, None, &mut self.out)?;
            }
            return Ok(());
        };

        let message = &mut self.messages[entry.output as usize];
        let only = self.request.output;
        let is_output_wanted = only.is_none_or(|output| output == entry.output);
        // All parts of a line belong to the time of the first one.
        if message.is_wanted.is_none() {
            message.time = time;
        }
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

    fn judge(&mut self, line: &[u8]) -> Verdict {
        let request = self.request;
        let Some(times) = &mut self.times else {
            return Verdict::Selected;
        };
        let time = if self.has_part_times {
            times.of(line)
        } else {
            times.last()
        };
        // A named format skips the files that lack it.
        if time.is_none() && request.times != Some(TimeFormat::Auto) {
            return Verdict::Skipped;
        }

        let alternative = times.alternative().filter(|_| self.has_part_times);
        let matches = time.is_some_and(|time| request.contains(time));
        let other_matches = alternative.is_some_and(|time| request.contains(time));
        if alternative.is_some() {
            self.findings.has_uncertain_match |= matches != other_matches;
            self.findings.has_uncertain_time |= matches || other_matches;
        }
        let own_time = time.filter(|_| self.has_part_times && times.has_own_time());
        if let Some(latest) = own_time.map(|time| alternative.unwrap_or(time).max(time)) {
            self.untimed.note_timestamp(latest, request);
        }
        match own_time {
            _ if other_matches => Verdict::Selected,
            Some(_) if matches => Verdict::Selected,
            Some(_) => Verdict::Skipped,
            None => self.untimed.judge(time, request),
        }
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
        self.grep
            .line(&message.text, message.time, Some(output), &mut self.out)
    }

    /// Whether content is printed without looking at its lines.
    fn prints_everything(&self) -> bool {
        let request = self.request;
        let looks_at_text = request.pattern.is_some() || request.is_message || request.is_json;
        self.times.is_none() && !looks_at_text && !request.is_sorted && !request.has_source
    }
}

impl<W: Write> Write for Printer<'_, W> {
    fn write(&mut self, content: &[u8]) -> io::Result<usize> {
        if self.prints_everything() {
            self.out.bytes(content)?;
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
