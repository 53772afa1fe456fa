//! Collects metrics. Each metric is declared in the same call that reports its value.

use std::sync::atomic::{AtomicU64, Ordering};

use prometheus::core::{Collector, Desc};
use prometheus::proto::{Counter, Gauge, LabelPair, Metric as Sample, MetricFamily, MetricType};
use prometheus::{Encoder, TextEncoder};

/// A snapshot of metrics: the name, help text, labels and values of each.
///
/// There is no separate list of metrics. The documentation is generated from a snapshot of components that have
/// counted nothing yet, which works because a metric without samples is still declared.
#[derive(Debug, Default)]
pub struct Families(Vec<(Metric, MetricFamily)>);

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

/// Reads an image's metrics when the registry asks for them.
pub(crate) struct Reader<F>(pub(crate) F);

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
        self.put(
            Metric {
                name,
                kind: "counter",
                labels,
                help,
            },
            samples,
        );
    }

    /// Adds a gauge with one sample for each set of label values.
    pub fn gauges<const N: usize>(
        &mut self,
        name: &'static str,
        labels: &'static [&'static str; N],
        help: &'static str,
        samples: impl IntoIterator<Item = ([impl Into<String>; N], impl Number)>,
    ) {
        self.put(
            Metric {
                name,
                kind: "gauge",
                labels,
                help,
            },
            samples,
        );
    }

    /// Adds a counter or a gauge that a [`Metric`] describes, with its samples.
    pub fn put<const N: usize>(
        &mut self,
        metric: Metric,
        samples: impl IntoIterator<Item = ([impl Into<String>; N], impl Number)>,
    ) {
        let is_counter = metric.kind == "counter";
        let samples = samples.into_iter().map(|(values, value)| {
            let mut sample = Sample::from_label(pairs(metric.labels, values));
            if is_counter {
                let mut counter = Counter::default();
                counter.set_value(value.number());
                sample.set_counter(counter);
            } else {
                let mut gauge = Gauge::default();
                gauge.set_value(value.number());
                sample.set_gauge(gauge);
            }
            sample
        });
        let mut family = MetricFamily::default();
        family.set_name(metric.name.to_owned());
        family.set_help(metric.help.to_owned());
        family.set_field_type(if is_counter {
            MetricType::COUNTER
        } else {
            MetricType::GAUGE
        });
        family.set_metric(samples.collect());
        self.0.push((metric, family));
    }

    /// The descriptions of all added metrics, for the documentation.
    #[must_use]
    pub fn declared(&self) -> Vec<Metric> {
        self.0.iter().map(|(metric, _)| *metric).collect()
    }

    /// Converts the metrics to the type of the `prometheus` crate, in the order in which they were added.
    pub fn into_families(self) -> impl Iterator<Item = MetricFamily> {
        self.0.into_iter().map(|(_, family)| family)
    }

    /// Writes the metrics in Prometheus' text format. Unlike a registry, includes metrics without samples.
    pub(crate) fn text(&self) -> Vec<u8> {
        let mut text = Vec::new();
        for (
            Metric {
                name, kind, help, ..
            },
            family,
        ) in &self.0
        {
            if family.get_metric().is_empty() {
                text.extend(format!("# HELP {name} {help}\n# TYPE {name} {kind}\n").into_bytes());
            } else {
                // Writing to memory cannot fail, and the family is well formed.
                let _ = TextEncoder::new().encode(std::slice::from_ref(family), &mut text);
            }
        }
        text
    }
}

fn pairs<const N: usize>(names: &[&str], values: [impl Into<String>; N]) -> Vec<LabelPair> {
    let pairs = names.iter().zip(values).map(|(name, value)| {
        let mut pair = LabelPair::default();
        pair.set_name((*name).to_owned());
        pair.set_value(value.into());
        pair
    });
    pairs.collect()
}

// === impl Reader ===

impl<F: Fn(&mut Families) + Send + Sync> Collector for Reader<F> {
    fn desc(&self) -> Vec<&Desc> {
        Vec::new()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let mut families = Families::default();
        (self.0)(&mut families);
        families.into_families().collect()
    }
}

// === impl Number ===

impl Number for f64 {
    fn number(self) -> f64 {
        self
    }
}

#[expect(clippy::cast_precision_loss, reason = "there are no other numbers")]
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
