//! The last bytes of a log, kept in memory: they are saved from here if the file is overwritten, and a
//! copy that lacks the last lines is recognised by them.

use crate::prefix::Prefix;

/// Maximum number of bytes kept in memory for one log.
pub(super) const LOG_BYTES_MAX: usize = 512 * 1024;
/// Maximum number of bytes kept in memory for all logs together.
pub(super) const ALL_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Saved bytes are kept for this long.
pub(super) const SAVED_MS: u64 = 60_000;

/// A contiguous range of a log that ends with the last byte seen.
#[derive(Debug)]
pub(super) struct Recent {
    /// Offset of the first byte in the file.
    pub(super) start: u64,
    pub(super) bytes: Vec<u8>,
    /// Fingerprint of the content before `start`. `None` if an earlier version of log-sidecar saved that
    /// content.
    before: Option<Prefix>,
    /// The last time at which some of these bytes were saved.
    pub(super) saved_ms: u64,
}

// === impl Recent ===

impl Recent {
    /// Creates an empty range at offset `start`.
    pub(super) fn new(start: u64, before: Option<Prefix>) -> Self {
        Self {
            start,
            bytes: Vec::new(),
            before: before.filter(|prefix| prefix.end == start && prefix.is_resumed()),
            saved_ms: 0,
        }
    }

    pub(super) fn end(&self) -> u64 {
        self.start + self.bytes.len() as u64
    }

    /// Returns the bytes from a file offset on, or an empty slice if the offset is outside this range.
    pub(super) fn from(&self, offset: u64) -> &[u8] {
        let distance = offset.checked_sub(self.start);
        let index = distance.and_then(|distance| usize::try_from(distance).ok());
        index
            .and_then(|index| self.bytes.get(index..))
            .unwrap_or_default()
    }

    /// Returns the fingerprint of the log's first `end` bytes, if `end` is within this range.
    pub(super) fn content_at(&self, end: u64) -> Option<Prefix> {
        let length = usize::try_from(end.checked_sub(self.start)?).ok()?;
        let bytes = self.bytes.get(..length)?;
        let mut content = self.before.clone()?;
        content.update(bytes);
        Some(content)
    }

    /// Drops the bytes before `start` and keeps only their fingerprint, which `before` may supply.
    pub(super) fn forget_before(&mut self, start: u64, before: Option<&Prefix>) {
        let Some(length) = start.checked_sub(self.start) else {
            return;
        };
        let length = usize::try_from(length).unwrap_or(usize::MAX);
        let usable_prefix = before.filter(|prefix| prefix.end == start && prefix.is_resumed());
        self.before = usable_prefix.cloned().or_else(|| self.content_at(start));
        self.bytes.drain(..length.min(self.bytes.len()));
        self.bytes.shrink_to_fit();
        self.start = start;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fingerprint_is_known_only_for_offsets_in_memory() {
        let mut recent = Recent::new(0, Some(Prefix::default()));
        recent.bytes.extend(b"one\ntwo\nthree\n");
        let whole = recent.content_at(14).unwrap();
        recent.forget_before(4, None);
        assert_eq!((recent.start, recent.end()), (4, 14));
        assert_eq!(recent.from(8), b"three\n");
        assert_eq!(recent.from(3), b"");
        assert!(recent.content_at(14).unwrap().is_same(&whole));
        assert_eq!(recent.content_at(3), None);
        assert_eq!(recent.content_at(15), None);
    }
}
