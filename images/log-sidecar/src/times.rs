//! Determines when each line of a log was written, from the timestamps in the lines.

mod description;
mod json;
mod known;
mod line_format;
mod mismatch;
mod moment;
mod partitions;
mod position;
pub(crate) mod records;
mod repeated_hour;
mod spans;
mod stamp;

use std::io::{self, BufRead, BufReader, Read};
use std::ops::RangeInclusive;

use anyhow::anyhow;
use clap::ValueEnum;
use jiff::fmt::temporal::DateTimeParser;
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp};

use crate::container;
pub(crate) use description::{Description, Descriptions};
use json::JsonTime;
use known::{KnownMinute, KnownMinutes, Recognition};
pub(crate) use line_format::LineFormat;
use mismatch::Mismatch;
pub(crate) use moment::TimeArg;
use position::Position;
use records::is_of_trace;
use repeated_hour::RepeatedHour;
pub(crate) use spans::whole_seconds;
pub(crate) use stamp::abbreviation_error;
use stamp::{Context, Format, Stamp, Twice, from_epoch, latest, stamps};

/// Number of bytes at the start of a line that are searched for a timestamp of any format.
const TIMESTAMP_AT_MAX: usize = 1024;

/// How many lines are sampled to decide whether most lines have a timestamp.
const SAMPLE_LINES: usize = 100;
/// The sample ends after this many lines, with those of stack traces.
const SAMPLE_LINES_MAX: usize = 10_000;

/// First line of an entry as `journalctl -o export` writes it. Its member `t` has the time.
const JOURNAL_ENTRY: &[u8] = b"__CURSOR=";

/// The source of the times by which lines are selected.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, ValueEnum)]
pub(crate) enum TimeFormat {
    /// Timestamps in the lines, in any usual format
    #[default]
    Auto,
    /// Timestamps such as 2026-01-31T12:00:00Z, optionally with a space or fraction. UTC unless they have a zone
    Rfc3339,
    /// Timestamps such as 31/Jan/2026:12:00:00 +0000, as web servers write them
    Common,
    /// Upload time of each object
    Upload,
}

/// Reads the name of a time zone, or an offset such as `+05:30`.
///
/// # Errors
/// The text is neither a known time zone nor an offset. The error describes the expected value.
pub(crate) fn parse_zone(text: &str) -> anyhow::Result<TimeZone> {
    let parser = DateTimeParser::new();
    let zone = match text {
        "Z" | "z" => Ok(TimeZone::UTC),
        "local" => Ok(TimeZone::system()),
        _ => parser.parse_time_zone(text),
    };
    zone.map_err(|_| anyhow!("expected a time zone such as Europe/Berlin, UTC or +05:30"))
}

/// The name of a zone for a message.
pub(crate) fn zone_name(zone: &TimeZone) -> String {
    // A machine may have no zone, or an unknown one.
    if zone.is_unknown() || zone.iana_name() == Some("Etc/UTC") {
        return "UTC".to_owned();
    }
    match (zone.iana_name(), zone.to_fixed_offset()) {
        (Some(name), _) => name.to_owned(),
        (None, Ok(offset)) => offset.to_string(),
        (None, Err(_)) => "local time of this machine".to_owned(),
    }
}

/// Reads the times of lines, one after the other.
#[derive(Clone, Debug)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "each one is an independent fact"
)]
pub(crate) struct LineTimes {
    format: TimeFormat,
    /// The time zone assumed for timestamps without one.
    zone: TimeZone,
    /// Whether the user has given `zone` for this log.
    is_zone_described: bool,
    /// Time of the last write to the file. No line in it is newer.
    written: Timestamp,
    /// Time of the last line that had one. Lines without a time belong to that line, as in a stack trace.
    last: Option<Timestamp>,
    /// Whether the line that was read last has a time of its own.
    has_own_time: bool,
    /// The other instant that this line may have, at the end of summer time.
    alternative: Option<Timestamp>,
    /// Both meanings of the timestamp that was resolved last, if it has two.
    twice: Option<Twice>,
    repeated_hour: RepeatedHour,
    mismatch: Mismatch,
    /// Where the last timestamp was in its line.
    last_position: Position,
    /// The lines in which a date at an unusual position counts. Elsewhere it is a part of the message.
    inner_dates: InnerDates,
    /// Replaces the detection of timestamps.
    line_format: Option<LineFormat>,
    /// Whether the file has entries of the systemd journal, of several lines each.
    has_journal_entries: bool,
    /// Whether a timestamp had no time zone.
    lacks_zone: bool,
    /// Whether a date at the position of the timestamps was ignored, because it goes far back.
    has_doubtful_dates: bool,
    known: KnownMinutes,
    /// The minute of the last line that was parsed, and whether it was added to `known`.
    parsed_minute: (i64, bool),
}

