//! Keeps the beginning and the end of the output of a command.

use std::collections::VecDeque;
use std::fs::File;
use std::io::Write;

const HEAD_BYTES: usize = 64 * 1024;
const TAIL_BYTES: usize = 256 * 1024;

/// Output of a command. Of a long output, only the first 64 KiB and the last 256 KiB are kept.
#[derive(Debug, Default)]
pub(crate) struct Log {
    head: Vec<u8>,
    tail: VecDeque<u8>,
    skipped: u64,
    /// File that gets the whole output, for stages that keep it.
    whole: Option<File>,
}

impl Log {
    /// Creates a log that also writes the whole output to a file.
    pub(crate) fn whole(file: File) -> Self {
        Self {
            whole: Some(file),
            ..Self::default()
        }
    }

    /// Adds output to the end.
    pub(crate) fn push(&mut self, mut bytes: &[u8]) {
        if let Some(file) = &mut self.whole
            && let Err(error) = file.write_all(bytes)
        {
            tracing::warn!(%error, "writing the output of a command to a file failed; the rest of \
                                    this output will be missing in `logs`");
            self.whole = None;
        }
        if self.head.len() < HEAD_BYTES {
            let (head, rest) = bytes.split_at(bytes.len().min(HEAD_BYTES - self.head.len()));
            self.head.extend(head);
            bytes = rest;
        }
        let over = (self.tail.len() + bytes.len()).saturating_sub(TAIL_BYTES);
        self.skipped += over as u64;
        let old = over.min(self.tail.len());
        self.tail.drain(..old);
        self.tail.extend(&bytes[over - old..]);
    }

    /// The output, with a line in the place of bytes that were not kept.
    pub(crate) fn bytes(&self) -> Vec<u8> {
        let mut bytes = self.head.clone();
        if self.skipped > 0 {
            bytes.extend(format!("\n[{} bytes are left out]\n", self.skipped).into_bytes());
        }
        bytes.extend(&self.tail);
        bytes
    }

    /// The end of the output as text.
    pub(crate) fn end(&self, bytes_max: usize) -> String {
        let all = self.bytes();
        let end = &all[all.len().saturating_sub(bytes_max)..];
        String::from_utf8_lossy(end).into_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::{HEAD_BYTES, Log, TAIL_BYTES};

    #[test]
    fn beginning_and_end_are_kept() {
        let all: Vec<u8> = (0..1_000_000_u32).map(|at| (at % 251) as u8).collect();
        for chunk in [1000, 70_000, 1_000_000] {
            let mut log = Log::default();
            all.chunks(chunk).for_each(|bytes| log.push(bytes));
            let kept = log.bytes();
            assert_eq!(kept[..HEAD_BYTES], all[..HEAD_BYTES]);
            assert_eq!(
                kept[kept.len() - TAIL_BYTES..],
                all[all.len() - TAIL_BYTES..]
            );
            let skipped = all.len() - HEAD_BYTES - TAIL_BYTES;
            assert!(String::from_utf8_lossy(&kept).contains(&format!("[{skipped} bytes")));
        }
    }
}
