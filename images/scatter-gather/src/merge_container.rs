//! Sends the responses of the leaves to the merge container, and forwards its response to the client.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::Instant;

use anyhow::anyhow;
use axum::body::{Body, Bytes};
use axum::http::response::Parts;
use axum::http::{HeaderMap, Method, Request, Response, StatusCode, header};
use futures_util::stream;
use gathering::balance::{CallResult, EndpointId};
use gathering::gather::{Outcome, Repetition};
use gathering::policy::{Coverage, Status};
use gathering::record::{ClientRequest, Reader, Record, check_json, envelope, envelope_bytes};
use gathering::shard::ShardNumber;
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use parking_lot::Mutex;
use timestamps::MonotonicUs;
use tokio::sync::mpsc;

use crate::client::{CONNECT_TIMEOUT, ConnectLimits, Lease, Peer, may_be_truncated};
use crate::leaves::{Leaves, short_timeout};
use crate::memory_budget::{RequestMemory, Reservation};

/// While more bytes wait until the merge container reads them, no further responses of leaves are read. A quarter of
/// `--answers-max` applies if that is less.
const WAITING_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// Longest response of the merge container without a length. Such a response is read completely before the client gets
/// it.
const UNSIZED_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Highest number of replicas of the merge container that get the responses to a request.
const CALLS_MAX: usize = 2;
/// The replicas of a merge container are balanced like those of a route with one shard.
const ONLY_SHARD: ShardNumber = ShardNumber(0);

/// The merge container has not processed a request if it responds with one of these statuses.
const RETRIED: [StatusCode; 2] = [StatusCode::BAD_GATEWAY, StatusCode::SERVICE_UNAVAILABLE];

const JSON: &str = "application/json";

/// Streams the responses of the leaves to the merge container, as one line of JSON each (`format: ndjson`).
pub(crate) struct NdjsonStream {
    /// Lines that were not sent yet.
    waiting: VecDeque<Bytes>,
    /// Number of bytes in `waiting`.
    waiting_bytes: usize,
    /// Whether the merge container has closed the stream before it had read everything.
    is_closed: bool,
    lines: mpsc::Sender<io::Result<Bytes>>,
    memory: Arc<RequestMemory>,
}

/// The responses of all leaves in one request body.
pub(crate) struct Document {
    /// Value for `Content-Type`.
    pub(crate) kind: String,
    pub(crate) body: Bytes,
}

/// The body of the merge container's response, while it is forwarded to the client.
struct ForwardedBody {
    body: Incoming,
    peer: Arc<Peer>,
    /// The connection of the response, which can be used again after the body was read to its end.
    lease: Lease,
    end: Instant,
}

/// A call to the merge container. Dropping it ends the call in the statistics of the replica, also after a timeout or
/// when the client has disconnected.
struct OpenCall<'a, Clock: Fn() -> MonotonicUs> {
    container: &'a Leaves,
    endpoint: EndpointId,
    now: &'a Clock,
    begun: MonotonicUs,
    result: CallResult,
}

impl<Clock: Fn() -> MonotonicUs> Drop for OpenCall<'_, Clock> {
    fn drop(&mut self) {
        let now = (self.now)();
        let took = now.since(self.begun);
        self.container
            .with(|balancer| balancer.end(self.endpoint, self.result, took, now));
    }
}

// === impl NdjsonStream ===

impl NdjsonStream {
    /// Begins a stream with a line about the client's request. Returns it with the request body in which the lines
    /// arrive.
    pub(crate) fn new(
        request: &ClientRequest,
        shards: usize,
        memory: &Arc<RequestMemory>,
    ) -> (Self, Body) {
        let (lines, mut receiver) = mpsc::channel(1);
        let body = Body::from_stream(stream::poll_fn(move |context| receiver.poll_recv(context)));
        let mut feed = Self {
            waiting: VecDeque::new(),
            waiting_bytes: 0,
            is_closed: false,
            lines,
            memory: Arc::clone(memory),
        };
        let request = request.to_json(Reader::Container);
        feed.push(format!("{{\"request\":{request},\"shards\":{shards}}}"));
        (feed, body)
    }

    /// Adds the result of a shard to the stream.
    pub(crate) fn add(&mut self, record: &Record) {
        self.push(record.to_json());
    }

    fn push(&mut self, json: String) {
        // JSON may have line breaks between its values, and here each line is a document. Line breaks within strings
        // are always escaped, so a space means the same.
        let mut line = json.into_bytes();
        for byte in &mut line {
            if matches!(byte, b'\n' | b'\r') {
                *byte = b' ';
            }
        }
        line.push(b'\n');
        self.waiting_bytes += line.len();
        // The line takes the place of a response, so it need not wait for memory.
        let line = Reservation::new(&self.memory).attach(line.into());
        self.waiting.push_back(line);
    }

