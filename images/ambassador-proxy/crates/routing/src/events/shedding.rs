//! Takes memory away from clients when a worker has nearly used up its part of `--memory-max`.
//!
//! The worker does not wait for memory. Incomplete requests free theirs only when they are read to the end, so waiting
//! could block all clients for ever. Instead, some clients lose what they hold, with the least harm that is possible:
//!
//! | the client holds | consequence |
//! | --- | --- |
//! | an incomplete request | the rest is discarded while it arrives, and the request gets an error |
//! | a transaction | its further commands and `EXEC` get an error |
//! | requests that wait until earlier ones have their replies | the connection is closed after these replies |
//! | replies that it has not read, or input that was read ahead | the connection is closed |
//! | subscriptions, watched keys, or requests behind a blocking command | the connection is closed |
//! | bytes that pass through | the connection is closed |

use std::cmp::Reverse;
use std::time::Duration;

use cache_protocol::{Scan, resp};
use timestamps::MonotonicUs;

use super::{Core, list_for_flush, list_for_resume};
use crate::client::Client;
use crate::client::replies::CloseState;
use crate::connection::dedicated;
use crate::connection::upstreams::Upstreams;
use crate::failure::Failure;
use crate::forward::close_after_error;
use crate::redis::admission::leaves_error_unread;
use crate::requests::handle_remainder;
use crate::state::scanner::{Scanner, StreamedRequest, Tail};
use crate::table::ClientIndex;

/// A client always keeps this many bytes, which is less than its connection needs.
const KEPT_BYTES: usize = 512;
/// An incomplete request of at most this many bytes is never refused. Commands that change the meaning of later ones,
/// such as `MULTI` and `SELECT`, are that short.
const SHORT_REQUEST_BYTES: usize = 128;
/// Clients that hold at most this many bytes lose their memory last.
const SMALL_BYTES: usize = 64 * 1024;
/// A client that has neither sent nor read anything for this long loses its memory first.
const STALLED_AFTER: Duration = Duration::from_secs(1);
/// Minimum time between two warnings about the memory limit.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The order in which clients lose their memory. Each variant has the number of bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    /// The client holds much and makes no progress.
    Stalled(Reverse<usize>),
    /// The client sends a large request. Those that have come furthest are kept, so that some of them finish.
    Sending(usize),
    /// The client reads large replies.
    Reading(Reverse<usize>),
    /// The client holds little.
    Small(Reverse<usize>),
}

/// The bytes that a client could lose.
#[derive(Clone, Copy, Debug)]
struct ReclaimableBytes {
    requests: usize,
    replies: usize,
}

impl Core {
    /// Takes memory away from clients if the worker is near its limit.
    #[inline]
    pub(super) fn keep_memory_limit(&mut self) {
        if self.upstreams.budget.must_shed() {
            self.shed();
        }
    }

    #[cold]
    fn shed(&mut self) {
        let now = self.upstreams.now;
        let mut order = Vec::new();
        for (index, client) in self.clients.iter() {
            if let Some(rank) = rank(client, holding(client, &self.upstreams), now) {
                order.push((rank, index));
            }
        }
        order.sort_unstable();

        for (_, index) in order {
            if self.upstreams.budget.has_shed_enough() {
                break;
            }
            self.stats.over_memory.add(1);
            self.take_memory(index);
        }
        self.upstreams.budget.finish_shedding();

        if now >= self.next_memory_warning {
            self.next_memory_warning = now + WARNING_INTERVAL;
            tracing::warn!(
                target: "ambassador_proxy::routing::shedding",
                "the memory limit for requests and replies was reached, so large requests fail and slow clients \
                 are disconnected; raise --memory-max, and the memory limit of the container"
            );
        }
    }

