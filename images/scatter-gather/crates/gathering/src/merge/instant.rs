//! Reads timestamps, so that `topk` can compare them whatever their time zones and their numbers of digits are.

/// A point in time. Earlier instants are less than later ones.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct Instant<'t> {
    /// Minutes since March 1 of the year 0, in UTC.
    minutes: i64,
    /// The second within the minute. A leap second is number 60.
    second: i64,
    /// Digits after the point, without zeros at the end. Their order as text is then their order as numbers.
    fraction: &'t str,
}

impl<'t> Instant<'t> {
    /// Reads a timestamp of RFC 3339, such as `2026-01-01T12:00:00.5+01:00`. A timestamp without a zone is in UTC,
    /// and a date alone means midnight.
    pub(super) fn parse(text: &'t str) -> Option<Self> {
        let (year, rest) = digits(text, 4, 9999)?;
        let (month, rest) = digits(rest.strip_prefix('-')?, 2, 12)?;
        let (day, rest) = digits(rest.strip_prefix('-')?, 2, 31)?;
        let midnight = days(year, month, day) * 24 * 60;
        if rest.is_empty() {
            return Some(Self {
                minutes: midnight,
                second: 0,
                fraction: "",
            });
        }

        let (hour, rest) = digits(rest.strip_prefix(['T', 't', ' '])?, 2, 23)?;
        let (minute, rest) = digits(rest.strip_prefix(':')?, 2, 59)?;
        // Java leaves out the seconds if they are zero.
        let (second, rest) = match rest.strip_prefix(':') {
            Some(rest) => digits(rest, 2, 60)?,
            None => (0, rest),
        };
        let (fraction, zone) = match rest.strip_prefix('.') {
            Some(rest) => rest.split_at(rest.bytes().take_while(u8::is_ascii_digit).count()),
            None => ("", rest),
        };
        Some(Self {
            minutes: midnight + hour * 60 + minute - zone_minutes(zone)?,
            second,
            fraction: fraction.trim_end_matches('0'),
        })
    }
}

/// Reads a number of `count` digits from the beginning of a text, and returns it with the rest of the text.
fn digits(text: &str, count: usize, max: i64) -> Option<(i64, &str)> {
    let (number, rest) = text.split_at_checked(count)?;
    if !number.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let number = number.bytes().fold(0, |number, digit| number * 10 + i64::from(digit - b'0'));
    (number <= max).then_some((number, rest))
}

/// How many minutes a zone is ahead of UTC. The zone is written as `Z`, `+05:30`, `+0530` or `+05`.
fn zone_minutes(zone: &str) -> Option<i64> {
    if matches!(zone, "" | "Z" | "z") {
        return Some(0);
    }
    let sign = if zone.starts_with('-') { -1 } else { 1 };
    let (hours, rest) = digits(zone.strip_prefix(['+', '-'])?, 2, 23)?;
    if rest.is_empty() {
        return Some(sign * hours * 60);
    }
    let (minutes, rest) = digits(rest.strip_prefix(':').unwrap_or(rest), 2, 59)?;
    rest.is_empty().then_some(sign * (hours * 60 + minutes))
}

/// Days since March 1 of the year 0. If years begin in March, the leap day is the last day of its year.
fn days(year: i64, month: i64, day: i64) -> i64 {
    let year = if month < 3 { year - 1 } else { year };
    let months_since_march = (month + 9) % 12;
    let leap_days = year.div_euclid(4) - year.div_euclid(100) + year.div_euclid(400);
    // From March on, every five months have 153 days.
    let days_before_month = (153 * months_since_march + 2) / 5;
    year * 365 + leap_days + days_before_month + day - 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spellings_of_one_instant_are_equal() {
        for (one, other) in [
            ("2026-01-01T00:30:00+01:00", "2025-12-31T23:30:00Z"),
            ("2024-02-29T23:00:00-02:00", "2024-03-01t01:00:00z"),
            ("2100-02-28T23:00:00-0200", "2100-03-01 01:00:00+00"),
            ("2026-07-31T23:00:00.500-01:00", "2026-08-01T00:00:00.5"),
            ("2026-05-01T05:30+05:30", "2026-05-01"),
        ] {
            let [left, right] = [one, other].map(|text| Instant::parse(text).unwrap());
            assert_eq!(left, right, "{one} {other}");
        }
    }

    #[test]
    fn other_texts_are_not_timestamps() {
        for text in [
            "",
            "2026",
            "202é-01-01",
            "2026-13-01",
            "2026-01-01 report",
            "2026-01-01T12:00:00Z.log",
            "2026-01-01T12:00:00+01:00:00",
        ] {
            assert_eq!(Instant::parse(text), None, "{text}");
        }
    }
}
