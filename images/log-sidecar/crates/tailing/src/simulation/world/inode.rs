//! A simulated file, under whatever names it has.

use std::collections::BTreeMap;
use std::ops::Range;

use timestamps::WallNs;

use crate::disk::{Inode, Stat, WINDOW_BYTES, Window};

pub(super) struct SimInode {
    pub(super) inode: Inode,
    pub(super) text: Vec<u8>,
    /// Number of preallocated zero bytes after the text.
    pub(super) padding: usize,
    /// How much of the text outlives a power failure.
    pub(super) synced: usize,
    pub(super) modified_ms: u64,
    /// Number of hard links; 0 after the file was deleted.
    pub(super) links: u32,
    /// When log-sidecar has decompressed the file, if it is compressed.
    pub(super) decompressed_ms: u64,
    pub(super) is_compressed: bool,
    /// Whether the modification time was set explicitly, as `touch` does.
    pub(super) is_touched: bool,
    /// How often the process has the file open.
    pub(super) open: u32,
    /// Whether the process has looked at this content.
    pub(super) was_seen: bool,
    /// The part of the text that the process has read in its checks, and that part before the current turn.
    pub(super) read: Range<usize>,
    pub(super) checked: Range<usize>,
    /// For a copy, the time of the last write to its original.
    pub(super) original_modified_ms: Option<u64>,
    /// Hashes of windows that were requested. Computing them again would take most of the time.
    windows: BTreeMap<u64, Window>,
}

// === impl SimInode ===

impl SimInode {
    /// A new file, whose text is safe on the disk.
    pub(super) fn new(inode: Inode, text: Vec<u8>, now_ms: u64) -> Self {
        Self {
            inode,
            padding: 0,
            synced: text.len(),
            text,
            modified_ms: now_ms,
            links: 1,
            decompressed_ms: 0,
            is_compressed: false,
            is_touched: false,
            open: 0,
            was_seen: false,
            read: 0..0,
            checked: 0..0,
            original_modified_ms: None,
            windows: BTreeMap::new(),
        }
    }

    /// Whether the number of the file can be given to another.
    pub(super) fn is_free(&self) -> bool {
        self.links == 0 && self.open == 0
    }

    /// Writes the file anew, with other text that is not synced.
    pub(super) fn replace(&mut self, text: Vec<u8>, modified_ms: u64) {
        self.text = text;
        self.padding = 0;
        self.synced = 0;
        self.modified_ms = modified_ms;
        self.was_seen = false;
        self.read = 0..0;
        self.checked = 0..0;
        self.windows.clear();
    }

    /// Removes all lines behind the first `kept` bytes, and the one that is cut there. Returns them.
    pub(super) fn cut_lines(&mut self, kept: usize) -> String {
        let last_line_end = self.text[..kept].iter().rposition(|byte| *byte == b'\n');
        let cut = self.text.split_off(last_line_end.map_or(0, |end| end + 1));
        if !cut.is_empty() {
            self.windows.clear();
        }
        String::from_utf8(cut).unwrap()
    }

    /// The window before `end`, if the file reaches that far.
    pub(super) fn window(&mut self, end: u64) -> Option<Window> {
        let to = usize::try_from(end).unwrap();
        let from = to.saturating_sub(usize::try_from(WINDOW_BYTES).unwrap());
        let bytes = self.text.get(from..to)?;
        let window = self.windows.entry(end);
        Some(*window.or_insert_with(|| Window::over(end, bytes)))
    }

    pub(super) fn stat(&self) -> Stat {
        // The end of the millisecond. A time before the birth would make a new file look like the result of `cp -p`.
        let modified_at = WallNs::new(self.modified_ms * 1_000_000 + 999_999);
        Stat {
            compressed_size: 0,
            inode: self.inode,
            size: (self.text.len() + self.padding) as u64,
            modified_at,
            changed_at: modified_at,
            links: self.links,
            unclear: false,
            is_compressed: self.is_compressed,
            is_touched: self.is_touched,
            has_padding: false,
        }
    }

    pub(super) fn read_at(&self, buffer: &mut [u8], offset: u64) -> usize {
        let offset = usize::try_from(offset).unwrap();
        let size = self.text.len() + self.padding;
        let length = size.saturating_sub(offset).min(buffer.len());
        let text = self.text.get(offset..).unwrap_or_default();
        let text = &text[..text.len().min(length)];
        buffer[..text.len()].copy_from_slice(text);
        buffer[text.len()..length].fill(0);
        length
    }
}
