//! Sends requests to servers, for both protocols, and replies with an error when that fails.

use cache_pools::rejections::Remedy;
use cache_protocol::memcache::ReplyKind;
use cache_protocol::{Protocol, ProtocolError};

use crate::client::Client;
use crate::client::replies::CloseState;
use crate::client::shards::Lost;
use crate::connection::dedicated::disconnect;
use crate::connection::upstreams::Upstreams;
use crate::failure::Failure;
use crate::state::fragments::{Merge, MergedReply};
use crate::state::request::{ExpectedReply, Sender, WHOLE};
use crate::state::split::{QueuedFragment, SplitPlan, Target};
use crate::table::{ServerIndex, UpstreamIndex};

/// Notes that the pool of a client has rejected a request that `remedy` would allow.
#[cold]
pub(crate) fn note_rejection(
    client: &Client,
    upstreams: &mut Upstreams,
    request: &str,
    remedy: Remedy,
) {
    let now = upstreams.now;
    upstreams
        .pool(client.pool)
        .note_rejection(request, remedy, now);
}

/// Describes the client of a request to [`Upstreams::send`].
#[inline]
pub(crate) fn sender(client: &Client, request_bytes: usize) -> Sender {
    Sender {
        id: client.id,
        pool: client.pool,
        resp: client.session.resp(),
        request_bytes,
    }
}

/// Sends a request to `server` as the client has written it. The client gets an error if `server` is
/// one, or if sending fails.
#[inline]
pub(crate) fn forward_to(
    client: &mut Client,
    upstreams: &mut Upstreams,
    server: Result<ServerIndex, Failure>,
    frame: &[u8],
    kind: ReplyKind,
) {
    let seq = client.replies.expect_reply();
    let sent = upstreams
        .check_memory_budget()
        .and(server)
        .and_then(|server| {
            let expected = ExpectedReply::whole(seq, kind);
            upstreams.send(sender(client, frame.len()), server, Some(expected), |out| {
                out.extend_from_slice(frame)
            })
        });
    if let Err(failure) = sent {
        fail(client, upstreams, seq, failure);
    }
}

/// Counts a request with `noreply` as failed if it could not be queued, or later if its connection fails.
pub(crate) fn track_noreply(
    client: &Client,
    upstreams: &mut Upstreams,
    sent: Result<UpstreamIndex, Failure>,
) {
    match sent {
        Ok(upstream) => upstreams.connections[upstream].noreply_requests += 1,
        Err(_) => upstreams.pool_stats(client.pool).forward_error.add(1),
    }
}

/// Fails request `seq`, which could not be sent to a server.
#[cold]
pub(crate) fn fail(client: &mut Client, upstreams: &mut Upstreams, seq: u64, failure: Failure) {
    let expected = ExpectedReply::whole(seq, ReplyKind::Line);
    fail_fragment(client, upstreams, expected, failure);
}

/// Fails a request or one of its fragments, which could not be sent to its server.
#[cold]
pub(crate) fn fail_fragment(
    client: &mut Client,
    upstreams: &mut Upstreams,
    expected: ExpectedReply,
    failure: Failure,
) {
    fail_shared(client, upstreams, expected, failure, Lost::Absent);
}

/// Fails a request for a shared connection with an error, or by a disconnect if that harms no other shard's requests.
#[cold]
pub(crate) fn fail_shared(
    client: &mut Client,
    upstreams: &mut Upstreams,
    expected: ExpectedReply,
    failure: Failure,
    lost: Lost,
) {
    let now = upstreams.now;
    let pool = upstreams.pool(client.pool);
    if pool.disconnects_after(failure)
        && !client.replies.survives_lost_server(expected.seq)
        && client.needs_only(lost, pool, now)
    {
        return fail_by_closing(client, upstreams, expected.seq);
    }
    let error = failure.reply(client.protocol);
    fail_with(client, upstreams, expected, error.as_bytes());
}

/// Fails request `seq`, for which no dedicated connection could be opened.
#[cold]
pub(crate) fn fail_dedicated(
    client: &mut Client,
    upstreams: &mut Upstreams,
    seq: u64,
    failure: Failure,
) {
    if failure.is_lost_server() {
        fail_by_closing(client, upstreams, seq);
    } else {
        fail(client, upstreams, seq, failure);
    }
}

/// Disconnects a client after the replies to its requests before `seq`.
pub(crate) fn fail_by_closing(client: &mut Client, upstreams: &mut Upstreams, seq: u64) {
    upstreams.pool_stats(client.pool).forward_error.add(1);
    client.replies.close_before(seq);
    disconnect(client, upstreams);
}

/// Takes an error or a miss in place of a server's reply. If a part of that reply was sent, the client is disconnected.
pub(crate) fn fail_with(
    client: &mut Client,
    upstreams: &mut Upstreams,
    expected: ExpectedReply,
    error: &[u8],
) {
    upstreams.pool_stats(client.pool).forward_error.add(1);
    if client.replies.fail_as_miss(expected) {
        return;
    }
    let ExpectedReply { seq, fragment, .. } = expected;
    if fragment != WHOLE {
        client.replies.fragment_failed(seq, fragment, error);
    } else if client.replies.has_started(seq) {
        client.replies.close_after_partial_reply();
    } else {
        client.replies.fail(seq, error);
    }
}

