//! Remembers what each sender has reported, so that nothing is counted twice.
//!
//! - A sender is its resource. A *run* of it is a set of start times that have come in the same requests.
//! - A *stream* is a series with one resource and one start time. A cumulative point counts by its increase over an
//!   earlier point of its stream.
//! - The first point of a stream counts in full, unless a part of it may have been counted: the stream is older than
//!   the records, or than its own sender's expiry. Then the point is only a *baseline*.
//! - A first point without a duration has a value that is older than its process. It is withheld, and counts only if
//!   the stream never reports again.
//! - A delta counts unless the same request has come from the same address.

mod ended;
mod inherited;
mod instances;
mod runs;
mod saved;
mod stream;

use std::time::Duration;

use hashbrown::HashMap;
use statsd::registry::{MonotonicSecs, Registry};
use timestamps::WallNs;

use crate::amount::Amount;
use crate::key::Key;
use crate::point::Period;
use crate::report::{Reason, Report};
use crate::total::Total;
use ended::Ended;
use inherited::Inherited;
use instances::Instances;
use runs::Runs;
pub(crate) use runs::{Identity, Run, RunId};
pub use saved::SavedRecord;
use stream::{Count, Stream};

/// The points of one export may come in several requests, and their times differ by less than this.
const EXPORT_TIME_MAX: Duration = Duration::from_secs(1);

/// The present time.
#[derive(Clone, Copy, Debug)]
pub struct Now {
    /// On the clock of the registry.
    pub monotonic: MonotonicSecs,
    /// On the clock that start times are compared with.
    pub wall: WallNs,
}

/// A value, and when it was last confirmed.
type Seen<T> = (T, MonotonicSecs);

#[derive(Debug, Default)]
pub(crate) struct Ledger {
    /// The records know of all streams that have started since this time.
    horizon: WallNs,
    pub(crate) runs: Runs,
    pub(crate) instances: Instances,
    pub(crate) inherited: Inherited,
    ended: Ended,
    streams: HashMap<Key, Stream>,
    /// The requests with deltas, by the hash of their content and their address.
    requests: HashMap<Key, Seen<()>>,
    /// The memory that streams have on the heap. Each sweep corrects it for buckets that have changed.
    stream_bytes: usize,
    ttl: Duration,
    bytes_max: usize,
}

/// Whether a time to live that began at `since` has passed.
fn has_expired(since: MonotonicSecs, ttl: Duration, now: Now) -> bool {
    Duration::from_secs(now.monotonic.0.saturating_sub(since.0).into()) > ttl
}

fn forget_expired<T>(table: &mut HashMap<Key, Seen<T>>, ttl: Duration, now: Now) {
    table.retain(|_, (_, seen)| !has_expired(*seen, ttl, now));
    table.shrink_to(2 * table.len());
}

/// The memory of a table, which may be half empty.
fn table_bytes<K, V>(table: &HashMap<K, V>) -> usize {
    2 * table.len() * size_of::<(K, V)>()
}

impl Ledger {
    pub(crate) fn new(horizon: WallNs, ttl: Duration, bytes_max: usize) -> Self {
        Self {
            horizon,
            ttl,
            bytes_max,
            ..Self::default()
        }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.runs.bytes()
            + self.instances.bytes()
            + self.ended.bytes()
            + table_bytes(&self.streams)
            + table_bytes(&self.requests)
            + self.stream_bytes
    }

    pub(crate) fn has_room(&self) -> bool {
        self.bytes() < self.bytes_max
    }

    /// Whether this request arrives for the first time.
    pub(crate) fn admit_request(&mut self, request: Key, now: Now) -> Result<bool, Reason> {
        if !self.has_room() && !self.requests.contains_key(&request) {
            return Err(Reason::Limit);
        }
        Ok(self.requests.insert(request, ((), now.monotonic)).is_none())
    }

    /// Adds the increase of a cumulative point to its total. Without a total, a later point makes up for this one.
    pub(crate) fn count(
        &mut self,
        run: &Run,
        series: Key,
        period: Period,
        amount: Amount,
        total: Result<Total<'_>, Reason>,
        report: &mut Report,
    ) -> Result<(), Reason> {
        let key = series.and(run.identity.resource).at(period.start);
        let next = Count {
            time: period.end,
            amount,
        };

        if let Some(stream) = self.streams.get_mut(&key) {
            if stream.run != run.id {
                stream.run = run.id;
                self.runs.note_stream(run.id, period.start);
            }
            let may_grow = self.stream_bytes < self.bytes_max;
            self.stream_bytes += stream.advance(next, self.ttl, may_grow, total?);
            return Ok(());
        }
        if !self.has_room() {
            return Err(Reason::Limit);
        }

        let has_start = period.start != WallNs::ZERO;
        let has_ended = self.ended.contains(run.identity, period.start);
        let is_known = period.start >= self.horizon && !has_ended;
        let was_missing = period.end > run.record.first_export + EXPORT_TIME_MAX;
        let is_new = has_start && (is_known || was_missing);
        // Without start times, only a fall shows a restart.
        let is_whole = is_new || !has_start;
        let inherited = self
            .inherited
            .baseline(run.identity, series, period.start)
            .filter(|_| !has_ended);
        let first = inherited.clone().unwrap_or_else(|| next.clone());
        let mut stream = Stream::new(run.id, is_whole, first);

        let mut result = Ok(());
        if inherited.is_some() {
            result = total.map(|total| _ = stream.advance(next, self.ttl, true, total));
        } else if !is_new {
            report.baselines += 1;
            report.expired_baselines += u64::from(has_ended);
            result = total.map(drop);
        } else if period.start == period.end {
            stream.withhold(&total?);
        } else {
            total?.add(&next.amount);
        }
        self.runs.note_stream(run.id, period.start);
        self.insert(key, stream);
        result
    }

    fn insert(&mut self, key: Key, stream: Stream) {
        self.stream_bytes += stream.heap_bytes();
        self.streams.insert(key, stream);
    }

    /// Forgets runs and requests after their time to live. Returns whether that has changed a total.
    pub(crate) fn sweep(&mut self, registry: &mut Registry, now: Now) -> bool {
        forget_expired(&mut self.requests, self.ttl, now);
        self.instances.sweep(self.ttl, now);
        self.inherited.sweep(self.ttl, now);
        // The clock may have been set back.
        self.horizon = self.horizon.min(now.wall);

        let gone = self.runs.sweep(self.ttl, now);
        self.ended.add(&gone, self.bytes_max / 4);

        let mut has_counted = false;
        for (_, stream) in self
            .streams
            .extract_if(|_, it| self.runs.seen(it.run).is_none())
        {
            has_counted |= stream.end(registry, now);
        }
        self.streams.shrink_to(2 * self.streams.len());
        self.stream_bytes = self.streams.values().map(Stream::heap_bytes).sum();
        has_counted
    }
}
