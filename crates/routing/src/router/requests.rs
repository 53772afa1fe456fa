//! Finds the requests in the bytes that a client has sent, and hands each to the module of its protocol.

use cache_protocol::{Protocol, Scan};

use super::buffer::remove_front;
use super::client::{Client, Ending};
use super::upstreams::Upstreams;
use super::{STREAMING_BYTES, memcache, redis, streaming};

/// Error for a client whose request exceeds `request_max`, before its connection is closed.
pub(super) const REQUEST_TOO_LARGE: &str = "the request is larger than the pool's request_max";
/// Error for a client that speaks HTTP, before its connection is closed.
pub(super) const NOT_HTTP: &str = "this port serves Redis or memcached, not HTTP";

/// The result of handling a complete request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub(super) enum Handled {
    /// The request was sent to its servers, or answered.
    Done,
    /// The request stays unread until the client has the replies to its earlier requests, and is not held.
    Later,
}

/// Handles the requests in the bytes that were kept for a client, as far as they are complete.
pub(super) fn handle_remainder(client: &mut Client, upstreams: &mut Upstreams) {
    let mut remainder = std::mem::take(&mut client.remainder);
    // Complete requests move to the connections of their servers, and must not count twice.
    upstreams.account_requests(client);
    let used = handle_requests(client, upstreams, &remainder);
    if used == remainder.len() || !client.accepts_input() {
        remainder = Vec::new();
    } else if used > 0 {
        remove_front(&mut remainder, used);
    }
    client.remainder = remainder;
}

/// Handles the requests in `bytes`, until one is incomplete or the client has to wait for replies.
///
/// Returns how many bytes were used. The caller keeps the others, and passes them again together with
/// the bytes that arrive next.
#[inline]
pub(super) fn handle_requests(
    client: &mut Client,
    upstreams: &mut Upstreams,
    bytes: &[u8],
) -> usize {
    let mut used = 0;
    loop {
        if client.streaming.is_some() {
            used += streaming::pass(client, upstreams, &bytes[used..]);
            if client.streaming.is_some() || client.ending != Ending::Open {
                return used;
            }
        }
        if used == bytes.len() {
            return used;
        }
        if !client.takes_requests() {
            client.paused = true;
            return used;
        }

        let scanned = client.scanner.scan(&bytes[used..]);
        if let Ok(Scan::Done(length) | Scan::More { need: length }) = scanned
            && length as u64 > upstreams.pool(client.pool).plan.conf.request_max
        {
            refuse_bytes(client, upstreams, REQUEST_TOO_LARGE);
            return bytes.len();
        }
        match scanned {
            Ok(Scan::Done(length)) => {
                client.barrier = false;
                let frame = &bytes[used..used + length];
                let handled = match client.protocol {
                    Protocol::Redis => redis::handle(client, upstreams, frame),
                    Protocol::Memcache => {
                        memcache::handle(client, upstreams, frame);
                        Handled::Done
                    }
                };
                client.scanner.reset();
                if handled == Handled::Later {
                    client.barrier = true;
                    client.paused = true;
                    return used;
                }
                used += length;
            }
            Ok(Scan::More { need }) => {
                if need > STREAMING_BYTES {
                    match streaming::begin(client, upstreams, &bytes[used..]) {
                        streaming::Started::Streaming(taken) => {
                            used += taken;
                            continue;
                        }
                        streaming::Started::Held | streaming::Started::Waiting => {}
                    }
                }
                return used;
            }
            Err(error) => {
                refuse_bytes(client, upstreams, error.0);
                return bytes.len();
            }
        }
    }
}

/// Closes the connection of a client after an error reply that the client does not expect. Otherwise it
/// could take later replies for those to other requests, or its next requests could have another effect.
#[cold]
pub(super) fn close_after_error(client: &mut Client, upstreams: &mut Upstreams) {
    let pool = upstreams.pool(client.pool);
    pool.plan.counters.pool.client_err.add(1);
    client.end(Ending::AfterReplies);
}

/// Replies with an error to bytes that are not valid in the protocol, and closes the connection,
/// because the proxy cannot find the beginning of the next request.
///
/// A strict pool closes at once, as nutcracker does. Replies that were not sent are lost.
pub(super) fn refuse_bytes(client: &mut Client, upstreams: &mut Upstreams, reason: &str) {
    upstreams.stats.protocol_errors.add(1);
    let pool = upstreams.pool(client.pool);
    pool.plan.counters.pool.client_err.add(1);
    if pool.strict {
        client.end(Ending::Now);
        return;
    }
    let reply = match client.protocol {
        Protocol::Redis => format!("-ERR Protocol error: {reason}\r\n"),
        Protocol::Memcache => format!("CLIENT_ERROR {reason}\r\n"),
    };
    client.answer(reply.as_bytes());
    client.end(Ending::AfterReplies);
}