#[derive(Clone, Copy, Debug)]
enum InnerDates {
    Nowhere,
    OutsideTraces,
    /// The layout itself is indented.
    Anywhere,
}

impl InnerDates {
    /// Decides by the majority of a sample, of which `other_lines` do not look like a stack trace.
    fn of(sample: &[Vec<u8>], other_lines: usize) -> Self {
        let dated = sample.iter().filter(|line| own_stamp(line).is_some());
        let (indented, others): (Vec<_>, Vec<_>) = dated.partition(|line| is_of_trace(line));
        if indented.len() * 2 > sample.len() {
            Self::Anywhere
        } else if others.len() * 2 >= other_lines {
            Self::OutsideTraces
        } else {
            Self::Nowhere
        }
    }
}

// === impl LineTimes ===

impl LineTimes {
    pub(crate) fn new(format: TimeFormat, zone: TimeZone) -> Self {
        Self {
            format,
            zone,
            is_zone_described: false,
            written: Timestamp::MAX,
            last: None,
            has_own_time: false,
            alternative: None,
            twice: None,
            repeated_hour: RepeatedHour::default(),
            mismatch: Mismatch::default(),
            last_position: Position::Usual,
            inner_dates: InnerDates::Anywhere,
            line_format: None,
            has_journal_entries: false,
            lacks_zone: false,
            has_doubtful_dates: false,
            known: KnownMinutes::default(),
            parsed_minute: (0, false),
        }
    }

    /// Reads a log as its `description` says. `zone` applies if that has none.
    pub(crate) fn described(
        format: TimeFormat,
        zone: &TimeZone,
        description: &Description,
    ) -> Self {
        let zone = description.zone.as_ref().unwrap_or(zone);
        Self {
            is_zone_described: description.zone.is_some(),
            line_format: description.format.clone(),
            ..Self::new(format, zone.clone())
        }
    }

    /// Resets the state for a new file, whose first lines do not continue the previous file.
    pub(crate) fn begin_file(&mut self) {
        self.last = None;
        self.has_journal_entries = false;
        self.lacks_zone = false;
    }

    /// Begins a part of the file, which was `written` at this time at the latest. Returns whether any of
    /// its lines has a time.
    ///
    /// # Errors
    /// The content cannot be read.
    pub(crate) fn begin_part(
        &mut self,
        content: impl Read,
        written: Timestamp,
    ) -> io::Result<bool> {
        self.set_written(written);
        let mut content = BufReader::new(content);
        let mut first_lines = Vec::new();
        let mut line = Vec::new();
        // The lines of stack traces have no vote, however many there are.
        let mut other_lines = 0;
        while other_lines < SAMPLE_LINES
            && first_lines.len() < SAMPLE_LINES_MAX
            && content.read_until(b'\n', &mut line)? > 0
        {
            other_lines += usize::from(!is_of_trace(&line));
            first_lines.push(std::mem::take(&mut line));
        }
        self.inner_dates = InnerDates::of(&first_lines, other_lines);
        let continues_record = self.last.is_some()
            && (other_lines * 2 < first_lines.len() || self.line_format.is_some());

        let mut lookahead = self.clone();
        let mut first_time = first_lines.iter().find_map(|line| lookahead.own_time(line));
        while first_time.is_none() && content.read_until(b'\n', &mut line)? > 0 {
            first_time = lookahead.own_time(&line);
            line.clear();
        }
        // Lines at the beginning of a file, such as a banner, belong to the first line with a time.
        if self.last.is_none() {
            self.last = first_time;
            self.alternative = first_time
                .zip(lookahead.twice)
                .map(|(time, twice)| twice.other_than(time));
        }
        Ok(first_time.is_some() || continues_record)
    }

    /// Whether the clocks of the log's zone show this time twice.
    pub(crate) fn is_repeated(&self, time: Timestamp) -> bool {
        Twice::at(time, &self.zone).is_some()
    }

    /// Searches the part that has just begun for the step back at the end of summer time.
    ///
    /// # Errors
    /// The content cannot be read.
    pub(crate) fn look_ahead(&mut self, content: impl Read) -> io::Result<()> {
        let mut ahead = self.clone();
        ahead.span(content, self.written)?;
        self.repeated_hour.learn_from(ahead.repeated_hour);
        Ok(())
    }

