//! Reads and writes durations, such as `150ms`, `2s`, `1m30s`, `60 s`, `1 min`, `2 weeks`, `01:30:00` and `PT90S`.
//!
//! A number without a unit is refused, except for `0`: `30` could mean seconds or milliseconds. [`parse`] can be used
//! as a `value_parser` of clap.

use std::time::Duration;

#[cfg(test)]
mod tests;

/// The error for a text that is not a duration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected a duration with its unit, such as 150ms, 2s, 1m, 3h, 90d or 4w")]
pub struct DurationError;

const UNITS: [(&str, u64); 7] = [
    ("us", 1),
    ("ms", 1_000),
    ("s", 1_000_000),
    ("m", 60_000_000),
    ("h", 3_600_000_000),
    ("d", 86_400_000_000),
    ("w", 604_800_000_000),
];

/// Reads a duration such as `150ms`, `1.5s`, `1m30s`, `1 min`, `2 weeks`, `01:30:00` or `PT90S`.
///
/// # Errors
/// A unit is missing or unknown, a number is malformed, or the number of microseconds exceeds 64 bits.
pub fn parse(text: &str) -> Result<Duration, DurationError> {
    let text = text.trim();
    if text == "0" {
        return Ok(Duration::ZERO);
    }
    let duration = if text.contains(':') {
        clock(text)
    } else {
        sum_of_parts(iso_8601(text).as_deref().unwrap_or(text))
    };
    duration.ok_or(DurationError)
}

/// Reads one or more numbers with their units, as in `1m30s`.
fn sum_of_parts(mut rest: &str) -> Option<Duration> {
    let mut total: u64 = 0;
    loop {
        let (number, tail) = rest.split_at(rest.find(char::is_alphabetic)?);
        let next = tail.trim_start_matches(char::is_alphabetic);
        let unit = &tail[..tail.len() - next.len()];
        total = total.checked_add(scaled(number.trim_end(), scale(unit)?)?)?;

        rest = next.trim_start();
        if rest.is_empty() {
            return Some(Duration::from_micros(total));
        }
    }
}

/// Reads hours, minutes and seconds, as in `01:30:00`. `01:30` is refused, because it could begin with hours or with
/// minutes.
fn clock(text: &str) -> Option<Duration> {
    let parts: Vec<&str> = text.split(':').collect();
    let [hours, minutes, seconds] = parts[..] else {
        return None;
    };
    let number = |part: &str, digits: usize| {
        let is_number = !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
        let number = part.parse::<u64>().ok().filter(|_| is_number)?;
        (part.len() <= digits).then_some(number)
    };
    let minutes = number(minutes, 2).filter(|minutes| *minutes < 60)?;
    let seconds = number(seconds, 2).filter(|seconds| *seconds < 60)?;
    Some(Duration::from_secs(
        number(hours, 6)? * 3600 + minutes * 60 + seconds,
    ))
}

/// Converts an ISO 8601 duration to the usual form: `PT1H30M` becomes `1h30m`. Returns `None` for other texts, and
/// for months and years, which have no fixed length.
fn iso_8601(text: &str) -> Option<String> {
    let text = text.strip_prefix('P')?;
    let (days, time) = text.split_once('T').unwrap_or((text, ""));
    let has_days_only = !days.contains(['M', 'Y']);
    has_days_only.then(|| format!("{days}{time}").to_lowercase())
}

/// How many microseconds a unit has.
fn scale(unit: &str) -> Option<u64> {
    // `M` could mean a month or a minute.
    if unit == "M" {
        return None;
    }
    let unit = unit.to_lowercase();
    let unit = match unit.as_str() {
        "µs" | "μs" | "usec" | "usecs" | "microsecond" | "microseconds" => "us",
        "msec" | "msecs" | "milli" | "millis" | "millisecond" | "milliseconds" => "ms",
        "sec" | "secs" | "second" | "seconds" => "s",
        "min" | "mins" | "minute" | "minutes" => "m",
        "hr" | "hrs" | "hour" | "hours" => "h",
        "day" | "days" => "d",
        "wk" | "week" | "weeks" => "w",
        short => short,
    };
    UNITS
        .iter()
        .find(|(name, _)| *name == unit)
        .map(|(_, scale)| *scale)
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
    // Weeks are written as days, because not every program that reads this text knows weeks.
    for (unit, scale) in UNITS.iter().rev().filter(|(unit, _)| *unit != "w") {
        let count = left / scale;
        if count > 0 {
            text.push_str(&format!("{count}{unit}"));
            left %= scale;
        }
    }
    text
}

/// Multiplies a decimal number such as `1.5` by `scale`, without the rounding errors of floating point.
fn scaled(number: &str, scale: u64) -> Option<u64> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, "0"));
    let is_digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    if !is_digits(whole) || !is_digits(fraction) || fraction.len() > 6 {
        return None;
    }

    let mut total = whole.parse::<u64>().ok()?.checked_mul(scale)?;
    let mut unit = scale;
    for digit in fraction.bytes() {
        unit /= 10;
        total = total.checked_add(u64::from(digit - b'0') * unit)?;
    }
    Some(total)
}
