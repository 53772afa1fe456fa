//! Reads how much room a file system has left, and decides whether it is full, and whether it is local.

#![forbid(unsafe_code)]

use std::fs::File;
use std::path::Path;

use rustix::fs::{StatVfs, fstatfs, fstatvfs, statvfs};
use rustix::process::geteuid;

/// File systems to which no other machine writes: ext4, XFS, Btrfs, ZFS, F2FS and tmpfs.
const LOCAL_FILE_SYSTEMS: [u32; 6] = [
    0xef53,
    0x5846_5342,
    0x9123_683e,
    0x2fc1_2fc1,
    0xf2f5_2010,
    0x0102_1994,
];

/// Whether this machine's kernel sees every change of this file or directory.
#[must_use]
pub fn is_local(file: &File) -> bool {
    let kind = fstatfs(file)
        .ok()
        .and_then(|system| u32::try_from(system.f_type).ok());
    kind.is_some_and(|kind| LOCAL_FILE_SYSTEMS.contains(&kind))
}

/// The free space below which a file system counts as full. Writes fail before the last byte is used.
#[derive(Clone, Copy, Debug)]
pub struct Threshold {
    /// The threshold for a large file system.
    pub bytes: u64,
    /// The threshold in percent of the total size, if that is less than `bytes`.
    pub percent: u64,
}

/// The user who needs the room. Many file systems reserve some blocks for root.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum User {
    /// The user of this process, who may be root.
    Current,
    /// Any user but root.
    Unprivileged,
}

/// The room of a file system at one moment.
#[derive(Clone, Copy, Debug)]
pub struct DiskSpace {
    free_bytes: u64,
    /// A file system without a limit reports 0.
    total_bytes: u64,
    lacks_inodes: bool,
}

impl DiskSpace {
    /// The room of the file system that has this path. `None` if it cannot be read.
    #[must_use]
    pub fn of(path: &Path, user: User) -> Option<Self> {
        Some(Self::new(&statvfs(path).ok()?, user))
    }

    /// The room of the file system that has this file, which may be deleted. `None` if it cannot be read.
    #[must_use]
    pub fn of_file(file: &File, user: User) -> Option<Self> {
        Some(Self::new(&fstatvfs(file).ok()?, user))
    }

    fn new(disk: &StatVfs, user: User) -> Self {
        let free_blocks = if user == User::Current && geteuid().is_root() {
            disk.f_bfree
        } else {
            disk.f_bavail
        };
        Self {
            free_bytes: free_blocks.saturating_mul(disk.f_frsize),
            total_bytes: disk.f_blocks.saturating_mul(disk.f_frsize),
            lacks_inodes: disk.f_files > 0 && disk.f_ffree == 0,
        }
    }

    /// How many bytes fit. There is no limit if the file system reports no size.
    #[must_use]
    pub fn free_bytes(self) -> u64 {
        match self.total_bytes {
            0 => u64::MAX,
            _ => self.free_bytes,
        }
    }

    /// Whether this many bytes fit.
    #[must_use]
    pub fn has_room_for(self, bytes: u64) -> bool {
        self.free_bytes() >= bytes
    }

    /// Whether the file system has no free inode, or less free space than the threshold.
    #[must_use]
    pub fn is_full(self, threshold: Threshold) -> bool {
        let share_bytes = self.total_bytes.saturating_mul(threshold.percent) / 100;
        self.lacks_inodes || !self.has_room_for(threshold.bytes.min(share_bytes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_is_full_without_inodes_or_below_the_lower_threshold() {
        let threshold = Threshold {
            bytes: 100,
            percent: 5,
        };
        for (free_bytes, total_bytes, lacks_inodes, is_full) in [
            (100, 1_000_000, false, false),
            (99, 1_000_000, false, true),
            (50, 1_000, false, false),
            (49, 1_000, false, true),
            (1_000, 1_000, true, true),
            (0, 0, false, false),
            (0, 0, true, true),
        ] {
            let space = DiskSpace {
                free_bytes,
                total_bytes,
                lacks_inodes,
            };
            assert_eq!(space.is_full(threshold), is_full, "{space:?}");
        }
    }
}
