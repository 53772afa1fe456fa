//! Reads and decompresses the message of a request, within a limit for each request and one for all.

use std::io::Read;
use std::time::Duration;

use flate2::read::MultiGzDecoder;
use http_body_util::BodyExt;
use hyper::HeaderMap;
use hyper::body::{Body, Incoming};
use hyper::header::CONTENT_ENCODING;
use tokio::sync::{Semaphore, SemaphorePermit};

use super::reply::Refusal;

/// The time for receiving a body. SDKs give up after it too.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// A body up to this size needs no share, so that a slow client cannot delay usual requests.
const SMALL_BYTES: usize = 32 << 10;
/// A gRPC message follows a flag for its compression, and its length.
const GRPC_PREFIX_BYTES: usize = 5;

#[derive(Debug)]
pub(super) struct BodyReader {
    bytes_max: usize,
    /// The bytes that large bodies may still take.
    memory: Semaphore,
}

pub(super) struct Received<'a> {
    bytes: Vec<u8>,
    is_compressed: bool,
    bytes_max: usize,
    share: Option<SemaphorePermit<'a>>,
}

impl BodyReader {
    /// At most an eighth of the process's memory is allowed, whatever `bytes_max` says.
    pub(super) fn new(bytes_max: u64) -> Self {
        let bytes_max = crate::config::size(bytes_max.min(management::memory_bytes() / 8));
        Self {
            bytes_max,
            memory: Semaphore::new(bytes_max),
        }
    }

    pub(super) async fn read_http(
        &self,
        headers: &HeaderMap,
        body: &mut Incoming,
    ) -> Result<Received<'_>, Refusal> {
        let is_compressed = is_gzip(headers, CONTENT_ENCODING.as_str())?;
        let length = body.size_hint().exact().map(crate::config::size);
        let mut received = self.read(body, |_| length).await?;
        received.is_compressed = is_compressed;
        Ok(received)
    }

    pub(super) async fn read_grpc(
        &self,
        headers: &HeaderMap,
        body: &mut Incoming,
    ) -> Result<Received<'_>, Refusal> {
        let mut received = self.read(body, grpc_length).await?;
        if grpc_length(&received.bytes) != Some(received.bytes.len()) {
            return Err(Refusal::Malformed(otlp::Malformed));
        }
        received.is_compressed = received.bytes[0] != 0 && is_gzip(headers, "grpc-encoding")?;
        received.bytes.drain(..GRPC_PREFIX_BYTES);
        Ok(received)
    }

    /// `length` returns the size of the whole body, if it is known from the first bytes.
    async fn read(
        &self,
        body: &mut Incoming,
        length: impl Fn(&[u8]) -> Option<usize>,
    ) -> Result<Received<'_>, Refusal> {
        let reading = async {
            let mut received = Received {
                bytes: Vec::new(),
                is_compressed: false,
                bytes_max: self.bytes_max,
                share: None,
            };
            while let Some(frame) = body.frame().await {
                let Ok(data) = frame.map_err(|_| Refusal::Incomplete)?.into_data() else {
                    continue;
                };
                received.bytes.extend_from_slice(&data);
                let expected = length(&received.bytes).unwrap_or(self.bytes_max);
                if expected > self.bytes_max || received.len() > expected {
                    return Err(Refusal::TooLarge(self.bytes_max));
                }
                if received.len() > SMALL_BYTES && received.share.is_none() {
                    // Taking the whole share at once keeps two bodies from waiting for each other.
                    let share = self
                        .memory
                        .acquire_many(u32::try_from(expected).unwrap_or(u32::MAX));
                    received.share = share.await.ok();
                    received.bytes.reserve_exact(expected - received.len());
                }
            }
            Ok(received)
        };
        tokio::time::timeout(READ_TIMEOUT, reading)
            .await
            .unwrap_or(Err(Refusal::Incomplete))
    }
}

impl<'a> Received<'a> {
    pub(super) fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Returns the share of the memory, and a function that gives the plain message.
    pub(super) fn into_parts(
        self,
    ) -> (
        Option<SemaphorePermit<'a>>,
        impl FnOnce() -> Result<Vec<u8>, Refusal> + use<>,
    ) {
        let Self {
            bytes,
            is_compressed,
            bytes_max,
            share,
        } = self;
        let decompress = move || {
            if !is_compressed {
                return Ok(bytes);
            }
            let mut plain = Vec::new();
            let mut decoder = MultiGzDecoder::new(&bytes[..]).take(bytes_max as u64 + 1);
            match decoder.read_to_end(&mut plain) {
                Ok(length) if length > bytes_max => Err(Refusal::TooLarge(bytes_max)),
                Ok(_) => Ok(plain),
                Err(_) => Err(Refusal::Gzip),
            }
        };
        (share, decompress)
    }
}

/// Reads the rest of a refused request. Its client would otherwise see a broken connection, and try again.
pub(super) async fn discard(mut body: Incoming) {
    let reading = async { while let Some(Ok(_)) = body.frame().await {} };
    let _ = tokio::time::timeout(READ_TIMEOUT, reading).await;
}

fn grpc_length(first_bytes: &[u8]) -> Option<usize> {
    let [_, length @ ..] = *first_bytes.first_chunk::<GRPC_PREFIX_BYTES>()?;
    Some(GRPC_PREFIX_BYTES + u32::from_be_bytes(length) as usize)
}

fn is_gzip(headers: &HeaderMap, name: &str) -> Result<bool, Refusal> {
    match headers
        .get(name)
        .map(|value| value.as_bytes().to_ascii_lowercase())
        .as_deref()
    {
        None | Some(b"" | b"identity") => Ok(false),
        Some(b"gzip") => Ok(true),
        Some(_) => Err(Refusal::Encoding),
    }
}
