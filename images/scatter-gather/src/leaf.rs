//! Makes one call to a leaf, and classifies its response.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use axum::body::{Body, Bytes};
use axum::http::{HeaderMap, HeaderName, Request, Response, StatusCode, header};
use gathering::fields::is_true;
use gathering::gather::{Outcome, Repetition};
use gathering::json::without_bom;
use gathering::media::{essence, is_json_lines};
use gathering::merge::differing;
use gathering::record::{Record, check_json};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use tokio::sync::Semaphore;

use crate::client::{ConnectLimits, Error, Peer, describe, may_be_truncated};
use crate::decompress::{DecodeError, codings, decompress};
use crate::memory_budget::{RequestMemory, Reservation};
use crate::problem;

/// Bytes of a response that one read permit covers.
pub(crate) const PERMIT_BYTES: u64 = 64 * 1024;
/// Shorter pieces of a response are copied, so that they do not keep the connection's whole buffer in memory.
const COPIED_BYTES_MAX: usize = 1024;

static PARTIAL: HeaderName = HeaderName::from_static("scatter-partial");
static DEGRADED: HeaderName = HeaderName::from_static("scatter-degraded");

/// The result of a call.
#[derive(Debug)]
pub(crate) struct Reply {
    pub(crate) outcome: Outcome,
    /// The response or the error. The caller adds the fields that describe the shard and its calls.
    pub(crate) record: Record,
    /// The status or header with which the leaf marks its response as partial.
    pub(crate) partial_mark: Option<&'static str>,
}

/// How long responses may be, in bytes.
pub(crate) struct Limits<'a> {
    pub(crate) leaf_bytes_max: u64,
    pub(crate) gather_bytes_max: u64,
    pub(crate) memory: &'a Arc<RequestMemory>,
    /// Bytes of all responses to this request.
    pub(crate) gathered: AtomicU64,
    /// Limits the bodies that are read at the same time. A body takes one permit per [`PERMIT_BYTES`]. `None` if all
    /// bodies may be read at once.
    pub(crate) read_permits: Option<Semaphore>,
    pub(crate) read_permits_max: u32,
}

/// The meaning of a leaf's status and headers, before its body is read.
#[must_use]
pub(crate) fn classify(status: StatusCode, headers: &HeaderMap) -> Outcome {
    match status {
        status if status.is_success() => Outcome::Ok {
            partial: partial_mark(status, headers).is_some(),
        },
        StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE => Outcome::Busy,
        StatusCode::REQUEST_TIMEOUT => Outcome::Failed,
        // Another replica would run into the same loop.
        StatusCode::LOOP_DETECTED => Outcome::NonRetryable(status.as_u16()),
        status if status.is_server_error() => Outcome::Failed,
        status => Outcome::NonRetryable(status.as_u16()),
    }
}

fn partial_mark(status: StatusCode, headers: &HeaderMap) -> Option<&'static str> {
    let is_set = |name| {
        headers
            .get(name)
            .is_some_and(|value| is_true(value.as_bytes()))
    };
    if status == StatusCode::PARTIAL_CONTENT {
        Some("status 206")
    } else if is_set(&PARTIAL) {
        Some("the header Scatter-Partial")
    } else if is_set(&DEGRADED) {
        // The leaf is itself a root.
        Some("the header Scatter-Degraded")
    } else {
        None
    }
}

// === impl Limits ===

impl Limits<'_> {
    fn check_leaf_bytes(&self, bytes: u64) -> Result<(), Error> {
        let max = self.leaf_bytes_max;
        if bytes <= max {
            return Ok(());
        }
        let error =
            format!("the leaf's response has {bytes} bytes or more, and `leaf-max` allows {max}");
        Err((Outcome::TooLarge, error))
    }
}

// === impl Reply ===

impl Reply {
    fn failed((outcome, error): Error, mut record: Record) -> Self {
        record.error = Some(error);
        Self {
            outcome,
            record,
            partial_mark: None,
        }
    }

