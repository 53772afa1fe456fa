//! Reads text files that other programs may replace while the process runs, and checks directories before they are
//! used.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use rustix::fs::{Access, OFlags};

mod denied;
mod encoding;

pub use denied::explain_denied;

/// Reads a text file of at most `bytes_max` bytes. Only a regular file is accepted, because reading a named pipe, for
/// example, could block forever.
///
/// # Errors
/// The file cannot be read. The kind of the error is `InvalidData` if it is not a regular file or not text, and
/// `FileTooLarge` if it exceeds the limit.
pub fn read_text(path: &Path, bytes_max: u64) -> io::Result<String> {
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
    decode(bytes)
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

/// Decodes a file as UTF-8 or UTF-16, and removes its byte order mark. Notepad and PowerShell may write UTF-16.
pub(crate) fn decode(bytes: Vec<u8>) -> io::Result<String> {
    let (unit, mark): (fn([u8; 2]) -> u16, _) = match bytes[..] {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => {
            let message = "the text is in UTF-32; save the file as UTF-8";
            return Err(io::Error::new(ErrorKind::InvalidData, message));
        }
        [0xff, 0xfe, ..] => (u16::from_le_bytes, 2),
        [0xfe, 0xff, ..] => (u16::from_be_bytes, 2),
        // Without a byte order mark, the zero byte of the first character shows the order (YAML 1.2, section 5.2).
        [first, 0, ..] if first != 0 => (u16::from_le_bytes, 0),
        [0, second, ..] if second != 0 => (u16::from_be_bytes, 0),
        _ => {
            let text = String::from_utf8(bytes).map_err(|error| {
                let message = encoding::explain(error.as_bytes(), error.utf8_error().valid_up_to());
                io::Error::new(ErrorKind::InvalidData, message)
            })?;
            return Ok(text
                .strip_prefix('\u{feff}')
                .map(str::to_owned)
                .unwrap_or(text));
        }
    };
    let (pairs, rest) = bytes[mark..].as_chunks();
    let text = char::decode_utf16(pairs.iter().copied().map(unit)).collect::<Result<String, _>>();
    text.ok().filter(|_| rest.is_empty()).ok_or_else(|| {
        let message = "the text is only partly in UTF-16; save the whole file as UTF-8";
        io::Error::new(ErrorKind::InvalidData, message)
    })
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
    fn utf_8_and_utf_16_are_read_with_and_without_a_byte_order_mark() {
        let text = "grace: 5s # für später\r\n";
        let with_mark = format!("\u{feff}{text}");
        let little = |text: &str| {
            text.encode_utf16()
                .flat_map(u16::to_le_bytes)
                .collect::<Vec<_>>()
        };
        let big = |text: &str| {
            text.encode_utf16()
                .flat_map(u16::to_be_bytes)
                .collect::<Vec<_>>()
        };
        for bytes in [
            text.as_bytes().to_vec(),
            with_mark.as_bytes().to_vec(),
            little(text),
            little(&with_mark),
            big(text),
            big(&with_mark),
        ] {
            assert_eq!(decode(bytes.clone()).unwrap(), text, "{bytes:?}");
        }
        assert_eq!(decode(Vec::new()).unwrap(), "");
        let latin1 = decode(b"f\xfcr".to_vec()).unwrap_err().to_string();
        assert!(latin1.contains("save the file as UTF-8"), "{latin1}");
        assert!(
            decode(vec![0xff, 0xfe, b'a'])
                .unwrap_err()
                .to_string()
                .contains("UTF-16")
        );
    }
}
