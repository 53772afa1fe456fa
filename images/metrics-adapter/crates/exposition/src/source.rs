//! The page of another program, in a form that [`Page`](crate::Page) can merge with others and write in any format.

mod labels;
pub(crate) mod layout;
pub(crate) mod merge;
mod parse;
mod plain_labels;
mod reader;
#[cfg(test)]
mod tests;
mod text;

use std::hash::BuildHasher;
use std::sync::Arc;

use hashbrown::{DefaultHashBuilder, HashTable};

pub use parse::Options;
pub use reader::{InvalidPage, Reader};

use crate::Kind;

/// The label that names the source of a series.
pub const INPUT: &str = "input";

/// The label that tells the addresses of one input apart.
pub const REPLICA: &str = "replica";

/// Samples of one metric and source that are not on the merged page.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Omission {
    /// The name of the metric.
    pub metric: String,
    /// The source's label `input`.
    pub input: String,
}

/// The families of one scrape.
#[derive(Debug, Default)]
pub struct Source {
    /// The labels and bounds of all samples.
    text: String,
    families: Vec<Family>,
    /// The same page for scrapers that cannot read quoted names, if it has any.
    with_plain_names: Option<Arc<Source>>,
    /// The value of the label `input`.
    input: String,
    /// Samples beyond [`Options::series_max`].
    pub dropped: u64,
}

#[derive(Debug, Default)]
struct Family {
    /// The name in the text format, which includes `_total` or `_info`.
    name: String,
    help: String,
    r#type: Type,
    /// Sorted by series, time, part and bound.
    samples: Vec<Sample>,
    /// Samples that repeat another one, or the name of a label.
    omitted: u64,
    /// Approximate length of its lines on the merged page.
    written_bytes: usize,
}

/// The types of OpenMetrics.
#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
enum Type {
    #[default]
    Unknown,
    Counter,
    Gauge,
    Summary,
    Histogram,
    GaugeHistogram,
    Info,
    StateSet,
}

#[derive(Debug)]
pub(crate) struct Sample {
    /// The sorted labels, without the bound. Samples of one series have the same span.
    pub(crate) labels: Span,
    /// The value of `le` or `quantile` as it is written, because Prometheus 2 distinguishes `1` and `1.0`.
    written_bound: Span,
    pub(crate) bound: f64,
    pub(crate) part: Part,
    pub(crate) value: f64,
    details: Option<Box<Details>>,
}

#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum Part {
    Value,
    Quantile,
    Bucket,
    Count,
    Sum,
    GaugeCount,
    GaugeSum,
    Created,
}

/// The optional parts of a sample, which are boxed because few samples have them.
#[derive(Clone, Debug)]
struct Details {
    timestamp_ms: Option<i64>,
    exemplar: Option<Exemplar>,
}

#[derive(Clone, Debug)]
pub(crate) struct Exemplar {
    pub(crate) labels: String,
    pub(crate) value: f64,
    pub(crate) timestamp_seconds: Option<f64>,
}

/// A part of [`Source::text`].
#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) struct Span {
    start: u32,
    end: u32,
}

/// Builds [`Source::text`], in which each different text is stored once.
#[derive(Default)]
struct Texts {
    text: String,
    spans: HashTable<(u64, Span)>,
    hasher: DefaultHashBuilder,
}

impl Texts {
    fn store(&mut self, new: &str) -> Span {
        if new.is_empty() {
            return Span::default();
        }
        let text = &mut self.text;
        let hash = self.hasher.hash_one(new);
        let entry = self
            .spans
            .entry(hash, |(_, span)| span.of(text) == new, |(hash, _)| *hash);
        let entry = entry.or_insert_with(|| {
            let start = text.len() as u32;
            text.push_str(new);
            let end = text.len() as u32;
            (hash, Span { start, end })
        });
        entry.get().1
    }
}

impl Source {
    /// Whether the page has no samples.
    pub fn is_empty(&self) -> bool {
        self.families.iter().all(|family| family.samples.is_empty())
    }

    /// Removes a family.
    pub fn remove(&mut self, name: &str) {
        self.families.retain(|family| family.name != name);
    }
}

impl Span {
    fn len(self) -> usize {
        (self.end - self.start) as usize
    }

    #[inline]
    fn of(self, text: &str) -> &str {
        &text[self.start as usize..self.end as usize]
    }
}

