//! Records the events of a simulation: a hash of all events, and the last ones.

use std::collections::VecDeque;
use std::fmt::Debug;
use std::hash::{DefaultHasher, Hash, Hasher};

use super::clock::{MS, SimTime, nanos};

/// Number of events that are kept for the report of a failure.
const TAIL_MAX: usize = 400;

/// An event. Its text is written only for a report.
#[derive(Clone, Debug, Hash)]
pub(super) enum TraceEvent {
    /// A Raft message has arrived, with its type, term, index, commit index and number of entries.
    Raft {
        from: usize,
        to: usize,
        kind: i32,
        term: u64,
        index: u64,
        commit: u64,
        entries: usize,
    },
    /// Another frame arrived.
    Frame {
        from: usize,
        to: usize,
        kind: &'static str,
    },
    /// A node has ticked, with its term, whether it leads, and the applied index.
    Tick {
        node: usize,
        term: u64,
        leads: bool,
        applied: u64,
    },
    /// A write has begun.
    Save {
        node: usize,
        entries: usize,
        sync: bool,
        snapshot: bool,
    },
    /// A node has published a changed lease.
    Change {
        node: usize,
        election: usize,
        version: u64,
        token: u64,
    },
    /// The transfer of the lease of a client has begun.
    Transfer { client: usize, token: u64 },
    /// A client has sent a request.
    Request {
        client: usize,
        node: usize,
        attempt: usize,
        what: &'static str,
        session: u64,
    },
    Response {
        client: usize,
        attempt: usize,
        what: &'static str,
        token: u64,
    },
    /// A client may call itself the leader for this number of microseconds.
    Valid {
        client: usize,
        token: u64,
        micros: u64,
    },
    /// A read has ended.
    Read {
        node: usize,
        election: usize,
        token: u64,
    },
    /// A fault was injected.
    Fault {
        what: &'static str,
        node: usize,
        value: u64,
    },
}

/// The events of a simulation.
#[derive(Debug, Default)]
pub(super) struct Trace {
    hasher: DefaultHasher,
    tail: VecDeque<(SimTime, TraceEvent)>,
    /// Whether all events are kept.
    whole: bool,
}

// === impl Trace ===

impl Trace {
    pub(super) fn new(whole: bool) -> Self {
        Self {
            whole,
            ..Self::default()
        }
    }

    pub(super) fn note(&mut self, now: SimTime, note: TraceEvent) {
        (now.as_nanos(), &note).hash(&mut self.hasher);
        if !self.whole && self.tail.len() == TAIL_MAX {
            self.tail.pop_front();
        }
        self.tail.push_back((now, note));
    }

    pub(super) fn hash(&self) -> u64 {
        self.hasher.finish()
    }

    /// The last events, one in each line.
    pub(super) fn text(&self) -> String {
        let line = |(now, note): &(SimTime, TraceEvent)| {
            let now = now.as_nanos();
            format!(
                "{:>6}.{:06} ms {note:?}\n",
                now / nanos(MS),
                now % nanos(MS)
            )
        };
        self.tail.iter().map(line).collect()
    }
}
