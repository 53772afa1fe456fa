//! The format of an object: compressed log lines, and a label that identifies them.
//!
//! The label follows the lines, where `zstdcat` and `zcat` skip it: in a skippable frame of
//! Zstandard (RFC 8878, section 3.1.2), or in the extra field of an empty gzip member (RFC 1952).

use std::io::{self, Read, Write};

use flate2::write::GzEncoder;
use memchr::{memchr, memrchr};
use redaction::{CONTEXT_BYTES, Context, Redaction};
use serde::{Deserialize, Serialize};
use timestamps::{WallMs, WallNs};
use zstd::zstd_safe::{CCtx, CParameter};

use crate::digest::{Digest, Sha256};
use crate::disk::{File, Source};
use crate::fingerprint::Fingerprint;
use crate::generation::{Compression, Gap, Origin};
use crate::timeline::Timelines;

/// How many bytes of a file are read, redacted and compressed at a time.
pub const PIECE_BYTES: usize = 256 * 1024;
/// Compressed size at which an object is complete. It stays in memory until the store has it.
pub const COMPRESSED_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Maximum length of a label.
pub const LABEL_BYTES_MAX: u64 = 8 * 1024;

/// Last bytes of a label, with the version of the format.
const MARK: &[u8; 4] = b"LSv1";
/// First bytes of a skippable frame of Zstandard.
const SKIPPABLE: [u8; 4] = 0x184D_2A50_u32.to_le_bytes();
/// First bytes of a gzip member that has an extra field, and neither a time nor an operating system.
const GZIP_EXTRA: [u8; 10] = [0x1f, 0x8b, 8, 4, 0, 0, 0, 0, 0, 255];
/// The rest of a gzip member without content: compressed data, checksum and length.
const GZIP_EMPTY: [u8; 10] = [3, 0, 0, 0, 0, 0, 0, 0, 0, 0];

/// Identifies the lines of an object and their position in the log.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub struct Label {
    /// The generation to which the object belongs.
    #[serde(flatten)]
    pub origin: Origin,
    /// Number of objects of the generation before this one.
    pub number: u32,
    /// Compressed size of all objects of the generation before this one.
    pub stored: u64,
    /// Position of the first byte in the log file.
    pub start: u64,
    /// Position after the last byte in the log file.
    pub end: u64,
    /// Digest of the lines after redaction.
    pub sha256: Digest,
    /// Digest of all lines of the generation up to here, see [`Digest::chained`].
    pub chain: Digest,
    /// The timestamps of the same lines. Older versions did not record them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeline: Option<Timelines>,
    /// Time when the object was made.
    #[serde(rename = "saved_ms")]
    pub saved_at: WallMs,
    /// Time of the last write to the log file.
    #[serde(rename = "modified_ns")]
    pub modified_at: WallNs,
    /// Whether the object ends in the middle of a line.
    #[serde(default)]
    pub split: bool,
    /// Fingerprint of the rules that have replaced secrets. `None` if there were no rules.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redaction: Option<String>,
    /// The directories that `**` in the pattern has matched, with the escapes of a key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subdirectory: Option<String>,
}

/// Last object of a generation. It records the number of objects and their total size, so a listing of the store shows
/// whether one is missing.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub struct Seal {
    /// The generation that is complete.
    #[serde(flatten)]
    pub origin: Origin,
    /// Position of the first saved byte in the log file.
    pub start: u64,
    /// Position after the last saved byte in the log file.
    pub end: u64,
    /// Number of objects with lines.
    pub objects: u32,
    /// Compressed size of all these objects.
    pub stored: u64,
    /// Digest of all lines of the generation, see [`Digest::chained`].
    pub chain: Digest,
    /// The timestamps of the same lines. Older versions did not record them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeline: Option<Timelines>,
    /// Time of the last write to the log file.
    #[serde(rename = "modified_ns")]
    pub modified_at: WallNs,
    /// Losses that were noticed after `end`.
    pub gaps: Vec<Gap>,
}

