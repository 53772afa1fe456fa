//! Decodes and checks one data point. The messages have only the fields of `metrics.proto` that are used.

use prost::{Message, Oneof};
use timestamps::WallNs;

use crate::amount::{Amount, Buckets, Exponential};
use crate::request::Kind;
use crate::wire::{Malformed, decode, nested};

/// The flag of a point that only marks the end of its series.
const NO_RECORDED_VALUE: u32 = 1;
const QUANTILES_MAX: usize = 64;

/// The period that a point describes, on the clock of its sender.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Period {
    /// Zero if it is unknown.
    pub(crate) start: WallNs,
    pub(crate) end: WallNs,
}

pub(crate) struct Point {
    pub(crate) period: Period,
    pub(crate) value: Value,
}

pub(crate) enum Value {
    /// The value of a gauge, or of a sum that can fall.
    Number(f64),
    /// The value of a counter or a histogram. Only a histogram with fixed buckets has bounds.
    Total { amount: Amount, bounds: Vec<f64> },
    Summary {
        quantiles: Vec<(f64, f64)>,
        sum: f64,
        count: f64,
    },
}

/// The fields that all types of point have.
#[derive(Message)]
struct Times {
    #[prost(fixed64, tag = "2")]
    start: u64,
    #[prost(fixed64, tag = "3")]
    end: u64,
}

#[derive(Message)]
struct NumberPoint {
    #[prost(fixed64, tag = "2")]
    start: u64,
    #[prost(fixed64, tag = "3")]
    end: u64,
    #[prost(oneof = "Number", tags = "4, 6")]
    value: Option<Number>,
    #[prost(uint32, tag = "8")]
    flags: u32,
}

#[derive(Oneof)]
enum Number {
    #[prost(double, tag = "4")]
    Float(f64),
    #[prost(sfixed64, tag = "6")]
    Integer(i64),
}

#[derive(Message)]
struct HistogramPoint {
    #[prost(fixed64, tag = "4")]
    count: u64,
    #[prost(double, tag = "5")]
    sum: f64,
    #[prost(fixed64, repeated, tag = "6")]
    counts: Vec<u64>,
    #[prost(double, repeated, tag = "7")]
    bounds: Vec<f64>,
    #[prost(uint32, tag = "10")]
    flags: u32,
}

#[derive(Message)]
struct ExponentialPoint {
    #[prost(double, tag = "5")]
    sum: f64,
    #[prost(sint32, tag = "6")]
    scale: i32,
    #[prost(fixed64, tag = "7")]
    zero_count: u64,
    #[prost(message, required, tag = "8")]
    positive: DenseBuckets,
    #[prost(message, required, tag = "9")]
    negative: DenseBuckets,
    #[prost(uint32, tag = "10")]
    flags: u32,
}

#[derive(Message)]
struct DenseBuckets {
    #[prost(sint32, tag = "1")]
    offset: i32,
    #[prost(uint64, repeated, tag = "2")]
    counts: Vec<u64>,
}

#[derive(Message)]
struct SummaryPoint {
    #[prost(fixed64, tag = "4")]
    count: u64,
    #[prost(double, tag = "5")]
    sum: f64,
    #[prost(message, repeated, tag = "6")]
    quantiles: Vec<Quantile>,
    #[prost(uint32, tag = "8")]
    flags: u32,
}

#[derive(Message)]
struct Quantile {
    #[prost(double, tag = "1")]
    quantile: f64,
    #[prost(double, tag = "2")]
    value: f64,
}

/// The encoded attributes of a point.
pub(crate) fn attributes(
    kind: Kind,
    point: &[u8],
) -> impl Iterator<Item = Result<&[u8], Malformed>> {
    let number = match kind {
        Kind::Gauge | Kind::Level | Kind::Counter | Kind::Summary => 7,
        Kind::Histogram => 9,
        Kind::ExponentialHistogram => 1,
    };
    nested(point, number)
}

impl Period {
    pub(crate) fn read(point: &[u8]) -> Result<Self, Malformed> {
        let times: Times = decode(point)?;
        Ok(Self::new(times.start, times.end))
    }

