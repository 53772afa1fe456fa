//! Estimates quantiles of a stream with limited errors and little memory.
//!
//! Source: Cormode, Korn, Muthukrishnan, Srivastava, "Effective computation of biased quantiles over data streams"
//! (2005), section on targeted quantiles. The paper has no weights. Here a value that came `w` times is stored as its
//! last copy, which stands for `w - 1` observations, and its first copy.

use std::iter::{Peekable, Rev};
use std::slice;

#[cfg(test)]
mod tests;

/// Maximum number of tuples of a stream. Beyond it errors grow instead: a target with an error of zero would keep every
/// value.
pub(super) const TUPLES_MAX: usize = 4_096;

/// Observations, summed up in tuples.
#[derive(Clone, Debug, Default)]
pub(super) struct Stream {
    /// The highest value comes first.
    tuples: Vec<Tuple>,
    total: f64,
}

/// A value that stands for itself and for observations below it.
#[derive(Clone, Copy, Debug, Default)]
struct Tuple {
    value: f64,
    /// Number of observations above the next lower tuple, up to this value.
    width: f64,
    /// Number of further observations that may be below this value.
    delta: f64,
}

/// The tuples of a stream and the observations of a batch together, the highest value first.
struct Merged<'a> {
    tuples: Peekable<slice::Iter<'a, Tuple>>,
    /// Values with their weights, sorted by value.
    batch: Peekable<Rev<slice::Iter<'a, (f64, f64)>>>,
    /// The first copy of a value whose last copy was the previous tuple.
    first_copy: Option<Tuple>,
    /// How many observations between the previous tuple and the next lower one may be on either side of a new value.
    uncertain: f64,
}

/// A quantile with its error, prepared for [`width_max`].
struct Target {
    rank: f64,
    width_at_rank: f64,
    /// How much wider a tuple may be for each rank that it is above the target.
    width_above: f64,
    width_below: f64,
}

// === impl Stream ===

impl Stream {
    /// Adds values with their weights, sorted by value. Keeps at most `tuples_max` tuples, two or more, even if errors
    /// grow.
    pub(super) fn merge(
        &mut self,
        batch: &[(f64, f64)],
        quantiles: &[(f64, f64)],
        tuples_max: usize,
    ) {
        let weights: f64 = batch.iter().map(|(_, weight)| weight).sum();
        self.total = (self.total + weights).min(f64::MAX);
        let targets: Vec<Target> = quantiles
            .iter()
            .map(|&(quantile, error)| Target::new(quantile, error, self.total))
            .collect();

        // Once a stream has many observations, its number of tuples hardly changes.
        let capacity = self.tuples.len() + self.tuples.len() / 8 + 1;
        let merged = Merged::new(&self.tuples, batch);
        self.tuples = compress(merged, self.total, &targets, 0.0, capacity);

        let mut width_min = 4.0 * (self.total / tuples_max as f64);
        while self.tuples.len() > tuples_max && width_min < f64::INFINITY {
            let tuples = self.tuples.iter().copied();
            self.tuples = compress(tuples, self.total, &targets, width_min, tuples_max);
            width_min *= 2.0;
        }
        // Weights near the largest number cannot be told apart. The lowest and the highest value are kept.
        if let Some(excess @ 1..) = self.tuples.len().checked_sub(tuples_max) {
            self.tuples.drain(1..=excess);
        }
        let room = self.tuples.len() + self.tuples.len() / 8;
        self.tuples.shrink_to(room.min(tuples_max));
    }

    /// The value whose rank is most certainly near that of a quantile; NaN without observations.
    pub(super) fn query(&self, quantile: f64) -> f64 {
        let rank = (quantile * self.total).ceil();
        let mut best = f64::NAN;
        let mut best_distance = f64::INFINITY;

        // A value may have several tuples. These are the highest rank that its first copy may have, and the lowest rank
        // that its last copy may have.
        let mut value = f64::NAN;
        let mut first = 0.0;
        let mut last = 0.0;
        for tuple in self.tuples.iter().rev() {
            last += tuple.width;
            if tuple.value != value {
                value = tuple.value;
                first = last + tuple.delta;
            }
            let distance = (first - rank).max(rank - last).max(0.0);
            if distance < best_distance {
                best = value;
                best_distance = distance;
            }
        }
        best
    }

