//! Turns the bytes of a list or table into text, however an editor or a spreadsheet has saved it.

use anyhow::{Context, Result, anyhow};
use encoding_rs::{Encoding, UTF_8};
use management::settings;

/// Reads the value of `--encoding`.
pub(super) fn parse_encoding(name: &str) -> Result<&'static Encoding> {
    Encoding::for_label_no_replacement(name.as_bytes())
        .context("expected an encoding such as windows-1252, shift_jis or utf-16le")
}

/// Returns the text without a byte order mark and without NUL characters. Each line ends with `\n`.
pub(super) fn decode(bytes: &[u8], encoding: Option<&'static Encoding>) -> Result<String> {
    // Each guess would be wrong for some languages, and no error would show that.
    let text = settings::decode(bytes, encoding.unwrap_or(UTF_8)).map_err(|error| {
        anyhow!(
            "{error}, which Excel calls \"CSV UTF-8\", or name its encoding, such as `--encoding windows-1252` for \
             Excel in Western Europe and America"
        )
    })?;
    let text = text.replace("\r\n", "\n").replace('\r', "\n");

    // Files that were joined have a byte order mark each, and DOS programs end a file with Ctrl-Z.
    let text = text.replace("\n\u{feff}", "\n");
    let text = text.trim_start_matches('\u{feff}');
    Ok(text.trim_end_matches('\u{1a}').to_owned())
}
