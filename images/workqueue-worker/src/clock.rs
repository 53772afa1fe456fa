//! Reads wall-clock times in the resolution of the queue.

use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::time::UNIX_EPOCH;

use timestamps::WallMs;

/// The time of the system clock.
pub(crate) fn now() -> WallMs {
    WallMs::after_origin(UNIX_EPOCH.elapsed().unwrap_or_default())
}

/// When the content or the attributes of a file last changed.
pub(crate) fn changed_at(file: &Metadata) -> WallMs {
    WallMs::new((file.ctime() * 1000 + file.ctime_nsec() / 1_000_000).cast_unsigned())
}
