//! Times that a user types, as in `--since yesterday`.

use anyhow::anyhow;
use jiff::civil::{Date, Time};
use jiff::tz::TimeZone;
use jiff::{Span, Timestamp, ToSpan, ZonedDateTime};
use management::duration;

use super::stamp::{Context, Stamp, Twice, from_epoch, stamps};

/// A time as the user typed it. The zone is known later, when all options have been read.
#[derive(Clone, Debug)]
pub(crate) enum TimeArg {
    /// A span before the present time, or after it if the span is negative.
    Ago(Span),
    /// Midnight at the start of the day that is this many days after today.
    Day(i32),
    Date(Date),
    /// A time of today.
    Today(Time),
    Epoch(Timestamp),
    /// A timestamp in any format of log lines, so that a user can copy it from a log.
    Stamp(Stamp),
}

// === impl TimeArg ===

impl TimeArg {
    /// Parses the time formats that `docker logs`, `kubectl logs` and `journalctl` accept.
    ///
    /// # Errors
    /// The text has none of these formats. The error gives examples.
    pub(crate) fn parse(text: &str) -> anyhow::Result<Self> {
        let text = text.trim();
        read(text).ok_or_else(|| {
            anyhow!("expected a time such as 2026-01-31T12:00:00Z, \"2026-01-31 12:00\", 2026-01-31, yesterday, or \
                 2h for two hours ago")
        })
    }

    /// Whether this moment is the same instant in all time zones.
    pub(crate) fn has_zone(&self) -> bool {
        match self {
            Self::Ago(_) | Self::Epoch(_) => true,
            Self::Day(_) | Self::Date(_) | Self::Today(_) => false,
            Self::Stamp(stamp) => stamp.has_zone(),
        }
    }

    /// The instant that this text means in a log with this `zone`. `None` if no zone matters.
    pub(crate) fn in_log(&self, zone: &TimeZone, now: Timestamp) -> Option<Timestamp> {
        match self {
            Self::Ago(_) | Self::Epoch(_) => None,
            Self::Stamp(stamp) => stamp.resolve(&Context {
                zone,
                is_zone_described: true,
                latest: now,
                previous: None,
            }),
            _ => self.resolve(&now.to_zoned_datetime(zone.clone())).ok(),
        }
    }

    /// Whether this moment, which was resolved to `time` in `zone`, has a second meaning at the end of summer time.
    pub(crate) fn is_repeated(&self, time: Timestamp, zone: &TimeZone) -> bool {
        match self {
            Self::Stamp(stamp) => stamp.twice(time, zone).is_some(),
            Self::Today(_) => Twice::at(time, zone).is_some(),
            _ => false,
        }
    }

    /// Converts this moment to an instant, using the time and the zone of `now`.
    ///
    /// # Errors
    /// The time is too long ago, or too far away.
    pub(crate) fn resolve(&self, now: &ZonedDateTime) -> Result<Timestamp, jiff::Error> {
        let zone = now.time_zone();
        let midnight = |date: Date| Ok(date.to_zoned_datetime(zone.clone())?.timestamp());
        match self {
            Self::Ago(span) => Ok(now.checked_sub(*span)?.timestamp()),
            Self::Day(days) => midnight(now.date().checked_add(days.days())?),
            Self::Date(date) => midnight(*date),
            Self::Today(time) => Ok(now.with().time(*time).build()?.timestamp()),
            Self::Epoch(time) => Ok(*time),
            Self::Stamp(stamp) => {
                let context = Context {
                    zone,
                    is_zone_described: false,
                    latest: now.timestamp(),
                    previous: None,
                };
                // The date was found valid when it was read.
                Ok(stamp.resolve(&context).unwrap_or(Timestamp::MIN))
            }
        }
    }
}

fn read(text: &str) -> Option<TimeArg> {
    match text {
        "now" => return Some(TimeArg::Ago(Span::new())),
        "today" => return Some(TimeArg::Day(0)),
        "yesterday" => return Some(TimeArg::Day(-1)),
        "tomorrow" => return Some(TimeArg::Day(1)),
        _ => {}
    }
    if let Some(span) = read_span(text) {
        return Some(TimeArg::Ago(span));
    }
    if let Some(stamp) = stamps(text.as_bytes()).next()
        && stamp.end == text.len()
        && stamp.start <= "Tue, ".len()
    {
        return Some(TimeArg::Stamp(stamp));
    }
    if let Ok(seconds) = text.trim_prefix('@').parse() {
        return from_epoch(seconds).map(TimeArg::Epoch);
    }

    // The parsers of dates and times also accept longer texts, so the length decides which one is used.
    if text.len() == "2026-01-31".len() {
        return text.replace('/', "-").parse().ok().map(TimeArg::Date);
    }
    text.parse().ok().map(TimeArg::Today)
}

/// Reads `2h`, `-2h` and `2 hours ago`, which all mean the same, and `+2h`.
fn read_span(text: &str) -> Option<Span> {
    if let Some(future) = text.strip_prefix('+') {
        return Some(-read_length(future)?);
    }
    let past = text.trim_prefix('-');
    read_length(past.trim_suffix("ago").trim_end())
}

fn read_length(text: &str) -> Option<Span> {
    let is_time_of_day = text.contains(':');
    if is_time_of_day || !text.starts_with(|first: char| first.is_ascii_digit()) {
        return None;
    }
    if let Ok(length) = duration::parse(text) {
        return Span::try_from(length).ok();
    }
    text.parse().ok()
}
