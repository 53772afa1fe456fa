//! A range of a file in memory. Its pieces are shared, so an upload needs no copy of it. The pieces of a
//! slowly growing file are compressed, because they wait long for their upload and are rarely read.

use std::io;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use bytes::Bytes;

/// Largest piece. A single growing allocation would need twice its size for a moment.
const CHUNK_BYTES: u64 = 256 * 1024;
/// Sizes of the additions that are compressed. A smaller one would save little memory. A larger one belongs to a
/// backlog or a busy log, for which CPU time matters more.
const COMPRESSED_ADDITION_BYTES: RangeInclusive<u64> = 16 * 1024..=2 * CHUNK_BYTES;

/// The bytes of a file between two offsets.
#[derive(Clone, Debug)]
pub struct Chunks {
    pub(crate) start: u64,
    pub(crate) end: u64,
    chunks: Vec<Chunk>,
}

#[derive(Clone, Debug)]
enum Chunk {
    Plain(Bytes),
    Compressed {
        frame: Arc<[u8]>,
        plain_length: usize,
    },
}

// === impl Chunks ===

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
            chunks.push(Chunk::Plain(chunk.into()));
        }
        Some(Self { start, end, chunks })
    }

    /// Compresses a new range, if its size shows that the file grows slowly.
    pub(crate) fn compress_if_slow(&mut self) {
        if COMPRESSED_ADDITION_BYTES.contains(&(self.end - self.start)) {
            self.chunks.iter_mut().for_each(Chunk::compress);
        }
    }

    /// Decompresses the pieces with bytes of this range, which will be read often.
    pub(crate) fn decompress(&mut self, range: Range<u64>) {
        let mut start = self.start;
        for chunk in &mut self.chunks {
            let end = start + chunk.len() as u64;
            if start < range.end && range.start < end {
                *chunk = Chunk::Plain(chunk.plain());
            }
            start = end;
        }
    }

    /// Adds the range that follows this one.
    pub(crate) fn append(&mut self, next: Self) {
        self.end = next.end;
        self.chunks.extend(next.chunks);
    }

    /// The bytes between two offsets, as far as they are in this range.
    pub(crate) fn slices(&self, from: u64, to: u64) -> impl Iterator<Item = Bytes> {
        let mut next_start = self.start;
        self.chunks.iter().filter_map(move |chunk| {
            let start = next_start;
            next_start += chunk.len() as u64;
            let index = |offset: u64| (offset.clamp(start, next_start) - start) as usize;
            let range = index(from)..index(to);
            (!range.is_empty()).then(|| chunk.plain().slice(range))
        })
    }

    /// Reads as a file does. Nothing can be read from an offset before this range.
    pub(crate) fn read_at(&self, buffer: &mut [u8], offset: u64) -> usize {
        let mut length = 0;
        if offset >= self.start {
            for slice in self.slices(offset, offset + buffer.len() as u64) {
                buffer[length..][..slice.len()].copy_from_slice(&slice);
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
            let is_kept = dropped < chunk.len() as u64;
            if is_kept && dropped > 0 {
                *chunk = Chunk::Plain(Bytes::copy_from_slice(&chunk.plain()[dropped as usize..]));
            }
            is_kept
        });
    }
}

// === impl Chunk ===

impl Chunk {
    /// The length without compression.
    fn len(&self) -> usize {
        match self {
            Self::Plain(bytes) => bytes.len(),
            Self::Compressed { plain_length, .. } => *plain_length,
        }
    }

    /// Compresses the bytes, unless that saves nothing. LZ4 takes half the CPU time of Zstandard.
    fn compress(&mut self) {
        if let Self::Plain(bytes) = self
            && let frame = lz4_flex::block::compress(bytes)
            && frame.len() < bytes.len()
        {
            *self = Self::Compressed {
                frame: frame.into(),
                plain_length: bytes.len(),
            };
        }
    }

    fn plain(&self) -> Bytes {
        match self {
            Self::Plain(bytes) => bytes.clone(),
            Self::Compressed {
                frame,
                plain_length,
            } => lz4_flex::block::decompress(frame, *plain_length)
                .expect("this process has compressed the frame")
                .into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use testing::Rng;

    use super::*;

    /// Reads a text as a file that grows by `step` bytes at a time.
    fn grown(text: &[u8], step: usize) -> Chunks {
        let read_at = |buffer: &mut [u8], offset: u64| {
            buffer.copy_from_slice(&text[offset as usize..][..buffer.len()]);
            Ok(buffer.len())
        };
        let mut chunks = Chunks::read(0, 0, read_at).unwrap();
        for addition in text.chunks(step) {
            let end = chunks.end + addition.len() as u64;
            let mut added = Chunks::read(chunks.end, end, read_at).unwrap();
            added.compress_if_slow();
            chunks.append(added);
        }
        chunks
    }

    fn lines() -> Vec<u8> {
        (0..20_000)
            .flat_map(|number| {
                format!("request {number} was served without an error\n").into_bytes()
            })
            .collect()
    }

    fn allocated_bytes(chunks: &Chunks) -> usize {
        let sizes = chunks.chunks.iter().map(|chunk| match chunk {
            Chunk::Plain(bytes) => bytes.len(),
            Chunk::Compressed { frame, .. } => frame.len(),
        });
        sizes.sum()
    }

    #[test]
    fn a_slowly_growing_log_is_compressed_and_a_backlog_is_not() {
        let text = lines();
        assert!(allocated_bytes(&grown(&text, 200_000)) < text.len() / 4);
        assert_eq!(allocated_bytes(&grown(&text, text.len())), text.len());
    }

    #[test]
    fn every_range_reads_as_it_was_written() {
        let mut rng = Rng::from_environment();
        let mut text = lines();
        // These bytes cannot be compressed.
        text[400_000..500_000].fill_with(|| rng.draw() as u8);

        for step in [1_000, 20_000, 300_000, 600_000] {
            let mut chunks = grown(&text, step);
            for start in [0, 1, step - 1, step, step + 1, text.len()] {
                chunks.drop_before(start as u64);
                let rest: Vec<Bytes> = chunks.slices(0, u64::MAX).collect();
                assert!(rest.concat() == text[start..], "{step}, {start}");

                let from = start + rng.below(text.len() - start + 1);
                let mut buffer = vec![0; rng.below(2 * step)];
                let to = text.len().min(from + buffer.len());
                chunks.decompress(from as u64..from.midpoint(to) as u64);
                let length = chunks.read_at(&mut buffer, from as u64);
                assert!(buffer[..length] == text[from..to], "{step}, {from}..{to}");
            }
        }
    }
}