    /// Whether further responses of leaves may be read. False while the merge container reads too slowly.
    pub(crate) fn has_capacity(&self) -> bool {
        (self.waiting_bytes as u64) < WAITING_BYTES_MAX.min(self.memory.bytes_max() / 4)
    }

    /// Sends the next line as soon as the merge container can take it. Never returns if no line waits.
    pub(crate) async fn send(&mut self) {
        if self.waiting.is_empty() {
            return std::future::pending().await;
        }
        let Ok(permit) = self.lines.reserve().await else {
            self.is_closed = true;
            self.waiting.clear();
            self.waiting_bytes = 0;
            return;
        };
        if let Some(line) = self.waiting.pop_front() {
            self.waiting_bytes -= line.len();
            permit.send(Ok(line));
        }
    }

    /// Sends the last line, which marks the stream as complete. Returns whether the container has read everything.
    pub(crate) async fn end(mut self, coverage: &Coverage) -> bool {
        let coverage = coverage.to_json();
        self.push(format!("{{\"end\":true,\"coverage\":{coverage}}}"));
        while !self.waiting.is_empty() {
            self.send().await;
        }
        !self.is_closed
    }

    /// Aborts the request to the merge container, so that it does not mistake the incomplete stream for a complete one.
    pub(crate) async fn abort(self) {
        let error = io::Error::from(io::ErrorKind::Interrupted);
        // This fails only if the container has closed the stream itself.
        let _ = self.lines.send(Err(error)).await;
    }
}

// === impl Document ===

impl Document {
    /// Writes the request and all responses as a JSON document.
    pub(crate) fn json(request: &ClientRequest, coverage: &Coverage, records: &[Record]) -> Self {
        Self {
            kind: JSON.to_owned(),
            body: envelope(request, coverage, records, Reader::Container).into(),
        }
    }

    /// Writes a multipart form in which each response is a file.
    pub(crate) fn form(request: &ClientRequest, coverage: &Coverage, records: &[Record]) -> Self {
        // The boundary is random, because a leaf that knew it could add parts to the form with its response.
        let boundary = format!("scatter-{:016x}", getrandom::u64().unwrap_or_default());
        let meta = envelope(request, coverage, records, Reader::ContainerWithFiles);
        let mut body = Vec::with_capacity(meta.len() + envelope_bytes(records));

        let disposition = "name=\"meta\"";
        add_part(&mut body, &boundary, disposition, JSON, meta.as_bytes());
        for record in records.iter().filter(|record| record.status == Status::Ok) {
            let name = format!("shard-{}", record.shard);
            let disposition = format!("name=\"{name}\"; filename=\"{name}\"");
            let kind = match record.kind.as_str() {
                "" => "application/octet-stream",
                kind => kind,
            };
            add_part(&mut body, &boundary, &disposition, kind, &record.body);
        }

        body.extend(format!("--{boundary}--\r\n").into_bytes());
        Self {
            kind: format!("multipart/form-data; boundary={boundary}"),
            body: body.into(),
        }
    }
}

/// Adds a part to a form (RFC 7578).
fn add_part(form: &mut Vec<u8>, boundary: &str, disposition: &str, kind: &str, content: &[u8]) {
    let head = format!(
        "--{boundary}\r\nContent-Disposition: form-data; {disposition}\r\nContent-Type: {kind}\r\n\r\n"
    );
    form.extend(head.into_bytes());
    form.extend_from_slice(content);
    form.extend(b"\r\n");
}