    fn new(start: u64, end: u64) -> Self {
        Self {
            start: WallNs::new(start),
            end: WallNs::new(end),
        }
    }
}

impl Point {
    /// Returns `None` for a point that is marked as having no value.
    pub(crate) fn read(kind: Kind, point: &[u8]) -> Result<Option<Self>, Malformed> {
        let (period, value) = match kind {
            Kind::Gauge | Kind::Level | Kind::Counter => {
                let number: NumberPoint = decode(point)?;
                (Period::new(number.start, number.end), number.checked(kind)?)
            }
            Kind::Histogram => (
                Period::read(point)?,
                decode::<HistogramPoint>(point)?.checked()?,
            ),
            Kind::ExponentialHistogram => (
                Period::read(point)?,
                decode::<ExponentialPoint>(point)?.checked()?,
            ),
            Kind::Summary => (
                Period::read(point)?,
                decode::<SummaryPoint>(point)?.checked()?,
            ),
        };
        Ok(value.map(|value| Self { period, value }))
    }
}

impl NumberPoint {
    fn checked(self, kind: Kind) -> Result<Option<Value>, Malformed> {
        if self.flags & NO_RECORDED_VALUE != 0 {
            return Ok(None);
        }
        let number = match self.value.ok_or(Malformed)? {
            Number::Float(number) => number,
            Number::Integer(number) => number as f64,
        };
        if kind != Kind::Counter {
            return Ok(Some(Value::Number(number)));
        }
        require(number >= 0.0)?;
        total(number, Buckets::None, Vec::new())
    }
}

impl HistogramPoint {
    fn checked(mut self) -> Result<Option<Value>, Malformed> {
        if self.flags & NO_RECORDED_VALUE != 0 {
            return Ok(None);
        }
        if self.counts.is_empty() {
            self.counts.push(self.count);
        }
        require(self.counts.len() == self.bounds.len() + 1)?;

        // Users may configure infinity as a bound, although the last bucket already has it.
        if self
            .bounds
            .pop_if(|bound| *bound == f64::INFINITY)
            .is_some()
        {
            require(self.counts.pop() == Some(0))?;
        }
        require(self.bounds.iter().all(|bound| bound.is_finite()))?;
        require(self.bounds.is_sorted_by(|lower, upper| lower < upper))?;
        total(self.sum, Buckets::Fixed(self.counts.into()), self.bounds)
    }
}

impl ExponentialPoint {
    fn checked(self) -> Result<Option<Value>, Malformed> {
        if self.flags & NO_RECORDED_VALUE != 0 {
            return Ok(None);
        }
        let sides = [self.positive, self.negative].map(|side| {
            let numbered = (i64::from(side.offset)..).zip(side.counts);
            numbered.filter(|(_, count)| *count > 0).collect()
        });
        let buckets = Exponential::new(self.scale, self.zero_count, sides).ok_or(Malformed)?;
        total(
            self.sum,
            Buckets::Exponential(Box::new(buckets)),
            Vec::new(),
        )
    }
}

impl SummaryPoint {
    fn checked(self) -> Result<Option<Value>, Malformed> {
        if self.flags & NO_RECORDED_VALUE != 0 {
            return Ok(None);
        }
        let mut quantiles = Vec::from_iter(self.quantiles.iter().map(|it| (it.quantile, it.value)));
        quantiles.sort_by(|one, next| one.0.total_cmp(&next.0));
        quantiles.dedup_by(|next, one| next.0 == one.0);
        require(self.sum.is_finite() && quantiles.len() <= QUANTILES_MAX)?;
        require(
            quantiles
                .iter()
                .all(|(quantile, _)| (0.0..=1.0).contains(quantile)),
        )?;
        Ok(Some(Value::Summary {
            quantiles,
            sum: self.sum,
            count: self.count as f64,
        }))
    }
}

fn total(sum: f64, buckets: Buckets, bounds: Vec<f64>) -> Result<Option<Value>, Malformed> {
    require(sum.is_finite())?;
    let amount = Amount { sum, buckets };
    Ok(Some(Value::Total { amount, bounds }))
}

fn require(is_valid: bool) -> Result<(), Malformed> {
    if is_valid { Ok(()) } else { Err(Malformed) }
}
