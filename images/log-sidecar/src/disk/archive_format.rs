//! Formats in which other programs compress rotated logs.

use std::fs;
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use tailing::generation::Compression;

use super::offset_reader::OffsetReader;

/// How a file is compressed.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Format {
    Gzip,
    Zstd,
    Xz,
    Bzip2,
    Zip,
}

/// The bytes with which the files of each format begin.
const SIGNATURES: [(Format, &[u8]); 5] = [
    (Format::Gzip, b"\x1f\x8b\x08"),
    (Format::Zstd, b"\x28\xb5\x2f\xfd"),
    (Format::Xz, b"\xfd7zX"),
    (Format::Bzip2, b"BZh"),
    (Format::Zip, b"PK\x03\x04"),
];

impl Format {
    /// The format of a file with these first bytes. `None` if it is not compressed.
    pub(super) fn of(magic: [u8; 4]) -> Option<Self> {
        let has_block_size = (b'1'..=b'9').contains(&magic[3]);
        Self::beginning_with(&magic).filter(|format| *format != Self::Bzip2 || has_block_size)
    }

    /// The format whose signature agrees with these first bytes, even if they are only a part of it.
    pub(super) fn beginning_with(bytes: &[u8]) -> Option<Self> {
        let agrees =
            |signature: &[u8]| signature.starts_with(bytes) || bytes.starts_with(signature);
        let (format, _) = SIGNATURES.iter().find(|(_, signature)| agrees(signature))?;
        (!bytes.is_empty()).then_some(*format)
    }

    /// Returns a reader of the uncompressed content, even if the file was compressed several times.
    ///
    /// # Errors
    /// The file cannot be read, or is a zip archive of several files.
    pub(super) fn reader(self, file: &Arc<fs::File>) -> io::Result<Box<dyn Read + Send>> {
        let mut reader: Box<dyn Read + Send> = match self {
            Self::Zip => zip_reader(file)?,
            _ => self.decompress(OffsetReader(Arc::clone(file), 0))?,
        };
        for _ in 0..NESTING_MAX {
            let mut first_bytes = Vec::new();
            reader.by_ref().take(4).read_to_end(&mut first_bytes)?;
            let format = first_bytes.first_chunk().and_then(|magic| Self::of(*magic));
            let whole = io::Cursor::new(first_bytes).chain(reader);
            reader = match format {
                Some(format) if format != Self::Zip => format.decompress(whole)?,
                _ => return Ok(Box::new(whole)),
            };
        }
        Ok(reader)
    }

    fn decompress(
        self,
        compressed: impl Read + Send + 'static,
    ) -> io::Result<Box<dyn Read + Send>> {
        Ok(match self {
            Self::Gzip => Compression::Gzip.decompress(compressed)?,
            Self::Zstd => Compression::Zstd.decompress(compressed)?,
            Self::Xz => Box::new(liblzma::read::XzDecoder::new_multi_decoder(compressed)),
            Self::Bzip2 => Box::new(bzip2::read::MultiBzDecoder::new(compressed)),
            // A zip archive has its directory at the end, so it can only be read from a file.
            Self::Zip => return Err(io::ErrorKind::InvalidData.into()),
        })
    }

    /// Why a file of this format cannot be read.
    pub(super) fn damage(self) -> &'static str {
        match self {
            Self::Zip => "this zip archive is damaged, or has more than one file",
            _ => "this compressed file is damaged or incomplete",
        }
    }
}

/// Maximum number of nested compressions to undo. Misconfigured rotation compresses a log again each time.
const NESTING_MAX: usize = 8;

/// Length of the last record of a zip archive without a comment.
const END_BYTES: u64 = 22;
/// Length of an entry in the directory of an archive, without the name.
const ENTRY_BYTES: usize = 46;
/// Length of the local header before a file in a zip archive, without the name.
const HEADER_BYTES: usize = 30;

