//! How far the timestamp of a line may be ahead of its upload.

use jiff::{SignedDuration, Timestamp};

use super::request::Request;

/// Tolerated skew between the clocks of an application and a store. Stores also truncate times to whole
/// seconds.
pub(super) const CLOCK_SKEW_MAX: SignedDuration = SignedDuration::from_mins(5);
/// How long before a file's first timestamp the lines above it, such as a banner, may have been written.
pub(super) const BANNER_AGE_MAX: SignedDuration = SignedDuration::from_mins(5);
/// How much two time zones differ at most.
pub(super) const ZONE_DIFFERENCE_MAX: SignedDuration = SignedDuration::from_hours(26);

/// An object from before this time has no line of the window, in whichever zone it is read.
pub(super) fn earliest_upload(request: &Request<'_>) -> Timestamp {
    shifted(request.since.min(Timestamp::now()), -ZONE_DIFFERENCE_MAX)
}

/// Adds a duration. The limits of an open window stay as they are.
pub(super) fn shifted(time: Timestamp, duration: SignedDuration) -> Timestamp {
    time.checked_add(duration).unwrap_or(time)
}
