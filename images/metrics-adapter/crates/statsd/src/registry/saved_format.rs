//! The format of saved series, version 1. Each line is a JSON object with one series:
//!
//! ```text
//! {"name":"orders","help":"Orders","labels":{"country":"eu"},"expires_in_seconds":0,"value":{"counter":"3.0"}}
//! ```
//!
//! [`SavedSeries`] and [`Value`] describe the fields. Floating-point numbers are strings, because JSON has no `NaN`, `inf` and
//! `-inf`, and its parsers may round. The management interface adds a header line and a checksum line.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A series with everything that is needed to create it in another registry.
#[derive(Debug, PartialEq, Deserialize, Serialize)]
#[serde(deny_unknown_fields, expecting = "struct Line")]
pub struct SavedSeries {
    pub(super) name: String,
    pub(super) help: String,
    pub(super) labels: BTreeMap<String, String>,
    /// The rest of the time to live; 0 if the series never expires.
    pub(super) expires_in_seconds: u32,
    /// See [`super::Registry::allow_eviction`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_evictable: bool,
    pub(super) value: Value,
}

/// The value of a series, under the name of its type.
#[derive(Debug, PartialEq, Deserialize, Serialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub(super) enum Value {
    Counter(Number),
    Gauge(Number),
    /// A gauge of a mapping with `drop_labels`.
    GaugeSum(Vec<Part>),
    /// The members of a set are not saved.
    Set,
    /// The observations from which quantiles are computed are not saved. The fields after `count` are the
    /// options of the mapping.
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
        /// Present if the options enable a native histogram.
        native: Option<Native>,
        /// Upper bounds of the buckets, without infinity.
        bounds: Vec<Number>,
        native_bucket_factor: Number,
        native_max_buckets: u32,
    },
}

/// One of the gauges that are added up.
#[derive(Debug, PartialEq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Part {
    /// The dropped labels, as a page would show them.
    pub(super) dropped_labels: String,
    /// The rest of the time to live; 0 if the part never expires.
    pub(super) expires_in_seconds: u32,
    pub(super) value: Number,
}

/// The buckets of a native histogram, as Prometheus defines them. Each bucket is an index and a count.
#[derive(Debug, PartialEq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Native {
    /// Resolution: each power of two has `2^schema` buckets.
    pub(super) schema: i32,
    pub(super) zero_count: Number,
    pub(super) positive: Vec<(i32, Number)>,
    pub(super) negative: Vec<(i32, Number)>,
}

/// A number that is written as the shortest string that gives the same number again.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Number(pub(super) f64);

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