impl Sample {
    /// Whether both samples are parts of one value of a summary, histogram or counter.
    #[inline]
    fn is_same_point(&self, other: &Self) -> bool {
        self.labels == other.labels && self.timestamp_ms() == other.timestamp_ms()
    }

    pub(crate) fn timestamp_ms(&self) -> Option<i64> {
        self.details.as_ref()?.timestamp_ms
    }

    pub(crate) fn exemplar(&self) -> Option<&Exemplar> {
        self.details.as_ref()?.exemplar.as_ref()
    }
}

impl Part {
    const WITH_SUFFIX: [Self; 6] = [
        Self::Bucket,
        Self::Count,
        Self::Sum,
        Self::GaugeCount,
        Self::GaugeSum,
        Self::Created,
    ];

    fn suffix(self) -> &'static str {
        match self {
            Self::Value | Self::Quantile => "",
            Self::Bucket => "_bucket",
            Self::Count => "_count",
            Self::Sum => "_sum",
            Self::GaugeCount => "_gcount",
            Self::GaugeSum => "_gsum",
            Self::Created => "_created",
        }
    }

    fn bound_label(self) -> Option<&'static str> {
        match self {
            Self::Quantile => Some("quantile"),
            Self::Bucket => Some("le"),
            _ => None,
        }
    }
}

impl Type {
    const KNOWN: [Self; 7] = [
        Self::Counter,
        Self::Gauge,
        Self::Summary,
        Self::Histogram,
        Self::GaugeHistogram,
        Self::Info,
        Self::StateSet,
    ];

    fn word(self) -> &'static str {
        match self {
            Self::Unknown => "unknown",
            Self::Counter => "counter",
            Self::Gauge => "gauge",
            Self::Summary => "summary",
            Self::Histogram => "histogram",
            Self::GaugeHistogram => "gaugehistogram",
            Self::Info => "info",
            Self::StateSet => "stateset",
        }
    }

    /// The type in the other formats, if they have one.
    fn kind(self) -> Option<Kind> {
        match self {
            Self::Unknown => Some(Kind::Untyped),
            Self::Counter => Some(Kind::Counter),
            Self::Gauge | Self::Info | Self::StateSet => Some(Kind::Gauge),
            Self::Summary => Some(Kind::Summary),
            Self::Histogram => Some(Kind::Histogram),
            Self::GaugeHistogram => None,
        }
    }

    /// The end of the name that OpenMetrics omits in the header.
    fn ending(self) -> &'static str {
        match self {
            Self::Counter => "_total",
            Self::Info => "_info",
            _ => "",
        }
    }

    /// The label that only the bounds of this type may have.
    fn reserved_label(self) -> Option<&'static str> {
        self.parts()[0].bound_label()
    }

    fn parts(self) -> &'static [Part] {
        match self {
            Self::Counter => &[Part::Value, Part::Created],
            Self::Summary => &[Part::Quantile, Part::Count, Part::Sum, Part::Created],
            Self::Histogram => &[Part::Bucket, Part::Count, Part::Sum, Part::Created],
            Self::GaugeHistogram => &[Part::Bucket, Part::GaugeCount, Part::GaugeSum],
            Self::Unknown | Self::Gauge | Self::Info | Self::StateSet => &[Part::Value],
        }
    }
}

impl Family {
    /// Sorts the samples, and keeps the first of equal ones.
    fn sort_without_duplicates(&mut self) {
        let order = |one: &Sample, other: &Sample| {
            one.labels
                .cmp(&other.labels)
                .then_with(|| one.timestamp_ms().cmp(&other.timestamp_ms()))
                .then_with(|| one.part.cmp(&other.part))
                .then_with(|| one.bound.total_cmp(&other.bound))
                .then_with(|| one.written_bound.cmp(&other.written_bound))
        };
        if !self
            .samples
            .is_sorted_by(|one, other| order(one, other).is_lt())
        {
            let count = self.samples.len();
            self.samples.sort_by(order);
            self.samples
                .dedup_by(|one, other| order(one, other).is_eq());
            self.omitted += (count - self.samples.len()) as u64;
        }
        self.samples.shrink_to_fit();
    }

    fn stem(&self) -> &str {
        self.name.trim_suffix(self.r#type.ending())
    }

    /// The name of a part's series, in two pieces.
    fn name_of(&self, part: Part) -> [&str; 2] {
        [
            if part == Part::Value {
                &self.name
            } else {
                self.stem()
            },
            part.suffix(),
        ]
    }
}
