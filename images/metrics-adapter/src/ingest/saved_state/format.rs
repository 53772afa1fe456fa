//! The format of saved series, version 1. Each line is a JSON object with one series:
//!
//! ```text
//! {"name":"orders","help":"Orders","labels":{"country":"eu"},"expires_in_seconds":0,"value":{"counter":"3.0"}}
//! ```
//!
//! [`Line`] and [`Value`] describe the fields. Floating-point numbers are strings, because JSON has no `NaN`, `inf` and
//! `-inf`, and its parsers may round. The management interface adds a header line and a checksum line.

use std::collections::BTreeMap;
use std::io::Write;
use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use statsd::registry::{
    HistogramOptions, NativeBuckets, SavedPart, SavedSeries, SavedValue, SummaryOptions,
};

/// The version of the format that [`write`] writes.
pub(super) const VERSION: u32 = 1;

/// A series.
#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct Line {
    name: String,
    help: String,
    labels: BTreeMap<String, String>,
    /// The rest of the time to live; 0 if the series never expires.
    expires_in_seconds: u32,
    value: Value,
}

/// The value of a series, under the name of its type.
#[derive(Deserialize, Serialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
enum Value {
    Counter(Number),
    Gauge(Number),
    /// A gauge of a mapping with `drop_labels`.
    GaugeSum(Vec<Part>),
    /// The members of a set are not saved.
    Set,
    /// The fields after `count` are the options of the mapping.
    Summary {
        sum: Number,
        count: Number,
        /// Each quantile with its tolerated error.
        quantiles: Vec<(Number, Number)>,
        max_age: Duration,
        age_buckets: u32,
        buf_cap: u32,
    },
    /// The fields after `native` are the options of the mapping.
    Histogram {
        sum: Number,
        /// Observations in each bucket, not cumulative. The last bucket is above the highest bound.
        counts: Vec<Number>,
        native: Option<Native>,
        /// Upper bounds of the buckets, without infinity.
        bounds: Vec<Number>,
        native_bucket_factor: Number,
        native_max_buckets: u32,
    },
}

/// One of the gauges that are added up.
#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct Part {
    dropped_labels: String,
    /// The rest of the time to live; 0 if the part never expires.
    expires_in_seconds: u32,
    value: Number,
}

/// The buckets of a native histogram, as Prometheus defines them. Each bucket is an index and a count.
#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct Native {
    schema: i32,
    zero_count: Number,
    positive: Vec<(i32, Number)>,
    negative: Vec<(i32, Number)>,
}

/// A number that is written as the shortest string that gives the same number again.
#[derive(Clone, Copy)]
struct Number(f64);

/// Writes a series as a line.
pub(super) fn write(series: SavedSeries, output: &mut dyn Write) -> std::io::Result<()> {
    let line = Line {
        name: series.name,
        help: series.help,
        labels: series.labels,
        expires_in_seconds: series.expires_in,
        value: series.value.into(),
    };
    let mut bytes = serde_json::to_vec(&line)?;
    bytes.push(b'\n');
    output.write_all(&bytes)
}

/// Parses and checks a line.
pub(super) fn parse(text: &str) -> anyhow::Result<SavedSeries> {
    let line: Line = serde_json::from_str(text)?;
    let series = SavedSeries {
        name: line.name,
        help: line.help,
        labels: line.labels,
        expires_in: line.expires_in_seconds,
        value: line.value.into(),
    };
    series.check().map_err(anyhow::Error::msg)?;
    Ok(series)
}

// === impl Value ===

impl From<SavedValue> for Value {
    fn from(value: SavedValue) -> Self {
        match value {
            SavedValue::Counter(value) => Self::Counter(Number(value)),
            SavedValue::Gauge(value) => Self::Gauge(Number(value)),
            SavedValue::GaugeSum(parts) => Self::GaugeSum(convert(parts, |part| Part {
                dropped_labels: part.name,
                expires_in_seconds: part.expires_in,
                value: Number(part.value),
            })),
            SavedValue::Set => Self::Set,
            SavedValue::Summary {
                options,
                sum,
                count,
            } => Self::Summary {
                sum: Number(sum),
                count: Number(count),
                quantiles: convert(options.quantiles, |(quantile, error)| {
                    (Number(quantile), Number(error))
                }),
                max_age: options.max_age,
                age_buckets: options.age_buckets,
                buf_cap: options.buf_cap,
            },
            SavedValue::Histogram {
                options,
                counts,
                sum,
                native,
            } => Self::Histogram {
                sum: Number(sum),
                counts: convert(counts, Number),
                native: native.map(Native::from),
                bounds: convert(options.buckets, Number),
                native_bucket_factor: Number(options.native_bucket_factor),
                native_max_buckets: options.native_max_buckets,
            },
        }
    }
}

impl From<Value> for SavedValue {
    fn from(value: Value) -> Self {
        match value {
            Value::Counter(value) => Self::Counter(value.0),
            Value::Gauge(value) => Self::Gauge(value.0),
            Value::GaugeSum(parts) => Self::GaugeSum(convert(parts, |part| SavedPart {
                name: part.dropped_labels,
                expires_in: part.expires_in_seconds,
                value: part.value.0,
            })),
            Value::Set => Self::Set,
            Value::Summary {
                sum,
                count,
                quantiles,
                max_age,
                age_buckets,
                buf_cap,
            } => Self::Summary {
                options: SummaryOptions {
                    quantiles: convert(quantiles, |(quantile, error)| (quantile.0, error.0)),
                    max_age,
                    age_buckets,
                    buf_cap,
                },
                sum: sum.0,
                count: count.0,
            },
            Value::Histogram {
                sum,
                counts,
                native,
                bounds,
                native_bucket_factor,
                native_max_buckets,
            } => Self::Histogram {
                options: HistogramOptions {
                    buckets: convert(bounds, |bound| bound.0),
                    native_bucket_factor: native_bucket_factor.0,
                    native_max_buckets,
                },
                counts: convert(counts, |count| count.0),
                sum: sum.0,
                native: native.map(NativeBuckets::from),
            },
        }
    }
}

// === impl Native ===

impl From<NativeBuckets> for Native {
    fn from(native: NativeBuckets) -> Self {
        let bucket = |(index, count)| (index, Number(count));
        Self {
            schema: native.schema,
            zero_count: Number(native.zero_count),
            positive: convert(native.positive, bucket),
            negative: convert(native.negative, bucket),
        }
    }
}

impl From<Native> for NativeBuckets {
    fn from(native: Native) -> Self {
        let bucket = |(index, Number(count))| (index, count);
        Self {
            schema: native.schema,
            zero_count: native.zero_count.0,
            positive: convert(native.positive, bucket),
            negative: convert(native.negative, bucket),
        }
    }
}

// === impl Number ===

impl Serialize for Number {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        // Unlike `Display`, `Debug` writes very large and very small numbers with an exponent.
        serializer.collect_str(&format_args!("{:?}", self.0))
    }
}

impl<'de> Deserialize<'de> for Number {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = <&str>::deserialize(deserializer)?;
        text.parse().map(Self).map_err(serde::de::Error::custom)
    }
}

fn convert<A, B>(items: Vec<A>, convert_item: impl Fn(A) -> B) -> Vec<B> {
    items.into_iter().map(convert_item).collect()
}
