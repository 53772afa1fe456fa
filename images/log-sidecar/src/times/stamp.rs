//! Finds the timestamp in the text of a log line.
//!
//! The formats are those of common servers and logging libraries. Some of them have no year, as in syslog,
//! or no time zone: [`Stamp::resolve`] completes them.

use std::sync::LazyLock;

use jiff::civil::{Date, DateTime, Time};
use jiff::tz::{AmbiguousOffset, Offset, TimeZone};
use jiff::{SignedDuration, Timestamp};
use regex::bytes::{Captures, Regex};

/// Dates with the time of day that follows, and seconds since the epoch. `\x20` is a space, because the verbose mode
/// ignores literal whitespace.
const PATTERN: &str = r#"(?x-u)
(?:
  # Colours of a terminal may stand before a date.
  (?: \b | \x1b\[ [\d;]* m )
  (?:
    # 2026-12-22T07:00:00, 2026/12/22 07:00:00
    (?P<iso_year>\d{4}) (?: - (?P<iso_month>\d\d) - | [/.] (?P<iso_month_2>\d\d) [/.] ) (?P<iso_day>\d\d)
    (?: [Tt_\t] | ,?\x20{1,2} )
    # 20261222 07:00:00, I20261222 07:00:00
  | [IWEF]? (?P<short_year>\d{4}) (?P<short_month>\d\d) (?P<short_day>\d\d) [T\x20]
    # 22.12.2026 07:00:00
  | (?P<dot_day>\d\d?) \. (?P<dot_month>\d\d?) \. (?P<dot_year>\d{4}) ,? \x20
    # 22/Dec/2026:07:00:00, 22-Dec-2026 07:00:00, 22 Dec 07:00:00
  | (?P<common_day>\d\d?) [/\x20-] (?P<common_month>Jan|Feb|Mar|Apr|May|Jun|Jul|Aug|Sep|Oct|Nov|Dec) [a-z]*
    [/\x20-] (?: (?P<common_year>\d{4}) (?: :{1,2} | [\x20T] ) )?
    # Dec 22 07:00:00, Dec 22, 2026 07:00:00
  | (?P<name_month>Jan|Feb|Mar|Apr|May|Jun|Jul|Aug|Sep|Oct|Nov|Dec) [a-z]* \x20{1,2} (?P<name_day>\d\d?) ,?
    \x20 (?: (?P<name_year>\d{4}) ,? \x20 )?
    # 12/22/2026 07:00:00 AM, but without AM or PM it is not clear which one is the month.
  | (?P<us_month>\d\d?) / (?P<us_day>\d\d?) / (?P<us_year>\d{4}) ,? \x20
    # I1222 07:00:00
  | [IWEF] (?P<klog_month>\d\d) (?P<klog_day>\d\d) \x20
  )
  (?P<hour>\d\d?) : (?P<minute>\d\d) (?: : (?P<second>\d\d) (?: [.,:] (?P<fraction>\d{1,9}) \d* )? )?
  (?: (?: \x20 | \xe2\x80\xaf )? (?P<half>[AaPp][Mm]) \b )?
  (?:
    (?P<offset> \x20? [+-]\d\d:?\d\d | [+-]\d\d | \x20 [+-] (?: 0\d | 1[0-4] ) ) \b
  | \x20? (?P<zone> Z | z | UTC | GMT | WET | WEST | CET | CEST | EET | EEST | MSK | EST | EDT | CDT | MST | MDT
                  | PST | PDT | JST | KST | AEST | AEDT | NZST | NZDT ) \b
  | \x20 (?P<place> [A-Z][a-z]+ (?: / [A-Z][A-Za-z_-]+ )+ )
  )?
  # Tue Dec 22 07:00:00 2026
  (?: \x20 (?P<last_year> (?:19|20)\d\d ) \b )?
|
  # 1766386800.123 at the beginning, ts=1766386800, audit(1766386800.123:456)
  (?: \A [\[(@\x23]? | \b (?:ts|time|timestamp) "? [=:] \x20? "? | \b (?:msg=)? audit\( | \[Time\x20 )
  (?P<epoch> \d{10} | \d{13} | \d{16} | \d{19} ) (?: [.,] (?P<epoch_fraction>\d{1,9}) \d* )? \b
)"#;

static STAMPS: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(PATTERN).unwrap_or_else(|_| unreachable!("a constant")));

/// The format of each kind of date in [`PATTERN`], and the names of its groups for the year, the month and the day.
const DATE_GROUPS: [(Format, [&str; 3]); 8] = [
    (Format::Rfc3339, ["iso_year", "iso_month", "iso_day"]),
    (Format::Other, ["iso_year", "iso_month_2", "iso_day"]),
    (
        Format::Common,
        ["common_year", "common_month", "common_day"],
    ),
    (Format::Other, ["dot_year", "dot_month", "dot_day"]),
    (Format::Other, ["name_year", "name_month", "name_day"]),
    (Format::Other, ["us_year", "us_month", "us_day"]),
    // klog writes no year.
    (Format::Other, ["", "klog_month", "klog_day"]),
    (Format::Other, ["short_year", "short_month", "short_day"]),
];

const MONTHS: [&[u8]; 12] = [
    b"Jan", b"Feb", b"Mar", b"Apr", b"May", b"Jun", b"Jul", b"Aug", b"Sep", b"Oct", b"Nov", b"Dec",
];

/// Hours east of Greenwich of the abbreviations that have one usual meaning. IST, BST and CST have none.
const ABBREVIATIONS: [(&[u8], i8); 24] = [
    (b"Z", 0),
    (b"z", 0),
    (b"UTC", 0),
    (b"GMT", 0),
    (b"WET", 0),
    (b"WEST", 1),
    (b"CET", 1),
    (b"CEST", 2),
    (b"EET", 2),
    (b"EEST", 3),
    (b"MSK", 3),
    (b"EST", -5),
    (b"EDT", -4),
    (b"CDT", -5),
    (b"MST", -7),
    (b"MDT", -6),
    (b"PST", -8),
    (b"PDT", -7),
    (b"JST", 9),
    (b"KST", 9),
    (b"AEST", 10),
    (b"AEDT", 11),
    (b"NZST", 12),
    (b"NZDT", 13),
];

/// How much later than the last write to its file a line may seem: its time may be that of a zone east of
/// Greenwich, and clocks differ.
const AHEAD: SignedDuration = SignedDuration::from_hours(24);
/// How far the lines of several threads may be out of order.
const DISORDER_MAX: SignedDuration = SignedDuration::from_mins(1);
/// A February 29th without a year is at most this many years ago.
const LEAP_YEARS_APART: i16 = 8;

/// A timestamp in a text.
#[derive(Clone, Debug)]
pub(crate) struct Stamp {
    /// Offset of the timestamp's first byte in the text.
    pub(super) start: usize,
    /// Offset after the timestamp's last byte.
    pub(super) end: usize,
    /// Offset after the minute; `None` for a time since the epoch.
    pub(super) minute_end: Option<usize>,
    pub(super) format: Format,
    time: Written,
    /// The zone's abbreviation, or else the word after a time without a zone, which may be one.
    abbreviation: Option<Abbreviation>,
}

/// Up to five capital letters, padded with spaces.
#[derive(Clone, Copy, Debug)]
struct Abbreviation([u8; 5]);

/// A time that the clocks of its zone show twice, because they are set back.
#[derive(Clone, Copy, Debug)]
pub(super) struct Twice {
    pub(super) first: Timestamp,
    pub(super) second: Timestamp,
    /// When the clocks are set back.
    pub(super) change: Timestamp,
    /// The instant that an abbreviation of the zone names.
    pub(super) named: Option<Timestamp>,
}

/// The formats that `--times` can select.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Format {
    /// `2026-12-22T07:00:00Z`
    Rfc3339,
    /// `22/Dec/2026:07:00:00 +0000`
    Common,
    Other,
}

/// The parsed fields of a timestamp, which may lack a year or a time zone.
#[derive(Clone, Debug)]
enum Written {
    Instant(Timestamp),
    Clock {
        year: Option<i16>,
        month: i8,
        day: i8,
        time: Time,
        zone: Option<TimeZone>,
    },
}

/// The information that completes a timestamp without a year or a time zone.
pub(super) struct Context<'c> {
    /// The time zone assumed for timestamps without one.
    pub(super) zone: &'c TimeZone,
    /// Whether the user has given `zone` for this log, so that it decides what its abbreviations mean.
    pub(super) is_zone_described: bool,
    /// Last write to the file, or the present time. The timestamp is not later.
    pub(super) latest: Timestamp,
    /// Time of the line before.
    pub(super) previous: Option<Timestamp>,
}

/// All timestamps in a text, in their order.
pub(super) fn stamps(text: &[u8]) -> impl Iterator<Item = Stamp> {
    STAMPS
        .captures_iter(text)
        .filter_map(|found| read(text, &found))
}

/// Reads seconds, milliseconds, microseconds or nanoseconds since the epoch. Only times after September
/// 2001 are recognised: smaller numbers are durations or counters.
pub(super) fn from_epoch(number: i128) -> Option<Timestamp> {
    let nanoseconds_per_unit = match number {
        1_000_000_000..100_000_000_000 => 1_000_000_000,
        1_000_000_000_000..100_000_000_000_000 => 1_000_000,
        1_000_000_000_000_000..100_000_000_000_000_000 => 1_000,
        1_000_000_000_000_000_000.. => 1,
        _ => return None,
    };
    Timestamp::from_nanosecond(number.checked_mul(nanoseconds_per_unit)?).ok()
}

/// The latest time that a line may seem to have if its file was `written` then.
pub(super) fn latest(written: Timestamp) -> Timestamp {
    written.checked_add(AHEAD).unwrap_or(Timestamp::MAX)
}

/// How much later a time near `time` seems if the abbreviation of `zone` is read with its usual meaning, as for labels.
pub(crate) fn abbreviation_error(zone: &TimeZone, time: Timestamp) -> SignedDuration {
    let info = zone.to_offset_info(time);
    usual_offset(info.abbreviation().as_bytes()).map_or(SignedDuration::ZERO, |usual| {
        info.offset().duration_since(usual)
    })
}

fn usual_offset(name: &[u8]) -> Option<Offset> {
    let (_, hours) = ABBREVIATIONS
        .iter()
        .find(|(abbreviation, _)| *abbreviation == name)?;
    Some(Offset::constant(*hours))
}

/// Whether the text after a time may be a part of the timestamp: a zone, an offset or the half of the day.
pub(super) fn may_continue_with(text: &[u8]) -> bool {
    let text = text.trim_prefix(b" ");
    match text {
        [b'+' | b'-', b'0'..=b'9', ..]
        | [b'A' | b'a' | b'P' | b'p', b'M' | b'm', ..]
        | [0xe2, 0x80, 0xaf, ..] => true,
        [b'A'..=b'Z' | b'z', ..] => {
            let (word, rest) = text.split_at(
                text.iter()
                    .take_while(|byte| byte.is_ascii_alphabetic())
                    .count(),
            );
            rest.starts_with(b"/") || usual_offset(word).is_some()
        }
        _ => false,
    }
}

pub(super) fn read(text: &[u8], found: &Captures<'_>) -> Option<Stamp> {
    let whole = found.get(0)?;
    let (format, time) = match found.name("epoch") {
        Some(_) => (Format::Other, Written::Instant(read_epoch(found)?)),
        None => read_clock(found)?,
    };
    let abbreviation = match (found.name("zone"), &time) {
        (Some(name), _) => Abbreviation::at_start_of(name.as_bytes()),
        (None, Written::Clock { zone: None, .. }) => {
            Abbreviation::at_start_of(text[whole.end()..].trim_ascii_start())
        }
        _ => None,
    };
    Some(Stamp {
        start: whole.start(),
        end: whole.end(),
        minute_end: found.name("minute").map(|minute| minute.end()),
        format,
        time,
        abbreviation,
    })
}

fn read_epoch(found: &Captures<'_>) -> Option<Timestamp> {
    let time = from_epoch(number(found, "epoch")?)?;
    let nanoseconds = nanoseconds(found, "epoch_fraction").max(nanoseconds(found, "fraction"));
    time.checked_add(SignedDuration::from_nanos(nanoseconds.into()))
        .ok()
}

fn read_clock(found: &Captures<'_>) -> Option<(Format, Written)> {
    let (format, year, month, day) = read_date(found)?;
    let year = year.or_else(|| number(found, "last_year"));
    // A date that does not exist belongs to the message.
    let any_leap_year = 2024;
    Date::new(year.unwrap_or(any_leap_year), month, day).ok()?;

    let mut hour: i8 = number(found, "hour")?;
    if let Some(half) = found.name("half") {
        let is_afternoon = half.as_bytes().eq_ignore_ascii_case(b"pm");
        hour = hour % 12 + if is_afternoon { 12 } else { 0 };
    }

    // A leap second is counted as the second before it.
    let second = number::<i8>(found, "second").unwrap_or(0).min(59);
    let nanosecond = nanoseconds(found, "fraction");
    let time = Time::new(hour, number(found, "minute")?, second, nanosecond).ok()?;

    let written = Written::Clock {
        year,
        month,
        day,
        time,
        zone: read_zone(found),
    };
    Some((format, written))
}

fn read_date(found: &Captures<'_>) -> Option<(Format, Option<i16>, i8, i8)> {
    let (format, [year_group, month_group, day_group]) = DATE_GROUPS
        .into_iter()
        .find(|(_, [_, month_group, _])| found.name(month_group).is_some())?;
    // Without AM or PM, the date may also have the day first.
    if month_group == "us_month" && found.name("half").is_none() {
        return None;
    }

    let year =
        number(found, year_group).or_else(|| Some(2000 + number::<i16>(found, "year_of_century")?));
    let month = number(found, month_group).or_else(|| month_by_name(found, month_group))?;
    let day = number(found, day_group)?;
    match year {
        Some(_) => Some((format, year, month, day)),
        None => Some((Format::Other, None, month, day)),
    }
}

fn read_zone(found: &Captures<'_>) -> Option<TimeZone> {
    if let Some(place) = found.name("place") {
        return TimeZone::get(std::str::from_utf8(place.as_bytes()).ok()?).ok();
    }
    if let Some(name) = found.name("zone") {
        return usual_offset(name.as_bytes()).map(TimeZone::fixed);
    }

    let text = found.name("offset")?.as_bytes().trim_ascii_start();
    let digits: Vec<i32> = text
        .iter()
        .filter(|byte| byte.is_ascii_digit())
        .map(|digit| i32::from(digit - b'0'))
        .collect();
    let minutes = match digits[..] {
        [a, b] => (a * 10 + b) * 60,
        [a, b, c, d] => (a * 10 + b) * 60 + c * 10 + d,
        _ => return None,
    };
    let sign = if text.starts_with(b"-") { -1 } else { 1 };
    let offset = Offset::from_seconds(sign * minutes * 60).ok()?;
    Some(TimeZone::fixed(offset))
}

fn number<N: std::str::FromStr>(found: &Captures<'_>, name: &str) -> Option<N> {
    let digits = std::str::from_utf8(found.name(name)?.as_bytes()).ok()?;
    digits.parse().ok()
}

fn month_by_name(found: &Captures<'_>, name: &str) -> Option<i8> {
    let name = found.name(name)?.as_bytes();
    let index = MONTHS
        .iter()
        .position(|month| month.eq_ignore_ascii_case(name))?;
    i8::try_from(index + 1).ok()
}

/// The digits after the point, as nanoseconds.
fn nanoseconds(found: &Captures<'_>, name: &str) -> i32 {
    let digits = found
        .name(name)
        .map_or(&b""[..], |capture| capture.as_bytes());
    (0..9).fold(0, |number, place| {
        let digit = digits.get(place).map_or(0, |digit| digit - b'0');
        number * 10 + i32::from(digit)
    })
}

// === impl Stamp ===

impl Stamp {
    /// Whether the timestamp names a time zone or needs none.
    pub(super) fn has_zone(&self) -> bool {
        match &self.time {
            Written::Instant(_) => true,
            Written::Clock { zone, .. } => zone.is_some(),
        }
    }

    /// The seconds of a time of day, with their fraction.
    pub(super) fn after_minute(&self) -> SignedDuration {
        match &self.time {
            Written::Instant(_) => SignedDuration::ZERO,
            Written::Clock { time, .. } => {
                SignedDuration::new(time.second().into(), time.subsec_nanosecond())
            }
        }
    }

    /// Whether the timestamp counts seconds or smaller units since the epoch.
    pub(super) fn is_epoch(&self) -> bool {
        matches!(self.time, Written::Instant(_))
    }

    /// Both meanings of this timestamp, if it has two. It was resolved to `time` with this `default_zone`.
    pub(super) fn twice(&self, time: Timestamp, default_zone: &TimeZone) -> Option<Twice> {
        let Written::Clock { zone, .. } = &self.time else {
            return None;
        };
        let zone = zone.as_ref().unwrap_or(default_zone);
        let mut twice = Twice::at(time, zone)?;
        twice.named = self
            .abbreviation
            .and_then(|it| it.instant(zone.to_datetime(time), zone));
        Some(twice)
    }

    /// Converts the timestamp to an instant, taking a missing year or time zone from `context`.
    pub(super) fn resolve(&self, context: &Context<'_>) -> Option<Timestamp> {
        let (year, month, day, time, zone) = match &self.time {
            Written::Instant(time) => return Some(*time),
            Written::Clock {
                year,
                month,
                day,
                time,
                zone,
            } => (*year, *month, *day, *time, zone.as_ref()),
        };
        let zone = zone.unwrap_or(context.zone);
        let at = |year| {
            let clock = Date::new(year, month, day).ok()?.to_datetime(time);
            let own = self
                .abbreviation
                .filter(|_| context.is_zone_described && self.has_zone());
            own.and_then(|it| it.instant(clock, context.zone))
                .or_else(|| instant(clock, zone, context.previous))
        };
        if let Some(year) = year {
            return at(year);
        }

        // The latest year that does not put the line into the future.
        let bound = latest(context.latest);
        let last_year = zone.to_datetime(bound).year();
        (last_year - LEAP_YEARS_APART..=last_year)
            .rev()
            .find_map(|year| at(year).filter(|time| *time <= bound))
    }
}

// === impl Abbreviation ===

impl Abbreviation {
    fn at_start_of(text: &[u8]) -> Option<Self> {
        let word = text.split(|byte| !byte.is_ascii_uppercase()).next()?;
        let mut letters = [b' '; 5];
        letters.get_mut(..word.len())?.copy_from_slice(word);
        Some(Self(letters))
    }

    /// The only instant at which `zone` has this clock time and this abbreviation.
    fn instant(self, clock: DateTime, zone: &TimeZone) -> Option<Timestamp> {
        let times = zone.to_ambiguous_timestamp(clock);
        let is_named = |time: &Timestamp| {
            zone.to_offset_info(*time).abbreviation().as_bytes() == self.0.trim_ascii_end()
        };
        let mut named = [times.earlier().ok()?, times.later().ok()?]
            .into_iter()
            .filter(is_named);
        named
            .next()
            .filter(|first| named.all(|other| other == *first))
    }
}

// === impl Twice ===

impl Twice {
    /// Returns `None` if the clocks of `zone` show `time` only once.
    pub(super) fn at(time: Timestamp, zone: &TimeZone) -> Option<Self> {
        let times = zone.to_ambiguous_timestamp(zone.to_datetime(time));
        if !matches!(times.offset(), AmbiguousOffset::Fold { .. }) {
            return None;
        }
        let first = times.earlier().ok()?;
        Some(Self {
            first,
            second: times.later().ok()?,
            change: zone.following(first).next()?.timestamp(),
            named: None,
        })
    }

    pub(super) fn other_than(&self, time: Timestamp) -> Timestamp {
        if time == self.first {
            self.second
        } else {
            self.first
        }
    }
}

/// Converts a wall-clock time in `zone` to an instant. When summer time ends, one hour occurs twice. A log does
/// not go far back in time, so the second occurrence is used if the first is well before the `previous` line.
/// The chosen occurrence decides the keys of objects. A search relies on `repeated_hour` instead.
fn instant(clock: DateTime, zone: &TimeZone, previous: Option<Timestamp>) -> Option<Timestamp> {
    let times = zone.to_ambiguous_timestamp(clock);
    let is_repeated = matches!(times.offset(), AmbiguousOffset::Fold { .. });
    let first = times.compatible().ok()?;
    if is_repeated && previous.is_some_and(|previous| previous.duration_since(first) > DISORDER_MAX)
    {
        return times.later().ok();
    }
    Some(first)
}
