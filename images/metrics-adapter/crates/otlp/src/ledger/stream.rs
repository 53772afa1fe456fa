//! Turns the cumulative points of one stream into increments.
//!
//! A fall is a reset, or a point of another process that has the same resource and start time. Either way it starts a
//! further *count*, and each point continues the highest count that it does not fall below.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use statsd::registry::{Registry, SeriesName};
use timestamps::WallNs;

use super::{Now, RunId};
use crate::amount::Amount;
use crate::series::Total;

const COUNTS_MAX: usize = 64;

#[derive(Clone, Debug, Deserialize, Serialize)]
pub(super) struct Stream {
    /// The stream lives as long as this run, because an SDK may leave it out for hours.
    pub(super) run: RunId,
    counts: Vec<Count>,
    /// Whether the first point of a further count has no past that may have been counted.
    is_whole: bool,
    withheld: Option<Box<(SeriesName, Amount)>>,
}

/// The last point of a count.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize)]
pub(super) struct Count {
    pub(super) time: WallNs,
    pub(super) amount: Amount,
}

impl Stream {
    pub(super) fn new(run: RunId, is_whole: bool) -> Self {
        Self {
            run,
            counts: Vec::with_capacity(1),
            is_whole,
            withheld: None,
        }
    }

    pub(super) fn heap_bytes(&self) -> usize {
        let bytes = |count: &Count| size_of::<Count>() + count.amount.heap_bytes();
        let withheld = self
            .withheld
            .iter()
            .map(|it| it.0.bytes() + it.1.heap_bytes());
        self.counts.iter().map(bytes).chain(withheld).sum()
    }

    pub(super) fn begin_at(&mut self, first: Count) {
        if self.counts.len() == COUNTS_MAX {
            self.counts.sort_by_key(|count| count.time);
            self.counts.remove(0);
        }
        self.counts.push(first);
    }

    pub(super) fn withhold(&mut self, first: Count, total: &Total<'_>) {
        self.withheld = Some(Box::new((total.name(), first.amount.clone())));
        self.begin_at(first);
    }

    pub(super) fn advance(&mut self, next: Count, ttl: Duration, mut total: Total<'_>) {
        let covers = |count: &Count| {
            *count == next || count.time > next.time && count.amount.since(&next.amount).is_some()
        };
        if self.counts.iter().any(covers) {
            return;
        }
        if self.counts.iter().all(|count| count.time < next.time) {
            self.withheld = None;
        }

        // A count that has been silent for long has ended with a reset, unless no other one fits.
        let candidates = self.counts.iter_mut().filter_map(|count| {
            let increase = next.amount.since(&count.amount)?;
            Some((count.time + ttl < next.time, increase, count))
        });
        let best = candidates.min_by(|one, other| {
            let by_increase = one.1.size().total_cmp(&other.1.size());
            one.0.cmp(&other.0).then(by_increase)
        });
        match best {
            Some((_, increase, count)) => {
                total.add(&increase);
                *count = next;
            }
            None => {
                if self.is_whole && self.withheld.is_none() {
                    total.add(&next.amount);
                }
                self.begin_at(next);
            }
        }
    }

    /// Counts a withheld point. Returns whether there was one.
    pub(super) fn end(self, registry: &mut Registry, now: Now) -> bool {
        if let Some((name, amount)) = self.withheld.as_deref()
            && let Some(id) = registry.id_of(name)
        {
            Total::new(registry, id, now.monotonic).add(amount);
        }
        self.withheld.is_some()
    }
}
