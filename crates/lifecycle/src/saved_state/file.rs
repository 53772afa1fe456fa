//! The file format of a saved state.
//!
//! The first line is a [`Header`] in JSON. The bytes of the image follow. The file ends with a line break and the line
//! `sha256 HEX`, whose checksum covers the header and the bytes of the image.

use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Read, Seek, Write};
use std::time::SystemTime;

use anyhow::{Context, Result, ensure};
use aws_lc_rs::digest::{self, SHA256};
use serde::{Deserialize, Serialize};
use settings::Image;

use super::SavedState;

const CHECKSUM_PREFIX: &str = "\nsha256 ";
/// The prefix, 64 digits and a line break.
const TRAILER_BYTES: u64 = CHECKSUM_PREFIX.len() as u64 + 64 + 1;
const HEADER_BYTES_MAX: u64 = 4096;

/// The first line of a file.
#[derive(Clone, Debug, Deserialize, Serialize)]
struct Header {
    /// Name of the image whose state follows.
    image: String,
    /// Version of the format of the image's bytes.
    version: u32,
    /// Release of the image that has written the file.
    image_version: String,
    /// When the save began, as in RFC 3339.
    saved: String,
}

/// A complete state file, as `/mgmt/v1/state` describes it.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct StateFileReport {
    /// Name of the image whose state the file has.
    pub image: String,
    /// Version of the format of the image's bytes.
    pub version: u32,
    /// Release of the image that has written the file.
    pub image_version: String,
    /// When the save began, as in RFC 3339.
    pub saved: String,
    /// Size of the whole file.
    pub bytes: u64,
    /// The checksum at the end of the file, in hexadecimal digits.
    pub sha256: String,
    /// How many bytes are between the header and the checksum.
    #[serde(skip)]
    pub(super) content_bytes: u64,
}

impl Header {
    /// Describes the complete file that begins with this header.
    fn into_report(self, bytes: u64, sha256: String) -> StateFileReport {
        let line = serde_json::to_string(&self).unwrap_or_default();
        StateFileReport {
            image: self.image,
            version: self.version,
            image_version: self.image_version,
            saved: self.saved,
            bytes,
            sha256,
            content_bytes: bytes.saturating_sub(line.len() as u64 + 1 + TRAILER_BYTES),
        }
    }
}

/// Passes bytes on, and computes their checksum.
struct HashingWriter<W> {
    output: W,
    hash: digest::Context,
    bytes: u64,
    bytes_max: u64,
}

/// Writes a whole file of at most `bytes_max` bytes.
pub(super) fn write(
    file: &mut File,
    bytes_max: u64,
    image: &Image,
    state: &dyn SavedState,
) -> Result<StateFileReport> {
    let header = Header {
        image: image.name.to_owned(),
        version: state.version(),
        image_version: image.version.to_owned(),
        saved: telemetry::rfc3339(SystemTime::now()),
    };
    let mut output = BufWriter::new(HashingWriter::new(&mut *file, bytes_max));
    writeln!(output, "{}", serde_json::to_string(&header)?)?;
    state.save(&mut output)?;
    let hashing = output
        .into_inner()
        .map_err(io::IntoInnerError::into_error)?;

    let bytes = hashing.bytes + TRAILER_BYTES;
    let sha256 = hashing.finish();
    file.write_all(trailer(&sha256).as_bytes())?;
    Ok(header.into_report(bytes, sha256))
}

/// Checks that a file is whole, and that this image can read its version.
pub(super) fn verify(file: &mut File, image: &Image, version_max: u32) -> Result<StateFileReport> {
    let bytes = file.metadata()?.len();
    let header: Header = serde_json::from_slice(&first_line(file)?).ok().context(
        "the saved state is damaged, or this is another file: its first line is not a valid header",
    )?;

    file.rewind()?;
    let mut hashing = HashingWriter::new(io::sink(), u64::MAX);
    io::copy(
        &mut (&*file).take(bytes.saturating_sub(TRAILER_BYTES)),
        &mut hashing,
    )?;
    let sha256 = hashing.finish();
    let mut end = Vec::new();
    (&*file).take(TRAILER_BYTES).read_to_end(&mut end)?;
    ensure!(
        end == trailer(&sha256).as_bytes(),
        "the saved state is damaged or incomplete: its checksum does not match"
    );

    ensure!(
        header.image == image.name,
        "the file has the saved state of {}, not of {}; a state can only be restored by the image that saved it",
        header.image,
        image.name
    );
    ensure!(
        header.version <= version_max,
        "the saved state has format version {}, and this binary reads versions up to {version_max}; use {} {} or newer",
        header.version,
        image.name,
        header.image_version
    );
    Ok(header.into_report(bytes, sha256))
}

/// Verifies a file, and gives its content to the image.
pub(super) fn restore(
    file: &mut File,
    image: &Image,
    state: &dyn SavedState,
) -> Result<StateFileReport> {
    let report = verify(file, image, state.version())?;
    file.rewind()?;
    let mut content = BufReader::new(file.take(report.bytes - TRAILER_BYTES));
    content.skip_until(b'\n')?;
    state.restore(report.version, report.content_bytes, &mut content)?;
    Ok(report)
}

fn first_line(file: &mut File) -> io::Result<Vec<u8>> {
    file.rewind()?;
    let mut line = Vec::new();
    BufReader::new(file.take(HEADER_BYTES_MAX)).read_until(b'\n', &mut line)?;
    Ok(line)
}

fn trailer(sha256: &str) -> String {
    format!("{CHECKSUM_PREFIX}{sha256}\n")
}

impl<W> HashingWriter<W> {
    fn new(output: W, bytes_max: u64) -> Self {
        Self {
            output,
            hash: digest::Context::new(&SHA256),
            bytes: 0,
            bytes_max,
        }
    }

    /// The checksum in hexadecimal digits.
    fn finish(self) -> String {
        hex::encode(self.hash.finish())
    }
}

impl<W: Write> Write for HashingWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.bytes + bytes.len() as u64 > self.bytes_max {
            return Err(io::Error::other(format!(
                "the state has more than {} bytes; set --save-dir to a directory with enough free space",
                self.bytes_max
            )));
        }
        let length = self.output.write(bytes)?;
        self.hash.update(&bytes[..length]);
        self.bytes += length as u64;
        Ok(length)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.output.flush()
    }
}
