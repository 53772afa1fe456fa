//! Passes large requests on while they arrive, instead of storing them.
//!
//! A large request uses a connection to its server alone. On a shared connection, a client that stops in
//! the middle of a value would keep the requests of all others waiting.
//!
//! The request also waits until its client has the replies to all earlier requests, and later requests wait
//! for its reply. So the server executes them in the order in which the client has sent them, although they
//! take different connections. After a memcached request with `noreply`, the proxy cannot know when the
//! server has executed it. Such clients get no streaming; their large requests are stored.

use cache_protocol::commands::Route;
use cache_protocol::keys::Arguments;
use cache_protocol::memcache::{ReplyKind, Verb};
use cache_protocol::{ProtocolError, memcache, resp};

use crate::client::Client;
use crate::client::replies::CloseState;
use crate::connection::upstream::{PendingReply, ReplyTarget};
use crate::connection::upstreams::{Progress, Upstreams};
use crate::ejection::Version;
use crate::failure::Failure;
use crate::forward::{close_without_reply, fail, refuse_bytes, sender};
use crate::limits::{NEVER, STREAMING_BYTES};
use crate::memcache::reply_kind;
use crate::redis::admission::{admit, closes, is_discoverable};
use crate::redis::multi_key::{Server, locate_command};
use crate::state::request::ExpectedReply;
use crate::state::scanner::{Scanner, StreamedRequest, Tail};
use crate::table::UpstreamIndex;

/// The part of a large request that has arrived.
struct RequestStart {
    destination: Destination,
    /// Finds the end of the request.
    tail: Tail,
    /// How many bytes can be passed on before `tail` begins.
    length: usize,
}

/// Where a large request goes.
enum Destination {
    /// To the server that has the keys.
    Server { server: Server, kind: ReplyKind },
    /// To no server. The client gets this error after the rest of the request was discarded.
    Refused(Vec<u8>),
    /// To no server. The connection of the client is closed without a reply.
    Closed,
}

/// Begins to pass on or to discard the large request that `bytes` begin with. Returns how many bytes were used.
///
/// `None` means that the caller stores the request: it cannot be streamed, for example because it has to be split, or
/// the client has to get the replies to its earlier requests first.
pub(crate) fn begin(client: &mut Client, upstreams: &mut Upstreams, bytes: &[u8]) -> Option<usize> {
    let start = match &client.scanner {
        Scanner::Memcache(scanner) => read_memcache(client, upstreams, scanner, bytes)?,
        Scanner::Redis(scanner) => read_redis(client, upstreams, scanner, bytes)?,
    };
    if let Destination::Closed = start.destination {
        close_without_reply(client, upstreams);
        return None;
    }
    if client.replies.in_flight() > 0 {
        client.flow.await_replies();
        client.flow.set_paused(true);
        return None;
    }

    let name = match &client.scanner {
        Scanner::Redis(scanner) => scanner.args[0].of(bytes),
        Scanner::Memcache(_) => b"",
    };
    client.scanner.reset();
    let request_max = upstreams.pool(client.pool).plan.conf.request_max;
    let mut streaming = StreamedRequest {
        upstream: None,
        tail: start.tail,
        bytes_left: request_max.saturating_sub(start.length as u64),
        refusal: None,
    };
    match start.destination {
        Destination::Closed => {}
        Destination::Refused(refusal) => {
            client.session.note_refusal(name);
            streaming.refusal = Some(refusal);
        }
        Destination::Server { server, kind } => {
            let seq = client.replies.expect_reply();
            match open(client, upstreams, server, seq, kind) {
                Ok(upstream) => {
                    let up = &mut upstreams.connections[upstream];
                    up.out.extend(&bytes[..start.length]);
                    streaming.upstream = Some(upstream);
                }
                Err(failure) => fail(client, upstreams, seq, failure),
            }
        }
    }
    client.streaming = Some(streaming);
    Some(start.length)
}

/// Reads the command line of a large memcached request. `None` if the request cannot be streamed.
fn read_memcache(
    client: &Client,
    upstreams: &mut Upstreams,
    scanner: &memcache::RequestScan,
    bytes: &[u8],
) -> Option<RequestStart> {
    let line = scanner.line()?;
    let can_stream = !line.noreply && !client.sends_noreply && !line.base64_key;
    let destination = if line.strict_closes && upstreams.pool(client.pool).strict {
        Destination::Closed
    } else {
        match (line.verb, scanner.keys.first()) {
            (Verb::Store | Verb::Meta { quiet: false }, Some(&key)) if can_stream => {
                let now = upstreams.now;
                Destination::Server {
                    server: upstreams.pool(client.pool).locate(key.of(bytes), now),
                    kind: reply_kind(line.verb),
                }
            }
            (Verb::Bad(error), _) => Destination::Refused(format!("{error}\r\n").into_bytes()),
            _ => return None,
        }
    };
    Some(RequestStart {
        destination,
        tail: Tail::Memcache(line.body_bytes),
        length: line.line_bytes,
    })
}

