//! Formats dates as Java does.

use jiff::SignedDuration;
use jiff::civil::date;

/// Formats milliseconds since 1970 as `java.util.Date.toString()` does in a JVM whose zone is UTC. A time after the
/// year 9999 stays a number.
pub(super) fn text(millis: i64) -> String {
    let epoch = date(1970, 1, 1).at(0, 0, 0, 0);
    match epoch.checked_add(SignedDuration::from_millis(millis)) {
        Ok(time) => time.strftime("%a %b %d %T UTC %Y").to_string(),
        Err(_) => millis.to_string(),
    }
}
