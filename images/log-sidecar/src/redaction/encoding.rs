//! Ways in which a log file writes the text of an application: as the string of a JSON document, in the query
//! of a URL, in HTML, or in UTF-16.
//!
//! Rules search the decoded text, and [`Decoded`] translates their replacements back into the bytes of the
//! file. Everything else keeps its encoding.

use std::sync::LazyLock;

use memchr::{memchr, memchr_iter, memchr3};
use regex::bytes::Regex;

use super::{Edit, json};

/// An encoding that can hide a secret from the rules.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Encoding {
    /// The content of a JSON string, without its quotes.
    JsonString,
    /// Percent-encoding of URLs: `%40` stands for `@`.
    Percent,
    /// HTML entities: `&quot;` stands for a quotation mark.
    Html,
    /// Unicode escapes, which .NET uses for JSON within JSON: `\u0022` stands for a quotation mark.
    Unicode,
    /// CSV quoting: two quotation marks stand for one within a quoted field.
    Csv,
    /// Little-endian UTF-16. Windows writes such files.
    Utf16Little,
    /// Big-endian UTF-16.
    Utf16Big,
}

/// Decoded text, with a map back to the offsets in the encoded text.
pub(super) struct Decoded {
    encoding: Encoding,
    pub(super) text: Vec<u8>,
    /// The offset in the encoded text of each decoded byte, and of the end.
    places: Vec<usize>,
}

/// Finds signs of an encoding within other text: `%3D` (also encoded twice, in a URL within a URL), `&quot;`,
/// `\u0022`, and `"":` in CSV.
static WITHIN: LazyLock<Regex> = LazyLock::new(|| {
    let pattern = r#"(?i-u)(%(?:25)*(?:2[0256789BCEF]|3[0-9ABCDEF]|40|5[BCD]|7[BCD]))|(&(?:quot|apos|amp|lt|gt|commat|#[0-9x]+);)|(\\u00)|("":)"#;
    Regex::new(pattern).expect("a constant pattern, which the tests use")
});

const HTML: [(&[u8], u8); 14] = [
    (b"&quot;", b'"'),
    (b"&#34;", b'"'),
    (b"&#x22;", b'"'),
    (b"&apos;", b'\''),
    (b"&#39;", b'\''),
    (b"&#039;", b'\''),
    (b"&#x27;", b'\''),
    (b"&amp;", b'&'),
    (b"&#38;", b'&'),
    (b"&lt;", b'<'),
    (b"&gt;", b'>'),
    (b"&#61;", b'='),
    (b"&#64;", b'@'),
    (b"&commat;", b'@'),
];

// === impl Encoding ===

impl Encoding {
    /// Detects UTF-16 and its byte order in a line that no container runtime has wrapped.
    pub(super) fn of_line(line: &[u8]) -> Option<Self> {
        memchr(0, line)?;
        let mut zeros = [0, 0];
        memchr_iter(0, line).for_each(|at| zeros[at % 2] += 1);
        let high_at = usize::from(zeros[1] > zeros[0]);
        let high_zeros = zeros[high_at];
        let low_zeros = zeros[1 - high_at];

        // Western text has a zero byte in nearly every code unit. Other scripts have one at least in spaces,
        // digits and line ends, and their remaining bytes are not valid UTF-8.
        let is_western = high_zeros * 5 >= line.len() && low_zeros * 8 <= high_zeros;
        let is_other = high_zeros >= 4 && low_zeros == 0 && std::str::from_utf8(line).is_err();
        let encoding = match high_at {
            0 => Self::Utf16Big,
            _ => Self::Utf16Little,
        };
        (is_western || is_other).then_some(encoding)
    }

    /// Encodings that a part of a line may have within any other text.
    pub(super) fn within(line: &[u8]) -> Vec<Self> {
        let mut encodings = Vec::new();
        let has_sign = memchr3(b'%', b'&', b'\\', line).is_some() || memchr(b'"', line).is_some();
        if !has_sign || !WITHIN.is_match(line) {
            return encodings;
        }

        for found in WITHIN.captures_iter(line) {
            let group = (1..=4).find(|group| found.get(*group).is_some());
            let encoding = match group {
                Some(1) => Self::Percent,
                Some(2) => Self::Html,
                Some(3) => Self::Unicode,
                _ => Self::Csv,
            };
            if !encodings.contains(&encoding) {
                encodings.push(encoding);
            }
        }
        encodings
    }

