//! Turns the bytes of a list or table into text, however an editor or a spreadsheet has saved it.

use anyhow::{Context, Result, bail, ensure};
use encoding_rs::{Encoding, UTF_8};

/// The first bytes of files that are given by mistake, and what to do.
const OTHER_FORMATS: [(&[u8], &str); 4] = [
    (
        b"PK\x03\x04",
        "this is a workbook (.xlsx, .ods) or a ZIP archive; save the sheet as \"CSV UTF-8\"",
    ),
    (
        b"\xd0\xcf\x11\xe0",
        "this is a workbook (.xls); save the sheet as \"CSV UTF-8\"",
    ),
    (
        b"\x1f\x8b",
        "this file is compressed with gzip; unpack it, or pass the output of `zcat` to `-`",
    ),
    (
        b"{\\rtf",
        "this is a formatted document (.rtf); save it as plain text",
    ),
];

/// Reads the value of `--encoding`.
pub(super) fn parse_encoding(name: &str) -> Result<&'static Encoding> {
    Encoding::for_label_no_replacement(name.as_bytes())
        .context("expected an encoding such as windows-1252, shift_jis or utf-16le")
}

/// Returns the text without a byte order mark and without NUL characters. Each line ends with `\n`.
pub(super) fn decode(bytes: &[u8], encoding: Option<&'static Encoding>) -> Result<String> {
    for (start, advice) in OTHER_FORMATS {
        ensure!(!bytes.starts_with(start), advice);
    }

    let (text, encoding, is_malformed) = encoding.unwrap_or(UTF_8).decode(bytes);
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let line_of = |character| {
        let lines = text.split('\n');
        lines.take_while(|line| !line.contains(character)).count() + 1
    };
    if text.contains('\0') {
        bail!(
            "line {} has a NUL byte, so this is not a text file. If it is UTF-16, add `--encoding utf-16le`",
            line_of('\0')
        );
    }
    if is_malformed {
        // Each guess would be wrong for some languages, and no error would show that.
        bail!(
            "line {} is not valid {}; save the file as UTF-8, or name its encoding, such as `--encoding windows-1252` \
             for Excel in Western Europe and America",
            line_of(char::REPLACEMENT_CHARACTER),
            encoding.name()
        );
    }

    // Files that were joined have a byte order mark each, and DOS programs end a file with Ctrl-Z.
    let text = text.replace("\n\u{feff}", "\n");
    let text = text.trim_start_matches('\u{feff}');
    Ok(text.trim_end_matches('\u{1a}').to_owned())
}
