//! Reads timestamps, so that `topk` can compare them whatever their time zones and their numbers of digits are.

use jiff::SignedDuration;
use jiff::civil::DateTime;
use jiff::fmt::temporal::Pieces;

/// A point in time, as its distance from the beginning of the year 0 in UTC.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct Instant(SignedDuration);

impl Instant {
    /// Reads a timestamp of RFC 3339, such as `2026-01-01T12:00:00.5+01:00`. A timestamp without a zone is in UTC,
    /// and a date alone means midnight.
    pub(super) fn parse(text: &str) -> Option<Self> {
        // Without dashes, a date may as well be an id.
        if text.as_bytes().get(4) != Some(&b'-') {
            return None;
        }
        let pieces = Pieces::parse(text).ok()?;
        let local = pieces.date().to_datetime(pieces.time().unwrap_or_default());
        let ahead = pieces
            .to_numeric_offset()
            .map_or(0, |offset| offset.seconds());
        Some(Self(
            local.duration_since(DateTime::ZERO) - SignedDuration::from_secs(ahead.into()),
        ))
    }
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
            "20260101",
        ] {
            assert_eq!(Instant::parse(text), None, "{text}");
        }
    }
}
