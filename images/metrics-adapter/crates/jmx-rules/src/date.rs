//! Formats dates as Java does.

const DAY: i64 = 24 * 60 * 60;
const WEEKDAYS: [&str; 7] = ["Thu", "Fri", "Sat", "Sun", "Mon", "Tue", "Wed"];
const MONTHS: [&str; 12] = [
    "Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec",
];
/// Days of 400 years, after which the calendar repeats.
const CYCLE: i64 = 146_097;

/// Formats milliseconds since 1970 as `java.util.Date.toString()` does in a JVM whose zone is UTC, following its
/// documentation. Uses the Gregorian calendar even for dates before its introduction.
pub(super) fn text(millis: i64) -> String {
    let seconds = millis.div_euclid(1000);
    let days = seconds.div_euclid(DAY);
    let of_day = seconds.rem_euclid(DAY);
    let (year, month, day) = civil(days);
    // Both remainders are within their tables.
    let weekday = WEEKDAYS[days.rem_euclid(7) as usize];
    let month = MONTHS[month];
    let hour = of_day / 3600;
    let minute = of_day / 60 % 60;
    let second = of_day % 60;
    format!("{weekday} {month} {day:02} {hour:02}:{minute:02}:{second:02} UTC {year:04}")
}

/// Converts days since 1970 to the year, the month (from 0) and the day (from 1).
fn civil(days: i64) -> (i64, usize, i64) {
    let leap = |year: i64| year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
    // 1970 is 719,528 days after the first of January of the year 0.
    let days = days + 719_528;
    let mut year = days.div_euclid(CYCLE) * 400;
    let mut rest = days.rem_euclid(CYCLE);
    let year_days = |year: i64| 365 + i64::from(leap(year));
    while rest >= year_days(year) {
        rest -= year_days(year);
        year += 1;
    }

    let february = 28 + i64::from(leap(year));
    let month_days = [31, february, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31];
    let mut month = 0;
    while rest >= month_days[month] {
        rest -= month_days[month];
        month += 1;
    }
    (year, month, rest + 1)
}
