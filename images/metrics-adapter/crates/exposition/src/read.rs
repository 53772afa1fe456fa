//! Parses pages strictly, for tests and fuzzing. Everything that a format forbids is an error.

mod protobuf;
mod round_trip;
mod text;

pub use round_trip::round_trip;

use std::collections::HashSet;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};

use super::{Format, Kind};

/// A family as it was read.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ReadFamily {
    /// Name in the format of the page: in OpenMetrics, a counter is without `_total`.
    pub name: String,
    /// Help text without escapes. Empty if the page has no help for this family.
    pub help: String,
    /// Type of the family.
    pub kind: Kind,
    /// Every number of it, as the text format would show it.
    pub samples: Vec<Sample>,
    /// Native histograms by their labels.
    pub natives: Vec<(Pairs, Native)>,
    /// The `created_timestamp` of each series that has one, as the time since 1970.
    pub created: Vec<Duration>,
}

/// Names and values of labels.
pub type Pairs = Vec<(String, String)>;

/// One number.
#[derive(Clone, Debug)]
pub struct Sample {
    /// Name with suffix.
    pub name: String,
    /// Labels; `le` and `quantile` stand last and are written as the text format has them.
    pub labels: Pairs,
    /// The number.
    pub value: f64,
}

/// A native histogram.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Native {
    /// Resolution.
    pub schema: i32,
    /// Width of the zero bucket.
    pub zero_threshold: f64,
    /// Observations in it.
    pub zero_count: f64,
    /// All observations.
    pub count: f64,
    /// Buckets that are not empty, by index.
    pub positive: Vec<(i32, f64)>,
    /// Mirrored.
    pub negative: Vec<(i32, f64)>,
}

/// Reads a page.
///
/// # Errors
/// Returns a message that says what is wrong with the page, and where.
pub fn page(format: Format, bytes: &[u8]) -> Result<Vec<ReadFamily>> {
    let families = match format {
        Format::Protobuf => protobuf::read(bytes)?,
        Format::Text | Format::OpenMetrics => {
            let text = std::str::from_utf8(bytes)?;
            text::read(text, format)?
        }
    };
    check(format, &families)?;
    Ok(families)
}

// === impl Sample ===

impl PartialEq for Sample {
    /// NaN is NaN here.
    fn eq(&self, other: &Self) -> bool {
        let same = self.value == other.value || self.value.is_nan() && other.value.is_nan();
        same && self.name == other.name && self.labels == other.labels
    }
}

/// Suffixes that samples of a kind have.
fn suffixes(kind: Kind, format: Format) -> &'static [&'static str] {
    match kind {
        Kind::Counter if format == Format::OpenMetrics => &["_total"],
        Kind::Summary => &["", "_sum", "_count"],
        Kind::Histogram => &["_bucket", "_sum", "_count"],
        Kind::Counter | Kind::Gauge | Kind::Untyped => &[""],
    }
}

/// Checks the rules that all formats have in common.
fn check(format: Format, families: &[ReadFamily]) -> Result<()> {
    let open_metrics = format == Format::OpenMetrics;
    let mut names = HashSet::new();
    let mut series = HashSet::new();
    for family in families {
        let ReadFamily { name, kind, .. } = family;
        let own: HashSet<String> = suffixes(*kind, format)
            .iter()
            .chain(&[""])
            .map(|suffix| format!("{name}{suffix}"))
            .collect();
        for name in own {
            if !names.insert(name.clone()) {
                bail!("the metric {name} is declared twice");
            }
        }
        for Sample {
            name,
            labels,
            value,
        } in &family.samples
        {
            if !metrics_text::is_plain_name(name) {
                bail!("{name:?} is not a valid metric name");
            }
            let distinct: HashSet<&String> = labels.iter().map(|(name, _)| name).collect();
            if distinct.len() != labels.len() {
                bail!("the metric {name} has two labels of the same name");
            }
            if let Some((label, _)) = labels
                .iter()
                .find(|(n, _)| !super::labels::is_label_name(n))
            {
                bail!("{label:?} is not a valid label name");
            }
            let mut sorted = labels.clone();
            sorted.sort();
            if !series.insert((name.clone(), sorted)) {
                bail!("{name} with the labels {labels:?} occurs twice");
            }
            let counts = open_metrics
                && (*kind == Kind::Counter
                    || matches!(kind, Kind::Summary | Kind::Histogram) && *name != family.name);
            if counts && (value.is_nan() || *value < 0.0) {
                bail!("{name} is {value}, expected a number that is not negative");
            }
        }
        if *kind == Kind::Histogram {
            check_buckets(family)?;
        }
    }
    Ok(())
}

/// Buckets rise, end with infinity, and agree with the count.
fn check_buckets(family: &ReadFamily) -> Result<()> {
    let bucket = format!("{}_bucket", family.name);
    let mut before = None;
    for sample in &family.samples {
        if sample.name == bucket {
            let Some(((name, bound), rest)) = sample.labels.split_last() else {
                bail!("{bucket} has no label le");
            };
            let bound: f64 = bound.parse().with_context(|| {
                format!("the label le of {bucket} is {bound:?}, expected a number")
            })?;
            if name != "le" {
                bail!("{bucket} has no label le");
            }
            if let Some((labels, lower, count)) = before
                && labels == rest
                && !(lower < bound && count <= sample.value)
            {
                bail!("{bucket} with le={bound} is smaller than the bucket before it");
            }
            before = Some((rest, bound, sample.value));
        } else if sample.name.ends_with("_count") {
            let Some((labels, f64::INFINITY, count)) = before else {
                bail!("{bucket} has no last bucket with le=+Inf");
            };
            if labels != sample.labels || count != sample.value {
                bail!("{} differs from its last bucket", sample.name);
            }
        }
    }
    Ok(())
}
