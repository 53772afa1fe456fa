//! Recognises a compressed file whose program has stopped before the end, and has left the original beside it.

use std::fs;
use std::io::{BufRead, BufReader, Read};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tailing::disk::has_compressed_extension;

use super::archive_format::Format;

/// The file from which a program such as gzip makes the archive at `path`.
pub(super) fn original_of(path: &Path) -> Option<PathBuf> {
    has_compressed_extension(path.as_os_str().as_encoded_bytes()).then(|| path.with_extension(""))
}

/// Whether the archive was written after its original, and the original has all that can be decompressed. Only the
/// first `bytes_max` bytes are compared.
pub(crate) fn has_only_lines_of_original(path: &Path, bytes_max: u64) -> bool {
    let open = || {
        Some((
            fs::File::open(path).ok()?,
            fs::File::open(original_of(path)?).ok()?,
        ))
    };
    let Some((archive, original)) = open() else {
        return false;
    };
    let modified = |file: &fs::File| file.metadata().and_then(|it| it.modified()).ok();
    let mut magic = [0; 4];
    let length = archive.read_at(&mut magic, 0).unwrap_or(0);
    let Some(format) = Format::beginning_with(&magic[..length]) else {
        return false;
    };
    if modified(&archive) < modified(&original) {
        return false;
    }

    // Nothing can be read of a zip archive without its directory, or of a file that has only a header.
    let Ok(content) = format.reader(&Arc::new(archive)) else {
        return true;
    };
    let mut content = BufReader::new(content.take(bytes_max));
    let mut original = BufReader::new(original);
    let mut expected = Vec::new();
    while let Ok(bytes @ [_, ..]) = content.fill_buf() {
        expected.resize(bytes.len(), 0);
        if original.read_exact(&mut expected).is_err() || expected != bytes {
            return false;
        }
        content.consume(expected.len());
    }
    true
}
