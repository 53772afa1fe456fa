//! Notices new files that repeat a part of any log, whatever its stream, and even if its file is gone.
//!
//! The result only feeds a counter. Logs are remembered by the windows that following them has computed anyway: the
//! first one, and one at the end of each object and each poll. A file that has none of these is not noticed.

use std::collections::BTreeSet;

use memchr::memchr_iter;

use crate::disk::{File, WINDOW_BYTES, Window};
use crate::generation::Generation;

/// A [`Hashes`] keeps at least this many of its latest entries, and at most twice as many.
const HASHES_MIN: usize = 16_384;
/// Number of bytes at each end of a new file that are searched for known windows.
const SEARCHED_BYTES: u64 = 64 * 1024;
/// Number of line ends that are tried between two scans. Further files are only compared by their first and last window.
const LINES_PER_SCAN: usize = 8192;

/// The windows of the logs that this process has known.
#[derive(Default)]
pub(super) struct Repeats {
    saved: Hashes,
    /// Looks are much more frequent than uploads, and must not displace their windows.
    seen: Hashes,
    tried_lines: usize,
}

/// A set that forgets its oldest entries.
#[derive(Default)]
struct Hashes {
    newer: BTreeSet<u64>,
    older: BTreeSet<u64>,
}

// === impl Repeats ===

impl Repeats {
    pub(super) fn add_saved(&mut self, generation: &Generation) {
        if generation.saved > 0 {
            self.saved.insert(generation.signature.hash);
            self.saved.insert(generation.tail.hash);
        }
    }

    pub(super) fn add_seen(&mut self, window: Window) {
        self.seen.insert(window.hash);
    }

    pub(super) fn begin_scan(&mut self) {
        self.tried_lines = 0;
    }

    /// Whether a file has a kilobyte of a known log, or is all that a shorter log has had.
    pub(super) fn is_in(&mut self, file: &impl File) -> bool {
        let Some(stat) = file.stat().ok().filter(|stat| stat.size > 0) else {
            return false;
        };
        let is_known_at = |end| matches!(file.window(end), Ok(Some(window)) if self.has(window));
        if is_known_at(stat.size.min(WINDOW_BYTES)) {
            return true;
        }
        if stat.size <= WINDOW_BYTES {
            return false;
        }
        let ends_with_trace = || {
            let mut bytes = [0; WINDOW_BYTES as usize];
            !stat.is_compressed
                && file.read_at(&mut bytes, stat.size - WINDOW_BYTES).is_ok()
                && is_stack_trace(&bytes)
        };
        if is_known_at(stat.size) && !ends_with_trace() || self.is_in_part(file, 0) {
            return true;
        }
        // Reaching the end of an archive may take minutes.
        let last_part = stat.size.saturating_sub(SEARCHED_BYTES);
        last_part > 0 && !stat.is_compressed && self.is_in_part(file, last_part)
    }

    fn is_in_part(&mut self, file: &impl File, offset: u64) -> bool {
        if self.tried_lines >= LINES_PER_SCAN {
            return false;
        }
        let mut bytes = vec![0; SEARCHED_BYTES as usize];
        let length = file.read_at(&mut bytes, offset).unwrap_or_default();
        memchr_iter(b'\n', &bytes[..length])
            .map(|position| position + 1)
            .filter(|end| *end as u64 >= WINDOW_BYTES)
            .take(LINES_PER_SCAN)
            .any(|end| {
                self.tried_lines += 1;
                self.has(Window::over(offset + end as u64, &bytes[..end]))
                    && !is_stack_trace(&bytes[end - WINDOW_BYTES as usize..end])
            })
    }

    fn has(&self, window: Window) -> bool {
        self.saved.contains(window.hash) || self.seen.contains(window.hash)
    }
}

/// Whether most lines are indented. An application writes the same stack trace again and again, so it proves nothing.
fn is_stack_trace(text: &[u8]) -> bool {
    let first_bytes = memchr_iter(b'\n', text).filter_map(|end| text.get(end + 1));
    first_bytes
        .clone()
        .filter(|byte| matches!(byte, b' ' | b'\t'))
        .count()
        * 2
        > first_bytes.count()
}

// === impl Hashes ===

impl Hashes {
    fn insert(&mut self, hash: u64) {
        if self.newer.len() == HASHES_MIN {
            self.older = std::mem::take(&mut self.newer);
        }
        self.newer.insert(hash);
    }

    fn contains(&self, hash: u64) -> bool {
        self.newer.contains(&hash) || self.older.contains(&hash)
    }
}
