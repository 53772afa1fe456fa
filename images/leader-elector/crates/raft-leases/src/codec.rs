//! The basic values of this crate's binary format.
//!
//! All data on the network and on the disk consists of these values, so no general parser reads
//! untrusted bytes. Integers are LEB128 varints. A string or a list is its length, followed by its
//! content. A reader never allocates more memory than the input could fill.

#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

/// Why data cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CodecError {
    /// The input ends in the middle of a value.
    #[error("the data ends too early")]
    Short,
    /// A varint of more than 64 bits, or one that is not in its shortest form.
    #[error("a number has an invalid encoding")]
    Number,
    /// A text that is not UTF-8.
    #[error("a text is not UTF-8")]
    Text,
    /// A tag that this version does not know.
    #[error("the type {0} is unknown to this version")]
    Tag(u64),
    /// Data in a format of another version of leader-elector.
    #[error(
        "the data has format {found}, and this version reads format {known}; use a version that reads format {found}"
    )]
    Format {
        /// The number of the format.
        found: u64,
        /// The format that this version reads.
        known: u64,
    },
    /// A value above its limit.
    #[error("a value is larger than allowed")]
    Large,
    /// A list that is not sorted, or has an element twice.
    #[error("a list is not sorted, or has an element twice")]
    Order,
    /// Bytes after the last value.
    #[error("unexpected bytes follow the last value")]
    Trailing,
}

/// Appends values to a buffer.
#[derive(Debug, Default)]
pub struct Writer {
    /// The written data.
    pub bytes: Vec<u8>,
}

/// Reads values from a slice.
#[derive(Clone, Copy, Debug)]
pub struct Reader<'b> {
    bytes: &'b [u8],
}

// === impl Writer ===

impl Writer {
    /// Writes a number as a varint.
    pub fn number(&mut self, mut value: u64) -> &mut Self {
        while value >= 0x80 {
            // Writes the low seven bits. The highest bit says that more bits follow.
            self.bytes.push((value & 0x7f) as u8 | 0x80);
            value >>= 7;
        }
        self.bytes.push(value as u8);
        self
    }

    /// Writes a byte string.
    pub fn slice(&mut self, bytes: &[u8]) -> &mut Self {
        self.number(bytes.len() as u64);
        self.bytes.extend_from_slice(bytes);
        self
    }

    /// Writes a text as the byte string of its UTF-8 encoding.
    pub fn text(&mut self, text: &str) -> &mut Self {
        self.slice(text.as_bytes())
    }

    /// Writes a text that may be missing.
    pub fn optional(&mut self, text: Option<&str>) -> &mut Self {
        self.number(u64::from(text.is_some()));
        text.map(|text| self.text(text));
        self
    }

    /// Writes a number that may be negative. Numbers near zero are short.
    pub fn signed(&mut self, value: i64) -> &mut Self {
        // Zigzag encoding: the sign is in the lowest bit.
        self.number(((value << 1) ^ (value >> 63)).cast_unsigned())
    }

    /// Writes a duration in whole milliseconds.
    pub fn duration(&mut self, duration: Duration) -> &mut Self {
        self.number(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX))
    }

    /// Writes a boolean.
    pub fn flag(&mut self, flag: bool) -> &mut Self {
        self.number(u64::from(flag))
    }
}

// === impl Reader ===

impl<'b> Reader<'b> {
    /// Reads from the start of `bytes`.
    #[must_use]
    pub fn new(bytes: &'b [u8]) -> Self {
        Self { bytes }
    }

    /// Number of bytes that were not read yet.
    #[must_use]
    pub fn remaining(&self) -> usize {
        self.bytes.len()
    }

    /// Reads a varint, which must be in its shortest form.
    ///
    /// # Errors
    /// [`CodecError::Short`], [`CodecError::Number`].
    pub fn number(&mut self) -> Result<u64, CodecError> {
        let mut value = 0u64;
        for shift in (0..64).step_by(7) {
            let (&byte, rest) = self.bytes.split_first().ok_or(CodecError::Short)?;
            self.bytes = rest;
            let low = u64::from(byte & 0x7f);
            if (low << shift) >> shift != low || (byte == 0 && shift > 0) {
                return Err(CodecError::Number);
            }
            value |= low << shift;
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(CodecError::Number)
    }

    /// Reads a byte string of at most `max` bytes.
    ///
    /// # Errors
    /// [`CodecError::Large`], and those of [`Reader::number`].
    pub fn slice(&mut self, max: usize) -> Result<&'b [u8], CodecError> {
        let length = usize::try_from(self.number()?).map_err(|_| CodecError::Large)?;
        if length > max {
            return Err(CodecError::Large);
        }
        let (slice, rest) = self
            .bytes
            .split_at_checked(length)
            .ok_or(CodecError::Short)?;
        self.bytes = rest;
        Ok(slice)
    }

    /// Reads a text of at most `max` bytes.
    ///
    /// # Errors
    /// [`CodecError::Text`], and those of [`Reader::slice`].
    pub fn text(&mut self, max: usize) -> Result<Arc<str>, CodecError> {
        let text = std::str::from_utf8(self.slice(max)?).map_err(|_| CodecError::Text)?;
        Ok(text.into())
    }

    /// Reads a text that may be missing.
    ///
    /// # Errors
    /// Fails like [`Reader::flag`] and [`Reader::text`].
    pub fn optional(&mut self, max: usize) -> Result<Option<Arc<str>>, CodecError> {
        if self.flag()? {
            self.text(max).map(Some)
        } else {
            Ok(None)
        }
    }

    /// Reads a number that may be negative.
    ///
    /// # Errors
    /// Fails like [`Reader::number`].
    pub fn signed(&mut self) -> Result<i64, CodecError> {
        let zigzag = self.number()?;
        Ok((zigzag >> 1).cast_signed() ^ -((zigzag & 1).cast_signed()))
    }

    /// Reads a duration in whole milliseconds.
    ///
    /// # Errors
    /// Fails like [`Reader::number`].
    pub fn duration(&mut self) -> Result<Duration, CodecError> {
        self.number().map(Duration::from_millis)
    }

    /// Reads a boolean.
    ///
    /// # Errors
    /// [`CodecError::Tag`] for anything but 0 and 1.
    pub fn flag(&mut self) -> Result<bool, CodecError> {
        match self.number()? {
            0 => Ok(false),
            1 => Ok(true),
            tag => Err(CodecError::Tag(tag)),
        }
    }

    /// Reads the number of a format, which must be the one that this version knows.
    ///
    /// # Errors
    /// [`CodecError::Format`], and those of [`Reader::number`].
    pub fn format(&mut self, known: u64) -> Result<(), CodecError> {
        let found = self.number()?;
        if found == known {
            Ok(())
        } else {
            Err(CodecError::Format { found, known })
        }
    }

    /// Reads the length of a list of at most `max` elements. Each element has at least one byte.
    ///
    /// # Errors
    /// [`CodecError::Large`], [`CodecError::Short`].
    pub fn count(&mut self, max: usize) -> Result<usize, CodecError> {
        let count = usize::try_from(self.number()?).map_err(|_| CodecError::Large)?;
        if count > max {
            return Err(CodecError::Large);
        }
        if count > self.remaining() {
            Err(CodecError::Short)
        } else {
            Ok(count)
        }
    }

    /// Makes sure that all bytes were read.
    ///
    /// # Errors
    /// [`CodecError::Trailing`].
    pub fn end(self) -> Result<(), CodecError> {
        if self.bytes.is_empty() {
            Ok(())
        } else {
            Err(CodecError::Trailing)
        }
    }
}
