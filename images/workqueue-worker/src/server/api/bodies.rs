//! Reads the bodies of requests, and bounds the memory that those of submitting clients take together.

use std::time::Duration;

use axum::body::{Body, BodyDataStream, Bytes, HttpBody};
use axum::http::StatusCode;
use futures_util::TryStreamExt;
use management::Problem;
use tokio::time::timeout;

use crate::memory_pool::{Pool, Reservation};
use crate::transfer_pool::{Sender, TransferPool};

const MIB: u64 = 1024 * 1024;
/// Longest body of a request, except for blobs.
const BODY_BYTES_MAX: u64 = 16 * MIB;
/// A client that sends nothing for this long loses its share of the memory.
const SILENCE_MAX: Duration = Duration::from_secs(30);

/// The memory for submissions. Bodies and their parsed forms have separate pools, so that a request that has been read
/// never waits for one that is still being read.
pub(super) struct Budget {
    bodies: TransferPool,
    parsed: Pool,
    memory_bytes: u64,
}

impl Budget {
    pub(super) fn new(memory_bytes: u64) -> Self {
        Self {
            bodies: TransferPool::new(memory_bytes / 8),
            parsed: Pool::new(memory_bytes / 4),
            memory_bytes,
        }
    }

    /// Reads a body as soon as there is room for it, and then waits for room to parse and store it.
    pub(super) async fn read(&self, body: Body) -> Result<(Bytes, Reservation<'_>), Problem> {
        let length = body.size_hint().exact().unwrap_or(BODY_BYTES_MAX);
        if length == 0 {
            return Ok((Bytes::new(), None));
        }
        let _reading = self
            .bodies
            .take(Sender::Single, length.min(BODY_BYTES_MAX))
            .await;
        let json = read(body).await?;

        let needed = parsed_bytes(&json);
        if needed > self.memory_bytes / 4 * 3 {
            let detail = format!(
                "this request needs about {} MiB, which is too much for a queue with {} MiB of memory; send fewer \
                 items per request, with `\"more\": true`, or raise the queue's memory limit",
                needed / MIB,
                self.memory_bytes / MIB
            );
            return Err(Problem::new(StatusCode::PAYLOAD_TOO_LARGE, detail));
        }
        Ok((json, self.parsed.take(needed).await))
    }
}

/// Reads a body without waiting for other requests.
pub(super) async fn read(body: Body) -> Result<Bytes, Problem> {
    let mut bytes = Vec::with_capacity(body.size_hint().lower().min(BODY_BYTES_MAX) as usize);
    let mut chunks = body.into_data_stream();
    loop {
        // Clients and workers repeat a request after status 503.
        let chunk = timeout(SILENCE_MAX, chunks.try_next())
            .await
            .map_err(|_| {
                super::failed(&"the request's body has stopped arriving; repeat the request")
            })?
            .map_err(|error| {
                Problem::bad_request(format!("reading the request's body failed: {error}"))
            })?;
        let Some(chunk) = chunk else {
            return Ok(bytes.into());
        };
        if (bytes.len() + chunk.len()) as u64 > BODY_BYTES_MAX {
            discard(Body::from_stream(chunks));
            let detail = format!(
                "the request's body is larger than {} MiB; send fewer items per request, and large files as blobs",
                BODY_BYTES_MAX / MIB
            );
            return Err(Problem::new(StatusCode::PAYLOAD_TOO_LARGE, detail));
        }
        bytes.extend_from_slice(&chunk);
    }
}

/// Reads the rest of a body, unless its client falls silent.
pub(super) async fn drain(mut chunks: BodyDataStream) {
    while let Ok(Ok(Some(_))) = timeout(SILENCE_MAX, chunks.try_next()).await {}
}

/// Drops the body of a refused request as it arrives. Many clients read the response only after they have sent
/// everything, and would otherwise report a broken connection.
pub(super) fn discard(body: Body) {
    const DISCARD_FOR: Duration = Duration::from_secs(5);
    let mut chunks = body.into_data_stream();
    let drain = async move { while let Ok(Some(_)) = chunks.try_next().await {} };
    tokio::runtime::Handle::current().spawn(timeout(DISCARD_FOR, drain));
}

/// Estimates the memory that it takes to parse and store a JSON document.
fn parsed_bytes(json: &[u8]) -> u64 {
    /// Texts are in the items, their records, the write-ahead log and the database's pages.
    const COPIES: u64 = 4;
    const OBJECT_BYTES: u64 = 256;
    const VALUE_BYTES: u64 = 48;
    /// A number has no allocation of its own.
    const NUMBER_BYTES: u64 = 32;

    let mut total = COPIES * json.len() as u64;
    let mut is_in_text = false;
    let mut is_escaped = false;
    let mut follows_digit = false;
    for byte in json {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            b'"' => is_in_text = !is_in_text,
            _ if is_in_text => {}
            b'{' => total += OBJECT_BYTES,
            b',' if follows_digit => total += NUMBER_BYTES,
            b'[' | b',' | b':' => total += VALUE_BYTES,
            _ => {}
        }
        follows_digit = byte.is_ascii_digit();
    }
    total
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn lists_of_numbers_are_accepted_if_they_fit() {
        let budget = Budget::new(128 * MIB);
        let item = format!(r#"{{"meta":{{"pixels":[{}0]}}}},"#, "7,".repeat(783));
        assert!(budget.read(item.repeat(2_400).into()).await.is_ok());
        assert!(budget.read(item.repeat(4_200).into()).await.is_err());
    }

    #[tokio::test]
    async fn submissions_wait_for_each_other_and_many_small_items_are_refused() {
        let budget = Budget::new(MIB);
        let objects = "{},".repeat(20_000);
        assert!(budget.read(objects.clone().into()).await.is_err());

        let text = || Body::from(format!(r#""\"{objects}""#));
        let first = budget.read(text()).await;
        assert!(first.is_ok());
        let mut second = Box::pin(budget.read(text()));
        assert!((&mut second).now_or_never().is_none());
        assert!(budget.read(Body::empty()).now_or_never().is_some());
        drop(first);
        assert!(second.await.is_ok());
    }
}
