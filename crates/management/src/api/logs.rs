//! Serves `GET /mgmt/v1/logs`: the last log lines from the ring buffer and, on request, new lines as they are written.
//!
//! A slow client never blocks logging. When lines are overwritten before the client has read them, it gets
//! `{"dropped":n}` in their place.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};

use axum::body::Body;
use axum::extract::{Extension, Query, State};
use axum::http::header::{ACCEPT, CACHE_CONTROL, CONTENT_TYPE, RETRY_AFTER};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use hyper::body::{Bytes, Frame};
use serde::Deserialize;
use tokio::sync::mpsc;
use tracing_subscriber::filter::{ParseError, Targets};

use super::ApiState;
use crate::exchange::WaitingForNews;
use crate::listener::{Busy, Slot};
use crate::logging::parse_filter;
use crate::logging::ring::{Cursor, Next, Ring};
use crate::problem::Problem;

/// How many clients may follow the log at the same time.
pub(crate) const LOG_STREAMS_MAX: usize = 8;
/// Size limit of an answer without `follow`. It fits the ring buffer and lines that are written while it is read.
const ANSWER_BYTES_MAX: usize = 2 * 1024 * 1024;
const TAIL_DEFAULT: usize = 200;
/// Lines are sent together up to this many bytes.
const CHUNK_BYTES: usize = 16 * 1024;

#[derive(Deserialize)]
pub(super) struct Wanted {
    tail: Option<usize>,
    follow: Option<String>,
    filter: Option<String>,
}

/// How lines are framed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Framing {
    /// One JSON object a line.
    Lines,
    /// Server-sent events.
    Events,
}

pub(super) async fn logs(
    State(core): ApiState,
    Extension(slot): Extension<Slot>,
    Query(query): Query<Wanted>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let filter = query.filter.as_deref().map(targets).transpose();
    let filter = filter.map_err(|error| Problem::bad_request(format!("filter: {error}")))?;
    let follow = match query.follow.as_deref() {
        None | Some("0" | "false") => false,
        Some("" | "1" | "true") => true,
        Some(_) => return Err(Problem::bad_request("follow: expected 1 or 0")),
    };
    let wants_events = headers
        .get(ACCEPT)
        .is_some_and(|accept| String::from_utf8_lossy(accept.as_bytes()).contains("event-stream"));
    let (framing, content_type) = if wants_events {
        (Framing::Events, "text/event-stream")
    } else {
        (Framing::Lines, "application/x-ndjson")
    };
    let ring = Arc::clone(&core.logs.ring);
    let mut cursor = ring.tail(query.tail.unwrap_or(TAIL_DEFAULT), filter);
    let body = if follow {
        let permit = Arc::clone(&core.log_streams)
            .try_acquire_owned()
            .map_err(|_| {
                let detail = format!(
                    "{LOG_STREAMS_MAX} clients follow the log already, which is the limit; \
                         try again later"
                );
                Problem::new(StatusCode::TOO_MANY_REQUESTS, detail).header(RETRY_AFTER, "5")
            })?;
        // A slow client holds little memory outside the ring: one chunk in the channel and one waiting to enter it.
        let (sender, receiver) = mpsc::channel(1);
        core.tasks.spawn(async move {
            stream(&ring, cursor, framing, &sender).await;
            drop(permit);
        });
        Body::new(Chunks {
            lines: receiver,
            _busy: slot.busy(),
            _waiting: slot.wait_for_news(),
        })
    } else {
        let mut all = Vec::new();
        // Without a limit this loop might never end, because lines can be written faster than they are read.
        while all.len() < ANSWER_BYTES_MAX {
            let Some(chunk) = chunk(&ring, &mut cursor, framing) else {
                break;
            };
            all.extend_from_slice(&chunk);
        }
        Body::from(core.log_pages.send(all, slot))
    };
    let response_headers = [(CONTENT_TYPE, content_type), (CACHE_CONTROL, "no-store")];
    Ok((response_headers, body).into_response())
}

fn targets(text: &str) -> Result<Targets, String> {
    parse_filter(text)?;
    text.parse().map_err(|error: ParseError| error.to_string())
}

/// Sends log lines to the channel as they are written, until the client disconnects.
async fn stream(ring: &Ring, mut cursor: Cursor, framing: Framing, to: &mpsc::Sender<Bytes>) {
    loop {
        // Register for the notification before reading the ring, so that a line written in between still wakes this
        // task.
        let mut written = std::pin::pin!(ring.written.notified());
        written.as_mut().enable();
        match chunk(ring, &mut cursor, framing) {
            Some(chunk) => {
                if to.send(chunk).await.is_err() {
                    return;
                }
            }
            None => tokio::select! {
                () = written => {}
                () = to.closed() => return,
            },
        }
    }
}

/// Reads and frames the next lines from the ring buffer. Returns `None` if there are no new lines.
fn chunk(ring: &Ring, cursor: &mut Cursor, framing: Framing) -> Option<Bytes> {
    let mut bytes = Vec::new();
    while bytes.len() < CHUNK_BYTES {
        match ring.next(cursor) {
            Next::Line(line) => frame(&mut bytes, framing, &line),
            Next::Dropped(count) => {
                ring.dropped.fetch_add(count, Ordering::Relaxed);
                frame(&mut bytes, framing, &format!(r#"{{"dropped":{count}}}"#));
            }
            Next::Idle => break,
        }
    }
    (!bytes.is_empty()).then(|| Bytes::from(bytes))
}

fn frame(bytes: &mut Vec<u8>, framing: Framing, line: &str) {
    if framing == Framing::Events {
        bytes.extend_from_slice(b"data: ");
    }
    bytes.extend_from_slice(line.as_bytes());
    let end: &[u8] = if framing == Framing::Events {
        b"\n\n"
    } else {
        b"\n"
    };
    bytes.extend_from_slice(end);
}

/// A response body that streams log lines from a channel.
struct Chunks {
    lines: mpsc::Receiver<Bytes>,
    /// A client that follows the log is not idle, however quiet the log is.
    _busy: Busy,
    /// A shutdown does not wait for a client that follows the log.
    _waiting: WaitingForNews,
}

// === impl Chunks ===

impl hyper::body::Body for Chunks {
    type Data = Bytes;
    type Error = std::convert::Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        self.lines
            .poll_recv(context)
            .map(|chunk| chunk.map(|chunk| Ok(Frame::data(chunk))))
    }
}