    /// The leaf was not called, because its URL combined with the client's is too long. If that holds for all shards,
    /// the client gets this error as the response.
    pub(crate) fn uncallable(error: String) -> Self {
        let status = StatusCode::URI_TOO_LONG;
        let problem = problem::document(status, "url_too_long", &error);
        let record = Record {
            kind: problem::CONTENT_TYPE.to_owned(),
            body: problem.to_string().into(),
            ..Record::default()
        };
        Self::failed((Outcome::NonRetryable(status.as_u16()), error), record)
    }
}

/// Calls an endpoint. `connect_within` returns the timeouts for a new connection.
pub(crate) async fn call(
    peer: &Peer,
    make: impl Fn() -> Request<Body>,
    repetition: Repetition,
    connect_within: impl FnOnce() -> ConnectLimits,
    limits: &Limits<'_>,
) -> Reply {
    let (response, lease) = match peer.send(make, repetition, connect_within).await {
        Ok(responded) => responded,
        Err(error) => return Reply::failed(error, Record::default()),
    };
    let status = response.status();
    let mut outcome = classify(status, response.headers());
    let kind = response
        .headers()
        .get(header::CONTENT_TYPE)
        .and_then(|value| value.to_str().ok());
    let mut record = Record {
        http: Some(status.as_u16()),
        kind: kind.unwrap_or_default().to_owned(),
        no_store: forbids_caching(response.headers()),
        ..Record::default()
    };
    if let Some(value) = response.headers().get(&differing::HEADER) {
        record.headers.insert(&differing::HEADER, value.clone());
    }
    if let Outcome::NonRetryable(_) = outcome {
        for name in [header::ALLOW, header::LOCATION, header::WWW_AUTHENTICATE] {
            if let Some(value) = response.headers().get(&name) {
                record.headers.insert(name, value.clone());
            }
        }
    }
    let partial_mark = partial_mark(status, response.headers());
    let may_be_truncated = may_be_truncated(&response);
    let codings = codings(response.headers());

    let declared = declared(&response);
    let body = match read(response.into_body(), declared, limits).await {
        Ok(body) => body,
        Err(error) => {
            // The headers of a response that has not arrived completely do not reach the client.
            record.no_store = false;
            record.headers.clear();
            return Reply::failed(error, record);
        }
    };
    peer.keep(lease);
    peer.counters.bytes_in.fetch_add(body.len() as u64, Relaxed);

    match decompressed(body, codings, limits).await {
        Ok(body) => record.body = body,
        Err(error) => return Reply::failed(error, record),
    }
    if !matches!(outcome, Outcome::Ok { .. }) {
        let error = format!("the leaf responded with status {status}");
        return Reply::failed((outcome, error), record);
    }

    let is_json = is_json(&record.kind, &record.body);
    if is_json && status != StatusCode::NO_CONTENT {
        record.body = without_bom(&record.body);
        match check_json(&record.body) {
            Ok(_) => record.json = true,
            // `application/stream+json` may have several values, and is then a text for the mergers.
            Err(_) if is_json_lines(&record.kind) => {}
            Err(error) => {
                let error = format!("the leaf's response cannot be used: {error}");
                return Reply::failed((Outcome::Failed, error), record);
            }
        }
    }

    // A number is the only JSON value that is still valid when it is truncated.
    let last = record.body.trim_ascii_end().last();
    let shows_its_end = is_json && !last.is_some_and(u8::is_ascii_digit);
    if may_be_truncated && (!shows_its_end || is_json_lines(&record.kind)) {
        outcome = Outcome::Ok { partial: true };
        let error = "the leaf's response has neither Content-Length nor chunked encoding, so it may be truncated";
        record.error = Some(error.to_owned());
    }
    Reply {
        outcome,
        record,
        partial_mark,
    }
}

/// Whether a leaf forbids caches to store its response.
fn forbids_caching(headers: &HeaderMap) -> bool {
    const WORDS: [&str; 3] = ["no-store", "no-cache", "private"];
    headers
        .get_all(header::CACHE_CONTROL)
        .iter()
        .map(|rule| rule.to_str().unwrap_or_default().to_ascii_lowercase())
        .any(|rule| WORDS.iter().any(|word| rule.contains(word)))
}