/// Sends the responses to the merge container, and returns its response. The body of the response may still be
/// arriving.
///
/// If a replica of the container fails, another one is called with a new `body`. A stream can be sent only once, so
/// `body` then returns `None`, and there is a second call only if the first one did not get a connection.
///
/// # Errors
/// No replica of the merge container gave a response that can be used.
pub(crate) async fn merge(
    container: &Leaves,
    headers: &HeaderMap,
    body: impl Fn() -> Option<Body>,
    now: impl Fn() -> MonotonicUs,
    end: Instant,
    memory: &Arc<RequestMemory>,
) -> anyhow::Result<Response<Body>> {
    let time_left = || end.saturating_duration_since(Instant::now());
    container.first_lookups(&[ONLY_SHARD], time_left()).await;

    let unsent_body = Mutex::new(body());
    let mut calls = 0;
    let mut tried = Vec::new();
    let mut last_error = None;
    while let Some(endpoint) = container.with(|balancer| balancer.choose(ONLY_SHARD, &tried, now()))
    {
        tried.push(endpoint);
        let mut call = OpenCall {
            container,
            endpoint,
            now: &now,
            begun: now(),
            result: CallResult::Cancelled,
        };
        let peer = container.peer(endpoint);
        let uri = peer.uri(&peer.target.path, &peer.target.query)?;
        let make_request = || {
            let mut request = Request::new(unsent_body.lock().take().unwrap_or_default());
            *request.method_mut() = Method::POST;
            request.headers_mut().clone_from(headers);
            peer.set_destination(&mut request, &uri);
            request
        };

        let connect_within = if container.may_have_other(ONLY_SHARD, &tried) {
            short_timeout(time_left())
        } else {
            CONNECT_TIMEOUT
        };
        let limits = ConnectLimits::new(connect_within, time_left());
        let sent = peer.send(make_request, Repetition::Unsafe, || limits).await;
        calls += usize::from(!matches!(sent, Err((Outcome::NotSent, _))));
        let is_processed = |(response, _): &(Response<_>, _)| !RETRIED.contains(&response.status());
        if !sent.as_ref().is_ok_and(is_processed) {
            let looking_up = container.look_up_after_failure(ONLY_SHARD, &tried, time_left());
            looking_up.await;
        }

        let is_failure = |status: StatusCode| {
            let is_retried = RETRIED.contains(&status) && container.has_other(ONLY_SHARD, &tried);
            is_retried || status.is_informational()
        };
        last_error = Some(match sent {
            Err((_, error)) => anyhow!(error),
            Ok((response, _)) if is_failure(response.status()) => {
                let status = response.status();
                anyhow!("the merge container responded with status {status}")
            }
            Ok((response, lease)) => {
                call.result = match response.status().is_success() {
                    true => CallResult::Responded,
                    false => CallResult::Incomplete,
                };
                drop(call);
                return forward(response, peer, lease, end, memory).await;
            }
        });
        call.result = CallResult::Failed;
        drop(call);

        let mut next_body = unsent_body.lock();
        *next_body = next_body.take().or_else(&body);
        if calls == CALLS_MAX || next_body.is_none() {
            break;
        }
    }
    Err(last_error.unwrap_or_else(|| {
        let reason = container.why_no_address(ONLY_SHARD);
        anyhow!("no address is known for the merge container: {reason}")
    }))
}

/// Makes the client's response from the response of the merge container.
async fn forward(
    response: Response<Incoming>,
    peer: Arc<Peer>,
    lease: Lease,
    end: Instant,
    memory: &Arc<RequestMemory>,
) -> anyhow::Result<Response<Body>> {
    let may_be_truncated = may_be_truncated(&response);
    let (mut head, body) = response.into_parts();
    for name in [header::CONNECTION, header::TRANSFER_ENCODING, header::DATE] {
        head.headers.remove(name);
    }
    if may_be_truncated {
        let body = read_whole(&head, body, Reservation::new(memory)).await?;
        return Ok(Response::from_parts(head, body.into()));
    }

    let forwarded = ForwardedBody {
        body,
        peer,
        lease,
        end,
    };
    let parts = stream::try_unfold(forwarded, ForwardedBody::next);
    Ok(Response::from_parts(head, Body::from_stream(parts)))
}

/// Reads a response that has no length and ends with its connection. If the connection breaks, such a response looks
/// complete. So JSON is checked before the client gets it.
async fn read_whole(
    head: &Parts,
    body: Incoming,
    mut reservation: Reservation,
) -> anyhow::Result<Bytes> {
    let mut limited = Limited::new(body, UNSIZED_BYTES_MAX);
    let mut whole = Vec::new();
    while let Some(frame) = limited.frame().await {
        let frame = frame
            .map_err(|error| anyhow!("reading the merge container's response failed: {error}"))?;
        let data = frame.into_data().unwrap_or_default();
        reservation.grow(data.len()).await?;
        whole.extend_from_slice(&data);
    }
    let body = reservation.attach(whole.into());

    let kind = head.headers.get(header::CONTENT_TYPE);
    let is_json = kind.is_some_and(|kind| kind.as_bytes().starts_with(JSON.as_bytes()));
    if is_json {
        check_json(&body)
            .map_err(|error| anyhow!("the merge container's response is truncated: {error}"))?;
    }
    Ok(body)
}

// === impl ForwardedBody ===

impl ForwardedBody {
    /// Reads the next bytes of the body, in the form that [`stream::try_unfold`] expects. An error closes the
    /// connection.
    async fn next(mut self) -> io::Result<Option<(Bytes, Self)>> {
        let end = self.end.into();
        while let Some(frame) = tokio::time::timeout_at(end, self.body.frame()).await? {
            // Trailers are left out.
            if let Ok(data) = frame.map_err(io::Error::other)?.into_data() {
                return Ok(Some((data, self)));
            }
        }
        self.peer.keep(self.lease);
        Ok(None)
    }
}