    /// Frees the requests of a client, or everything if its replies need more memory than its requests.
    fn take_memory(&mut self, index: ClientIndex) {
        let client = &mut self.clients[index];
        let holding = holding(client, &self.upstreams);
        let streaming = client.streaming.as_ref();
        let streaming_upstream = streaming.and_then(|streaming| streaming.upstream);

        let has_dedicated_connections = client.session.blocked().is_some()
            || client.passthrough.is_some()
            || client.session.dedicated_bytes() > holding.requests / 2;
        if holding.replies > holding.requests
            || has_dedicated_connections
            || client.backlog_bytes() > 0
        {
            dedicated::close_all(client, &mut self.upstreams);
            client.discard_everything();
        } else {
            if let Some(transaction) = client.session.transaction_mut() {
                transaction.release_memory();
            }
            if client.remainder.len() > SHORT_REQUEST_BYTES {
                refuse_stored_request(client, &mut self.upstreams);
            }
        }
        self.upstreams.account_requests(client);
        list_for_flush(client, &mut self.clients_to_flush);
        list_for_resume(client, &mut self.clients_to_resume);

        if let Some(upstream) = streaming_upstream {
            self.fail_half_request(upstream, Failure::OutOfMemory);
        }
    }
}

fn holding(client: &Client, upstreams: &Upstreams) -> ReclaimableBytes {
    let streamed_bytes = client.streaming_upstream().map_or(0, |upstream| {
        upstreams.connections[upstream].out.held_bytes()
    });
    ReclaimableBytes {
        requests: client.request_bytes + streamed_bytes,
        replies: client.footprint() - client.request_bytes,
    }
}

/// When a client loses its memory. `None` if the client keeps it.
fn rank(client: &Client, holding: ReclaimableBytes, now: MonotonicUs) -> Option<Rank> {
    let bytes = holding.requests + holding.replies;
    let last_progress = client.flow.last_progress();
    if bytes <= KEPT_BYTES {
        None
    } else if bytes <= SMALL_BYTES {
        Some(Rank::Small(Reverse(bytes)))
    } else if now >= last_progress + STALLED_AFTER {
        Some(Rank::Stalled(Reverse(bytes)))
    } else if holding.replies > holding.requests {
        Some(Rank::Reading(Reverse(bytes)))
    } else {
        Some(Rank::Sending(bytes))
    }
}

/// Frees the received bytes of a client. The connection stays open if they are the beginning of one request.
fn refuse_stored_request(client: &mut Client, upstreams: &mut Upstreams) {
    let refused = begin_discarding(client, upstreams);
    client.scanner.reset();
    match refused {
        Some((streaming, scanned_bytes)) => {
            client.streaming = Some(streaming);
            client.remainder.drain(..scanned_bytes);
            handle_remainder(client, upstreams);
        }
        None => {
            client.remainder = Vec::new();
            close_after_error(client, upstreams);
        }
    }
}

/// Prepares to discard the incomplete request of a client. Also returns at which of its bytes the discarding begins.
/// `None` if the client cannot go on after an error for this request.
fn begin_discarding(
    client: &mut Client,
    upstreams: &mut Upstreams,
) -> Option<(StreamedRequest, usize)> {
    let scanned = client.scanner.scan(&client.remainder);
    if client.replies.ending() != CloseState::Open || !matches!(scanned, Ok(Scan::More { .. })) {
        return None;
    }

    let (tail, scanned_bytes, expects_reply) = match &client.scanner {
        Scanner::Redis(scanner) => {
            let name = scanner.args.first()?.of(&client.remainder);
            if leaves_error_unread(client, name) {
                return None;
            }
            client.session.note_refusal(name);
            let tail = Tail::Redis(resp::RequestTail::new(scanner.args_left()));
            (tail, scanner.place(), true)
        }
        Scanner::Memcache(scanner) => {
            let line = scanner.line()?;
            let tail = Tail::Memcache(line.body_bytes);
            (tail, line.line_bytes, !line.noreply)
        }
    };

    let request_max = upstreams.pool(client.pool).plan.conf.request_max;
    let error = Failure::OutOfMemory.reply(client.protocol);
    let streaming = StreamedRequest {
        upstream: None,
        tail,
        bytes_left: request_max.saturating_sub(scanned_bytes as u64),
        refusal: expects_reply.then(|| error.into_bytes()),
    };
    Some((streaming, scanned_bytes))
}
