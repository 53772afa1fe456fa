//! Tracks which shards hold a client's data, to decide whether the loss of one may disconnect it.
//!
//! A library resends its requests after a disconnect. That is harmless only if no healthy shard has executed any.

use cache_protocol::commands::lookup;
use cache_protocol::keys::Arguments;
use cache_protocol::resp::RequestScan;
use cache_protocol::{Protocol, Scan};
use timestamps::MonotonicUs;

use super::Client;
use crate::failure::Failure;
use crate::pool::Pool;
use crate::table::ServerIndex;

/// The primaries whose keys or channels a client has used.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum UsedShards {
    #[default]
    None,
    One(ServerIndex),
    Several,
}

/// The server that a failed request has needed.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Lost {
    Shard(ServerIndex),
    /// A server that is ejected, or has left the pool.
    Absent,
}

impl UsedShards {
    /// Notes a request for this primary. A key without a server counts for no shard.
    #[inline]
    pub(crate) fn add(&mut self, primary: Result<ServerIndex, Failure>) {
        let Ok(primary) = primary else { return };
        match *self {
            Self::None => *self = Self::One(primary),
            Self::One(first) if first != primary => *self = Self::Several,
            Self::One(_) | Self::Several => {}
        }
    }

    fn are_only(self, lost: Lost, pool: &Pool) -> bool {
        match (self, lost) {
            (Self::None, _) => true,
            (Self::One(used), Lost::Shard(lost)) => used == lost,
            (Self::One(used), Lost::Absent) => !pool.plan.health.servers[used].is_live(),
            (Self::Several, _) => false,
        }
    }
}

impl Client {
    /// Whether the client has used no other shard than `lost`, not even in requests that wait to be handled.
    #[cold]
    pub(crate) fn needs_only(&mut self, lost: Lost, pool: &mut Pool, now: MonotonicUs) -> bool {
        if pool.server_count() == 1 {
            return true;
        }
        // The keys of such input are unknown. If they are lost too, their own requests disconnect the client.
        let has_unknown_input = self.has_more_in_buffer
            || self.backlog_bytes() > 0
            || (self.protocol == Protocol::Memcache && !self.remainder.is_empty());
        if has_unknown_input || !self.shards.are_only(lost, pool) {
            return false;
        }

        for key in self
            .session
            .transaction()
            .into_iter()
            .flat_map(|it| it.key_names())
        {
            self.shards.add(pool.locate(key, now));
        }
        self.add_waiting_requests(pool, now) && self.shards.are_only(lost, pool)
    }

    /// Adds the shards of the complete requests in `remainder`. Returns whether all their keys are known.
    fn add_waiting_requests(&mut self, pool: &mut Pool, now: MonotonicUs) -> bool {
        let mut rest = self.remainder.as_slice();
        loop {
            let mut scanner = RequestScan::default();
            let Some(Ok(Scan::Done(length))) = rest.first().map(|_| scanner.scan(rest)) else {
                return true;
            };
            let (frame, later) = rest.split_at(length);
            let spans = &scanner.args;
            let command = spans.first().and_then(|name| lookup(name.of(frame)));
            let Some(command) = command.filter(|it| it.takes(spans.len())) else {
                return false;
            };
            for key in command.keys(Arguments { frame, spans }) {
                self.shards.add(pool.locate(key.span.of(frame), now));
            }
            rest = later;
        }
    }
}
