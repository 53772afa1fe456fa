//! Ways in which a log file writes the text of an application: as the string of a JSON document, in the query
//! of a URL, in HTML, with the escapes of C, or in UTF-16.
//!
//! Rules search the decoded text, and [`Decoded`] translates their replacements back into the bytes of the
//! file. Everything else keeps its encoding.

use std::ops::Range;
use std::sync::LazyLock;

use memchr::{memchr, memchr_iter, memchr2, memchr3};
use regex::bytes::RegexSet;

use crate::{Edit, json};

/// An encoding that can hide a secret from the rules.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Encoding {
    /// The content of a JSON string, without its quotes.
    JsonString,
    /// Percent-encoding of URLs: `%40` stands for `@`.
    Percent,
    /// HTML entities: `&quot;` stands for a quotation mark.
    Html,
    /// Unicode escapes, which .NET uses for JSON within JSON: `\u0022` stands for a quotation mark.
    Unicode,
    /// The escapes of C with a character's number, which nginx and rsyslog use: `\x22` stands for a quotation mark.
    Numbered,
    /// The escapes of C for white space, in a quoted text that is not part of a JSON document: `\n` and `\t`.
    WhiteSpace,
    /// CSV quoting: two quotation marks stand for one within a quoted field.
    Csv,
    /// Little-endian UTF-16. Windows writes such files.
    Utf16Little,
    /// Big-endian UTF-16.
    Utf16Big,
}

/// Decoded text, with a map back to the offsets in the encoded text.
pub(crate) struct Decoded {
    encoding: Encoding,
    pub(crate) text: Vec<u8>,
    /// The offset in the encoded text of each decoded byte, and of the end.
    places: Vec<usize>,
}

