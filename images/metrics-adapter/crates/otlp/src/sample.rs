//! Builds requests for tests and benchmarks. These messages share no code with the decoder.

#![expect(
    missing_docs,
    reason = "the fields are those of OpenTelemetry's metrics.proto"
)]

pub use prost::Message;
use prost::Oneof;

pub const DELTA: i32 = 1;
pub const CUMULATIVE: i32 = 2;

/// Pairs of keys and texts.
pub type Pairs<'a> = &'a [(&'a str, &'a str)];

#[derive(Clone, Message)]
pub struct Request {
    #[prost(message, repeated, tag = "1")]
    pub resources: Vec<ResourceMetrics>,
}

#[derive(Clone, Message)]
pub struct ResourceMetrics {
    #[prost(message, required, tag = "1")]
    pub resource: Resource,
    #[prost(message, repeated, tag = "2")]
    pub scopes: Vec<ScopeMetrics>,
}

#[derive(Clone, Message)]
pub struct Resource {
    #[prost(message, repeated, tag = "1")]
    pub attributes: Vec<KeyValue>,
}

#[derive(Clone, Message)]
pub struct ScopeMetrics {
    #[prost(message, repeated, tag = "2")]
    pub metrics: Vec<Metric>,
}

#[derive(Clone, Message)]
pub struct KeyValue {
    #[prost(string, tag = "1")]
    pub key: String,
    #[prost(message, required, tag = "2")]
    pub value: Text,
}

#[derive(Clone, Message)]
pub struct Text {
    #[prost(string, optional, tag = "1")]
    pub text: Option<String>,
}

#[derive(Clone, Message)]
pub struct Metric {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(oneof = "Data", tags = "5, 7, 9, 10, 11")]
    pub data: Option<Data>,
}

#[derive(Clone, Oneof)]
pub enum Data {
    #[prost(message, tag = "5")]
    Gauge(Points<NumberPoint>),
    #[prost(message, tag = "7")]
    Sum(Points<NumberPoint>),
    #[prost(message, tag = "9")]
    Histogram(Points<HistogramPoint>),
    #[prost(message, tag = "10")]
    Exponential(Points<ExponentialPoint>),
    #[prost(message, tag = "11")]
    Summary(Points<SummaryPoint>),
}

#[derive(Clone, Message)]
pub struct Points<P: Message + Default + std::fmt::Debug> {
    #[prost(message, repeated, tag = "1")]
    pub points: Vec<P>,
    #[prost(int32, tag = "2")]
    pub temporality: i32,
    #[prost(bool, tag = "3")]
    pub is_monotonic: bool,
}

#[derive(Clone, Message)]
pub struct NumberPoint {
    #[prost(fixed64, tag = "2")]
    pub start: u64,
    #[prost(fixed64, tag = "3")]
    pub end: u64,
    #[prost(double, optional, tag = "4")]
    pub value: Option<f64>,
    #[prost(message, repeated, tag = "7")]
    pub attributes: Vec<KeyValue>,
    #[prost(uint32, tag = "8")]
    pub flags: u32,
}

#[derive(Clone, Message)]
pub struct HistogramPoint {
    #[prost(fixed64, tag = "2")]
    pub start: u64,
    #[prost(fixed64, tag = "3")]
    pub end: u64,
    #[prost(double, tag = "5")]
    pub sum: f64,
    #[prost(fixed64, repeated, tag = "6")]
    pub counts: Vec<u64>,
    #[prost(double, repeated, tag = "7")]
    pub bounds: Vec<f64>,
}

#[derive(Clone, Message)]
pub struct ExponentialPoint {
    #[prost(fixed64, tag = "2")]
    pub start: u64,
    #[prost(fixed64, tag = "3")]
    pub end: u64,
    #[prost(double, tag = "5")]
    pub sum: f64,
    #[prost(sint32, tag = "6")]
    pub scale: i32,
    #[prost(message, required, tag = "8")]
    pub positive: Buckets,
}

#[derive(Clone, Message)]
pub struct Buckets {
    #[prost(sint32, tag = "1")]
    pub offset: i32,
    #[prost(uint64, repeated, tag = "2")]
    pub counts: Vec<u64>,
}

#[derive(Clone, Message)]
pub struct SummaryPoint {
    #[prost(fixed64, tag = "2")]
    pub start: u64,
    #[prost(fixed64, tag = "3")]
    pub end: u64,
    #[prost(fixed64, tag = "4")]
    pub count: u64,
    #[prost(double, tag = "5")]
    pub sum: f64,
    #[prost(message, repeated, tag = "6")]
    pub quantiles: Vec<Quantile>,
}

#[derive(Clone, Message)]
pub struct Quantile {
    #[prost(double, tag = "1")]
    pub quantile: f64,
    #[prost(double, tag = "2")]
    pub value: f64,
}

/// Encodes a request of one resource.
#[must_use]
pub fn request(resource: Pairs<'_>, metrics: Vec<Metric>) -> Vec<u8> {
    let resource = ResourceMetrics {
        resource: Resource {
            attributes: attributes(resource),
        },
        scopes: vec![ScopeMetrics { metrics }],
    };
    Request {
        resources: vec![resource],
    }
    .encode_to_vec()
}

#[must_use]
pub fn metric(name: &str, data: Data) -> Metric {
    Metric {
        name: name.to_owned(),
        data: Some(data),
    }
}

#[must_use]
pub fn counter(name: &str, temporality: i32, numbers: Vec<NumberPoint>) -> Metric {
    let sum = Points {
        is_monotonic: true,
        ..points(temporality, numbers)
    };
    metric(name, Data::Sum(sum))
}

#[must_use]
pub fn points<P: Message + Default + std::fmt::Debug>(
    temporality: i32,
    points: Vec<P>,
) -> Points<P> {
    Points {
        points,
        temporality,
        is_monotonic: false,
    }
}

/// A point from `start` to `end`, in nanoseconds since 1970.
#[must_use]
pub fn number(pairs: Pairs<'_>, start: u64, end: u64, value: f64) -> NumberPoint {
    NumberPoint {
        start,
        end,
        value: Some(value),
        attributes: attributes(pairs),
        flags: 0,
    }
}

fn attributes(pairs: Pairs<'_>) -> Vec<KeyValue> {
    let attribute = |(key, text): &(&str, &str)| KeyValue {
        key: (*key).to_owned(),
        value: Text {
            text: Some((*text).to_owned()),
        },
    };
    pairs.iter().map(attribute).collect()
}