    pub(super) fn decode(self, text: &[u8]) -> Decoded {
        let (text, places) = match self {
            Self::JsonString => json::unescaped(text),
            Self::Percent => decode_by(text, percent),
            Self::Html => decode_by(text, html),
            Self::Unicode => decode_by(text, unicode),
            Self::Csv => decode_by(text, |text| text.starts_with(b"\"\"").then_some((b'"', 2))),
            Self::Utf16Little => utf16(text, u16::from_le_bytes),
            Self::Utf16Big => utf16(text, u16::from_be_bytes),
        };
        Decoded {
            encoding: self,
            text,
            places,
        }
    }

    /// Encodes the text that replaces a secret.
    pub(super) fn encode(self, text: &[u8]) -> Vec<u8> {
        match self {
            Self::JsonString => json::escaped(text),
            Self::Percent => quoted_as(text, b"%22"),
            Self::Html => quoted_as(text, b"&quot;"),
            Self::Unicode => quoted_as(text, b"\\u0022"),
            Self::Csv => quoted_as(text, b"\"\""),
            Self::Utf16Little => units(text).flat_map(u16::to_le_bytes).collect(),
            Self::Utf16Big => units(text).flat_map(u16::to_be_bytes).collect(),
        }
    }
}

// === impl Decoded ===

impl Decoded {
    /// Translates an offset in the decoded text to the offset in the encoded text.
    pub(super) fn place(&self, at: usize) -> usize {
        self.places[at.min(self.text.len())]
    }

    /// Translates a replacement in the decoded text to a replacement in the encoded text.
    pub(super) fn encoded(&self, edit: Edit) -> Edit {
        Edit {
            found_at: self.place(edit.found_at),
            start: self.place(edit.start),
            end: self.place(edit.end),
            text: self.encoding.encode(&edit.text),
            rule: edit.rule,
        }
    }
}

/// Decodes a text with `character`, which reads one escape sequence and returns its byte and its length.
/// Returns the decoded bytes and their offsets in `text`.
fn decode_by(text: &[u8], character: fn(&[u8]) -> Option<(u8, usize)>) -> (Vec<u8>, Vec<usize>) {
    let mut decoded = Vec::with_capacity(text.len());
    let mut places = Vec::with_capacity(text.len() + 1);
    let mut at = 0;
    while let Some(first) = text.get(at) {
        let (byte, length) = character(&text[at..]).unwrap_or((*first, 1));
        decoded.push(byte);
        places.push(at);
        at += length;
    }
    places.push(text.len());
    (decoded, places)
}

fn percent(text: &[u8]) -> Option<(u8, usize)> {
    let digits = text.strip_prefix(b"%")?.get(..2)?;
    let digits = std::str::from_utf8(digits).ok()?;
    // A decoded newline would split the line in two.
    let byte = u8::from_str_radix(digits, 16)
        .ok()
        .filter(|byte| *byte != b'\n')?;
    Some((byte, 3))
}

fn html(text: &[u8]) -> Option<(u8, usize)> {
    let (name, byte) = HTML.iter().find(|(name, _)| text.starts_with(name))?;
    Some((*byte, name.len()))
}

fn unicode(text: &[u8]) -> Option<(u8, usize)> {
    let backslashes = text.iter().take_while(|byte| **byte == b'\\').count();
    let digits = text[backslashes..].strip_prefix(b"u00")?.get(..2)?;
    let byte = u8::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok()?;
    let is_readable = backslashes > 0 && byte.is_ascii_graphic();
    is_readable.then_some((byte, backslashes + 5))
}

fn utf16(text: &[u8], unit: fn([u8; 2]) -> u16) -> (Vec<u8>, Vec<usize>) {
    // An odd byte at the end is a half of the line end.
    let (pairs, _) = text.as_chunks();
    let mut decoded = Vec::with_capacity(text.len());
    let mut places = Vec::with_capacity(text.len() + 1);
    let mut at = 0;
    for character in char::decode_utf16(pairs.iter().copied().map(unit)) {
        let character = character.unwrap_or(char::REPLACEMENT_CHARACTER);
        let mut bytes = [0; 4];
        decoded.extend_from_slice(character.encode_utf8(&mut bytes).as_bytes());
        places.resize(decoded.len(), at);
        at += character.len_utf16() * 2;
    }
    places.push(at);
    (decoded, places)
}

fn units(text: &[u8]) -> impl Iterator<Item = u16> {
    String::from_utf8_lossy(text)
        .encode_utf16()
        .collect::<Vec<_>>()
        .into_iter()
}

/// Returns the text with each quotation mark replaced by `quote`.
fn quoted_as(text: &[u8], quote: &[u8]) -> Vec<u8> {
    let parts: Vec<&[u8]> = text.split(|byte| *byte == b'"').collect();
    parts.join(quote)
}
