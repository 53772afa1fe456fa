//! The amount that a counter or a histogram has counted, and the difference between two such amounts.

use exposition::NativeBucket;
use serde::{Deserialize, Serialize};

/// The finest and the coarsest scale that Prometheus accepts.
const SCALE_MAX: i32 = 8;
const SCALE_MIN: i32 = -4;

#[derive(Clone, Debug, PartialEq, Deserialize, Serialize)]
pub(crate) struct Amount {
    /// The value of a counter, or the sum of a histogram's observations.
    #[serde(with = "bits")]
    pub(crate) sum: f64,
    pub(crate) buckets: Buckets,
}

#[derive(Clone, Debug, PartialEq, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Buckets {
    None,
    Fixed(Box<[u64]>),
    Exponential(Box<Exponential>),
}

/// The rising indexes and the counts of the buckets that are not empty. Bucket `i` is above `2^(i / 2^scale)`.
type Side = Vec<(i64, u64)>;

#[derive(Clone, Debug, PartialEq, Deserialize, Serialize)]
pub(crate) struct Exponential {
    scale: i32,
    zero_count: u64,
    /// The positive and the negative buckets.
    sides: [Side; 2],
}

impl Amount {
    /// The increase since `earlier`. Returns `None` if any count has fallen.
    pub(crate) fn since(&self, earlier: &Self) -> Option<Self> {
        let sum = (self.sum - earlier.sum).clamp(f64::MIN, f64::MAX);
        let buckets = match (&self.buckets, &earlier.buckets) {
            (Buckets::None, Buckets::None) if sum >= 0.0 => Buckets::None,
            (Buckets::Fixed(counts), Buckets::Fixed(before)) if counts.len() == before.len() => {
                let pairs = counts.iter().zip(before);
                let increments = pairs.map(|(count, before)| count.checked_sub(*before));
                Buckets::Fixed(increments.collect::<Option<_>>()?)
            }
            (Buckets::Exponential(buckets), Buckets::Exponential(before)) => {
                Buckets::Exponential(Box::new(buckets.since(before)?))
            }
            _ => return None,
        };
        Some(Self { sum, buckets })
    }

    /// The value of a counter, or the number of a histogram's observations.
    pub(crate) fn size(&self) -> f64 {
        match &self.buckets {
            Buckets::None => self.sum,
            Buckets::Fixed(counts) => counts.iter().map(|count| *count as f64).sum(),
            Buckets::Exponential(buckets) => buckets.count(),
        }
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        match &self.buckets {
            Buckets::None => 0,
            Buckets::Fixed(counts) => size_of_val(&**counts),
            Buckets::Exponential(buckets) => {
                let capacity: usize = buckets.sides.iter().map(Vec::capacity).sum();
                size_of::<Exponential>() + capacity * size_of::<(i64, u64)>()
            }
        }
    }
}

impl Exponential {
    /// Returns `None` if the scale is too coarse for Prometheus.
    pub(crate) fn new(scale: i32, zero_count: u64, sides: [Side; 2]) -> Option<Self> {
        // SDKs give an empty histogram any scale, which must not make the total coarser.
        let is_empty = sides.iter().all(Vec::is_empty);
        let scale = if is_empty { SCALE_MAX } else { scale };
        let given = Self {
            scale,
            zero_count,
            sides,
        };
        (scale >= SCALE_MIN).then(|| given.with_scale(scale.min(SCALE_MAX)))
    }

    pub(crate) fn scale(&self) -> i32 {
        self.scale
    }

    /// The buckets with the indexes of Prometheus, which are one higher.
    pub(crate) fn buckets(&self) -> impl Iterator<Item = (NativeBucket, f64)> {
        let index = |index: i64| {
            index
                .saturating_add(1)
                .clamp(i32::MIN.into(), i32::MAX.into()) as i32
        };
        let [positive, negative] = &self.sides;
        let positive = positive
            .iter()
            .map(move |&(at, count)| (NativeBucket::Positive(index(at)), count));
        let negative = negative
            .iter()
            .map(move |&(at, count)| (NativeBucket::Negative(index(at)), count));
        let all = positive
            .chain(negative)
            .chain([(NativeBucket::Zero, self.zero_count)]);
        all.map(|(bucket, count)| (bucket, count as f64))
    }

    fn count(&self) -> f64 {
        let counts = self.sides.iter().flatten().map(|(_, count)| *count as f64);
        counts.sum::<f64>() + self.zero_count as f64
    }

    /// Merges buckets, to reach a scale that is not finer than the present one.
    fn with_scale(mut self, scale: i32) -> Self {
        let shift = self.scale.abs_diff(scale).min(i64::BITS - 1);
        for side in self.sides.iter_mut().filter(|_| shift > 0) {
            for (index, _) in side.iter_mut() {
                *index >>= shift;
            }
            side.dedup_by(|from, into| {
                let is_same = from.0 == into.0;
                if is_same {
                    into.1 = into.1.saturating_add(from.1);
                }
                is_same
            });
        }
        self.scale = scale;
        self
    }

    fn since(&self, earlier: &Self) -> Option<Self> {
        let scale = self.scale.min(earlier.scale);
        let earlier = earlier.clone().with_scale(scale);
        let mut increase = self.clone().with_scale(scale);
        increase.zero_count = increase.zero_count.checked_sub(earlier.zero_count)?;
        for (side, before) in increase.sides.iter_mut().zip(earlier.sides) {
            let mut buckets = side.iter_mut();
            for (index, count) in before {
                let (_, total) = buckets.find(|(other, _)| *other == index)?;
                *total = total.checked_sub(count)?;
            }
            side.retain(|(_, count)| *count > 0);
        }
        Some(increase)
    }
}

/// Saves a float as its bits. JSON's parser may round, and the next point would then seem to have fallen.
mod bits {
    use serde::{Deserialize, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(number: &f64, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_u64(number.to_bits())
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<f64, D::Error> {
        let number = f64::from_bits(u64::deserialize(deserializer)?);
        if !number.is_finite() {
            return Err(serde::de::Error::custom("a sum is not finite"));
        }
        Ok(number)
    }
}
