//! Decompresses answers. A leaf may compress its answer although the request did not ask for that (RFC 9110, 12.5.3).

use std::io::{self, Read};

use axum::body::Bytes;
use axum::http::{HeaderMap, header};
use flate2::read::{DeflateDecoder, MultiGzDecoder, ZlibDecoder};

/// Why an answer cannot be read.
pub(crate) enum DecodeError {
    /// Decompressed, it is longer than allowed.
    TooLong,
    /// The reason, for people.
    Other(String),
}

/// The codings that were applied to an answer, in lower case, the last one first.
pub(crate) fn codings(headers: &HeaderMap) -> Vec<String> {
    let mut codings = Vec::new();
    for value in headers.get_all(header::CONTENT_ENCODING) {
        let names = value.to_str().unwrap_or_default().split(',');
        codings.extend(names.map(|name| name.trim().to_ascii_lowercase()));
    }
    codings.retain(|coding| !coding.is_empty() && coding != "identity");
    codings.reverse();
    codings
}

/// Undoes these codings. The result has at most `bytes_max` bytes.
///
/// # Errors
/// The answer is longer, damaged, or has a coding that is not known.
pub(crate) fn decoded(
    mut body: Bytes,
    codings: &[String],
    bytes_max: u64,
) -> Result<Bytes, DecodeError> {
    for coding in codings {
        let is_zlib = body.first().is_some_and(|byte| byte & 0x0f == 8);
        let packed = &body[..];
        let unpacked = match coding.as_str() {
            "gzip" | "x-gzip" => read(MultiGzDecoder::new(packed), bytes_max),
            // Some servers leave out the header of zlib.
            "deflate" if is_zlib => read(ZlibDecoder::new(packed), bytes_max),
            "deflate" => read(DeflateDecoder::new(packed), bytes_max),
            _ => {
                return Err(DecodeError::Other(format!(
                    "the leaf's answer is compressed with `{coding}`, which is not supported; let the \
                     leaf use gzip or no compression"
                )));
            }
        };
        let unpacked = unpacked.map_err(|error| {
            DecodeError::Other(format!(
                "decompressing the leaf's answer ({coding}) failed: {error}"
            ))
        })?;
        body = unpacked.ok_or(DecodeError::TooLong)?;
    }
    Ok(body)
}

/// Reads to the end; `None` if that is more than `bytes_max` bytes.
fn read(packed: impl Read, bytes_max: u64) -> io::Result<Option<Bytes>> {
    let mut unpacked = Vec::new();
    packed
        .take(bytes_max.saturating_add(1))
        .read_to_end(&mut unpacked)?;
    Ok((unpacked.len() as u64 <= bytes_max).then(|| unpacked.into()))
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use flate2::Compression;
    use flate2::write::{DeflateEncoder, GzEncoder, ZlibEncoder};

    use super::*;

    fn text(codings: &[&str], body: Vec<u8>, bytes_max: u64) -> Result<String, String> {
        let codings: Vec<String> = codings.iter().map(|it| (*it).to_owned()).collect();
        match decoded(body.into(), &codings, bytes_max) {
            Ok(text) => Ok(String::from_utf8(text.to_vec()).unwrap()),
            Err(DecodeError::TooLong) => Err("too long".to_owned()),
            Err(DecodeError::Other(error)) => Err(error),
        }
    }

    #[test]
    fn answers_are_read_with_each_usual_coding() {
        let original = "a,b\n".repeat(100);
        let level = Compression::fast();
        let mut gzip = GzEncoder::new(Vec::new(), level);
        gzip.write_all(original.as_bytes()).unwrap();
        let gzip = gzip.finish().unwrap();
        let mut zlib = ZlibEncoder::new(Vec::new(), level);
        zlib.write_all(original.as_bytes()).unwrap();
        let mut raw = DeflateEncoder::new(Vec::new(), level);
        raw.write_all(original.as_bytes()).unwrap();

        for (coding, body) in [
            ("gzip", gzip.clone()),
            ("x-gzip", gzip.clone()),
            ("deflate", zlib.finish().unwrap()),
            ("deflate", raw.finish().unwrap()),
        ] {
            assert_eq!(
                text(&[coding], body, 400).as_ref(),
                Ok(&original),
                "{coding}"
            );
        }
        assert_eq!(
            text(&["gzip"], gzip.clone(), 399),
            Err("too long".to_owned())
        );
        assert!(
            text(&["br"], gzip.clone(), 400)
                .unwrap_err()
                .contains("`br`")
        );
        let half = gzip[..gzip.len() / 2].to_vec();
        assert!(text(&["gzip"], half, 400).unwrap_err().contains("gzip"));
    }
}
