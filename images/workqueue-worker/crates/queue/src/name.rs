//! Writes file names as text, whatever their bytes are, and calculates hashes of texts.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::path::{Component, Path, PathBuf};

/// Longest name that the file systems of Linux allow.
const NAME_BYTES_MAX: usize = 255;
/// Longest extension that a shortened name keeps.
const EXTENSION_BYTES_MAX: usize = 32;

/// Writes bytes as text. Control characters, `%` and bytes that are not UTF-8 become `%` and two hex digits.
pub fn encoded(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            if c == '%' || c.is_control() {
                escape(&mut text, c.encode_utf8(&mut [0; 4]).as_bytes());
            } else {
                text.push(c);
            }
        }
        escape(&mut text, chunk.invalid());
    }
    text
}

/// Uses lower case digits, unlike `percent_encoding`, because stored names and ids have them.
fn escape(text: &mut String, bytes: &[u8]) {
    for byte in bytes {
        text.push_str(&format!("%{byte:02x}"));
    }
}

/// Reads the bytes from a text that [`encoded`] has written.
pub fn decoded(text: &str) -> Vec<u8> {
    percent_encoding::percent_decode_str(text).collect()
}

/// Writes a path as [`encoded`] does.
pub fn encoded_path(path: &Path) -> String {
    encoded(path.as_os_str().as_encoded_bytes())
}

/// Reads a path from a text that [`encoded_path`] has written.
pub fn decoded_path(text: &str) -> PathBuf {
    OsString::from_vec(decoded(text)).into()
}

/// Whether an encoded name stays below the directory in which it is used.
pub fn is_inside(name: &str) -> bool {
    let name = decoded_path(name);
    let is_normal = |part| matches!(part, Component::Normal(_));
    name.components().all(is_normal) && !name.as_os_str().is_empty()
}

/// The encoded name of one of several files that stand in one directory: a number, which keeps their order,
/// and the name of the file without its directories. A name that would be too long loses its middle.
pub fn numbered(name: &str, number: usize, count: usize) -> String {
    let width = count.to_string().len().max(4);
    let prefix = format!("{number:0width$}-");
    let bytes = decoded(name);
    let last = bytes.rsplit(|byte| *byte == b'/').next().unwrap_or(&bytes);

    let bytes_max = NAME_BYTES_MAX - prefix.len();
    if last.len() <= bytes_max {
        return prefix + &encoded(last);
    }
    // Programs choose the format of a file by its extension.
    let extension = last
        .iter()
        .rposition(|byte| *byte == b'.')
        .unwrap_or(last.len());
    let extension = &last[extension.max(last.len() - EXTENSION_BYTES_MAX)..];
    let mut end = bytes_max - extension.len();
    while end > 0 && is_inside_character(last[end]) {
        end -= 1;
    }
    prefix + &encoded(&last[..end]) + &encoded(extension)
}

/// Whether a byte continues a character of UTF-8.
fn is_inside_character(byte: u8) -> bool {
    byte & 0b1100_0000 == 0b1000_0000
}

/// Calculates the hash FNV-1a. Stored ids depend on it, so it must never change.
pub fn hash(text: &str) -> u64 {
    let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    text.as_bytes().iter().fold(0xcbf2_9ce4_8422_2325, step)
}

#[cfg(test)]
mod tests {
    use super::{NAME_BYTES_MAX, decoded, encoded, numbered};

    #[test]
    fn any_bytes_survive_encoding_and_decoding() {
        for bytes in [
            &b"a b;$(x)'\"-%41"[..],
            b"\xff\xfe%\n",
            "M\u{e4}rz \u{202e}x".as_bytes(),
        ] {
            let text = encoded(bytes);
            assert!(!text.chars().any(char::is_control));
            assert_eq!(decoded(&text), bytes, "{text}");
        }
        assert_eq!(encoded(b"a b.png"), "a b.png");
    }

    #[test]
    fn names_with_numbers_are_in_order_and_never_too_long() {
        assert_eq!(numbered("sub/a.txt", 7, 12), "0007-a.txt");
        assert_eq!(numbered("a%ff", 7, 123_456), "000007-a%ff");
        for name in [
            "\u{5b8c}".repeat(84) + ".mp4",
            "x".repeat(255),
            "a.".to_owned() + &"b".repeat(250),
        ] {
            let long = numbered(&name, 1, 2);
            assert!(
                long.len() <= NAME_BYTES_MAX && long.len() > NAME_BYTES_MAX - 4,
                "{long}"
            );
            assert!(long.starts_with("0001-"), "{long}");
            assert!(!long.contains('%'), "{long}");
            assert_eq!(long.ends_with(".mp4"), name.ends_with(".mp4"));
        }
    }
}