    /// Removes all observations, and keeps the memory for later ones.
    pub(super) fn clear(&mut self) {
        self.tuples.clear();
        self.total = 0.0;
    }

    /// Replaces the observations by those of another stream, and keeps the memory.
    pub(super) fn copy(&mut self, other: &Self) {
        self.tuples.clear();
        self.tuples.extend_from_slice(&other.tuples);
        self.total = other.total;
    }

    /// Bytes on the heap for a number of tuples.
    pub(super) const fn bytes_of(tuples: usize) -> usize {
        tuples * size_of::<Tuple>()
    }

    /// Bytes on the heap.
    pub(super) fn bytes(&self) -> usize {
        self.tuples.capacity() * size_of::<Tuple>()
    }
}

/// Joins tuples with the next higher one where the errors of all targets allow it, and where the result is not wider
/// than `width_min`. The lowest value stays a tuple of its own.
fn compress(
    mut tuples: impl Iterator<Item = Tuple>,
    total: f64,
    targets: &[Target],
    width_min: f64,
    capacity: usize,
) -> Vec<Tuple> {
    let Some(mut kept) = tuples.next() else {
        return Vec::new();
    };
    let mut compressed = Vec::with_capacity(capacity);
    // This width is allowed at any rank, so most tuples need no closer look.
    let width_anywhere = targets
        .iter()
        .map(|target| target.width_at_rank)
        .fold(f64::INFINITY, f64::min)
        .max(width_min);

    let mut rank = total - kept.width;
    let mut joined = None;
    for tuple in tuples {
        let high = rank + kept.width + kept.delta;
        rank -= tuple.width;
        let width = tuple.width + kept.width + kept.delta;
        if width <= width_anywhere || width <= width_max(targets, rank, high, total) {
            kept.width += tuple.width;
            joined = Some(tuple);
        } else {
            compressed.push(kept);
            kept = tuple;
            joined = None;
        }
    }

    if let Some(lowest) = joined {
        kept.width -= lowest.width;
        compressed.push(kept);
        kept = lowest;
    }
    compressed.push(kept);
    compressed
}

/// How wide a tuple between two ranks may be, so that every target keeps its error.
///
/// The paper looks only at one end of the tuple, which can exceed the error of a target inside it.
#[inline]
fn width_max(targets: &[Target], low: f64, high: f64, total: f64) -> f64 {
    let mut width_max = f64::INFINITY;
    for target in targets {
        let width = if target.rank < low {
            target.width_above * low
        } else if target.rank > high {
            target.width_below * (total - high)
        } else {
            target.width_at_rank
        };
        width_max = width_max.min(width);
    }
    width_max
}

// === impl Target ===

impl Target {
    fn new(quantile: f64, error: f64, total: f64) -> Self {
        Self {
            rank: quantile * total,
            width_at_rank: 2.0 * error * total,
            width_above: 2.0 * error / quantile,
            width_below: 2.0 * error / (1.0 - quantile),
        }
    }
}

// === impl Merged ===

impl<'a> Merged<'a> {
    fn new(tuples: &'a [Tuple], batch: &'a [(f64, f64)]) -> Self {
        Self {
            tuples: tuples.iter().peekable(),
            batch: batch.iter().rev().peekable(),
            first_copy: None,
            uncertain: 0.0,
        }
    }
}

impl Iterator for Merged<'_> {
    type Item = Tuple;

    #[inline]
    fn next(&mut self) -> Option<Tuple> {
        if let Some(first_copy) = self.first_copy.take() {
            return Some(first_copy);
        }

        let next_tuple = self.tuples.peek();
        let value = self.batch.peek().map(|(value, _)| *value);
        if let Some(tuple) = next_tuple
            && value.is_none_or(|value| tuple.value > value)
        {
            let tuple = **tuple;
            self.tuples.next();
            self.uncertain = (tuple.width + tuple.delta - 1.0).max(0.0);
            return Some(tuple);
        }

        // Below the lowest tuple, ranks are known exactly.
        let delta = if next_tuple.is_some() {
            self.uncertain
        } else {
            0.0
        };
        let &(value, weight) = self.batch.next()?;
        let tuple = Tuple {
            value,
            width: weight.min(1.0),
            delta,
        };
        if weight <= 1.0 {
            return Some(tuple);
        }
        self.first_copy = Some(tuple);
        Some(Tuple {
            width: weight - 1.0,
            ..tuple
        })
    }
}
