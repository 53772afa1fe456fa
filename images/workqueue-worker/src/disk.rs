//! Decides whether the disk of the queue or of a worker is full.

use std::path::Path;

use disk_space::{DiskSpace, Threshold, User};

/// Programs remove their partial files, so some space is free again after a failed write.
const FULL_BELOW: Threshold = Threshold {
    bytes: 16 * 1024 * 1024,
    percent: 5,
};

/// Says that the disk with this directory is full, if it is.
pub(crate) fn shortage(dir: &Path) -> Option<String> {
    let is_full = DiskSpace::of(dir, User::Current)?.is_full(FULL_BELOW);
    is_full.then(|| format!("the disk of {} is full", dir.display()))
}

/// Whether the disk with this directory is known to have less free space than `bytes`.
pub(crate) fn lacks_room(dir: &Path, bytes: u64) -> bool {
    DiskSpace::of(dir, User::Current).is_some_and(|disk| !disk.has_room_for(bytes))
}

/// How many bytes fit on the disk with this directory, if that is known.
pub(crate) fn free_bytes(dir: &Path) -> Option<u64> {
    DiskSpace::of(dir, User::Current).map(DiskSpace::free_bytes)
}
