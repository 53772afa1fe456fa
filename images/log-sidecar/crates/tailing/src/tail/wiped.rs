//! Recognises known logs that a program like `shred` overwrites with random bytes before it deletes them.
//!
//! Such bytes are neither saved nor counted as lost. Only an open file shows its content after the deletion, so a
//! wiped log stays open as an unidentified file. No other file is suspected, whatever its content.

use std::time::Duration;

use super::Now;
use super::unidentified::UnidentifiedFile;
use crate::disk::{File, Stat};

/// Time within which a program like `shred` is expected to overwrite a file and delete it.
const WIPED_TIMEOUT: Duration = Duration::from_secs(5);
/// Random bytes may end with a few zeros, which the size of a file leaves out as padding.
const RANDOM_ZEROS_MAX: u64 = 4;
/// `shred` rounds the size of a file up to a multiple of this.
const BLOCK_BYTES: u64 = 512;

/// Whether all `log_bytes` of a log were overwritten with random bytes.
pub(super) fn is_wiped(file: &impl File, stat: &Stat, log_bytes: u64) -> bool {
    let zeros = if stat.has_padding {
        RANDOM_ZEROS_MAX
    } else {
        0
    };
    stat.size + zeros >= log_bytes && is_random(file)
}

impl<F: File> UnidentifiedFile<F> {
    /// Ends the suspicion against a file that has grown or was rewritten, because it has a new log.
    pub(super) fn confirm_wiped(&mut self, file: &F) {
        let size = self.stat.size;
        let is_rounded = size.next_multiple_of(BLOCK_BYTES) - size <= RANDOM_ZEROS_MAX;
        // `shred -u` may have emptied the file since its size was read.
        let is_empty = || file.read_at(&mut [0], 0).is_ok_and(|length| length == 0);
        self.wiped_bytes = self.wiped_bytes.filter(|bytes| {
            (is_rounded || size.abs_diff(*bytes) <= RANDOM_ZEROS_MAX)
                && (is_random(file) || is_empty())
        });
    }

    /// Whether the deletion may still follow. Random bytes that stay are saved.
    pub(super) fn is_being_wiped(&self, now: Now) -> bool {
        self.wiped_bytes.is_some() && self.stat.modified_at.convert() + WIPED_TIMEOUT > now.wall
    }
}

/// Whether a file begins with random bytes rather than text in any encoding.
fn is_random(file: &impl File) -> bool {
    let mut head = [0; 512];
    let Ok(length) = file.read_at(&mut head, 0) else {
        return false;
    };
    let head = &head[..length];
    let is_control = |byte: &&u8| **byte < b'\t' || (0x0e..0x20).contains(*byte);
    let zeros = head.iter().filter(|byte| **byte == 0).count();
    let controls = head.iter().filter(is_control).count() - zeros;
    // One byte of ten in random data is a control character; text in UTF-16 has zeros instead.
    controls * 20 > length
        && std::str::from_utf8(head).is_err_and(|error| error.error_len().is_some())
}