/// Part of a log file that is to be saved.
#[derive(Clone, Copy, Debug)]
pub struct Range {
    /// Position of the first byte.
    pub from: u64,
    /// Position at which the object ends at the latest. It ends earlier, with the last whole line.
    pub to: u64,
    /// Whether a last line without a line end is saved as well.
    pub whole: bool,
    /// Whether the last lines are saved as well if the container runtime has split one of them, and the
    /// rest of that line is missing.
    pub has_split: bool,
}

/// Lines that were read from a log file.
#[derive(Debug)]
pub struct Content {
    /// Position after the last byte that was read.
    pub end: u64,
    /// Digest of the lines after redaction.
    pub sha256: Digest,
    /// Whether the content ends in the middle of a line.
    pub split: bool,
    /// The compressed lines; empty if only the digest was requested.
    pub compressed: Vec<u8>,
    /// Fingerprint of the whole file up to `end`, without redaction. `None` if the caller did not know the
    /// fingerprint of the content before the range.
    pub original: Option<Fingerprint>,
}

/// Reads log files, replaces secrets and compresses the lines.
pub struct Encoder<'a> {
    /// The read buffer. A line that is longer than this buffer is redacted in parts.
    pub piece: Vec<u8>,
    /// Maximum number of log bytes in one object. Only a longer line is spread over several objects.
    pub raw: u64,
    /// Rules that replace secrets.
    pub redaction: &'a Redaction,
    /// Called with the size of each piece before it is processed. The callback may wait, to limit the rate.
    pub pace: &'a (dyn Fn(usize) + Sync),
    /// Reused, because each new context runs `cpuid`, which is slow in a virtual machine.
    pub(crate) zstd_context: Option<CCtx<'static>>,
}

/// The destination of lines after redaction. `Digest` discards them.
enum Output<'c> {
    Zstd(zstd::Encoder<'c, Vec<u8>>),
    Gzip(GzEncoder<Vec<u8>>),
    Digest,
}

// === impl Compression ===

impl Compression {
    /// The extension in the keys of objects with this compression.
    #[must_use]
    pub(crate) fn extension(self) -> &'static str {
        match self {
            Self::Zstd => "zst",
            Self::Gzip => "gz",
        }
    }

    /// Compressed data without content. Some programs refuse an object that has nothing but a trailer.
    pub(crate) fn empty_object(self) -> &'static [u8] {
        match self {
            Self::Zstd => &[0x28, 0xb5, 0x2f, 0xfd, 0x20, 0, 1, 0, 0],
            Self::Gzip => &[
                0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 255, 3, 0, 0, 0, 0, 0, 0, 0, 0, 0,
            ],
        }
    }

    /// The compression of the object with this key.
    #[must_use]
    pub fn of_key(key: &str) -> Option<Self> {
        let (_, extension) = key.rsplit_once('.')?;
        [Self::Zstd, Self::Gzip]
            .into_iter()
            .find(|compression| compression.extension() == extension)
    }

    /// Decompresses the lines of an object.
    ///
    /// # Errors
    /// There is not enough memory.
    pub fn decompress<'r>(
        self,
        compressed: impl Read + Send + 'r,
    ) -> io::Result<Box<dyn Read + Send + 'r>> {
        Ok(match self {
            Self::Zstd => Box::new(zstd::Decoder::new(compressed)?),
            Self::Gzip => Box::new(flate2::read::MultiGzDecoder::new(compressed)),
        })
    }
}

// === impl Encoder ===

impl<'a> Encoder<'a> {
    /// Makes objects of at most `raw` bytes before compression.
    pub fn new(redaction: &'a Redaction, raw: u64, pace: &'a (dyn Fn(usize) + Sync)) -> Self {
        let piece = usize::try_from(raw).map_or(PIECE_BYTES, |raw| raw.min(PIECE_BYTES));
        Self {
            piece: vec![0; piece],
            raw,
            redaction,
            pace,
            zstd_context: None,
        }
    }

    /// Frees the buffers of the compressor, for a thread that has no further object to make.
    pub fn release_compressor(&mut self) {
        self.zstd_context = None;
    }

    /// Digest of the part of a file that an object should have. `None` if the file is shorter.
    pub fn digest<F: File>(&mut self, source: &Source<F>, label: &Label) -> Option<Digest> {
        self.like(source, label, None).map(|content| content.sha256)
    }

