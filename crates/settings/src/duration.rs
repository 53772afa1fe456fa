//! Reads and writes durations, such as `150ms`, `2s`, `1m30s`, `60 s`, `1 min`, `2 weeks`, `01:30:00` and `PT90S`.
//!
//! A number without a unit is refused, except for `0`: `30` could mean seconds or milliseconds. [`parse`] can be used
//! as a `value_parser` of clap.

use std::time::Duration;

use jiff::{Span, SpanRelativeTo};

#[cfg(test)]
mod tests;

/// The error for a text that is not a duration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected a duration with its unit, such as 150ms, 2s, 1m30s, 1.5h, 1d12h or 4w")]
pub struct DurationError;

/// The units that are written, in microseconds. Not every program that reads them knows weeks.
const UNITS: [(&str, u64); 6] = [
    ("us", 1),
    ("ms", 1_000),
    ("s", 1_000_000),
    ("m", 60_000_000),
    ("h", 3_600_000_000),
    ("d", 86_400_000_000),
];

/// Reads a duration such as `150ms`, `1.5s`, `1m30s`, `1 min`, `2 weeks`, `01:30:00` or `PT90S`.
///
/// # Errors
/// A unit is missing, unknown or has no fixed length, or a number is malformed.
pub fn parse(text: &str) -> Result<Duration, DurationError> {
    let text = text.trim();
    if text == "0" {
        return Ok(Duration::ZERO);
    }
    // The library would read `1,000ms` as one millisecond.
    if text.contains(',') {
        return Err(DurationError);
    }
    let span = text.parse::<Span>();
    let signed = span.and_then(|span| span.to_duration(SpanRelativeTo::days_are_24_hours()));
    signed
        .ok()
        .and_then(|it| it.try_into().ok())
        .ok_or(DurationError)
}

/// Returns the whole milliseconds of a duration, or `u64::MAX` if there are more.
#[must_use]
pub fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Writes a duration so that [`parse`] reads it back, to the microsecond.
#[must_use]
pub fn format(duration: Duration) -> String {
    let mut left = u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
    if left == 0 {
        return "0s".to_owned();
    }
    let mut text = String::new();
    for (unit, scale) in UNITS.iter().rev() {
        let count = left / scale;
        if count > 0 {
            text.push_str(&format!("{count}{unit}"));
            left %= scale;
        }
    }
    text
}