/// Sends a request to all these servers. The client gets one reply, or none with `noreply`.
pub(crate) fn send_to_all(
    client: &mut Client,
    upstreams: &mut Upstreams,
    servers: &[ServerIndex],
    frame: &[u8],
    noreply: bool,
) {
    let compat = upstreams.pool(client.pool).plan.conf.compat;
    let seq = if noreply {
        client.sends_noreply = true;
        None
    } else {
        let merged = MergedReply::new(Merge::Least, compat, servers.len() as u16, Vec::new());
        Some(client.replies.expect_merged(merged))
    };
    send_merged(client, upstreams, servers, frame, seq);
}

/// Sends a request to all these servers. Their replies are the fragments of reply `seq`, if there is one.
pub(crate) fn send_merged(
    client: &mut Client,
    upstreams: &mut Upstreams,
    servers: &[ServerIndex],
    frame: &[u8],
    seq: Option<u64>,
) {
    let has_memory = upstreams.check_memory_budget();
    for (fragment, &server) in servers.iter().enumerate() {
        let expected = seq.map(|seq| ExpectedReply::new(seq, fragment as u16, ReplyKind::Line));
        let sent = has_memory.and_then(|()| {
            upstreams.send(sender(client, frame.len()), server, expected, |out| {
                out.extend_from_slice(frame)
            })
        });
        let Some(expected) = expected else {
            track_noreply(client, upstreams, sent);
            continue;
        };
        if let Err(failure) = sent {
            fail_fragment(client, upstreams, expected, failure);
        }
    }
}

/// Sends the beginning of each fragment of request `seq`, which `begin` writes. The caller appends the
/// keys next. Fragments that cannot be sent make the request fail.
pub(crate) fn send_fragments(
    client: &mut Client,
    upstreams: &mut Upstreams,
    plan: &mut SplitPlan,
    request_bytes: usize,
    seq: u64,
    kind: ReplyKind,
    begin: impl Fn(&mut Vec<u8>, &Target),
) {
    let sender = sender(client, request_bytes);
    // A request that is refused for lack of memory must not be executed in part.
    let servers = plan.fragments.iter().filter_map(|it| it.server.ok());
    let has_room = upstreams.check_room(sender, servers);

    for (fragment, target) in plan.fragments.iter_mut().enumerate() {
        let expected = ExpectedReply::new(seq, fragment as u16, kind);
        let server = has_room.and(target.server);
        match server.and_then(|server| upstreams.shared_connection(sender, server)) {
            Ok(upstream) => {
                upstreams.append(upstream, sender, Some(expected), |out| begin(out, target));
                target.queued = Some(QueuedFragment {
                    upstream,
                    out_bytes: upstreams.connections[upstream].out.len(),
                });
            }
            Err(failure) => fail_fragment(client, upstreams, expected, failure),
        }
    }
}

/// The result of handling a complete request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub(crate) enum Handled {
    /// The request was sent to its servers, or handled locally.
    Done,
    /// The request stays unread until the client has the replies to its earlier requests, and is not held.
    Later,
}

/// Closes the connection of a client after an error reply that the client does not expect. Otherwise it
/// could take later replies for those to other requests, or its next requests could have another effect.
#[cold]
pub(crate) fn close_after_error(client: &mut Client, upstreams: &mut Upstreams) {
    upstreams.pool_stats(client.pool).client_err.add(1);
    client.replies.end(CloseState::AfterReplies);
}

/// Closes the connection of a client at once, as nutcracker does after a request that it rejects.
#[cold]
pub(crate) fn close_without_reply(client: &mut Client, upstreams: &mut Upstreams) {
    upstreams.pool_stats(client.pool).client_err.add(1);
    client.replies.end(CloseState::Now);
}

/// Replies with an error to bytes that are not valid in the protocol, and closes the connection,
/// because the proxy cannot find the beginning of the next request.
///
/// A strict pool closes at once, as nutcracker does. Replies that were not sent are lost.
pub(crate) fn refuse_bytes(client: &mut Client, upstreams: &mut Upstreams, reason: ProtocolError) {
    upstreams.stats.protocol_errors.add(1);
    if reason == ProtocolError::BinaryProtocol {
        note_rejection(
            client,
            upstreams,
            "memcached's binary protocol",
            Remedy::TextProtocol,
        );
    } else if reason == ProtocolError::RequestTooLarge {
        let limit = upstreams.pool(client.pool).plan.conf.request_max;
        note_rejection(
            client,
            upstreams,
            "a large request",
            Remedy::RequestMax(limit),
        );
    }
    if upstreams.pool(client.pool).strict {
        return close_without_reply(client, upstreams);
    }
    let reply = match client.protocol {
        Protocol::Redis => format!("-ERR Protocol error: {reason}\r\n"),
        Protocol::Memcache => format!("CLIENT_ERROR {reason}\r\n"),
    };
    client.replies.reply_locally(reply.as_bytes());
    close_after_error(client, upstreams);
}
