//! Requests to the registry, and its results.

use std::time::Duration;

/// Type of a series.
#[derive(Clone, Copy, Debug)]
pub enum Shape<'a> {
    /// A sum.
    Counter,
    /// The last value.
    Gauge,
    /// Quantiles over a sliding window.
    Summary(&'a SummaryOptions),
    /// Buckets.
    Histogram(&'a HistogramOptions),
    /// A gauge: distinct values in the last full window.
    Set,
}

/// Targets of a summary.
#[derive(Clone, Debug, PartialEq)]
pub struct SummaryOptions {
    /// Quantile and tolerated error.
    pub quantiles: Vec<(f64, f64)>,
    /// How far the window reaches back.
    pub max_age: Duration,
    /// Parts that the window slides by.
    pub age_buckets: u32,
    /// Observations kept before they are merged.
    pub buf_cap: u32,
}

/// Buckets of a histogram.
#[derive(Clone, Debug, PartialEq)]
pub struct HistogramOptions {
    /// Upper bounds, rising, without infinity.
    pub buckets: Vec<f64>,
    /// Growth from one native bucket to the next; at most 1 for classic buckets only.
    pub native_bucket_factor: f64,
    /// Resolution is halved when a native histogram has more buckets; 0 for no limit.
    pub native_max_buckets: u32,
}

/// Description of a series that is looked up or created.
#[derive(Clone, Copy, Debug)]
pub struct Spec<'a> {
    /// Final metric name, already escaped.
    pub name: &'a str,
    /// Help of the family; the first to come decides.
    pub help: &'a str,
    /// Type of the series.
    pub shape: Shape<'a>,
    /// Labels in any order, with escaped names. If two have the same name, the last one wins.
    pub labels: &'a [(&'a str, &'a str)],
    /// Forgotten when untouched for so long; zero for never.
    pub ttl: Duration,
}

/// Bounds of a registry. The default allows no series.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Limits {
    /// Maximum number of series of one family.
    pub family_series_max: usize,
    /// Maximum number of series in all; only overflow series are made beyond.
    pub series_max: usize,
    /// Maximum number of bytes of everything, as [`Counters::bytes_reserved`] counts them.
    pub bytes_max: usize,
    /// Maximum number of bytes of one label value or metric name; longer ones are cut.
    pub label_bytes_max: usize,
    /// Past a limit: one series `overflow="true"` per family takes what comes, or nothing does.
    pub overflow: Overflow,
}

/// Treatment of new series when a limit is reached. Both ways are counted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Overflow {
    /// Into the series `overflow="true"` of the family.
    #[default]
    Fold,
    /// New series are dropped.
    Drop,
}

/// Why a series was not created.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refused {
    /// The name, or one that it implies (`_sum`, `_count`, `_bucket`), is of another kind.
    Conflict,
    /// A limit was reached, and [`Overflow::Drop`] is set or the family does not exist yet.
    Limit,
}

/// Counters of a registry since its start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Current number of series, by kind in the order counter, gauge, summary, histogram (sets are gauges).
    pub series: [u64; 4],
    /// Current number of families.
    pub families: u64,
    /// Series that were removed because they had no value within their time to live.
    pub expired: u64,
    /// Summaries and histograms that were reset because a new mapping has other options for them.
    pub renewed: u64,
    /// Interned series that went into an overflow series, or nowhere, because of a limit.
    pub overflowed: u64,
    /// Interned series that were refused because their name is of another kind.
    pub conflicts: u64,
    /// Labels renamed `exported_<name>` because their name is reserved.
    pub renamed_labels: u64,
    /// Names and label values that were cut.
    pub cut: u64,
    /// Estimated bytes in use.
    pub bytes: u64,
    /// Estimated bytes in use or reserved, which [`Limits::bytes_max`] limits.
    pub bytes_reserved: u64,
    /// Observations for which a summary or native histogram became coarser, because there was no
    /// memory for it to grow.
    pub coarsened: u64,
}
