//! Remembers what each sender has reported, so that nothing is counted twice.
//!
//! A cumulative point counts by its increase over its *baseline*, which is the previous point of its stream. A stream
//! is a series with one instance id and one start time. A delta counts unless its request was seen before.
//!
//! The first point of a stream counts in full, unless an earlier process or an expired record may have counted a part
//! of it. That is ruled out if the stream began after the *horizon*, or if earlier exports of its sender lacked it.

mod saved;
mod senders;

use std::time::Duration;

use hashbrown::HashMap;
use serde::{Deserialize, Serialize};
use statsd::registry::MonotonicSecs;
use timestamps::WallNs;

use crate::amount::Amount;
use crate::key::Key;
use crate::point::Period;
use crate::report::{Reason, Report};
pub use saved::SavedRecord;
pub(crate) use senders::{Identity, Sender};
use senders::{SenderId, Senders};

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

#[derive(Debug)]
pub(crate) struct Ledger {
    /// The records are complete for all streams that have started since this time.
    horizon: WallNs,
    /// The horizon before any record has expired.
    first_horizon: WallNs,
    senders: Senders,
    baselines: HashMap<Key, Baseline>,
    /// When each metric with deltas has arrived, by the hash of its content.
    deltas: HashMap<Key, MonotonicSecs>,
    bucket_bytes: usize,
    bytes_max: usize,
}

#[derive(Clone, Debug, Deserialize, Serialize)]
struct Baseline {
    /// The baseline lives as long as this sender, because an SDK may leave out a stream for hours.
    sender: SenderId,
    time: WallNs,
    amount: Amount,
}

/// Whether a time to live that began at `since` has passed.
fn has_expired(since: MonotonicSecs, ttl: Duration, now: Now) -> bool {
    Duration::from_secs(now.monotonic.0.saturating_sub(since.0).into()) > ttl
}

/// The memory of a table, which may be half empty.
fn table_bytes<K, V>(table: &HashMap<K, V>) -> usize {
    2 * table.len() * size_of::<(K, V)>()
}

impl Ledger {
    pub(crate) fn new(horizon: WallNs, bytes_max: usize) -> Self {
        Self {
            horizon,
            first_horizon: horizon,
            senders: Senders::default(),
            baselines: HashMap::new(),
            deltas: HashMap::new(),
            bucket_bytes: 0,
            bytes_max,
        }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.senders.bytes()
            + table_bytes(&self.baselines)
            + table_bytes(&self.deltas)
            + self.bucket_bytes
    }

    fn has_room(&self) -> bool {
        self.bytes() < self.bytes_max
    }

    /// Finds the sender that has used one of these periods' start times, or adds one.
    pub(crate) fn identify(
        &mut self,
        identity: Identity,
        periods: impl Iterator<Item = Period>,
        now: Now,
    ) -> Result<Sender, Reason> {
        let has_room = self.has_room();
        let sender = self.senders.identify(identity, periods, has_room, now);
        sender.ok_or(Reason::Limit)
    }

    /// Lets later requests be recognised by this period. Must be called for the first point of each metric.
    pub(crate) fn note_period(
        &mut self,
        sender: &Sender,
        period: Period,
        is_cumulative: bool,
        now: Now,
        report: &mut Report,
    ) {
        let has_room = self.has_room();
        let is_shared = self.senders.mark_start(sender, period.start, has_room, now);
        report.shared_starts += u64::from(is_shared);
        if !is_cumulative && has_room {
            self.senders.mark(sender, period.end, now);
        }
    }

    /// Whether a request of this instance has arrived within the time to live.
    pub(crate) fn is_alive(&self, identity: Identity) -> bool {
        self.senders.is_alive(identity)
    }

    /// Whether deltas with this content arrive for the first time.
    pub(crate) fn admit_deltas(&mut self, content: Key, now: Now) -> Result<bool, Reason> {
        if !self.has_room() && !self.deltas.contains_key(&content) {
            return Err(Reason::Limit);
        }
        Ok(self.deltas.insert(content, now.monotonic).is_none())
    }

    /// Passes the increase of a cumulative point to `add`, or `None` if the point counts nothing. The point becomes the
    /// baseline unless `add` fails, so a later point makes up for a rejected one.
    pub(crate) fn count(
        &mut self,
        sender: &Sender,
        series: Key,
        (period, amount): (Period, Amount),
        report: &mut Report,
        add: impl FnOnce(Option<&Amount>) -> Result<(), Reason>,
    ) -> Result<(), Reason> {
        let stream = series.and(sender.identity.instance_key()).at(period.start);
        let has_room = self.has_room();
        let next = Baseline {
            sender: sender.id,
            time: period.end,
            amount,
        };

        let Some(baseline) = self.baselines.get_mut(&stream) else {
            if !has_room {
                return Err(Reason::Limit);
            }
            let is_new =
                period.start >= self.horizon || period.end > sender.first_export + EXPORT_TIME_MAX;
            if is_new {
                add(Some(&next.amount))?;
                self.insert(stream, period.start, next);
                return Ok(());
            }
            report.baselines += 1;
            report.expired_baselines += u64::from(period.start >= self.first_horizon);
            self.insert(stream, period.start, next);
            return add(None);
        };

        if baseline.sender != sender.id {
            baseline.sender = sender.id;
            self.senders.note_stream(sender.id, period.start);
        }
        let has_only_id = period.start == WallNs::ZERO && sender.identity.instance.is_some();
        match next.amount.since(&baseline.amount) {
            Some(increase) => add(Some(&increase))?,
            // A later request has overtaken this one.
            None if period.end < baseline.time => return Ok(()),
            // Without start times, only a fall shows a restart.
            None if has_only_id => add(Some(&next.amount))?,
            None => return Err(Reason::Ambiguous),
        }
        self.bucket_bytes =
            self.bucket_bytes + next.amount.heap_bytes() - baseline.amount.heap_bytes();
        *baseline = next;
        Ok(())
    }

    fn insert(&mut self, stream: Key, start: WallNs, baseline: Baseline) {
        self.senders.note_stream(baseline.sender, start);
        self.bucket_bytes += baseline.amount.heap_bytes();
        self.baselines.insert(stream, baseline);
    }

    /// Forgets senders and requests after their time to live.
    pub(crate) fn sweep(&mut self, ttl: Duration, now: Now) {
        self.deltas.retain(|_, seen| !has_expired(*seen, ttl, now));
        self.deltas.shrink_to(2 * self.deltas.len());

        if let Some(latest_start) = self.senders.sweep(ttl, now) {
            // A sender whose clock is ahead must not make all new senders look old.
            let after_start = (latest_start + Duration::from_nanos(1)).min(now.wall - ttl / 2);
            self.horizon = self.horizon.max(after_start);
            self.baselines
                .retain(|_, it| self.senders.contains(it.sender));
            self.baselines.shrink_to(2 * self.baselines.len());
            self.bucket_bytes = self
                .baselines
                .values()
                .map(|it| it.amount.heap_bytes())
                .sum();
        }
        // The clock may have been set back.
        self.horizon = self.horizon.min(now.wall);
    }
}