    /// The earliest and the latest time in content that was `written` at this time at the latest. `None` if no line
    /// has a time.
    ///
    /// # Errors
    /// The content cannot be read.
    pub(crate) fn span(
        &mut self,
        content: impl Read,
        written: Timestamp,
    ) -> io::Result<Option<RangeInclusive<Timestamp>>> {
        self.set_written(written);
        let mut content = BufReader::new(content);
        let mut line = Vec::new();
        let mut earliest = Timestamp::MAX;
        let mut latest = Timestamp::MIN;
        while content.read_until(b'\n', &mut line)? > 0 {
            if let Some(time) = self.of(&line) {
                earliest = earliest.min(time);
                latest = latest.max(time);
            }
            line.clear();
        }
        Ok((earliest <= latest).then_some(earliest..=latest))
    }

    /// The time of the last line that had one.
    pub(crate) fn last(&self) -> Option<Timestamp> {
        self.last
    }

    /// Whether [`LineTimes::of`] has returned the line's own time, and not that of a neighbour.
    pub(crate) fn has_own_time(&self) -> bool {
        self.has_own_time
    }

    /// The other instant that the last line may have.
    pub(crate) fn alternative(&self) -> Option<Timestamp> {
        self.alternative
    }

    /// Whether later lines have left the instant of a line of the repeated hour uncertain.
    pub(crate) fn has_uncertain_order(&self) -> bool {
        self.repeated_hour.has_doubt()
    }

    /// Whether the log's `time-format` has stopped matching.
    pub(crate) fn has_mismatch(&self) -> bool {
        self.mismatch.is_likely()
    }

    /// Whether a timestamp of the file had no time zone.
    pub(crate) fn lacks_zone(&self) -> bool {
        self.lacks_zone
    }

    pub(crate) fn has_doubtful_dates(&self) -> bool {
        self.has_doubtful_dates
    }

    /// Returns when a line was written; `None` if neither this line nor an earlier one has a time.
    pub(crate) fn of(&mut self, line: &[u8]) -> Option<Timestamp> {
        let own_time = self.own_time(line);
        // All lines of an entry of the journal were written at once.
        self.has_own_time = own_time.is_some() || self.has_journal_entries;
        if self.line_format.is_some() && self.format == TimeFormat::Auto {
            self.mismatch.add(line, own_time.is_some());
        }
        if let Some(guess) = own_time {
            let certain = self
                .twice
                .and_then(|it| self.repeated_hour.judge(it, self.written));
            self.last = certain.or(own_time);
            self.alternative = self
                .twice
                .filter(|_| certain.is_none())
                .map(|it| it.other_than(guess));
        }
        self.last
    }

    /// Returns the time in the line itself, without falling back to earlier lines.
    fn own_time(&mut self, line: &[u8]) -> Option<Timestamp> {
        let is_detected = self.format == TimeFormat::Auto && self.line_format.is_none();
        if !is_detected || self.has_journal_entries || line.starts_with(JOURNAL_ENTRY) {
            return self.parse(line);
        }

        self.twice = None;
        match self.known.recognise(line, line.len()) {
            Recognition::Untimed => return None,
            Recognition::Own(sighting) if let Some(time) = sighting.time(line) => {
                self.lacks_zone |= !sighting.minute.has_zone;
                if !line.starts_with(b"{") {
                    self.last_position = Position::Usual;
                }
                return Some(time);
            }
            _ => {}
        }
        let time = self.parse(line)?;
        self.learn(line, time);
        Some(time)
    }

    /// Remembers how a minute is spelt once a second line has it, so that a quiet log is not parsed twice.
    fn learn(&mut self, line: &[u8], time: Timestamp) {
        let minute = time.as_second().div_euclid(60);
        let (previous, is_learnt) = self.parsed_minute;
        self.parsed_minute = (minute, minute == previous);
        // Near that limit, a later second without a year could belong to the year before.
        let is_settled = latest(self.written).duration_since(time) > SignedDuration::from_mins(1);
        if minute == previous
            && !is_learnt
            && is_settled
            && let Some(minute) = self.minute_of(line, time)
        {
            self.known.add(minute);
        }
    }

    /// Finds how a line spells its own time. `None` if that spelling has two meanings.
    fn minute_of(&self, line: &[u8], time: Timestamp) -> Option<KnownMinute> {
        let line = &line[container::time_offset(line)..];
        KnownMinute::of_epoch(line, time).or_else(|| {
            let stamp = stamps(line)
                .find(|stamp| stamp.resolve(&self.context()) == Some(time))
                .filter(|stamp| stamp.twice(time, &self.zone).is_none())?;
            KnownMinute::of_clock(line, &stamp, time)
        })
    }

    /// Forgets the known minutes if the time of the last write changes, because it decides a missing year.
    fn set_written(&mut self, written: Timestamp) {
        if std::mem::replace(&mut self.written, written) != written {
            self.known = KnownMinutes::default();
            self.parsed_minute = (0, false);
        }
    }

