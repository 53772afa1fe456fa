//! A range of a file in memory. Its pieces are shared, so an upload needs no copy of it.

use std::io;

use bytes::Bytes;

/// Largest piece. A single growing allocation would need twice its size for a moment.
const CHUNK_BYTES: u64 = 256 * 1024;

/// The bytes of a file between two offsets.
#[derive(Clone, Debug)]
pub struct Chunks {
    pub(crate) start: u64,
    pub(crate) end: u64,
    chunks: Vec<Bytes>,
}

impl Chunks {
    /// Reads a range with `read_at`. Returns `None` unless all of it can be read.
    pub(crate) fn read(
        start: u64,
        end: u64,
        read_at: impl Fn(&mut [u8], u64) -> io::Result<usize>,
    ) -> Option<Self> {
        let count = end.saturating_sub(start).div_ceil(CHUNK_BYTES);
        let mut chunks = Vec::with_capacity(count as usize);
        for offset in (start..end).step_by(CHUNK_BYTES as usize) {
            let mut chunk = vec![0; CHUNK_BYTES.min(end - offset) as usize];
            read_at(&mut chunk, offset)
                .ok()
                .filter(|it| *it == chunk.len())?;
            chunks.push(chunk.into());
        }
        Some(Self { start, end, chunks })
    }

    /// Adds the range that follows this one.
    pub(crate) fn append(&mut self, next: Self) {
        self.end = next.end;
        self.chunks.extend(next.chunks);
    }

    /// The bytes between two offsets, as far as they are in this range.
    pub(crate) fn slices(&self, from: u64, to: u64) -> impl Iterator<Item = &[u8]> {
        let mut next_start = self.start;
        self.chunks.iter().filter_map(move |chunk| {
            let start = next_start;
            next_start += chunk.len() as u64;
            let index = |offset: u64| (offset.clamp(start, next_start) - start) as usize;
            chunk
                .get(index(from)..index(to))
                .filter(|it| !it.is_empty())
        })
    }

    /// Reads as a file does. Nothing can be read from an offset before this range.
    pub(crate) fn read_at(&self, buffer: &mut [u8], offset: u64) -> usize {
        let mut length = 0;
        if offset >= self.start {
            for slice in self.slices(offset, offset + buffer.len() as u64) {
                buffer[length..][..slice.len()].copy_from_slice(slice);
                length += slice.len();
            }
        }
        length
    }

    /// Frees the bytes before an offset in this range.
    pub(crate) fn drop_before(&mut self, offset: u64) {
        self.chunks.retain_mut(|chunk| {
            let dropped = (offset - self.start).min(chunk.len() as u64);
            self.start += dropped;
            if dropped > 0 {
                *chunk = Bytes::copy_from_slice(&chunk[dropped as usize..]);
            }
            !chunk.is_empty()
        });
    }
}
