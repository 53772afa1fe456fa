//! Native (exponential, sparse) histograms.

use std::sync::LazyLock;

#[cfg(test)]
mod tests;

/// Values closer to zero than this count as zero, as in the Go client library.
const ZERO_THRESHOLD: f64 = f64::from_bits((1023 - 128) << 52);
/// Finest and coarsest resolution that the format knows.
const SCHEMA_MAX: i32 = 8;
const SCHEMA_MIN: i32 = -4;
/// Buckets of a histogram that was given no limit of its own.
const BUCKETS_MAX: usize = 4_096;
/// Number of buckets that a histogram may use even at the memory limit, before its resolution is halved.
const BUCKETS_MIN: usize = 16;
/// Buckets of one side in the coarsest resolution, which spans all numbers.
const BUCKETS_COARSEST: usize = 72;

/// Upper bounds of the buckets of the finest schema between one half (without) and one (within);
/// every coarser schema has some of them.
static BOUNDS: LazyLock<[f64; 1 << SCHEMA_MAX]> =
    LazyLock::new(|| std::array::from_fn(|at| 0.5 * (at as f64 / 256.0).exp2()));

/// Observations in exponential buckets: bucket `i` of schema `s` holds values in
/// `(2^((i-1)*2^-s), 2^(i*2^-s)]`, negative values mirrored, and a zero bucket up to the threshold.
/// Source: Prometheus, native histogram specification.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct NativeHistogram {
    schema: i32,
    buckets_max: usize,
    zero_count: f64,
    positive: Vec<(i32, f64)>,
    negative: Vec<(i32, f64)>,
}

/// A bucket of a schema that is given beside it.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum NativeBucket {
    /// The values up to the threshold.
    Zero,
    /// The index of a bucket above zero.
    Positive(i32),
    /// The index of a bucket below zero.
    Negative(i32),
}

/// Buckets in the wire format: runs of adjacent buckets, each with its offset from the previous run.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Spans {
    /// Empty buckets before the run (for the first: index of its first bucket), and its length.
    pub(super) runs: Vec<(i32, u32)>,
    /// Observations of each bucket of each run.
    pub(super) counts: Vec<f64>,
}

// === impl NativeHistogram ===

impl NativeHistogram {
    /// Heap bytes that a histogram may use even at the memory limit.
    pub const BYTES_MIN: usize = 2 * BUCKETS_COARSEST * size_of::<(i32, f64)>();

    /// An empty histogram whose buckets grow by at most `factor` each; `None` when that is not more
    /// than one. With more than `buckets_max` of them its resolution is halved; 0 stands for 4,096.
    #[must_use]
    pub fn new(factor: f64, buckets_max: u32) -> Option<Self> {
        let schema = match factor.log2().log2().floor() {
            // The factor is at most 1, or NaN.
            _ if factor.partial_cmp(&1.0) != Some(std::cmp::Ordering::Greater) => return None,
            fine if fine <= f64::from(-SCHEMA_MAX) => SCHEMA_MAX,
            coarse if coarse >= f64::from(-SCHEMA_MIN) => SCHEMA_MIN,
            between => -(between as i32),
        };
        let buckets_max = match buckets_max as usize {
            0 => BUCKETS_MAX,
            given => given.min(BUCKETS_MAX),
        };
        Some(Self {
            schema,
            buckets_max,
            ..Self::default()
        })
    }

    /// Observes a value `weight` times. A value that is not finite is ignored.
    pub fn observe(&mut self, value: f64, weight: f64) {
        self.observe_in(value, weight, self.buckets_max);
    }

    /// Observes a value within the histogram's current memory or [`Self::BYTES_MIN`], whichever is larger. The
    /// resolution is halved if necessary.
    pub fn observe_within(&mut self, value: f64, weight: f64) {
        let capacity = self.positive.capacity() + self.negative.capacity();
        let buckets_max = capacity.max(BUCKETS_MIN);
        self.observe_in(value, weight, buckets_max.min(self.buckets_max));
        if self.positive.capacity() + self.negative.capacity() > buckets_max {
            self.positive.shrink_to_fit();
            self.negative.shrink_to_fit();
        }
    }

    fn observe_in(&mut self, value: f64, weight: f64, buckets_max: usize) {
        if !value.is_finite() {
            return;
        }
        if value.abs() <= ZERO_THRESHOLD {
            self.zero_count = saturating_add(self.zero_count, weight);
            return;
        }
        let index = index(value.abs(), self.schema);
        let side = if value > 0.0 {
            &mut self.positive
        } else {
            &mut self.negative
        };
        match side.binary_search_by_key(&index, |(index, _)| *index) {
            Ok(at) => side[at].1 = saturating_add(side[at].1, weight),
            Err(at) => {
                side.insert(at, (index, weight));
                while self.positive.len() + self.negative.len() > buckets_max
                    && self.schema > SCHEMA_MIN
                {
                    self.limit_schema(self.schema - 1);
                }
            }
        }
    }

