//! Writes texts and lists in the form whose hashes are stored as ids.
//!
//! The form equals `{:?}` of Rust 1.95. That format changes with the compiler and its Unicode version, and another id
//! would rerun finished work, so nothing in this module may change.

use std::ffi::OsStr;
use std::ops::RangeInclusive;
use std::sync::LazyLock;

/// The code points that are written as `\u{…}`, sorted: those that are unprintable or combining in Unicode 17.
static ESCAPED: LazyLock<Vec<RangeInclusive<u32>>> = LazyLock::new(|| {
    let range = |text: &str| {
        let (first, last) = text.split_once('-')?;
        Some(u32::from_str_radix(first, 16).ok()?..=u32::from_str_radix(last, 16).ok()?)
    };
    include_str!("frozen/escaped.txt")
        .split_whitespace()
        .filter_map(range)
        .collect()
});

/// A list of quoted texts or paths, such as `["cp", "{in}"]`.
pub(crate) fn texts(texts: &[impl AsRef<OsStr>]) -> String {
    list(texts.iter().map(|text| quoted(text.as_ref())))
}

/// A list of elements that have their final form.
pub(crate) fn list(elements: impl Iterator<Item = String>) -> String {
    format!("[{}]", Vec::from_iter(elements).join(", "))
}

fn quoted(text: &OsStr) -> String {
    let mut quoted = String::from('"');
    for chunk in text.as_encoded_bytes().utf8_chunks() {
        for character in chunk.valid().chars() {
            match character {
                '\0' => quoted.push_str(r"\0"),
                '\t' => quoted.push_str(r"\t"),
                '\n' => quoted.push_str(r"\n"),
                '\r' => quoted.push_str(r"\r"),
                '"' | '\\' => quoted.extend(['\\', character]),
                _ if is_escaped(character) => {
                    quoted.push_str(&format!(r"\u{{{:x}}}", u32::from(character)))
                }
                _ => quoted.push(character),
            }
        }
        for byte in chunk.invalid() {
            quoted.push_str(&format!(r"\x{byte:02X}"));
        }
    }
    quoted.push('"');
    quoted
}

fn is_escaped(character: char) -> bool {
    let code = u32::from(character);
    let next = ESCAPED.partition_point(|range| *range.end() < code);
    ESCAPED.get(next).is_some_and(|range| range.contains(&code))
}

#[cfg(test)]
mod tests {
    use std::os::unix::ffi::OsStrExt;

    use queue::name::hash;

    use super::*;

    #[test]
    fn quotes_control_characters_and_invalid_bytes_keep_their_form() {
        let words = [
            OsStr::new("it's \"a\\b\"\n"),
            OsStr::new("ä a\u{308}\u{a0}"),
            OsStr::from_bytes(b"\xfe\x7f"),
        ];
        assert_eq!(
            texts(&words),
            r#"["it's \"a\\b\"\n", "ä a\u{308}\u{a0}", "\xFE\u{7f}"]"#
        );
    }

    #[test]
    fn every_character_has_the_form_of_rust_1_95() {
        let all: String = ('\0'..=char::MAX).collect();
        assert_eq!(hash(&texts(&[all])), 0x5845_fe9b_3f6b_fbdc);
    }
}