/// Whether a response is JSON by its media type. Some small servers send none, and then the body decides.
fn is_json(kind: &str, body: &Bytes) -> bool {
    let media = essence(kind);
    if media.is_empty() {
        return matches!(without_bom(body).trim_ascii(), [b'{' | b'[', ..]);
    }
    media.ends_with("/json") || media.ends_with("+json")
}

/// Decompresses a response.
async fn decompressed(
    body: Bytes,
    codings: Vec<String>,
    limits: &Limits<'_>,
) -> Result<Bytes, Error> {
    if codings.is_empty() || body.is_empty() {
        return Ok(body);
    }
    let bytes_max = limits.leaf_bytes_max;
    // Boxed, because it is large and seldom needed.
    let decoding = Box::pin(decompress(limits.memory, body, &codings, bytes_max));
    match decoding.await {
        Ok(body) => Ok(body),
        Err(DecodeError::TooLong) => {
            let error = format!(
                "the leaf's response has more than {bytes_max} bytes when it is decompressed, and \
                 `leaf-max` does not allow that"
            );
            Err((Outcome::TooLarge, error))
        }
        Err(DecodeError::NoMemory(error)) => Err((Outcome::Overloaded, error.to_string())),
        Err(DecodeError::Other(error)) => Err((Outcome::Failed, error)),
    }
}

/// The length that a response declares.
fn declared(response: &Response<Incoming>) -> u64 {
    response
        .headers()
        .get(header::CONTENT_LENGTH)
        .and_then(|it| it.to_str().ok()?.parse().ok())
        .unwrap_or(0)
}

async fn read(mut body: Incoming, declared: u64, limits: &Limits<'_>) -> Result<Bytes, Error> {
    let permits = declared
        .div_ceil(PERMIT_BYTES)
        .clamp(1, limits.read_permits_max.into());
    let _permit = match &limits.read_permits {
        // This semaphore is never closed.
        Some(read_permits) => read_permits.acquire_many(permits as u32).await.ok(),
        None => None,
    };

    limits.check_leaf_bytes(declared)?;

    let mut reservation = Reservation::new(limits.memory);
    let mut first = Bytes::new();
    let mut whole = Vec::new();
    while let Some(frame) = body.frame().await {
        let frame = frame.map_err(|error| {
            let error = format!("reading the leaf's response failed: {}", describe(&error));
            (Outcome::Failed, error)
        })?;
        let Ok(data) = frame.into_data() else {
            continue;
        };
        let length = data.len() as u64;
        let all = limits.gathered.fetch_add(length, Relaxed) + length;
        let size = (first.len() + whole.len()) as u64 + length;
        limits.check_leaf_bytes(size)?;
        if all > limits.gather_bytes_max {
            let max = limits.gather_bytes_max;
            let error = format!(
                "the responses of all leaves have {all} bytes or more, and `gather-max` allows {max}"
            );
            return Err((Outcome::TooLarge, error));
        }
        let reserving = reservation.grow(data.len());
        reserving
            .await
            .map_err(|error| (Outcome::Overloaded, error.to_string()))?;
        // Most responses come in one piece, which need not be copied.
        if first.is_empty() && whole.is_empty() {
            first = data;
            continue;
        }
        // The buffer grows with the bytes that are counted. If all waiting calls had buffers of their declared
        // lengths, none would reuse the pages that finished requests have freed.
        if whole.capacity() < size as usize {
            let capacity = (2 * size).min(if declared < size { u64::MAX } else { declared });
            whole.reserve_exact(capacity as usize - whole.len());
        }
        whole.extend_from_slice(&std::mem::take(&mut first));
        whole.extend_from_slice(&data);
    }
    let body = match whole.is_empty() {
        true if first.len() <= COPIED_BYTES_MAX => Bytes::copy_from_slice(&first),
        true => first,
        false => whole.into(),
    };
    Ok(reservation.attach(body))
}
