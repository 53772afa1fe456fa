//! The page of another program, in a form that [`Page`](crate::Page) can merge with others and write in any format.

mod labels;
pub(crate) mod merge;
mod parse;
#[cfg(test)]
mod tests;
mod text;

use std::sync::Arc;

pub use parse::{InvalidPage, Options};

use crate::Kind;

/// The label that names the source of a series.
pub const INPUT: &str = "input";

/// The families of one scrape.
#[derive(Debug, Default)]
pub struct Source {
    /// The labels and bounds of all samples.
    text: String,
    families: Vec<Family>,
    /// The same page for scrapers that cannot read quoted names, if it has any.
    with_plain_names: Option<Arc<Source>>,
    /// Samples that repeat another one, or do not fit the type of their family.
    omitted: u64,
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
}

/// The types of OpenMetrics.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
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
#[derive(Debug)]
struct Details {
    timestamp_ms: Option<i64>,
    exemplar: Option<Exemplar>,
}

#[derive(Debug)]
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

impl Source {
    /// Whether the page has no samples.
    pub fn is_empty(&self) -> bool {
        self.families.is_empty()
    }

    /// Removes a family.
    pub fn remove(&mut self, name: &str) {
        self.families.retain(|family| family.name != name);
    }
}

impl Span {
    fn of(self, text: &str) -> &str {
        &text[self.start as usize..self.end as usize]
    }
}

impl Sample {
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
    fn stem(&self) -> &str {
        self.name
            .strip_suffix(self.r#type.ending())
            .unwrap_or(&self.name)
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
