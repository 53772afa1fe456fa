//! Estimates quantiles of a stream with limited errors and little memory.
//!
//! Source: Cormode, Korn, Muthukrishnan, Srivastava, "Effective computation of biased quantiles over data streams"
//! (2005), section on targeted quantiles. The paper has no weights. Here a value that came `w` times is stored as its
//! last copy, which stands for `w - 1` observations, and its first copy.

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

/// Takes tuples from the highest value to the lowest. Joins each with the next higher one if the errors of all targets
/// allow it.
struct Compressor<'a> {
    targets: &'a [Target],
    total: f64,
    /// This width is allowed at any rank, so narrow tuples need no closer look.
    width_anywhere: f64,
    finished: Vec<Tuple>,
    /// The tuple that lower ones may still join.
    open: Option<Tuple>,
    /// The previous tuple, if it has joined the open one.
    joined: Option<Tuple>,
    /// Number of observations below the open tuple.
    rank: f64,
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
        let compressor = Compressor::new(&targets, self.total, 0.0, capacity);
        self.tuples = compressor.merge(&self.tuples, batch);

        let mut width_min = 4.0 * (self.total / tuples_max as f64);
        while self.tuples.len() > tuples_max && width_min < f64::INFINITY {
            let compressor = Compressor::new(&targets, self.total, width_min, tuples_max);
            self.tuples = compressor.merge(&self.tuples, &[]);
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

// === impl Compressor ===

impl<'a> Compressor<'a> {
    /// Tuples are joined up to `width_min`, even if that exceeds the errors of the targets.
    fn new(targets: &'a [Target], total: f64, width_min: f64, capacity: usize) -> Self {
        let width_anywhere = targets
            .iter()
            .map(|target| target.width_at_rank)
            .fold(f64::INFINITY, f64::min)
            .max(width_min);
        Self {
            targets,
            total,
            width_anywhere,
            finished: Vec::with_capacity(capacity),
            open: None,
            joined: None,
            rank: total,
        }
    }

    /// Compresses the tuples of a stream together with a batch of weighted values, which is sorted by value.
    fn merge(mut self, tuples: &[Tuple], mut batch: &[(f64, f64)]) -> Vec<Tuple> {
        // How many observations between two tuples may be on either side of a new value.
        let mut uncertain = 0.0;
        for &tuple in tuples {
            let unmerged = batch;
            let mut weight = 0.0;
            while let [lower @ .., highest] = batch
                && highest.0 >= tuple.value
            {
                weight += highest.1;
                batch = lower;
            }
            self.push_run(&unmerged[batch.len()..], weight, uncertain);

            self.push(tuple);
            uncertain = (tuple.width + tuple.delta - 1.0).max(0.0);
        }

        // Below the lowest tuple, ranks are known exactly.
        self.push_values(batch, 0.0);
        self.finish()
    }

    /// Adds the new values between two tuples, which have `weight` together. They usually all fit into the open tuple,
    /// so one check replaces a check for each value.
    #[inline(always)]
    fn push_run(&mut self, run: &[(f64, f64)], weight: f64, delta: f64) {
        if !run.is_empty() && !self.widen(weight) {
            self.push_values(run, delta);
        }
    }

    /// Adds the last copy and the first copy of each value.
    #[inline(always)]
    fn push_values(&mut self, values: &[(f64, f64)], delta: f64) {
        for &(value, weight) in values.iter().rev() {
            let first_copy = Tuple {
                value,
                width: weight.min(1.0),
                delta,
            };
            if weight > 1.0 {
                self.push(Tuple {
                    width: weight - 1.0,
                    ..first_copy
                });
            }
            self.push(first_copy);
        }
    }

    #[inline(always)]
    fn push(&mut self, tuple: Tuple) {
        if self.widen(tuple.width) {
            self.joined = Some(tuple);
            return;
        }
        if let Some(full) = self.open.replace(tuple) {
            self.finished.push(full);
        }
        self.joined = None;
        self.rank -= tuple.width;
    }

    /// Adds lower observations to the open tuple. Returns false, and changes nothing, if it would become too wide.
    #[inline(always)]
    fn widen(&mut self, observations: f64) -> bool {
        let Some(open) = &mut self.open else {
            return false;
        };
        let high = self.rank + open.width + open.delta;
        let low = self.rank - observations;
        let width = observations + open.width + open.delta;
        let fits =
            width <= self.width_anywhere || width <= width_max(self.targets, low, high, self.total);
        if fits {
            open.width += observations;
            self.rank = low;
        }
        fits
    }

    /// Returns all tuples. The lowest value stays a tuple of its own.
    fn finish(mut self) -> Vec<Tuple> {
        if let (Some(open), Some(lowest)) = (&mut self.open, self.joined) {
            open.width -= lowest.width;
        }
        self.finished.extend(self.open);
        self.finished.extend(self.joined);
        self.finished
    }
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
        if width < width_max {
            width_max = width;
        }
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
