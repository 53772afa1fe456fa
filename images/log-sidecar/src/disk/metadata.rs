//! Reads the identity, size and timestamps of a file with `statx`.

use std::fs::File;
use std::io;
use std::path::Path;

use rustix::fs::{AtFlags, CWD, Statx, StatxFlags, StatxTimestamp, statx};
use tailing::disk::{Inode, Stat};

/// The times of files advance in steps of this length.
const TICK_NS: u64 = 4_000_000;
const FIELDS: StatxFlags = StatxFlags::BASIC_STATS.union(StatxFlags::BTIME);

pub(super) fn of_path(path: &Path) -> io::Result<Stat> {
    Ok(convert(&statx(CWD, path, AtFlags::empty(), FIELDS)?))
}

/// The metadata of an open file. For a compressed file, the size is the compressed one.
pub(super) fn of_file(file: &File) -> io::Result<Stat> {
    Ok(convert(&statx(file, "", AtFlags::EMPTY_PATH, FIELDS)?))
}

pub(super) fn device(raw: &Statx) -> u64 {
    u64::from(raw.stx_dev_major) << 32 | u64::from(raw.stx_dev_minor)
}

fn convert(raw: &Statx) -> Stat {
    let has_birth_time = StatxFlags::from_bits_retain(raw.stx_mask).contains(StatxFlags::BTIME);
    let born_ns = has_birth_time.then(|| nanoseconds(&raw.stx_btime));
    let modified_ns = nanoseconds(&raw.stx_mtime);
    let changed_ns = nanoseconds(&raw.stx_ctime);
    Stat {
        inode: Inode {
            device: device(raw),
            number: raw.stx_ino,
            born_ns: born_ns.unwrap_or(0),
        },
        size: raw.stx_size,
        modified_ns,
        changed_ns,
        links: raw.stx_nlink,
        is_touched: is_touched(nanoseconds(&raw.stx_atime), modified_ns, changed_ns),
        ..Stat::default()
    }
}

fn nanoseconds(time: &StatxTimestamp) -> u64 {
    u64::try_from(time.tv_sec).unwrap_or_default() * 1_000_000_000 + u64::from(time.tv_nsec)
}

/// Whether a program has set the time of the last write without writing. A write sets the times of the last
/// write and of the last change to the same value, and leaves the time of the last access alone.
fn is_touched(accessed_ns: u64, modified_ns: u64, changed_ns: u64) -> bool {
    let later_ns = changed_ns.saturating_sub(modified_ns);
    // Renaming a file and changing its permissions come later, and set the time of the last change alone.
    let is_set_alone = changed_ns != modified_ns && later_ns < TICK_NS;
    accessed_ns == modified_ns || is_set_alone
}