/// Reads the first arguments of a large Redis request. `None` if the request cannot be streamed.
fn read_redis(
    client: &Client,
    upstreams: &mut Upstreams,
    scanner: &resp::RequestScan,
    bytes: &[u8],
) -> Option<RequestStart> {
    let name = scanner.args.first()?.of(bytes);
    let arg_count = scanner.args.len() + scanner.args_left() as usize;
    let args = Arguments {
        frame: bytes,
        spans: &scanner.args,
    };
    let located = match admit(client, upstreams, name, arg_count) {
        Err(_) if is_discoverable(client, upstreams, name) => return None,
        Err(refusal) => Err(refusal),
        // The commands of a transaction are stored until `EXEC`.
        Ok(_) if client.session.transaction().is_some() => return None,
        // A node of a cluster may refuse the request, so the proxy needs all of it to send it again.
        Ok(_) if upstreams.pool(client.pool).is_cluster() => return None,
        Ok(command) => {
            let now = upstreams.now;
            let pool = upstreams.pool(client.pool);
            match command.route {
                Route::Key(at) => {
                    let key = scanner.args.get(usize::from(at))?;
                    Ok(pool.locate(key.of(bytes), now))
                }
                Route::Keys(layout) if layout.has_all_keys(args) => {
                    locate_command(pool, command, layout, args, now)
                }
                _ => return None,
            }
        }
    };
    let destination = match located {
        Ok(server) => Destination::Server {
            server,
            kind: ReplyKind::Line,
        },
        Err(refusal) if closes(client, upstreams, &refusal) => Destination::Closed,
        Err(refusal) => Destination::Refused(refusal.reply().into_bytes()),
    };
    Some(RequestStart {
        destination,
        tail: Tail::Redis(resp::RequestTail::new(scanner.args_left())),
        length: scanner.place(),
    })
}

/// Gets a connection to `server` for a large request alone. The reply goes to the client.
fn open(
    client: &mut Client,
    upstreams: &mut Upstreams,
    server: Server,
    seq: u64,
    kind: ReplyKind,
) -> Result<UpstreamIndex, Failure> {
    client.shards.add(server);
    upstreams.check_memory_budget()?;
    upstreams.check_memory_to_queue(STREAMING_BYTES)?;
    let server = server?;
    if kind == ReplyKind::Meta {
        upstreams
            .pool(client.pool)
            .check_meta(server, Version::META_SET)?;
    }
    let upstream = upstreams.open_for_streaming(sender(client, STREAMING_BYTES), server)?;
    let up = &mut upstreams.connections[upstream];
    up.pending.push_back(PendingReply {
        target: ReplyTarget::client(client.id, ExpectedReply::whole(seq, kind)),
        kind,
        replay_bytes: 0,
        // `update_streaming_deadline` and `complete` set the deadline.
        deadline: NEVER,
    });
    up.stats.requests.add(1);
    Ok(upstream)
}

/// Passes on the bytes that belong to the client's large request, and returns how many that are.
/// `client.streaming` is `None` when the request is complete.
pub(crate) fn pass(client: &mut Client, upstreams: &mut Upstreams, bytes: &[u8]) -> usize {
    let Some(streaming) = &mut client.streaming else {
        return 0;
    };
    let taken = match take_bytes(streaming, bytes) {
        Ok(taken) => taken,
        Err(reason) => {
            // The server has received half a request. Its connection is closed with that of the client.
            refuse_bytes(client, upstreams, reason);
            client.replies.end(CloseState::Now);
            return bytes.len();
        }
    };
    if let Some(upstream) = streaming.upstream {
        let up = &mut upstreams.connections[upstream];
        up.out.extend(&bytes[..taken]);
        up.stats.request_bytes.add(taken as u64);
        upstreams.list_for_flush(upstream);
        upstreams.account_upstream(upstream);
        upstreams.update_streaming_deadline(upstream, Progress::OfClient);
    }
    if streaming.tail.is_done() {
        complete(client, upstreams);
    }
    taken
}

/// Returns how many of the `bytes` belong to the request.
///
/// # Errors
/// The bytes are not valid in the protocol, or the request exceeds `request_max`.
fn take_bytes(streaming: &mut StreamedRequest, bytes: &[u8]) -> Result<usize, ProtocolError> {
    let taken = streaming.tail.pass(bytes)?;
    streaming.bytes_left = streaming
        .bytes_left
        .checked_sub(taken as u64)
        .ok_or(ProtocolError::RequestTooLarge)?;
    Ok(taken)
}

/// Ends a large request whose last byte was passed on or discarded.
fn complete(client: &mut Client, upstreams: &mut Upstreams) {
    let Some(streaming) = client.streaming.take() else {
        return;
    };
    client.flow.await_replies();
    if let Some(refusal) = streaming.refusal {
        client.replies.reply_locally(&refusal);
    }
    let Some(upstream) = streaming.upstream else {
        return;
    };

    let up = &mut upstreams.connections[upstream];
    let deadline = up.pending.request_deadline(upstreams.now);
    match up.pending.back_mut() {
        // The request has timed out before. It must not get another deadline.
        Some(pending) if pending.target == ReplyTarget::Discarded => {}
        Some(pending) => pending.deadline = deadline,
        // The server has replied before the request was complete.
        None => up.usage.release_when_sent(),
    }
    upstreams.next_deadline = upstreams.next_deadline.min(deadline);
}