/// The encodings that can occur within other text, each with the pattern of its signs.
const SIGNS: [(Encoding, &str); 6] = [
    (Encoding::Percent, "%[0-9a-f]{2}"),
    (
        Encoding::Html,
        "&(?:quot|apos|amp|lt|gt|commat|#x?[0-9a-f]+);",
    ),
    (Encoding::Unicode, r"\\u[0-9a-f]{4}"),
    (
        Encoding::Numbered,
        r"\\x[0-9a-f]{2}|\\[0-3][0-7]{2}|#0[0-3][0-7]",
    ),
    (Encoding::WhiteSpace, r"\\(?-i:[nrt/])"),
    (Encoding::Csv, r#""":"#),
];

static SIGN_PATTERNS: LazyLock<RegexSet> = LazyLock::new(|| {
    let patterns = SIGNS.map(|(_, pattern)| format!("(?i-u){pattern}"));
    RegexSet::new(patterns).expect("constant patterns, which the tests use")
});

/// Highest number of backslashes that belong to one escape. Each string around the escape doubles them.
const BACKSLASHES_MAX: usize = 64;
/// Stands for an escaped character that has no meaning for any rule.
const OTHER_CHARACTER: u8 = 0xff;
/// Length of the longest HTML entity that is decoded.
const ENTITY_BYTES_MAX: usize = 8;
/// Marks the beginning of a file in UTF-8 or, when decoded, in UTF-16.
pub(crate) const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

// === impl Encoding ===

impl Encoding {
    /// Detects UTF-16 and its byte order in a line that no container runtime has wrapped.
    pub(crate) fn of_line(line: &[u8]) -> Option<Self> {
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
    pub(crate) fn within(line: &[u8]) -> Vec<Self> {
        let has_sign =
            memchr3(b'%', b'&', b'\\', line).is_some() || memchr2(b'"', b'#', line).is_some();
        if !has_sign || !SIGN_PATTERNS.is_match(line) {
            return Vec::new();
        }
        SIGN_PATTERNS
            .matches(line)
            .into_iter()
            .map(|index| SIGNS[index].0)
            .collect()
    }

    pub(crate) fn decode(self, text: &[u8]) -> Decoded {
        let (text, places) = match self {
            Self::JsonString => json::unescaped(text),
            Self::Percent => decode_by(text, percent),
            Self::Html => decode_by(text, html),
            Self::Unicode => decode_by(text, unicode),
            Self::Numbered => decode_by(text, numbered),
            Self::WhiteSpace => decode_by(text, white_space),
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
    pub(crate) fn encode(self, text: &[u8]) -> Vec<u8> {
        match self {
            Self::JsonString => json::escaped(text),
            Self::Percent => quoted_as(text, b"%22"),
            Self::Html => quoted_as(text, b"&quot;"),
            Self::Unicode => quoted_as(text, b"\\u0022"),
            Self::Numbered => quoted_as(text, b"\\x22"),
            Self::WhiteSpace => quoted_as(text, b"\\\""),
            Self::Csv => quoted_as(text, b"\"\""),
            Self::Utf16Little => units(text).flat_map(u16::to_le_bytes).collect(),
            Self::Utf16Big => units(text).flat_map(u16::to_be_bytes).collect(),
        }
    }
}

// === impl Decoded ===

impl Decoded {
    /// Translates an offset in the decoded text to the offset in the encoded text.
    pub(crate) fn place(&self, at: usize) -> usize {
        self.places[at.min(self.text.len())]
    }

    /// Widens a range of the encoded text so that it splits no escape, and leaves out a line end at the end of the
    /// text.
    pub(crate) fn whole_characters(&self, range: Range<usize>) -> Range<usize> {
        let first = self.places.partition_point(|place| *place <= range.start) - 1;
        let end = self.places.partition_point(|place| *place < range.end);
        let text = self.text.trim_suffix(b"\n");
        let text = text.trim_suffix(b"\r");
        self.place(first)..self.place(end.min(text.len()))
    }

    /// Translates a replacement in the decoded text to a replacement in the encoded text.
    pub(crate) fn encoded(&self, edit: Edit) -> Edit {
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

/// Reads the number of a byte.
fn byte_of(digits: &[u8], radix: u32) -> Option<u8> {
    u8::from_str_radix(std::str::from_utf8(digits).ok()?, radix).ok()
}

/// Returns the text after the backslashes with which it begins, and their number.
fn after_backslashes(text: &[u8]) -> Option<(&[u8], usize)> {
    let count = text
        .iter()
        .take(BACKSLASHES_MAX)
        .take_while(|byte| **byte == b'\\')
        .count();
    (count > 0).then(|| (&text[count..], count))
}

fn percent(text: &[u8]) -> Option<(u8, usize)> {
    let byte = byte_of(text.strip_prefix(b"%")?.get(..2)?, 16)?;
    // A decoded newline would split a value in two, so a vertical tab takes its place.
    Some((if byte == b'\n' { b'\x0b' } else { byte }, 3))
}

fn html(text: &[u8]) -> Option<(u8, usize)> {
    let rest = text.strip_prefix(b"&")?;
    let length = rest
        .iter()
        .take(ENTITY_BYTES_MAX)
        .position(|byte| *byte == b';')?;
    let byte = match &rest[..length] {
        b"quot" => b'"',
        b"apos" => b'\'',
        b"amp" => b'&',
        b"lt" => b'<',
        b"gt" => b'>',
        b"commat" => b'@',
        [b'#', b'x' | b'X', digits @ ..] => byte_of(digits, 16)?,
        [b'#', digits @ ..] => byte_of(digits, 10)?,
        _ => return None,
    };
    (byte != b'\n').then_some((byte, length + 2))
}

fn unicode(text: &[u8]) -> Option<(u8, usize)> {
    let (rest, backslashes) = after_backslashes(text)?;
    let digits = std::str::from_utf8(rest.strip_prefix(b"u")?.get(..4)?).ok()?;
    let byte = match char::from_u32(u32::from_str_radix(digits, 16).ok()?) {
        Some(character) if character.is_ascii_graphic() => character as u8,
        Some(character) if character.is_whitespace() => b' ',
        // The rules only need to know that the digits of the escape do not belong to the next word.
        _ => OTHER_CHARACTER,
    };
    Some((byte, backslashes + 5))
}

fn numbered(text: &[u8]) -> Option<(u8, usize)> {
    // rsyslog uses this notation only for control characters, such as `#011` for a tab.
    if let Some(digits) = text.strip_prefix(b"#") {
        let byte = byte_of(digits.get(..3)?, 8)?;
        return (byte < b' ').then_some((byte, 4));
    }
    let (rest, backslashes) = after_backslashes(text)?;
    let byte = match rest.get(..3)? {
        [b'x', digits @ ..] => byte_of(digits, 16)?,
        digits => byte_of(digits, 8)?,
    };
    Some((byte, backslashes + 3))
}

fn white_space(text: &[u8]) -> Option<(u8, usize)> {
    let (rest, backslashes) = after_backslashes(text)?;
    let byte = match rest.first()? {
        b'n' => b'\n',
        b'r' => b'\r',
        b't' => b'\t',
        // PHP escapes the slashes of URLs.
        b'/' => b'/',
        _ => return None,
    };
    Some((byte, backslashes + 1))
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
