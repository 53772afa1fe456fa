//! Reads how much room a file system has left.

use std::path::Path;

/// A disk counts as full below this size, or below a twentieth if that is less. Writes fail before the last byte is
/// used, and programs remove their partial files.
const RESERVE_BYTES_MAX: u64 = 16 * 1024 * 1024;

/// The room of a file system at one moment.
pub(crate) struct DiskSpace {
    pub(crate) free_bytes: u64,
    total_bytes: u64,
    lacks_inodes: bool,
}

impl DiskSpace {
    /// Returns `None` if the file system does not report its size.
    pub(crate) fn of(path: &Path) -> Option<Self> {
        let disk = rustix::fs::statvfs(path)
            .ok()
            .filter(|disk| disk.f_blocks > 0)?;
        // Only root may use the reserved blocks.
        let free_blocks = if rustix::process::geteuid().is_root() {
            disk.f_bfree
        } else {
            disk.f_bavail
        };
        Some(Self {
            free_bytes: free_blocks.saturating_mul(disk.f_frsize),
            total_bytes: disk.f_blocks.saturating_mul(disk.f_frsize),
            lacks_inodes: disk.f_files > 0 && disk.f_ffree == 0,
        })
    }
}

/// Says that the disk with this directory is full, if it is.
pub(crate) fn shortage(dir: &Path) -> Option<String> {
    let disk = DiskSpace::of(dir)?;
    let is_full =
        disk.lacks_inodes || disk.free_bytes < RESERVE_BYTES_MAX.min(disk.total_bytes / 20);
    is_full.then(|| format!("the disk of {} is full", dir.display()))
}
