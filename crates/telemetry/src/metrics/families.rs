//! Collects metrics. Each metric is declared in the same call that reports its value.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::atomic::{AtomicU64, Ordering};

use prometheus::core::Metric as _;
use prometheus::proto;

use super::latency::Latency;

/// A snapshot of metrics: the name, help text, labels and values of each.
///
/// There is no separate list of metrics. The documentation is generated from a snapshot of components that have
/// counted nothing yet, which works because a metric without samples is still declared.
#[derive(Debug, Default)]
pub struct Families(Vec<(Metric, Vec<Sample>)>);

/// The value of one series of a metric.
#[derive(Clone, Debug, PartialEq)]
pub struct Sample {
    /// The values of the labels, in the order of [`Metric::labels`].
    pub labels: Vec<String>,
    /// The value of a counter or gauge, or the number of observations of a histogram.
    pub value: f64,
    /// The buckets and the sum of a histogram.
    pub(super) histogram: Option<proto::Histogram>,
}

/// The description of a metric, without its values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Metric {
    /// Full name.
    pub name: &'static str,
    /// `counter`, `gauge` or `histogram`.
    pub kind: &'static str,
    /// Label names.
    pub labels: &'static [&'static str],
    /// Help text, without a full stop.
    pub help: &'static str,
}

/// A type that can be the value of a sample.
pub trait Number {
    /// Converts the value to `f64`, the only type of number in Prometheus.
    fn number(self) -> f64;
}

// === impl Families ===

impl Families {
    /// Adds a counter without labels.
    pub fn counter(&mut self, name: &'static str, help: &'static str, value: impl Number) {
        self.counters(name, &[], help, [([""; 0], value)]);
    }

    /// Adds a gauge without labels.
    pub fn gauge(&mut self, name: &'static str, help: &'static str, value: impl Number) {
        self.gauges(name, &[], help, [([""; 0], value)]);
    }

    /// Adds a counter with one sample for each set of label values.
    pub fn counters<const N: usize>(
        &mut self,
        name: &'static str,
        labels: &'static [&'static str; N],
        help: &'static str,
        samples: impl IntoIterator<Item = ([impl Into<String>; N], impl Number)>,
    ) {
        let metric = Metric {
            name,
            kind: "counter",
            labels,
            help,
        };
        self.put(metric, samples);
    }

    /// Adds a gauge with one sample for each set of label values.
    pub fn gauges<const N: usize>(
        &mut self,
        name: &'static str,
        labels: &'static [&'static str; N],
        help: &'static str,
        samples: impl IntoIterator<Item = ([impl Into<String>; N], impl Number)>,
    ) {
        let metric = Metric {
            name,
            kind: "gauge",
            labels,
            help,
        };
        self.put(metric, samples);
    }

    /// Adds a histogram without labels.
    pub fn histogram(&mut self, name: &'static str, help: &'static str, latency: &Latency) {
        self.histograms(name, &[], help, [([""; 0], latency)]);
    }

    /// Adds a histogram with one series for each set of label values. These sets must be distinct.
    pub fn histograms<'l, const N: usize>(
        &mut self,
        name: &'static str,
        labels: &'static [&'static str; N],
        help: &'static str,
        series: impl IntoIterator<Item = ([impl Into<String>; N], &'l Latency)>,
    ) {
        let samples = series.into_iter().map(|(labels, latency)| {
            let histogram = latency.histogram().metric().get_histogram().clone();
            Sample {
                labels: labels.map(Into::into).into(),
                value: histogram.get_sample_count().number(),
                histogram: Some(histogram),
            }
        });
        let metric = Metric {
            name,
            kind: "histogram",
            labels,
            help,
        };
        self.0.push((metric, samples.collect()));
    }

    /// Adds a counter or a gauge that a [`Metric`] describes, with its samples. Samples with equal labels are added up,
    /// because Prometheus keeps only the first value of a series that a scrape repeats.
    pub fn put<const N: usize>(
        &mut self,
        metric: Metric,
        samples: impl IntoIterator<Item = ([impl Into<String>; N], impl Number)>,
    ) {
        let samples = samples.into_iter().map(|(labels, value)| Sample {
            labels: labels.map(Into::into).into(),
            value: value.number(),
            histogram: None,
        });
        self.0.push((metric, sum_by_labels(samples.collect())));
    }

    /// The descriptions of all added metrics, for the documentation.
    #[must_use]
    pub fn declared(&self) -> Vec<Metric> {
        self.0.iter().map(|(metric, _)| *metric).collect()
    }

    /// Each metric with its samples, in the order in which they were added.
    pub fn iter(&self) -> impl Iterator<Item = (&Metric, &[Sample])> {
        self.0
            .iter()
            .map(|(metric, samples)| (metric, samples.as_slice()))
    }

    /// Removes metrics without samples, and sorts the others by their names and their samples by their labels.
    pub(super) fn sort(&mut self) {
        self.0.retain(|(_, samples)| !samples.is_empty());
        self.0.sort_unstable_by_key(|(metric, _)| metric.name);
        for (_, samples) in &mut self.0 {
            samples.sort_unstable_by(|a, b| a.labels.cmp(&b.labels));
        }
    }
}

/// One sample for each set of labels, in the order of their first appearance.
fn sum_by_labels(samples: Vec<Sample>) -> Vec<Sample> {
    let mut sums: Vec<Sample> = Vec::with_capacity(samples.len());
    let mut places: HashMap<Vec<String>, usize> = HashMap::new();
    for sample in samples {
        match places.entry(sample.labels.clone()) {
            Entry::Occupied(place) => sums[*place.get()].value += sample.value,
            Entry::Vacant(place) => {
                place.insert(sums.len());
                sums.push(sample);
            }
        }
    }
    sums
}

// === impl Number ===

impl Number for f64 {
    fn number(self) -> f64 {
        self
    }
}

#[expect(clippy::cast_precision_loss, reason = "Prometheus has only f64")]
impl Number for u64 {
    fn number(self) -> f64 {
        self as f64
    }
}

impl Number for usize {
    fn number(self) -> f64 {
        (self as u64).number()
    }
}

impl Number for bool {
    fn number(self) -> f64 {
        f64::from(u8::from(self))
    }
}

impl Number for &AtomicU64 {
    fn number(self) -> f64 {
        self.load(Ordering::Relaxed).number()
    }
}
