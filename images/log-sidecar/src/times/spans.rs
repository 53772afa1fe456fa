//! Finds the span of the timestamps in an object that is being saved.
//!
//! The span contains every time that `cat --times auto` can read in a line. Parsing a line costs several times as much
//! as saving it, so a line is only parsed if it may name a minute that no earlier line has named.

use std::time::Duration;

use jiff::Timestamp;
use jiff::tz::TimeZone;
use memchr::memchr_iter;
use tailing::timeline::{FormatId, LogName, Span, SpanReader, SpanReaders, WallSeconds};
use timestamps::WallNs;

use super::known::Recognition;
use super::{Descriptions, JOURNAL_ENTRY, LineFormat, LineTimes, TimeFormat};
use crate::container;

/// How much two timestamps differ at most if one known minute matches both.
const PRECISION: Duration = Duration::from_secs(101);
/// Lines of an object that may be parsed without finding a later minute. After that, its span is unknown.
const PARSED_LINES_MIN: usize = 1000;
/// One more line may be parsed for this many bytes, which limits the parser's share of the CPU time.
const BYTES_PER_PARSED_LINE: usize = 8192;
/// Longest line that is joined from its parts.
const LINE_BYTES_MAX: usize = 1024 * 1024;

struct Reader {
    /// Has only the minutes that `span` contains.
    times: LineTimes,
    span: Option<Span>,
    /// With `time-format`: the last parsed line, up to its minute.
    known_beginning: Option<Vec<u8>>,
    /// The beginning of a line whose end is in the next piece.
    line: Vec<u8>,
    read_bytes: usize,
    parsed_lines: usize,
}

impl SpanReaders for Descriptions {
    fn format(&self, log: LogName<'_>) -> Option<FormatId> {
        self.of(log).format.as_ref().map(|format| format.id)
    }

    fn reader(&self, log: LogName<'_>, modified_at: WallNs) -> Box<dyn SpanReader> {
        span_reader(self.of(log).format.clone(), modified_at)
    }
}

/// Returns a reader for one object of a file that was last written to at `modified_at`.
///
/// A time without a zone is read as UTC, so that the span holds whichever zone a later reader has.
fn span_reader(format: Option<LineFormat>, modified_at: WallNs) -> Box<dyn SpanReader> {
    let mut times = LineTimes::new(TimeFormat::Auto, TimeZone::UTC);
    times.line_format = format;
    times.written =
        Timestamp::from_nanosecond(modified_at.ticks().into()).unwrap_or(Timestamp::MAX);
    Box::new(Reader {
        times,
        span: None,
        known_beginning: None,
        line: Vec::new(),
        read_bytes: 0,
        parsed_lines: 0,
    })
}

/// A time as spans have it. Times before 1970 count as its beginning.
pub(crate) fn whole_seconds(time: Timestamp) -> WallSeconds {
    WallSeconds::new(u64::try_from(time.as_second()).unwrap_or_default())
}

// === impl Reader ===

impl Reader {
    fn has_given_up(&self) -> bool {
        self.parsed_lines > PARSED_LINES_MIN + self.read_bytes / BYTES_PER_PARSED_LINE
            || self.line.len() > LINE_BYTES_MAX
    }

    /// Takes the line that fills the first `length` bytes of `text`.
    fn take_line(&mut self, text: &[u8], length: usize) {
        let line = &text[..length];
        if self.times.line_format.is_some() {
            return self.take_described(line);
        }
        let is_covered = !line.starts_with(JOURNAL_ENTRY)
            && !matches!(
                self.times.known.recognise(text, length),
                Recognition::Unknown
            );
        if !is_covered {
            self.parse(line);
        }
    }

    #[inline(never)]
    fn take_described(&mut self, line: &[u8]) {
        if self
            .known_beginning
            .as_ref()
            .is_some_and(|known| line.starts_with(known))
        {
            return;
        }
        let Some(time) = self.times.own_time(line) else {
            return;
        };
        if self.widen(time) && container::time(line).is_none() {
            let format = self
                .times
                .line_format
                .as_ref()
                .filter(|it| it.ends_with_seconds);
            let minute_end = format.and_then(|it| it.stamp(line)?.minute_end);
            self.known_beginning = minute_end.map(|end| line[..end].to_vec());
        }
    }

    /// Adds the minute of a line to the span. Returns whether its end has moved.
    fn widen(&mut self, time: Timestamp) -> bool {
        let seconds = whole_seconds(time);
        let own = Span {
            earliest: seconds - PRECISION,
            latest: seconds + PRECISION,
            lacks_zone: self.times.lacks_zone(),
        };
        let span = self.span.unwrap_or(own);
        self.span = Some(span.union(own));
        own.latest > span.latest
    }

    fn parse(&mut self, line: &[u8]) {
        // A reader may begin at any object, so earlier lines must not rule out a timestamp.
        self.times.begin_file();
        let Some(time) = self.times.parse(line) else {
            self.parsed_lines += 1;
            return;
        };
        let is_later = self.widen(time);
        self.parsed_lines += usize::from(!is_later);

        if let Some(minute) = self.times.minute_of(line, time)
            && minute.start.has_zone != self.times.lacks_zone()
        {
            self.times.known.add(minute);
        }
    }
}

impl SpanReader for Reader {
    fn read(&mut self, text: &[u8]) {
        if self.has_given_up() {
            return;
        }
        self.read_bytes += text.len();
        let mut start = 0;
        for end in memchr_iter(b'\n', text) {
            if self.line.is_empty() {
                self.take_line(&text[start..], end + 1 - start);
            } else {
                let mut line = std::mem::take(&mut self.line);
                line.extend_from_slice(&text[..=end]);
                self.take_line(&line, line.len());
            }
            start = end + 1;
        }
        self.line.extend_from_slice(&text[start..]);
    }

    fn finish(mut self: Box<Self>) -> Option<Span> {
        if self.has_given_up() {
            return Some(Span::UNKNOWN);
        }
        let line = std::mem::take(&mut self.line);
        self.take_line(&line, line.len());
        self.span
    }
}

#[cfg(test)]
mod tests;