/// Reads the only file of a zip archive, as log4j2 and logback write them.
fn zip_reader(file: &Arc<fs::File>) -> io::Result<Box<dyn Read + Send>> {
    let size = file.metadata()?.len();
    let mut end_record = [0; END_BYTES as usize];
    file.read_exact_at(&mut end_record, size.saturating_sub(END_BYTES))?;
    let file_count = number(&end_record, 10, 2);
    if !end_record.starts_with(b"PK\x05\x06") || file_count != 1 {
        return Err(io::ErrorKind::InvalidData.into());
    }

    let mut entry = [0; ENTRY_BYTES];
    file.read_exact_at(&mut entry, number(&end_record, 16, 4))?;
    let method = number(&entry, 10, 2);
    let compressed_bytes = number(&entry, 20, 4);
    let header_at = number(&entry, 42, 4);
    let mut header = [0; HEADER_BYTES];
    file.read_exact_at(&mut header, header_at)?;
    let names_bytes = number(&header, 26, 2) + number(&header, 28, 2);
    let data_start = header_at + HEADER_BYTES as u64 + names_bytes;
    let compressed = OffsetReader(Arc::clone(file), data_start).take(compressed_bytes);
    match method {
        0 => Ok(Box::new(compressed)),
        8 => Ok(Box::new(flate2::read::DeflateDecoder::new(compressed))),
        _ => Err(io::ErrorKind::InvalidData.into()),
    }
}

/// Reads a little-endian number from a record of a zip archive.
fn number(record: &[u8], from: usize, length: usize) -> u64 {
    record[from..from + length]
        .iter()
        .rev()
        .fold(0, |number, byte| number << 8 | u64::from(*byte))
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::process::Stdio;

    use flate2::Compression;
    use flate2::write::GzEncoder;

    use super::*;

    const TEXT: &str = "one\ntwo\n";

    fn decompressed(compressed: &[u8]) -> io::Result<String> {
        let mut file = tempfile::tempfile()?;
        file.write_all(compressed)?;
        let magic = compressed[..4].try_into().unwrap();
        let mut text = String::new();
        let format = Format::of(magic).expect("a known format");
        format.reader(&Arc::new(file))?.read_to_string(&mut text)?;
        Ok(text)
    }

    #[test]
    #[ignore = "needs compression programs; `cargo xtask test` runs it"]
    fn archives_of_common_programs_are_read() {
        let programs = ["gzip", "bzip2", "xz", "zstd"];
        for program in programs {
            let mut child = testing::needs::command(program)
                .arg("-c")
                .stdin(Stdio::piped())
                .stdout(Stdio::piped())
                .spawn()
                .unwrap_or_else(|error| panic!("{program}: {error}"));
            child
                .stdin
                .take()
                .unwrap()
                .write_all(TEXT.as_bytes())
                .unwrap();
            let compressed = child.wait_with_output().unwrap().stdout;
            assert_eq!(decompressed(&compressed).unwrap(), TEXT, "{program}");
        }
    }

    #[test]
    fn a_log_that_was_compressed_twice_is_read() {
        let mut once = GzEncoder::new(Vec::new(), Compression::fast());
        once.write_all(TEXT.as_bytes()).unwrap();
        let mut twice = GzEncoder::new(Vec::new(), Compression::fast());
        twice.write_all(&once.finish().unwrap()).unwrap();
        assert_eq!(decompressed(&twice.finish().unwrap()).unwrap(), TEXT);
    }

    /// Python's `zipfile` writes archives as Java does.
    fn zipped(files: &[&str]) -> Vec<u8> {
        let script = "import io, sys, zipfile\n\
            archive = io.BytesIO()\n\
            with zipfile.ZipFile(archive, 'w', zipfile.ZIP_DEFLATED) as zip:\n\
            \x20 for name in sys.argv[1:]:\n\
            \x20   zip.writestr(name, 'one\\ntwo\\n')\n\
            sys.stdout.buffer.write(archive.getvalue())";
        testing::needs::command("python3")
            .args(["-c", script])
            .args(files)
            .output()
            .unwrap()
            .stdout
    }

    #[test]
    #[ignore = "needs Python; `cargo xtask test` runs it"]
    fn a_zip_archive_of_one_log_is_read() {
        assert_eq!(decompressed(&zipped(&["app.log"])).unwrap(), TEXT);
        assert!(decompressed(&zipped(&["a.log", "b.log"])).is_err());
    }
}
