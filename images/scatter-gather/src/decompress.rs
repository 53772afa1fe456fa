//! Decompresses responses. A leaf may compress its response although the request did not allow that (RFC 9110, 12.5.3).

use std::io::{Cursor, Read};
use std::sync::Arc;

use axum::body::Bytes;
use axum::http::{HeaderMap, header};
use flate2::bufread::{DeflateDecoder, MultiGzDecoder, ZlibDecoder};

use crate::memory_budget::{NoMemory, RequestMemory, Reservation};

/// Bytes that are decompressed before other requests get their turn.
const STEP_BYTES: usize = 32 * 1024;
/// Memory for the window and the tables of a decoder.
const DECODER_BYTES: usize = 48 * 1024;

/// Why a response cannot be read.
pub(crate) enum DecodeError {
    /// The decompressed body is longer than allowed.
    TooLong,
    /// `--answers-max` leaves no memory for the decompressed body.
    NoMemory(NoMemory),
    /// The body is corrupt or has an unsupported coding, as the message explains.
    Other(String),
}

/// The codings that were applied to a response, in lower case, the last one first.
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

/// Undoes these codings. The result has at most `bytes_max` bytes. Reserves memory before each step, and lets other
/// requests go on between the steps.
///
/// # Errors
/// The body is longer, is damaged, has an unknown coding, or does not fit into the memory budget.
pub(crate) async fn decompress(
    memory: &Arc<RequestMemory>,
    mut body: Bytes,
    codings: &[String],
    bytes_max: u64,
) -> Result<Bytes, DecodeError> {
    for coding in codings {
        let mut reservation = Reservation::new(memory);
        let first_step = reservation.grow(DECODER_BYTES + STEP_BYTES);
        first_step.await.map_err(DecodeError::NoMemory)?;

        let mut decoder = decoder(body, coding)?;
        let mut output = Vec::new();
        loop {
            let mut step = decoder.by_ref().take(STEP_BYTES as u64);
            let length = step.read_to_end(&mut output).map_err(|error| {
                DecodeError::Other(format!(
                    "decompressing the leaf's response ({coding}) failed: {error}"
                ))
            })?;
            if output.len() as u64 > bytes_max {
                return Err(DecodeError::TooLong);
            }
            if length < STEP_BYTES {
                break;
            }

            tokio::task::yield_now().await;
            let next_step = reservation.grow(STEP_BYTES);
            next_step.await.map_err(DecodeError::NoMemory)?;
        }
        body = reservation.attach(output.into());
    }
    Ok(body)
}

/// A reader that undoes one coding.
fn decoder(body: Bytes, coding: &str) -> Result<Box<dyn Read + Send>, DecodeError> {
    let is_zlib = body.first().is_some_and(|byte| byte & 0x0f == 8);
    let compressed = Cursor::new(body);
    match coding {
        "gzip" | "x-gzip" => Ok(Box::new(MultiGzDecoder::new(compressed))),
        // Some servers leave out the header of zlib.
        "deflate" if is_zlib => Ok(Box::new(ZlibDecoder::new(compressed))),
        "deflate" => Ok(Box::new(DeflateDecoder::new(compressed))),
        _ => Err(DecodeError::Other(format!(
            "the leaf's response is compressed with `{coding}`, which is not supported; let the \
             leaf use gzip or no compression"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use flate2::Compression;
    use flate2::write::{DeflateEncoder, GzEncoder, ZlibEncoder};

    use super::*;
    use crate::memory_budget::MemoryPool;

    async fn text(codings: &[&str], body: Vec<u8>, bytes_max: u64) -> Result<String, String> {
        let codings: Vec<String> = codings.iter().map(|it| (*it).to_owned()).collect();
        let pool = Arc::new(MemoryPool::new(1 << 20));
        let memory = Arc::new(pool.admit(tokio::time::Instant::now()).unwrap());
        match decompress(&memory, body.into(), &codings, bytes_max).await {
            Ok(text) => Ok(String::from_utf8(text.to_vec()).unwrap()),
            Err(DecodeError::TooLong) => Err("too long".to_owned()),
            Err(DecodeError::NoMemory(error)) => Err(error.to_string()),
            Err(DecodeError::Other(error)) => Err(error),
        }
    }

    #[tokio::test]
    async fn responses_are_read_with_each_usual_coding() {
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
                text(&[coding], body, 400).await.as_ref(),
                Ok(&original),
                "{coding}"
            );
        }
        assert_eq!(
            text(&["gzip"], gzip.clone(), 399).await,
            Err("too long".to_owned())
        );
        assert!(
            text(&["br"], gzip.clone(), 400)
                .await
                .unwrap_err()
                .contains("`br`")
        );
        let half = gzip[..gzip.len() / 2].to_vec();
        let error = text(&["gzip"], half, 400).await.unwrap_err();
        assert!(error.contains("gzip"));
    }
}
