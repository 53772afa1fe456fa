//! The last bytes of a log, kept in memory: they are saved from here if the file is overwritten, and a
//! copy that lacks the last lines is recognised by them.

use timestamps::MonotonicMs;

use crate::disk::chunks::Chunks;
use crate::fingerprint::Fingerprint;

/// A contiguous range of a log that includes its first unsaved byte.
#[derive(Debug)]
pub(super) struct Recent {
    pub(super) bytes: Chunks,
    /// Fingerprint of the content before the range. `None` if an earlier version of log-sidecar saved that
    /// content.
    before: Option<Fingerprint>,
    /// The last time at which some of these bytes were saved.
    pub(super) saved_at: MonotonicMs,
}

impl Recent {
    pub(super) fn new(bytes: Chunks, before: Option<Fingerprint>) -> Self {
        Self {
            before: before
                .filter(|fingerprint| fingerprint.end == bytes.start && fingerprint.is_resumed()),
            bytes,
            saved_at: MonotonicMs::ZERO,
        }
    }

    /// Returns the fingerprint of the log's first `end` bytes, if `end` is within this range.
    pub(super) fn content_at(&self, end: u64) -> Option<Fingerprint> {
        let is_within = (self.bytes.start..=self.bytes.end).contains(&end);
        let mut content = self.before.clone().filter(|_| is_within)?;
        self.bytes.slices(0, end).for_each(|it| content.update(&it));
        Some(content)
    }

    /// Drops the bytes before `start` and keeps only their fingerprint, which `before` may supply.
    pub(super) fn forget_before(&mut self, start: u64, before: Option<&Fingerprint>) {
        if start >= self.bytes.start {
            let usable =
                before.filter(|fingerprint| fingerprint.end == start && fingerprint.is_resumed());
            self.before = usable.cloned().or_else(|| self.content_at(start));
            self.bytes.drop_before(start);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chunks(start: u64, text: &[u8]) -> Chunks {
        let read_at = |buffer: &mut [u8], _| {
            buffer.copy_from_slice(text);
            Ok(text.len())
        };
        Chunks::read(start, start + text.len() as u64, read_at).unwrap()
    }

    #[test]
    fn the_fingerprint_is_known_only_for_offsets_in_memory() {
        let mut recent = Recent::new(chunks(0, b"one\ntwo\n"), Some(Fingerprint::default()));
        recent.bytes.append(chunks(8, b"three\n"));
        let whole = recent.content_at(14).unwrap();
        recent.forget_before(4, None);
        assert_eq!((recent.bytes.start, recent.bytes.end), (4, 14));

        let mut buffer = [0; 8];
        assert_eq!(recent.bytes.read_at(&mut buffer, 3), 0);
        assert_eq!(recent.bytes.read_at(&mut buffer, 7), 7);
        assert_eq!(&buffer, b"\nthree\n\0");
        assert!(recent.content_at(14).unwrap().is_same(&whole));
        assert_eq!(recent.content_at(3), None);
        assert_eq!(recent.content_at(15), None);
    }
}
