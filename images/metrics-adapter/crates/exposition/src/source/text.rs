//! Writes the samples of a source in the text formats.

use super::{Family, Part, Sample};
use crate::labels::escape;
use crate::number;

pub(super) struct Lines<'a> {
    text: &'a str,
    family: &'a Family,
    needs_quotes: bool,
    is_open_metrics: bool,
    has_exemplars: bool,
}

impl<'a> Lines<'a> {
    pub(super) fn new(
        text: &'a str,
        family: &'a Family,
        is_open_metrics: bool,
        has_exemplars: bool,
    ) -> Self {
        Self {
            text,
            family,
            needs_quotes: !metrics_text::is_plain_name(&family.name),
            is_open_metrics,
            has_exemplars,
        }
    }

    pub(super) fn write(&self, samples: &[&Sample], out: &mut Vec<u8>) {
        for similar in
            samples.chunk_by(|one, other| one.labels == other.labels && one.part == other.part)
        {
            let start = out.len();
            self.write_until_bound(similar[0], out);
            let end = out.len();
            self.write_from_bound(similar[0], out);
            for sample in &similar[1..] {
                out.extend_from_within(start..end);
                self.write_from_bound(sample, out);
            }
        }
    }

    #[inline]
    fn write_until_bound(&self, sample: &Sample, out: &mut Vec<u8>) {
        let [stem, suffix] = self.family.name_of(sample.part);
        if self.needs_quotes {
            push(out, ["{\"", &escape(stem), suffix, "\","]);
        } else {
            push(out, [stem]);
            out.extend(suffix.bytes());
            out.push(b'{');
        }
        let labels = sample.labels.of(self.text);
        if !labels.is_empty() {
            push(out, [labels]);
            out.push(b',');
        }
        if let Some(label) = sample.part.bound_label() {
            push(out, [label, "=\""]);
        }
        out.pop_if(|last| *last == b',');
    }

    #[inline]
    fn write_from_bound(&self, sample: &Sample, out: &mut Vec<u8>) {
        if sample.part.bound_label().is_some() {
            push(out, [sample.written_bound.of(self.text)]);
            out.push(b'"');
        }
        out.extend_from_slice(b"} ");
        if number::is_whole(sample.value) {
            number::push_count(out, sample.value);
        } else {
            number::push(out, sample.value);
        }

        match sample.timestamp_ms() {
            Some(ms) if self.is_open_metrics => push(out, [" ", &seconds(ms).to_string()]),
            // Prometheus cannot read a sign here.
            Some(ms) => push(out, [" ", &ms.max(0).to_string()]),
            None => {}
        }
        if let Some(exemplar) = sample.exemplar()
            && self.has_exemplars
            && matches!(sample.part, Part::Value | Part::Bucket)
        {
            push(out, [" # {", &exemplar.labels, "} "]);
            number::push(out, exemplar.value);
            if let Some(seconds) = exemplar.timestamp_seconds {
                push(out, [" ", &seconds.to_string()]);
            }
        }
        out.push(b'\n');
    }
}

#[inline]
fn push<const N: usize>(out: &mut Vec<u8>, texts: [&str; N]) {
    for text in texts {
        out.extend_from_slice(text.as_bytes());
    }
}

/// Prometheus multiplies by 1000 and truncates, which must not give the millisecond before.
fn seconds(ms: i64) -> f64 {
    let seconds = ms as f64 / 1000.0;
    if ((seconds * 1000.0) as i64) < ms {
        seconds.next_up()
    } else {
        seconds
    }
}
