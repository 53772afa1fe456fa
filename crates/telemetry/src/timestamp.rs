//! Formats points in time.

use std::time::{SystemTime, UNIX_EPOCH};

use jiff::Timestamp;

/// Formats a time as in RFC 3339, in UTC and with milliseconds: `2026-02-03T04:05:06.789Z`. A time beyond the years
/// -9999 to 9999 is shown as the nearest one within them.
#[must_use]
pub fn rfc3339(time: SystemTime) -> String {
    let limit = if time < UNIX_EPOCH {
        Timestamp::MIN
    } else {
        Timestamp::MAX
    };
    // A `Timestamp` has no time zone. A `ZonedDateTime` would link the table of time zones into every image.
    format!("{:.3}", Timestamp::try_from(time).unwrap_or(limit))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn times_have_exactly_three_decimals_and_are_not_rounded_up() {
        let after_epoch =
            |seconds, nanoseconds| rfc3339(UNIX_EPOCH + Duration::new(seconds, nanoseconds));
        assert_eq!(after_epoch(0, 0), "1970-01-01T00:00:00.000Z");
        assert_eq!(
            after_epoch(1_770_091_506, 789_999_999),
            "2026-02-03T04:05:06.789Z"
        );
        assert_eq!(after_epoch(1 << 50, 0)[..5], *"9999-");
        assert_eq!(
            rfc3339(UNIX_EPOCH - Duration::from_micros(1)),
            "1969-12-31T23:59:59.999Z"
        );
    }
}
