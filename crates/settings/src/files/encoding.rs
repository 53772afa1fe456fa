//! Guesses the encoding or format of a file that is not valid UTF-8, for the error message.

/// The first bytes of common binary formats, each with its description.
const FORMATS: [(&[u8], &str); 5] = [
    (b"\x1f\x8b", "compressed with gzip"),
    (b"\x28\xb5\x2f\xfd", "compressed with zstd"),
    (
        b"PK\x03\x04",
        "a ZIP archive or a document of an office program",
    ),
    (b"\xd0\xcf\x11\xe0", "a document of an office program"),
    (b"%PDF", "a PDF document"),
];

/// Explains why a file is not UTF-8. Its first `valid` bytes are valid UTF-8.
pub(super) fn explain(bytes: &[u8], valid: usize) -> String {
    let format = FORMATS.iter().find(|(start, _)| bytes.starts_with(start));
    if let Some((_, format)) = format {
        return format!("the file is {format}; save it as plain text in UTF-8");
    }

    let before = String::from_utf8_lossy(&bytes[..valid]);
    let line = before.matches('\n').count() + 1;
    let last_line = before.rsplit('\n').next().unwrap_or_default();
    let column = last_line.chars().count() + 1;
    let encoding = match &bytes[valid..] {
        // In Western languages, a byte beyond ASCII usually stands alone. In other encodings, such bytes come in
        // groups.
        [byte @ 0xa0..=0xff, next, ..] if next.is_ascii() => {
            format!(
                "probably in Windows-1252 or ISO 8859-1, where this is {}",
                char::from(*byte)
            )
        }
        [0x80..0xa0, next, ..] if next.is_ascii() => "probably in Windows-1252".to_owned(),
        _ => "in another encoding, such as GBK, Shift JIS or Windows-1251".to_owned(),
    };
    let byte = bytes.get(valid).copied().unwrap_or_default();
    format!(
        "the text is not valid UTF-8 (line {line}, column {column}: byte 0x{byte:02X}); it is {encoding}; \
         save the file as UTF-8"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_names_line_column_and_probable_encoding() {
        let latin = explain(b"a: 1\n# f\xfcr\n", 8);
        assert!(latin.contains("line 2, column 4: byte 0xFC"), "{latin}");
        assert!(latin.contains("where this is \u{fc}"), "{latin}");
        let chinese = explain(b"# \xb4\xa6\xc0\xed\n", 2);
        assert!(chinese.contains("GBK"), "{chinese}");
        let packed = explain(b"\x1f\x8b\x08\x00", 1);
        assert!(packed.contains("gzip"), "{packed}");
    }
}