    /// Reads the part of a file that an object should have, with redaction if the object had it. `None` if
    /// the file is shorter. `before` is as in [`Encoder::compress`].
    pub(crate) fn like<F: File>(
        &mut self,
        source: &Source<F>,
        label: &Label,
        before: Option<Fingerprint>,
    ) -> Option<Content> {
        let range = Range {
            from: label.start,
            to: label.end,
            whole: true,
            has_split: true,
        };
        let no_rules = Redaction::default();
        let redaction = match label.redaction {
            Some(_) => self.redaction,
            None => &no_rules,
        };
        self.compress(redaction, source, range, None, before, &mut |_| ())
            .ok()
    }

    /// Reads lines, replaces secrets and compresses the result. Without `compression`, only the digest is
    /// computed. `before` is the fingerprint of the file's content before the range, if it is known. `inspect` gets the
    /// lines after redaction.
    ///
    /// # Errors
    /// The file cannot be read, or is shorter than the range.
    pub(crate) fn compress<F: File>(
        &mut self,
        redaction: &Redaction,
        source: &Source<F>,
        range: Range,
        compression: Option<Compression>,
        before: Option<Fingerprint>,
        inspect: &mut dyn FnMut(&[u8]),
    ) -> io::Result<Content> {
        let mut original =
            before.filter(|fingerprint| fingerprint.end == range.from && fingerprint.is_resumed());
        let mut output = Output::new(compression, &mut self.zstd_context)?;
        let mut hash = Sha256::default();
        let mut offset = range.from;
        let mut split = false;
        let mut context = context_before(redaction, source, range.from);
        while offset < range.to && !output.is_full(split) {
            let remaining = usize::try_from(range.to - offset).unwrap_or(usize::MAX);
            let piece_max = self.piece.len();
            let piece = &mut self.piece[..remaining.min(piece_max)];
            if source.read_at(piece, offset)? < piece.len() {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            let length = match redaction.whole_lines(piece, &context) {
                Some(end) => end,
                // The line is longer than the read buffer.
                None if piece.len() == piece_max => {
                    let fills_object = range.to - offset >= self.raw;
                    let may_begin = split || range.whole || fills_object;
                    if !may_begin && !has_line_end(source, offset, range.to)? {
                        break;
                    }
                    redaction.cut(piece, &context)
                }
                None if range.whole => piece.len(),
                None if range.has_split => match memrchr(b'\n', piece) {
                    Some(line_end) => line_end + 1,
                    None => break,
                },
                None => break,
            };
            (self.pace)(length);
            if let Some(original) = &mut original {
                original.update(&piece[..length]);
            }
            let text = redaction.apply(&piece[..length], &mut context);
            inspect(&text);
            hash.update(&text);
            output.write(&text)?;
            split = piece[length - 1] != b'\n';
            offset += length as u64;
        }

        let sha256 = hash.finish();
        Ok(Content {
            end: offset,
            sha256,
            split,
            compressed: output.finish()?,
            original,
        })
    }
}

/// Whether a line ends between two offsets.
fn has_line_end(file: &impl File, from: u64, to: u64) -> io::Result<bool> {
    let mut buffer = vec![0; PIECE_BYTES];
    for offset in (from..to).step_by(PIECE_BYTES) {
        let remaining = usize::try_from(to - offset).unwrap_or(usize::MAX);
        let length = file.read_at(&mut buffer[..remaining.min(PIECE_BYTES)], offset)?;
        if memchr(b'\n', &buffer[..length]).is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Reads the lines before a range, because a secret may begin there and go on in the range.
fn context_before<F: File>(redaction: &Redaction, source: &Source<F>, from: u64) -> Context {
    let start = from.saturating_sub(CONTEXT_BYTES as u64);
    let length = usize::try_from(from - start).unwrap_or_default();
    if redaction.is_none() || length == 0 {
        return Context::default();
    }
    let mut preceding_bytes = vec![0; length];
    match source.read_at(&mut preceding_bytes, start) {
        Ok(read_bytes) if read_bytes == length => redaction.context_after(&preceding_bytes),
        // The file was overwritten, so its earlier lines are gone.
        _ => Context::default(),
    }
}

// === impl Output ===

impl<'c> Output<'c> {
    fn new(
        compression: Option<Compression>,
        zstd_context: &'c mut Option<CCtx<'static>>,
    ) -> io::Result<Self> {
        Ok(match compression {
            None => Self::Digest,
            Some(Compression::Gzip) => {
                Self::Gzip(GzEncoder::new(Vec::new(), flate2::Compression::fast()))
            }
            Some(Compression::Zstd) => {
                let context = zstd_context.get_or_insert_with(CCtx::create);
                let mut encoder = zstd::Encoder::with_context(Vec::new(), context);
                encoder.set_parameter(CParameter::CompressionLevel(1))?;
                // With the checksum, `zstdcat` notices damage.
                encoder.include_checksum(true)?;
                Self::Zstd(encoder)
            }
        })
    }

    /// Whether the object is complete. Within a line, it may grow to twice the usual size to reach the line's end.
    fn is_full(&self, is_within_line: bool) -> bool {
        let factor = if is_within_line { 2 } else { 1 };
        self.len() >= factor * COMPRESSED_BYTES_MAX
    }

    fn len(&self) -> usize {
        match self {
            Self::Zstd(encoder) => encoder.get_ref().len(),
            Self::Gzip(encoder) => encoder.get_ref().len(),
            Self::Digest => 0,
        }
    }

    fn write(&mut self, text: &[u8]) -> io::Result<()> {
        match self {
            Self::Zstd(encoder) => encoder.write_all(text),
            Self::Gzip(encoder) => encoder.write_all(text),
            Self::Digest => Ok(()),
        }
    }

    fn finish(self) -> io::Result<Vec<u8>> {
        match self {
            Self::Zstd(encoder) => encoder.finish(),
            Self::Gzip(encoder) => encoder.finish(),
            Self::Digest => Ok(Vec::new()),
        }
    }
}

// === impl Label ===

impl Label {
    /// Adds the label to the compressed lines of an object.
    pub fn append(&self, compressed: &mut Vec<u8>, compression: Compression) {
        // Converting this type to JSON cannot fail. Names of files have at most 255 bytes, so a label is
        // never too long.
        let json = serde_json::to_vec(self).unwrap_or_default();
        append_trailer(compressed, json, compression);
    }

    /// Whether the object with this key should have this label.
    #[must_use]
    pub fn is_at(&self, key: &str) -> bool {
        key.contains(&format!("/{}/{:020}.", self.origin.generation, self.start))
    }

    /// Finds the label in the last bytes of an object. [`LABEL_BYTES_MAX`] bytes are enough.
    #[must_use]
    pub fn parse(end: &[u8]) -> Option<Self> {
        serde_json::from_slice(trailer(end)?).ok()
    }
}

/// Adds text to compressed content, at a place that programs which decompress the content skip.
pub(crate) fn append_trailer(
    compressed: &mut Vec<u8>,
    mut text: Vec<u8>,
    compression: Compression,
) {
    let length = u32::try_from(text.len()).unwrap_or(u32::MAX);
    text.extend(length.to_le_bytes());
    text.extend(MARK);
    let length = length + 8;
    match compression {
        Compression::Zstd => {
            compressed.extend(SKIPPABLE);
            compressed.extend(length.to_le_bytes());
            compressed.extend(text);
        }
        Compression::Gzip => {
            let [low, high, ..] = length.to_le_bytes();
            let [all_low, all_high, ..] = (length + 4).to_le_bytes();
            compressed.extend(GZIP_EXTRA);
            compressed.extend([all_low, all_high, b'L', b'S', low, high]);
            compressed.extend(text);
            compressed.extend(GZIP_EMPTY);
        }
    }
}

/// Finds the text that [`append_trailer`] has added, in the last bytes of an object.
pub(crate) fn trailer(end: &[u8]) -> Option<&[u8]> {
    let end = end.trim_suffix(&GZIP_EMPTY);
    let end = end.strip_suffix(MARK)?;
    let (text, length) = end.split_last_chunk()?;
    let length = usize::try_from(u32::from_le_bytes(*length)).ok()?;
    Some(&text[text.len().checked_sub(length)?..])
}

#[cfg(test)]
mod tests;
