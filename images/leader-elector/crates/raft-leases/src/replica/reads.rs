//! Linearizable reads with Raft's ReadIndex.
//!
//! A majority confirms that the leader still leads. The read is complete when this member has applied all entries that
//! were committed at the time of the query.
//!
//! Raft may drop a query silently, for example if a message is lost, so the query is repeated. A read that arrives
//! while a query is in progress waits for the next query, because the current response would be too old.

use std::time::Duration;

use crate::Boottime;
use crate::wire::RequestNumber;

/// Identifies a query to the leader. Later queries of a process have higher numbers.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct QueryNumber(pub(super) u64);

/// Reads of this member.
#[derive(Default)]
pub(super) struct Reads {
    waiting: Vec<Read>,
    /// Number of the last query, and when it was sent. `None` after its response.
    query: Option<(QueryNumber, Boottime)>,
    /// Reads that are complete when this index is applied.
    confirmed_reads: Vec<(u64, Vec<Read>)>,
    last_query: QueryNumber,
}

#[derive(Clone, Copy)]
struct Read {
    request: RequestNumber,
    start: Boottime,
    /// The first query that was sent after the read. Only the response to this or a later query is new enough.
    first_query: QueryNumber,
}

// === impl Reads ===

impl Reads {
    /// Queries are numbered from `first`, which is random. The leader confuses queries with the same number, even from
    /// different members, and a response to an earlier process must not count for this one.
    pub(super) fn new(first: u64) -> Self {
        // The first number is in the lower half of all numbers, so there are always enough larger ones.
        Self {
            last_query: QueryNumber(first >> 1),
            ..Self::default()
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.confirmed_reads.is_empty()
    }

    pub(super) fn add(&mut self, now: Boottime, request: RequestNumber) {
        self.waiting.push(Read {
            request,
            start: now,
            first_query: QueryNumber(self.last_query.0 + 1),
        });
    }

    /// Returns the number of a query that must be sent now. Without a response, a query is repeated after
    /// `repeat_after`.
    pub(super) fn next_query(
        &mut self,
        now: Boottime,
        repeat_after: Duration,
    ) -> Option<QueryNumber> {
        let is_pending = self
            .query
            .is_some_and(|(_, sent_at)| now.since(sent_at) <= repeat_after);
        if is_pending || self.waiting.is_empty() {
            return None;
        }
        self.last_query.0 += 1;
        self.query = Some((self.last_query, now));
        Some(self.last_query)
    }

    /// Stores that a majority has confirmed a query, which need not be the last one. `index` was committed when the
    /// query was sent.
    pub(super) fn confirm(&mut self, context: QueryNumber, index: u64) {
        if context > self.last_query {
            return;
        }
        self.query.take_if(|(number, _)| *number == context);
        let is_confirmed = |read: &mut Read| read.first_query <= context;
        let reads: Vec<Read> = self.waiting.extract_if(.., is_confirmed).collect();
        if !reads.is_empty() {
            self.confirmed_reads.push((index, reads));
        }
    }

    /// Returns the reads that are complete.
    pub(super) fn complete(&mut self, applied: u64) -> Vec<RequestNumber> {
        self.confirmed_reads
            .extract_if(.., |(index, _)| *index <= applied)
            .flat_map(|(_, reads)| reads)
            .map(|read| read.request)
            .collect()
    }

    /// Returns the reads that have waited too long, and forgets them.
    pub(super) fn time_out(&mut self, now: Boottime, age_max: Duration) -> Vec<RequestNumber> {
        let mut old_reads = Vec::new();
        self.retain(|read| {
            let is_old = now.since(read.start) > age_max;
            if is_old {
                old_reads.push(read.request);
            }
            !is_old
        });
        old_reads
    }

    pub(super) fn forget(&mut self, request: RequestNumber) {
        self.retain(|read| read.request != request);
    }

    /// Forgets all reads but those for which `must_stay` returns true.
    fn retain(&mut self, mut must_stay: impl FnMut(&Read) -> bool) {
        self.waiting.retain(&mut must_stay);
        for (_, reads) in &mut self.confirmed_reads {
            reads.retain(&mut must_stay);
        }
        self.confirmed_reads.retain(|(_, reads)| !reads.is_empty());
    }
}
