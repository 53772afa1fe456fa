//! Reads text files that other programs may replace while the process runs, and checks directories before they are
//! used.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use encoding_rs::{Encoding, UTF_8};
use rustix::fs::{Access, OFlags};

mod denied;

pub use denied::explain_denied;

/// The error for bytes that are not text in the expected encoding.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error("line {line} is not text in {encoding}; save the file as plain text in UTF-8")]
pub struct NotText {
    line: usize,
    encoding: &'static str,
}

impl From<NotText> for io::Error {
    fn from(error: NotText) -> Self {
        Self::new(ErrorKind::InvalidData, error)
    }
}

/// Turns bytes into text. A byte order mark of UTF-8 or UTF-16 wins over `encoding`, and is removed.
///
/// # Errors
/// A byte is invalid in the encoding, or is NUL, as in UTF-16 without a mark.
pub fn decode(bytes: &[u8], encoding: &'static Encoding) -> Result<String, NotText> {
    let (text, encoding, is_malformed) = encoding.decode(bytes);
    match text.find(|it| it == '\0' || is_malformed && it == char::REPLACEMENT_CHARACTER) {
        None => Ok(text.into_owned()),
        Some(at) => Err(NotText {
            line: text[..at].split('\n').count(),
            encoding: encoding.name(),
        }),
    }
}

/// Reads a text file in UTF-8, or in UTF-16 with a byte order mark.
///
/// # Errors
/// [`read_bytes`] fails, or the file is not text, which gives an error of the kind `InvalidData`.
pub fn read_text(path: &Path, bytes_max: u64) -> io::Result<String> {
    Ok(decode(&read_bytes(path, bytes_max)?, UTF_8)?)
}

/// Reads a file of at most `bytes_max` bytes. Only a regular file is accepted, because reading a named pipe, for
/// example, could block forever.
///
/// # Errors
/// The file cannot be read. The kind of the error is `InvalidData` if it is not a regular file, and `FileTooLarge` if
/// it exceeds the limit.
pub fn read_bytes(path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
    let nonblocking = OFlags::NONBLOCK.bits().cast_signed();
    let file = File::options()
        .read(true)
        .custom_flags(nonblocking)
        .open(path)
        .map_err(|error| explain_denied(path, error))?;
    if !file.metadata()?.is_file() {
        return Err(io::Error::new(ErrorKind::InvalidData, "not a regular file"));
    }
    let mut bytes = Vec::new();
    file.take(bytes_max + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > bytes_max {
        let message = format!("longer than {bytes_max} bytes");
        return Err(io::Error::new(ErrorKind::FileTooLarge, message));
    }
    Ok(bytes)
}

/// Finds the file that makes it impossible to create a directory: one that has the directory's name, or the name of
/// a directory above it.
#[must_use]
pub fn file_in_place_of_dir(dir: &Path) -> Option<&Path> {
    dir.ancestors().find(|ancestor| ancestor.is_file())
}

/// Checks that this process may write to a directory, or may create the directory if it is missing.
///
/// # Errors
/// The process lacks the permission, the file system is read-only, or a file has the directory's name, for example.
pub fn ensure_writable(dir: &Path) -> io::Result<()> {
    if let Some(file) = file_in_place_of_dir(dir) {
        let message = format!("{} is a file, not a directory", file.display());
        return Err(io::Error::new(ErrorKind::NotADirectory, message));
    }

    let existing = dir.ancestors().find(|ancestor| ancestor.exists());
    // A relative path without an existing part begins in the working directory.
    let existing = existing
        .filter(|path| !path.as_os_str().is_empty())
        .unwrap_or(Path::new("."));
    rustix::fs::access(existing, Access::WRITE_OK | Access::EXEC_OK)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_not_a_writable_directory() {
        // This file can be written and executed, as a writable directory can.
        let program = std::env::current_exe().unwrap();
        for dir in [program.clone(), program.join("below")] {
            let error = ensure_writable(&dir).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::NotADirectory);
        }
    }

    #[test]
    fn utf_16_needs_its_byte_order_mark() {
        let text = "a: 1\r\ngrace: 5s # für später\r\n";
        let with_mark = format!("\u{feff}{text}");
        let utf_16 = |text: &str, unit: fn(u16) -> [u8; 2]| {
            Vec::from_iter(text.encode_utf16().flat_map(unit))
        };
        for bytes in [
            text.as_bytes().to_vec(),
            with_mark.as_bytes().to_vec(),
            utf_16(&with_mark, u16::to_le_bytes),
            utf_16(&with_mark, u16::to_be_bytes),
        ] {
            assert_eq!(decode(&bytes, UTF_8).unwrap(), text, "{bytes:?}");
        }
        for (bytes, line) in [
            (b"a: 1\n# f\xfcr".to_vec(), 2),
            (utf_16(text, u16::to_le_bytes), 1),
            (vec![0xff, 0xfe, b'a'], 1),
            (vec![0xff, 0xfe, 0, 0, b'a', 0, 0, 0], 1),
        ] {
            assert_eq!(decode(&bytes, UTF_8).unwrap_err().line, line, "{bytes:?}");
        }
    }
}
