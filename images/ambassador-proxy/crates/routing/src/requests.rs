//! Finds the requests in the bytes that a client has sent, and hands each to the module of its protocol.

use cache_protocol::{Protocol, ProtocolError, Scan};

use crate::client::Client;
use crate::client::replies::CloseState;
use crate::connection::upstreams::Upstreams;
use crate::forward::{Handled, refuse_bytes};
use crate::limits::STREAMING_BYTES;
use crate::memory::buffer::remove_front;
use crate::redis::{continuity, dispatch};
use crate::{memcache, passthrough, streaming};

/// Handles the requests in the bytes that were kept for a client, as far as they are complete.
pub(crate) fn handle_remainder(client: &mut Client, upstreams: &mut Upstreams) {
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
pub(crate) fn handle_requests(
    client: &mut Client,
    upstreams: &mut Upstreams,
    bytes: &[u8],
) -> usize {
    if client.replies.next_seq() == 0 && client.passthrough.is_none() {
        continuity::begin(client, upstreams.pool(client.pool));
    }
    let mut used = 0;
    loop {
        if client.passthrough_upstream().is_some() {
            return used + passthrough::pass_requests(client, upstreams, &bytes[used..]);
        }
        if client.streaming.is_some() {
            used += streaming::pass(client, upstreams, &bytes[used..]);
            if client.streaming.is_some() || client.replies.ending() != CloseState::Open {
                return used;
            }
        }
        if used == bytes.len() {
            return used;
        }
        if !client.takes_requests() {
            client.flow.set_paused(true);
            return used;
        }

        let scanned = client.scanner.scan(&bytes[used..]);
        if let Ok(Scan::Done(length) | Scan::More { need: length }) = scanned
            && length as u64 > upstreams.pool(client.pool).plan.conf.request_max
        {
            refuse_bytes(client, upstreams, ProtocolError::RequestTooLarge);
            return bytes.len();
        }
        match scanned {
            Ok(Scan::Done(length)) => {
                client.flow.begin_request();
                let frame = &bytes[used..used + length];
                client.has_more_in_buffer = used + length < bytes.len();
                let handled = match client.protocol {
                    Protocol::Redis => dispatch::handle(client, upstreams, frame),
                    Protocol::Memcache => {
                        memcache::handle(client, upstreams, frame);
                        Handled::Done
                    }
                };
                client.has_more_in_buffer = false;
                client.scanner.reset();
                if handled == Handled::Later {
                    client.flow.await_replies();
                    client.flow.set_paused(true);
                    return used;
                }
                used += length;
            }
            Ok(Scan::More { need }) if need > STREAMING_BYTES => {
                match streaming::begin(client, upstreams, &bytes[used..]) {
                    Some(taken) => used += taken,
                    None => return used,
                }
            }
            Ok(Scan::More { .. }) => return used,
            Err(error) => {
                refuse_bytes(client, upstreams, error);
                return bytes.len();
            }
        }
    }
}