    /// Like [`LineTimes::own_time`], without the help of earlier lines.
    fn parse(&mut self, line: &[u8]) -> Option<Timestamp> {
        self.twice = None;
        // In a line of a container runtime, all dates but the runtime's own are a part of the message.
        if let Some(time) = container::time(line) {
            return Some(time);
        }
        if container::is_cut_off(line) {
            return None;
        }

        match self.format {
            TimeFormat::Rfc3339 => self.time_of_format(line, Format::Rfc3339),
            TimeFormat::Common => self.time_of_format(line, Format::Common),
            TimeFormat::Auto | TimeFormat::Upload => match &self.line_format {
                Some(format) => self.resolve(&format.stamp(line)?),
                None => self.time_of_any_format(line),
            },
        }
    }

    fn time_of_format(&mut self, line: &[u8], format: Format) -> Option<Timestamp> {
        // The message of a JSON line may come before its timestamp, and may have dates of the same format.
        if line.starts_with(b"{")
            && let Ok(Some(JsonTime::Text(stamp))) = json::time(line)
            && stamp.format == format
        {
            return self.resolve(&stamp);
        }

        let stamp = stamps(line).find(|stamp| stamp.format == format)?;
        self.resolve(&stamp)
    }

    fn time_of_any_format(&mut self, line: &[u8]) -> Option<Timestamp> {
        if let Some(cursor) = line.strip_prefix(JOURNAL_ENTRY) {
            self.has_journal_entries = true;
            return journal_time(cursor);
        }
        // Other lines of an entry may have the time of an earlier event.
        if self.has_journal_entries {
            return None;
        }
        if line.starts_with(b"{")
            && let Ok(time) = json::time(line)
        {
            return match time? {
                JsonTime::Instant(time) => Some(time),
                JsonTime::Text(stamp) => self.resolve(&stamp),
            };
        }

        let (stamp, position) = own_stamp(line)?;
        let time = self.resolve(&stamp)?;
        let is_own = position == Position::Usual || self.is_plausible(time, line);
        if is_own {
            self.last_position = position;
        }
        is_own.then_some(time)
    }

    /// Whether a date at an unusual position is the timestamp of its line.
    fn is_plausible(&mut self, time: Timestamp, line: &[u8]) -> bool {
        let is_expected = match self.inner_dates {
            InnerDates::Nowhere => false,
            InnerDates::OutsideTraces => !is_of_trace(line),
            InnerDates::Anywhere => true,
        };
        // Only the lines of one layout can be out of order among each other.
        let disorder_max = match self.last_position {
            Position::Usual => SignedDuration::ZERO,
            Position::Possible => SignedDuration::from_hours(24),
        };
        let goes_back = self
            .last
            .is_some_and(|last| last.duration_since(time) > disorder_max);
        self.has_doubtful_dates |=
            is_expected && goes_back && self.last_position == Position::Possible;
        is_expected && !goes_back && time <= latest(self.written)
    }

    fn resolve(&mut self, stamp: &Stamp) -> Option<Timestamp> {
        self.lacks_zone |= !stamp.has_zone();
        let time = stamp.resolve(&self.context())?;
        self.twice = stamp.twice(time, &self.zone);
        Some(time)
    }

    fn context(&self) -> Context<'_> {
        Context {
            zone: &self.zone,
            is_zone_described: self.is_zone_described,
            latest: self.written,
            previous: self.last,
        }
    }
}

/// The first timestamp of a line that is not part of its message, or else the time of its event.
fn own_stamp(line: &[u8]) -> Option<(Stamp, Position)> {
    let beginning = &line[..line.len().min(TIMESTAMP_AT_MAX)];
    let mut of_event = None;
    for stamp in stamps(beginning) {
        if let Some(position) = position::of(&stamp, line) {
            return Some((stamp, position));
        }
        if of_event.is_none() {
            of_event = position::of_event(&stamp, line).map(|position| (stamp, position));
        }
    }
    of_event
}

/// Reads the time in a cursor of the systemd journal, such as `s=…;i=…;b=…;m=…;t=5f3a8c2d1e0f7;x=…`:
/// microseconds since the epoch, in hexadecimal digits.
fn journal_time(cursor: &[u8]) -> Option<Timestamp> {
    let cursor = std::str::from_utf8(cursor).ok()?;
    let digits = cursor
        .trim_end()
        .split(';')
        .find_map(|member| member.strip_prefix("t="))?;
    from_epoch(i128::from_str_radix(digits, 16).ok()?)
}

#[cfg(test)]
mod tests;
