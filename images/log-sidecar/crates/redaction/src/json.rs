//! The syntax of JSON: documents, strings with their escapes, and numbers.

use std::ops::Range;

use memchr::{memchr2, memrchr};
use serde::de::IgnoredAny;

use crate::Edit;

/// Whether a line is a JSON document: an object, an array or a string.
pub(crate) fn is_json(line: &[u8]) -> bool {
    let begins_like_json = matches!(line.trim_ascii_start().first(), Some(b'{' | b'[' | b'"'));
    begins_like_json && serde_json::from_slice::<IgnoredAny>(line).is_ok()
}

/// Puts quotes around the names of rules that replace numbers in a part of a JSON document, such as a line of
/// one that is printed over several lines.
pub(crate) fn quote_numbers(line: &[u8], edits: &mut [Edit]) {
    for edit in edits {
        let is_number = line[edit.start..edit.end].iter().all(u8::is_ascii_digit);
        if !is_number {
            continue;
        }
        let number = whole_number(line, edit.start..edit.end);
        if !is_value(line, number.start, number.end) {
            continue;
        }
        edit.found_at = edit.found_at.min(number.start);
        edit.start = number.start;
        edit.end = number.end;

        // In a document within a string, quotes are escaped with backslashes.
        let before = &line[..edit.start];
        let Some(last_quote) = memrchr(b'"', before) else {
            edit.text = [b"\"", &edit.text[..], b"\""].concat();
            continue;
        };
        let backslashes = before[..last_quote]
            .iter()
            .rev()
            .take_while(|byte| **byte == b'\\');
        let quote_at = last_quote - backslashes.count();
        let quote = &before[quote_at..=last_quote];
        edit.text = [quote, &edit.text[..], quote].concat();
        // A long line must not be cut between the name and the number, or the number would not be recognised as
        // a JSON value.
        edit.found_at = edit.found_at.min(quote_at);
    }
}

/// Widens a range of digits to the number of which they are a part, with its sign, fraction and exponent.
fn whole_number(line: &[u8], digits: Range<usize>) -> Range<usize> {
    const OTHER_BYTES_MAX: usize = 32;
    let is_of_number = |byte: &&u8| byte.is_ascii_digit() || b"+-.eE".contains(byte);
    let before = line[..digits.start].iter().rev().take(OTHER_BYTES_MAX);
    let after = line[digits.end..].iter().take(OTHER_BYTES_MAX);
    let start = digits.start - before.take_while(is_of_number).count();
    start..digits.end + after.take_while(is_of_number).count()
}

/// Whether the range `start..end` is the value of a JSON member or an item of a JSON array.
fn is_value(line: &[u8], start: usize, end: usize) -> bool {
    let before = line[..start].trim_ascii_end();
    let after = line[end..].trim_ascii_start();
    let ends_like_value = matches!(after.first(), None | Some(b',' | b']' | b'}'));
    let is_member = before.ends_with(b"\":");
    let is_item = match before.last() {
        // A line with nothing else is an item if it is indented.
        None => start > 0,
        Some(b'[' | b',') => before.iter().rev().find(|byte| b"[]".contains(byte)) == Some(&b'['),
        _ => false,
    };
    ends_like_value && (is_member || is_item)
}

/// Length of the JSON string content at the beginning of `text`; `None` if the closing quote is missing.
pub(crate) fn string_length(text: &[u8]) -> Option<usize> {
    let mut at = 0;
    loop {
        at += memchr2(b'"', b'\\', text.get(at..)?)?;
        match text[at] {
            b'"' => return Some(at),
            _ => at += 2,
        }
    }
}

/// Decodes the content of a JSON string. Also returns the offset in `string` of each decoded byte, and of the
/// end.
pub(crate) fn unescaped(string: &[u8]) -> (Vec<u8>, Vec<usize>) {
    let mut text = Vec::with_capacity(string.len());
    let mut places = Vec::with_capacity(string.len() + 1);
    let mut at = 0;
    while at < string.len() {
        let (length, character) = match string[at..] {
            [b'\\', b'u', ..] => unicode(&string[at..]),
            [b'\\', escape, ..] => (2, escape_of(escape)),
            _ => {
                text.push(string[at]);
                places.push(at);
                at += 1;
                continue;
            }
        };
        let mut bytes = [0; 4];
        let bytes = character.encode_utf8(&mut bytes).as_bytes();
        text.extend_from_slice(bytes);
        places.resize(text.len(), at);
        at = (at + length).min(string.len());
    }
    places.push(string.len());
    (text, places)
}

/// The text as the content of a JSON string.
pub(crate) fn escaped(text: &[u8]) -> Vec<u8> {
    let text = String::from_utf8_lossy(text);
    let string = serde_json::to_vec(&text).unwrap_or_default();
    string[1..string.len().max(2) - 1].to_vec()
}

fn escape_of(escape: u8) -> char {
    match escape {
        b'n' => '\n',
        b'r' => '\r',
        b't' => '\t',
        b'b' => '\u{8}',
        b'f' => '\u{c}',
        other => other.into(),
    }
}

/// Decodes an escape such as `\u0040`, or a surrogate pair of them. Returns the bytes consumed and the
/// character.
fn unicode(text: &[u8]) -> (usize, char) {
    let unit = |at: usize| {
        let digits = text.get(at..at + 6)?.strip_prefix(b"\\u")?;
        u16::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok()
    };
    let units = [unit(0), unit(6)].into_iter().map_while(|unit| unit);
    let decoded = char::decode_utf16(units).next();
    match decoded {
        Some(Ok(character)) => (6 * character.len_utf16(), character),
        _ => (6, char::REPLACEMENT_CHARACTER),
    }
}