    /// Adds counts to the buckets that exist, in one pass, and returns the other counts. The indexes of each side must
    /// rise, and `schema` must be at least as fine as the histogram's.
    pub fn add_to_existing(
        &mut self,
        schema: i32,
        counts: impl Iterator<Item = (NativeBucket, f64)>,
    ) -> Vec<(NativeBucket, f64)> {
        let shift = schema.abs_diff(self.schema);
        let mut positive = &mut self.positive[..];
        let mut negative = &mut self.negative[..];
        let mut others = Vec::new();
        for (bucket, count) in counts {
            let total = match bucket {
                NativeBucket::Zero => Some(&mut self.zero_count),
                NativeBucket::Positive(index) => skip_to(&mut positive, index, shift),
                NativeBucket::Negative(index) => skip_to(&mut negative, index, shift),
            };
            match total {
                Some(total) => *total = saturating_add(*total, count),
                None => others.push((bucket, count)),
            }
        }
        others
    }

    /// Halves the resolution until it is no finer than `schema`.
    pub fn limit_schema(&mut self, schema: i32) {
        while self.schema > schema.max(SCHEMA_MIN) {
            self.schema -= 1;
            halve(&mut self.positive);
            halve(&mut self.negative);
        }
    }

    /// Resolution: `2^schema` buckets to a power of two.
    #[must_use]
    pub fn schema(&self) -> i32 {
        self.schema
    }

    /// Width of the zero bucket to either side.
    #[must_use]
    pub fn zero_threshold(&self) -> f64 {
        ZERO_THRESHOLD
    }

    /// Observations in the zero bucket.
    #[must_use]
    pub fn zero_count(&self) -> f64 {
        self.zero_count
    }

    /// Index and observations of the buckets above zero, rising.
    #[must_use]
    pub fn positive(&self) -> &[(i32, f64)] {
        &self.positive
    }

    /// Index and observations of the buckets below zero, away from it.
    #[must_use]
    pub fn negative(&self) -> &[(i32, f64)] {
        &self.negative
    }

    /// All observations.
    #[must_use]
    pub fn count(&self) -> f64 {
        self.positive
            .iter()
            .chain(&self.negative)
            .fold(self.zero_count, |sum, (_, count)| {
                saturating_add(sum, *count)
            })
    }

    /// Bytes on the heap.
    #[must_use]
    pub fn bytes(&self) -> usize {
        (self.positive.capacity() + self.negative.capacity()) * size_of::<(i32, f64)>()
    }
}

// === impl NativeBucket ===

impl NativeBucket {
    /// A finite value from the middle of the bucket.
    #[must_use]
    pub fn middle(self, schema: i32) -> f64 {
        let powers_per_bucket = (-f64::from(schema)).exp2();
        let middle = |index: i32| {
            ((f64::from(index) - 0.5) * powers_per_bucket)
                .exp2()
                .min(f64::MAX)
        };
        match self {
            Self::Zero => 0.0,
            Self::Positive(index) => middle(index),
            Self::Negative(index) => -middle(index),
        }
    }
}

// === impl Spans ===

impl Spans {
    /// Filling a gap of up to two buckets with zeros takes fewer bytes than starting a new span.
    pub(super) fn fill(&mut self, buckets: &[(i32, f64)]) {
        self.runs.clear();
        self.counts.clear();
        let mut next = 0;
        for &(index, count) in buckets {
            let gap = index - next;
            match self.runs.last_mut() {
                Some((_, length)) if gap <= 2 => {
                    *length += gap.unsigned_abs() + 1;
                    self.counts
                        .resize(self.counts.len() + gap.unsigned_abs() as usize, 0.0);
                }
                _ => self.runs.push((gap, 1)),
            }
            self.counts.push(count);
            next = index + 1;
        }
    }
}

/// The bucket of a value above [`ZERO_THRESHOLD`]; such a value is never subnormal.
fn index(value: f64, schema: i32) -> i32 {
    let bits = value.to_bits();
    let exponent = (bits >> 52) as i32 - 1022;
    let fraction = f64::from_bits(bits & ((1 << 52) - 1) | 1022 << 52);
    if schema > 0 {
        let step = 1 << (SCHEMA_MAX - schema);
        let above = BOUNDS.partition_point(|bound| *bound < fraction) as i32;
        // Rounded up to a bound that this schema has.
        (above + step - 1) / step + (exponent - 1) * (1 << schema)
    } else {
        let power = exponent - i32::from(fraction == 0.5);
        (power + (1 << -schema) - 1) >> -schema
    }
}

/// Skips the buckets below `index`, which belongs to a schema that is finer by `shift`. Returns the count of its bucket.
fn skip_to<'s>(side: &'s mut &mut [(i32, f64)], index: i32, shift: u32) -> Option<&'s mut f64> {
    let index = (index.saturating_sub(1) >> shift) + 1;
    while side.first()?.0 < index {
        side.split_off_first_mut();
    }
    let (found, count) = side.first_mut()?;
    (*found == index).then_some(count)
}

/// Adds counts, and saturates at the largest float, because a page cannot show an infinite count.
fn saturating_add(count: f64, more: f64) -> f64 {
    (count + more).min(f64::MAX)
}

/// Merges each bucket with an odd index into the one after it.
fn halve(buckets: &mut Vec<(i32, f64)>) {
    for (index, _) in buckets.iter_mut() {
        *index = (*index + 1) >> 1;
    }
    buckets.dedup_by(|from, into| {
        let same = from.0 == into.0;
        if same {
            into.1 = saturating_add(into.1, from.1);
        }
        same
    });
}
