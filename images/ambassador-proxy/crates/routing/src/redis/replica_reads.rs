//! Decides whether a request goes to a replica.
//!
//! Replicas may lag, but a pipeline keeps its order: a read follows an unanswered write to the primary, and a write
//! waits for the replies to earlier reads, which could otherwise see it.

use cache_protocol::commands::{Command, Route};
use timestamps::MonotonicUs;

use crate::client::Client;
use crate::pool::Pool;
use crate::state::replica_reads::ReplicaReads;
use crate::table::ServerIndex;

/// Which server of a shard gets a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reader {
    Primary,
    /// The replica for this [`ReplicaReads::choice`], or the primary if no replica works.
    Replica(u32),
}

impl Reader {
    /// Chooses for the next request of a client. `None` if that has to wait for earlier replies.
    pub(super) fn choose(
        client: &mut Client,
        pool: &mut Pool,
        command: Option<&Command>,
    ) -> Option<Reader> {
        if command.is_some_and(|command| matches!(command.route, Route::Local(_))) {
            return Some(Reader::Primary);
        }
        let session = &client.session;
        let is_in_transaction = session.transaction().is_some()
            || session.watch().is_some()
            || session.watch_failure().is_some();
        let is_read = command.is_some_and(|command| command.suits_replicas) && !is_in_transaction;

        let first_seq = client.replies.first_seq();
        let next_seq = client.replies.next_seq();
        let state = client.replica_reads.get_or_insert_with(|| {
            Box::new(ReplicaReads {
                choice: pool.draw(),
                ..ReplicaReads::default()
            })
        });
        // A request that the proxy has refused or queued has not used its number.
        state.reads_end = state.reads_end.min(next_seq);
        state.writes_end = state.writes_end.min(next_seq);

        if is_read && state.writes_end <= first_seq {
            state.reads_end = next_seq + 1;
            return Some(Reader::Replica(state.choice));
        }
        if state.reads_end > first_seq {
            return None;
        }
        if !is_read {
            state.writes_end = next_seq + 1;
        }
        Some(Reader::Primary)
    }

    #[inline]
    pub(super) fn server(self, pool: &Pool, primary: ServerIndex, now: MonotonicUs) -> ServerIndex {
        match self {
            Reader::Primary => primary,
            Reader::Replica(choice) => pool.reader(primary, choice, now),
        }
    }
}
