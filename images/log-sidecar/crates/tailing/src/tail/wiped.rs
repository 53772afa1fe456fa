//! Recognises files that a program like `shred` overwrites with random bytes before it deletes them.
//!
//! Such bytes are neither saved nor counted as lost. Only an open file shows its content after the deletion, so a
//! wiped log stays open as an unidentified file.

use std::sync::Arc;
use std::time::Duration;

use super::{Now, Tail};
use crate::disk::{Disk, File, Found, Stat};

/// Time within which a program like `shred` is expected to overwrite a file and delete it.
const WIPED_TIMEOUT: Duration = Duration::from_secs(5);
/// Random bytes may end with a few zeros, which the size of a file leaves out as padding.
const RANDOM_ZEROS_MAX: u64 = 4;

impl<D: Disk> Tail<D> {
    /// Keeps the file of a wiped log open until the next search shows whether a pattern matches its name.
    pub(super) fn add_wiped(&mut self, found: Found, file: Arc<D::File>, now: Now) {
        let inode = found.stat.inode;
        self.add_overwritten(found, file, now);
        if let Some(unidentified) = self.unidentified_files.get_mut(&inode) {
            unidentified.awaits_match = true;
        }
    }
}

/// Whether all `log_bytes` of a log were overwritten with random bytes.
pub(super) fn is_wiped(file: &impl File, stat: &Stat, log_bytes: u64) -> bool {
    let zeros = if stat.has_padding {
        RANDOM_ZEROS_MAX
    } else {
        0
    };
    stat.size + zeros >= log_bytes && is_random(file)
}

/// Whether a program like `shred` is probably overwriting this file before it deletes it. Other files with
/// random bytes are saved when they have not changed for a while.
pub(super) fn is_being_wiped(file: &impl File, stat: &Stat, now: Now) -> bool {
    stat.modified_at.convert() + WIPED_TIMEOUT > now.wall && is_random(file)
}

/// Whether a file begins with random bytes rather than text in any encoding.
pub(super) fn is_random(file: &impl File) -> bool {
    let mut head = [0; 512];
    let Ok(length) = file.read_at(&mut head, 0) else {
        return false;
    };
    let head = &head[..length];
    let is_control = |byte: &&u8| **byte < b'\t' || (0x0e..0x20).contains(*byte);
    let zeros = head.iter().filter(|byte| **byte == 0).count();
    let controls = head.iter().filter(is_control).count() - zeros;
    // One byte of ten in random data is a control character; text in UTF-16 has zeros instead.
    controls * 20 > length && std::str::from_utf8(head).is_err()
}
