//! Encodes a snapshot of metrics with the `prometheus` crate.

use prometheus::TextEncoder;
use prometheus::proto::{self, MetricType};

use super::families::{Families, Metric, Sample};

impl Families {
    /// Writes the metrics in Prometheus' text format, including metrics without samples.
    pub fn text(&self) -> Vec<u8> {
        let mut text = String::new();
        for (metric, samples) in self.iter() {
            if samples.is_empty() {
                // The encoder refuses a family without samples.
                text.push_str(&header(metric));
                continue;
            }
            TextEncoder::new()
                .encode_utf8(&[family(metric, samples)], &mut text)
                .expect("the family has a name and samples");
        }
        text.into_bytes()
    }
}

fn header(metric: &Metric) -> String {
    let Metric { name, kind, .. } = metric;
    let help = metric.help.replace('\\', r"\\").replace('\n', r"\n");
    format!("# HELP {name} {help}\n# TYPE {name} {kind}\n")
}

fn family(metric: &Metric, samples: &[Sample]) -> proto::MetricFamily {
    let kind = match metric.kind {
        "counter" => MetricType::COUNTER,
        "histogram" => MetricType::HISTOGRAM,
        _ => MetricType::GAUGE,
    };
    let all_series = samples
        .iter()
        .map(|sample| series(kind, metric.labels, sample));

    let mut family = proto::MetricFamily::default();
    family.set_name(metric.name.to_owned());
    family.set_help(metric.help.to_owned());
    family.set_field_type(kind);
    family.set_metric(all_series.collect());
    family
}

fn series(kind: MetricType, label_names: &[&str], sample: &Sample) -> proto::Metric {
    let mut labels = Vec::with_capacity(label_names.len());
    for (&name, value) in label_names.iter().zip(&sample.labels) {
        let mut label = proto::LabelPair::default();
        label.set_name(name.to_owned());
        label.set_value(value.clone());
        labels.push(label);
    }

    let mut series = proto::Metric::from_label(labels);
    if let Some(histogram) = &sample.histogram {
        series.set_histogram(histogram.clone());
    } else if kind == MetricType::COUNTER {
        let mut counter = proto::Counter::default();
        counter.set_value(sample.value);
        series.set_counter(counter);
    } else {
        let mut gauge = proto::Gauge::default();
        gauge.set_value(sample.value);
        series.set_gauge(gauge);
    }
    series
}
