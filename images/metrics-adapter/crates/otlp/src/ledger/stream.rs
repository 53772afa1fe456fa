//! Turns the cumulative points of one stream into increments.
//!
//! A fall is a reset, or a point of another process that has the same resource and start time. Either way it starts a
//! further *count*, and each point continues the highest count that it does not fall below.

use std::cmp::Reverse;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use statsd::registry::{Registry, SeriesName};
use timestamps::WallNs;

use super::{Now, RunId};
use crate::amount::Amount;
use crate::total::Total;

const COUNTS_MAX: usize = 64;

#[derive(Clone, Debug, Deserialize, Serialize)]
pub(super) struct Stream {
    /// The stream lives as long as this run, because an SDK may leave it out for hours.
    pub(super) run: RunId,
    /// Most streams have only this count.
    first: Count,
    further: Vec<Count>,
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

impl Count {
    fn bytes(&self) -> usize {
        size_of::<Self>() + self.amount.heap_bytes()
    }
}

impl Stream {
    pub(super) fn new(run: RunId, is_whole: bool, first: Count) -> Self {
        Self {
            run,
            first,
            further: Vec::new(),
            is_whole,
            withheld: None,
        }
    }

    pub(super) fn heap_bytes(&self) -> usize {
        let withheld = self
            .withheld
            .iter()
            .map(|it| it.0.bytes() + it.1.heap_bytes());
        let further = self.further.iter().map(Count::bytes);
        self.first.amount.heap_bytes() + further.chain(withheld).sum::<usize>()
    }

    pub(super) fn withhold(&mut self, total: &Total<'_>) {
        self.withheld = Some(Box::new((total.name(), self.first.amount.clone())));
    }

    /// Returns the memory that a further count takes. Without room, it replaces the one that was silent longest.
    pub(super) fn advance(
        &mut self,
        next: Count,
        ttl: Duration,
        may_grow: bool,
        mut total: Total<'_>,
    ) -> usize {
        let covers = |count: &Count| {
            *count == next || count.time > next.time && count.amount.since(&next.amount).is_some()
        };
        if covers(&self.first) || self.further.iter().any(covers) {
            return 0;
        }
        if self.first.time < next.time {
            self.withheld = None;
        }

        // A count that has been silent for long has ended with a reset, unless no other one fits.
        let counts = std::iter::once(&mut self.first).chain(&mut self.further);
        let candidates = counts.filter_map(|count| {
            let increase = next.amount.since(&count.amount)?;
            Some((count.time + ttl < next.time, increase, count))
        });
        let best = candidates.min_by(|one, other| {
            let by_increase = one.1.size().total_cmp(&other.1.size());
            one.0.cmp(&other.0).then(by_increase)
        });
        if let Some((_, increase, count)) = best {
            total.add(&increase);
            *count = next;
            return 0;
        }

        if self.is_whole && self.withheld.is_none() {
            total.add(&next.amount);
        }
        if !may_grow || self.further.len() >= COUNTS_MAX {
            self.further.sort_by_key(|count| Reverse(count.time));
            self.further.pop();
        }
        let bytes = next.bytes();
        self.further.push(next);
        bytes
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
