//! Shows the last log lines from the ring buffer and, on request, new lines as they are written.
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
use axum::http::{HeaderMap, Method, StatusCode};
use axum::response::{IntoResponse, Response};
use clap::Args;
use http_server::LongPollGuard;
use http_server::listener::{Busy, Slot};
use http_server::problem::Problem;
use http_server::security::Stranger;
use hyper::body::{Bytes, Frame};
use serde::Deserialize;
use serde_json::Value;
use telemetry::logging::parse_filter;
use telemetry::logging::ring::{Cursor, Next, Ring};
use tokio::sync::mpsc;
use tokio_util::task::TaskTracker;
use tracing_subscriber::filter::Targets;

use crate::client::http::REQUEST_TIMEOUT;
use crate::client::output::print;
use crate::client::text::{plain, printable};
use crate::client::{Ctl, Failure, note};
use crate::log_readers::{LOG_STREAMS_MAX, LogReaders};
use crate::parts::Part;

/// Size limit of a response without `follow`. It fits the ring buffer and lines that are written while it is read.
const RESPONSE_BYTES_MAX: usize = 2 * 1024 * 1024;
const TAIL_DEFAULT: usize = 200;
/// Lines are sent together up to this many bytes.
const CHUNK_BYTES: usize = 16 * 1024;

/// The query of `/mgmt/v1/logs`.
#[derive(Deserialize)]
pub(super) struct LogsQuery {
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
    State(readers): Part<LogReaders>,
    State(tasks): State<TaskTracker>,
    Extension(slot): Extension<Slot>,
    Query(query): Query<LogsQuery>,
    stranger: Option<Extension<Stranger>>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    // The log has the output of programs, hooks and commands.
    if let Some(stranger) = stranger {
        return Err(stranger.refusal("--read-token-file"));
    }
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
    let ring = Arc::clone(&readers.logging.ring);
    let mut cursor = ring.tail(query.tail.unwrap_or(TAIL_DEFAULT), filter);
    let body = if follow {
        let permit = Arc::clone(&readers.streams)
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
        tasks.spawn(async move {
            stream(&ring, cursor, framing, &sender).await;
            drop(permit);
        });
        Body::new(Chunks {
            lines: receiver,
            _busy: slot.busy(),
            _waiting: slot.mark_long_poll(),
        })
    } else {
        let mut all = Vec::new();
        // Without a limit this loop might never end, because lines can be written faster than they are read.
        while all.len() < RESPONSE_BYTES_MAX {
            let Some(chunk) = chunk(&ring, &mut cursor, framing) else {
                break;
            };
            all.extend_from_slice(&chunk);
        }
        Body::from(readers.responses.send(all, slot))
    };
    let response_headers = [(CONTENT_TYPE, content_type), (CACHE_CONTROL, "no-store")];
    Ok((response_headers, body).into_response())
}

fn targets(text: &str) -> anyhow::Result<Targets> {
    parse_filter(text)?;
    Ok(text.parse()?)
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
    let (prefix, suffix) = match framing {
        Framing::Lines => ("", "\n"),
        Framing::Events => ("data: ", "\n\n"),
    };
    for part in [prefix, line, suffix] {
        bytes.extend_from_slice(part.as_bytes());
    }
}

/// A response body that streams log lines from a channel.
struct Chunks {
    lines: mpsc::Receiver<Bytes>,
    /// A client that follows the log is not idle, however quiet the log is.
    _busy: Busy,
    /// A shutdown does not wait for a client that follows the log.
    _waiting: LongPollGuard,
}

// === impl Chunks ===

impl hyper::body::Body for Chunks {
    type Data = Bytes;
    type Error = !;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        self.lines
            .poll_recv(context)
            .map(|chunk| chunk.map(|chunk| Ok(Frame::data(chunk))))
    }
}

/// Show recent log lines
#[derive(Args, Debug)]
pub(crate) struct LogsArgs {
    /// Follow the log
    #[arg(short, long)]
    follow: bool,
    /// Number of recent lines to show
    #[arg(long, value_name = "COUNT", default_value_t = 200)]
    tail: usize,
}

pub(in crate::tools) async fn run_logs(ctl: &Ctl<'_>, args: LogsArgs) -> Result<(), Failure> {
    let LogsArgs { follow, tail } = args;
    let path = format!("logs?tail={tail}&follow={follow}");
    let mut request = ctl.client.request(Method::GET, &path);
    if !follow {
        request = request.timeout(REQUEST_TIMEOUT);
    }
    let mut response = ctl.client.send(request).await?;

    let mut pending = Vec::new();
    loop {
        match response.chunk().await {
            Ok(Some(chunk)) => pending.extend_from_slice(&chunk),
            Ok(None) => return Ok(()),
            // A followed log is normally cut off when its process exits.
            Err(_) if follow => {
                note("the log has ended, because the process has closed the connection");
                return Ok(());
            }
            Err(error) => return Err(ctl.client.unreachable(error)),
        }
        while let Some(end) = pending.iter().position(|byte| *byte == b'\n') {
            let line: Vec<u8> = pending.drain(..=end).collect();
            let line = String::from_utf8_lossy(&line[..end]);
            if ctl.json {
                print(&line)?;
            } else {
                print(&log_line(&line))?;
            }
        }
    }
}

/// A line of the log as the process would write it in plain text.
fn log_line(line: &str) -> String {
    let Ok(Value::Object(mut fields)) = serde_json::from_str(line) else {
        return printable(line);
    };
    if let (1, Some(count)) = (fields.len(), fields.get("dropped")) {
        return format!("({count} lines are missing here, because they were read too slowly)");
    }
    let mut take = |name| fields.remove(name).as_ref().map_or_default(plain);
    let head = format!(
        "{} {:>5} {}: {}",
        take("timestamp"),
        take("level"),
        take("target"),
        take("message")
    );
    let fields = fields.iter().map(|(name, value)| format!("{name}={value}"));
    let words: Vec<String> = [head].into_iter().chain(fields).collect();
    // A line break in a message must not look like the start of another line of the log.
    printable(&words.join(" ")).replace('\n', "\n    ")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_log_line_cannot_control_the_terminal_or_fake_another_line() {
        let line = json!({"timestamp": "T", "level": "WARN", "target": "app", "message": "a\u{1b}[2J\nb", "key": "c d"});
        assert_eq!(
            log_line(&line.to_string()),
            "T  WARN app: a\\u{1b}[2J\n    b key=\"c d\""
        );
    }
}
