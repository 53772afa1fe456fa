//! Notices that a log has changed its layout, so that its `time-format` matches no more lines.

use super::records::{RecordStarts, is_of_trace};

/// A message may quote this many lines with timestamps of another format.
const DATED_LINES_MAX: usize = 2;
/// A message may have this many further lines besides its stack trace.
const LINES_MAX: usize = 100;

/// The lines since the last one that has matched.
#[derive(Clone, Debug, Default)]
pub(super) struct Mismatch {
    lines: usize,
    dated_lines: usize,
}

impl Mismatch {
    pub(super) fn add(&mut self, line: &[u8], has_matched: bool) {
        if self.lines > LINES_MAX || self.dated_lines > DATED_LINES_MAX {
            return;
        }
        if has_matched {
            *self = Self::default();
        } else if !is_of_trace(line) {
            self.lines += 1;
            self.dated_lines += usize::from(RecordStarts::default().has_timestamp(None, line));
        }
    }

    /// Whether a run of other lines was too long for a message, or the last lines have other timestamps.
    pub(super) fn is_likely(&self) -> bool {
        self.lines > LINES_MAX || self.dated_lines > 0
    }
}
