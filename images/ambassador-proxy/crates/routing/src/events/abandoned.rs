//! Drops the held requests of Redis clients that leave during a pause.
//!
//! A client that times out sends its request again on a new connection, so executing both would repeat a write. The
//! end of a stream arrives only after all of its bytes, so the proxy reads these clients during the pause.

use cache_protocol::{Protocol, Scan, resp};

use super::{Core, list_for_flush, list_for_resume};
use crate::client::Client;
use crate::client::replies::CloseState;
use crate::state::scanner::Tail;
use crate::table::ClientIndex;

impl Core {
    /// Whether the requests of this client are held, and are dropped if it leaves.
    pub(super) fn drops_if_abandoned(&mut self, index: ClientIndex) -> bool {
        let conf = &self.upstreams.pool(self.clients[index].pool).plan.conf;
        self.holds_requests && conf.protocol == Protocol::Redis && conf.drop_abandoned_requests
    }

    /// Applies `drop_abandoned_requests` to the clients that were not read, or had left, before it took effect.
    pub(super) fn check_for_abandoned_requests(&mut self) {
        if !self.holds_requests {
            return;
        }
        let indices: Vec<ClientIndex> = self.clients.iter().map(|(index, _)| index).collect();
        for index in indices {
            if !self.drops_if_abandoned(index) {
                continue;
            }
            let client = &mut self.clients[index];
            if client.flow.has_eof() || client.backlog.as_ref().is_some_and(|it| it.has_eof) {
                self.drop_abandoned_requests(index);
            } else {
                list_for_resume(client, &mut self.clients_to_resume);
            }
        }
    }

    /// Discards and counts the held requests of a client that has left, and closes its connection.
    #[cold]
    pub(super) fn drop_abandoned_requests(&mut self, index: ClientIndex) {
        let client = &mut self.clients[index];
        self.stats.abandoned_requests.add(discard_input(client));
        self.upstreams.account_requests(client);
        client.replies.end(CloseState::Now);
        list_for_flush(client, &mut self.clients_to_flush);
    }
}

/// Frees the input that was not handled. Returns how many requests end in it.
fn discard_input(client: &mut Client) -> u64 {
    let mut input = std::mem::take(&mut client.remainder);
    let mut backlog = client.backlog.take().unwrap_or_default();
    let mut counter = RequestCounter {
        tail: take_tail(client),
        ..RequestCounter::default()
    };

    while let Some(used) = counter.scan(&input) {
        let Some(piece) = backlog.pop() else { break };
        input.drain(..used);
        input.extend_from_slice(&piece);
    }
    counter.count
}

/// The rest of a request whose beginning has been passed on.
fn take_tail(client: &mut Client) -> Option<resp::RequestTail> {
    if let Some(passthrough) = &mut client.passthrough {
        return passthrough.tail.take();
    }
    match &client.streaming.as_ref()?.tail {
        Tail::Redis(tail) => Some(*tail),
        Tail::Memcache(_) => None,
    }
}

/// Counts the Redis requests in a stream.
#[derive(Default)]
struct RequestCounter {
    /// Finds the end of the first request, if the stream begins in the middle of it.
    tail: Option<resp::RequestTail>,
    scanner: resp::RequestScan,
    count: u64,
}

impl RequestCounter {
    /// Returns how many bytes were used; the caller passes the others again. `None` if the bytes are invalid.
    fn scan(&mut self, bytes: &[u8]) -> Option<usize> {
        let mut used = 0;
        if let Some(tail) = &mut self.tail {
            used = tail.pass(bytes).ok()?;
            if !tail.is_done() {
                return Some(used);
            }
            self.tail = None;
            self.count += 1;
        }

        while let Scan::Done(length) = self.scanner.scan(&bytes[used..]).ok()? {
            self.scanner.reset();
            self.count += 1;
            used += length;
        }
        Some(used)
    }
}
