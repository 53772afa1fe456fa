//! Finds files that rotation has moved.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use super::names::dir_of;
use crate::disk::{Disk, Inode};

/// The files in and below some directories, by their inode numbers. Each directory is listed once between two calls of
/// [`Neighbours::forget`].
#[derive(Default)]
pub(super) struct Neighbours {
    by_dir: BTreeMap<PathBuf, BTreeMap<u64, PathBuf>>,
}

impl Neighbours {
    /// The path to which rotation has moved the file that was at `path`.
    pub(super) fn find(&mut self, disk: &impl Disk, path: &Path, inode: Inode) -> Option<PathBuf> {
        let paths = self.by_dir.entry(dir_of(path)).or_insert_with(|| {
            disk.neighbours(path)
                .into_iter()
                .map(|neighbour| (neighbour.number, neighbour.path))
                .collect()
        });
        let new_path = paths.get(&inode.number)?;
        is_at(disk, new_path, inode).then(|| new_path.clone())
    }

    pub(super) fn forget(&mut self) {
        self.by_dir.clear();
    }
}

/// Whether the file at `path` has this inode.
pub(super) fn is_at(disk: &impl Disk, path: &Path, inode: Inode) -> bool {
    disk.stat(path).is_ok_and(|stat| stat.inode == inode)
}
