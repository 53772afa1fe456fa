//! Finds the log volumes on which the application cannot write any more.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use rustix::fs::{StatVfs, statvfs};
use tailing::disk::Found;

use super::metadata;

/// File systems such as XFS refuse writes while they still report a few free blocks.
const FREE_BYTES_MIN: u64 = 1024 * 1024;

/// One path on each full file system that has one of these directories or files.
pub(super) fn full_volumes<'a>(
    dirs: impl Iterator<Item = &'a Path>,
    files: &'a [Found],
) -> Vec<PathBuf> {
    let mut devices = BTreeMap::new();
    for dir in dirs {
        if let Ok(stat) = metadata::of_path(dir) {
            devices.entry(stat.inode.device).or_insert(dir);
        }
    }
    for file in files {
        devices.entry(file.stat.inode.device).or_insert(&file.path);
    }
    devices
        .into_values()
        .filter(|path| statvfs(*path).is_ok_and(|volume| is_full(&volume)))
        .map(Path::to_owned)
        .collect()
}

fn is_full(volume: &StatVfs) -> bool {
    // A file system without a limit reports a total of 0.
    let total_bytes = volume.f_blocks.saturating_mul(volume.f_frsize);
    let free_bytes = volume.f_bavail.saturating_mul(volume.f_frsize);
    let lacks_inodes = volume.f_files > 0 && volume.f_favail == 0;
    lacks_inodes || free_bytes < FREE_BYTES_MIN.min(total_bytes / 100)
}
