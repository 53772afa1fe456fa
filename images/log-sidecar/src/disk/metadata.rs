//! Opens a file, and reads its identity, size and timestamps with `statx`.

use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::Duration;

use rustix::fs::{AtFlags, CWD, OFlags, Statx, StatxFlags, StatxTimestamp, statx};
use tailing::disk::{Inode, Stat};
use timestamps::WallNs;

use super::mounts::is_fuse_overlay;

/// The times of files advance in steps of this length.
const TICK: Duration = Duration::from_millis(4);
const FIELDS: StatxFlags = StatxFlags::BASIC_STATS.union(StatxFlags::BTIME);

pub(super) fn of_path(path: &Path) -> io::Result<Stat> {
    Ok(convert(&statx(CWD, path, AtFlags::empty(), FIELDS)?))
}

/// Opens a file for reading, and returns at once even if it is a pipe.
pub(super) fn open_without_blocking(path: &Path) -> io::Result<File> {
    let flags = (OFlags::NONBLOCK | OFlags::NOCTTY).bits().cast_signed();
    File::options().read(true).custom_flags(flags).open(path)
}

/// The metadata of an open file. For a compressed file, the size is the compressed one.
pub(super) fn of_file(file: &File) -> io::Result<Stat> {
    let raw = statx(file, "", AtFlags::EMPTY_PATH, FIELDS)?;
    let mut stat = convert(&raw);
    if stat.links == 1 && stat.inode.born_at == WallNs::ZERO && has_only_hidden_link(file, &raw) {
        stat.links = 0;
    }
    Ok(stat)
}

/// fuse-overlayfs keeps a link to a deleted file while that is open. The kernel's mark is trusted nowhere else, because a
/// file that another machine has renamed can have it too.
fn has_only_hidden_link(file: &File, raw: &Statx) -> bool {
    let path = fs::read_link(format!("/proc/self/fd/{}", file.as_raw_fd())).unwrap_or_default();
    path.as_os_str().as_encoded_bytes().ends_with(b" (deleted)")
        && !path.exists()
        && is_fuse_overlay(raw.stx_dev_major, raw.stx_dev_minor)
}

pub(super) fn device(raw: &Statx) -> u64 {
    u64::from(raw.stx_dev_major) << 32 | u64::from(raw.stx_dev_minor)
}

fn convert(raw: &Statx) -> Stat {
    let has_birth_time = StatxFlags::from_bits_retain(raw.stx_mask).contains(StatxFlags::BTIME);
    let born_at = has_birth_time.then(|| nanoseconds(&raw.stx_btime));
    let modified_at = nanoseconds(&raw.stx_mtime);
    let changed_at = nanoseconds(&raw.stx_ctime);
    Stat {
        inode: Inode {
            device: device(raw),
            number: raw.stx_ino,
            born_at: born_at.unwrap_or(WallNs::ZERO),
        },
        size: raw.stx_size,
        modified_at,
        changed_at,
        links: raw.stx_nlink,
        is_touched: is_touched(nanoseconds(&raw.stx_atime), modified_at, changed_at),
        ..Stat::default()
    }
}

fn nanoseconds(time: &StatxTimestamp) -> WallNs {
    let seconds = u64::try_from(time.tv_sec).unwrap_or_default();
    WallNs::new(seconds * 1_000_000_000 + u64::from(time.tv_nsec))
}

/// Whether a program has set the time of the last write without writing. A write sets the times of the last
/// write and of the last change to the same value, and leaves the time of the last access alone.
fn is_touched(accessed_at: WallNs, modified_at: WallNs, changed_at: WallNs) -> bool {
    let delay = changed_at.since(modified_at);
    // Renaming a file and changing its permissions come later, and set the time of the last change alone.
    let is_set_alone = changed_at != modified_at && delay < TICK;
    accessed_at == modified_at || is_set_alone
}
