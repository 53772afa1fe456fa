//! Writes the samples of a source in protobuf.

use std::time::Duration;

use metrics_text::unescape;

use super::{Writer, bytes, double, integer, observations};
use crate::Kind;
use crate::source::{Part, Sample};

impl Writer {
    /// Writes the samples that have the same labels and time as one `Metric`.
    pub(crate) fn point(&mut self, kind: Kind, labels: &str, samples: &[&Sample]) {
        self.metric.clear();
        self.part.clear();
        label_pairs(&mut self.metric, labels);
        for sample in samples {
            add_sample(&mut self.part, kind, sample);
        }

        let field = match kind {
            Kind::Gauge => 2,
            Kind::Counter => 3,
            Kind::Summary => 4,
            Kind::Untyped => 5,
            Kind::Histogram => 7,
        };
        bytes(&mut self.metric, field, &self.part);
        if let Some(ms) = samples[0].timestamp_ms() {
            integer(&mut self.metric, 6, ms.cast_unsigned());
        }
        bytes(&mut self.family, 4, &self.metric);
    }
}

fn add_sample(out: &mut Vec<u8>, kind: Kind, sample: &Sample) {
    let mut inner = Vec::new();
    match (kind, sample.part) {
        (Kind::Summary, Part::Quantile) => {
            double(&mut inner, 1, sample.bound);
            double(&mut inner, 2, sample.value);
            bytes(out, 3, &inner);
        }
        (Kind::Histogram, Part::Bucket) => {
            observations(&mut inner, 1, 4, sample.value);
            double(&mut inner, 2, sample.bound);
            exemplar(&mut inner, 3, sample);
            bytes(out, 3, &inner);
        }
        (Kind::Summary, Part::Count) => integer(out, 1, sample.value.round() as u64),
        (Kind::Histogram, Part::Count) => observations(out, 1, 4, sample.value),
        (Kind::Summary | Kind::Histogram, _) => double(out, 2, sample.value),
        (Kind::Counter, _) => {
            double(out, 1, sample.value);
            exemplar(out, 2, sample);
        }
        (Kind::Gauge | Kind::Untyped, _) => double(out, 1, sample.value),
    }
}

fn label_pairs(out: &mut Vec<u8>, labels: &str) {
    let mut pair = Vec::new();
    for (name, value) in metrics_text::labels(labels).flatten() {
        pair.clear();
        bytes(&mut pair, 1, unescape(name).as_bytes());
        bytes(&mut pair, 2, unescape(value).as_bytes());
        bytes(out, 1, &pair);
    }
}

fn exemplar(out: &mut Vec<u8>, field: u32, sample: &Sample) {
    let Some(exemplar) = sample.exemplar() else {
        return;
    };
    let mut message = Vec::new();
    label_pairs(&mut message, &exemplar.labels);
    double(&mut message, 2, exemplar.value);
    if let Some(Ok(time)) = exemplar.timestamp_seconds.map(Duration::try_from_secs_f64) {
        let mut timestamp = Vec::new();
        integer(&mut timestamp, 1, time.as_secs());
        integer(&mut timestamp, 2, time.subsec_nanos().into());
        bytes(&mut message, 3, &timestamp);
    }
    bytes(out, field, &message);
}
