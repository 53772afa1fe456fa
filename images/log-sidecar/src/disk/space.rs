//! Finds the log volumes on which the application cannot write any more.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};

use disk_space::{DiskSpace, Threshold, User};
use tailing::disk::Found;

use super::metadata;

/// File systems such as XFS refuse writes while they still report a few free blocks.
const FULL_BELOW: Threshold = Threshold {
    bytes: 1024 * 1024,
    percent: 1,
};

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
        .filter(|path| {
            DiskSpace::of(path, User::Unprivileged).is_some_and(|it| it.is_full(FULL_BELOW))
        })
        .map(Path::to_owned)
        .collect()
}

pub(super) fn is_on_full_volume(file: &File) -> bool {
    DiskSpace::of_file(file, User::Unprivileged).is_some_and(|it| it.is_full(FULL_BELOW))
}
