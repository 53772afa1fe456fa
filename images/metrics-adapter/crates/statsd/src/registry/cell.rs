//! The stored value of a series, by its type.

use std::sync::Arc;

use exposition::Kind;

use super::cardinality::{self, Cardinality};
use super::gauge_sum::GaugeSum;
use super::histogram::{self, Histogram};
use super::summary::{self, Summary};
use super::{HistogramOptions, Shape, SummaryOptions};

/// The value of a series; 16 bytes.
#[derive(Debug, Default)]
pub(super) enum Cell {
    /// The slot is unused.
    #[default]
    Free,
    Counter(f64),
    Gauge(f64),
    /// A gauge whose labels were dropped; it belongs to a family of gauges.
    GaugeSum(Box<GaugeSum>),
    Summary(Box<Summary>),
    /// The cell belongs to a family of summaries.
    ReportedSummary(Box<ReportedSummary>),
    Histogram(Box<Histogram>),
    Set(Box<Cardinality>),
}

/// A summary whose quantiles a sender has computed.
#[derive(Debug)]
pub(super) struct ReportedSummary {
    pub(super) quantiles: Box<[(f64, f64)]>,
    pub(super) sum: f64,
    pub(super) count: f64,
}

/// Kind of a family's cells.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CellKind {
    Counter,
    Gauge,
    Summary,
    Histogram,
    Set,
}

/// Options of a new cell.
#[derive(Clone, Debug)]
pub(super) enum Options {
    None,
    Summary(Arc<SummaryOptions>),
    Histogram(Arc<HistogramOptions>),
}

// === impl Cell ===

impl Cell {
    /// Creates an empty cell. It shares its options with the family's previous series if they are equal.
    pub(super) fn new(
        shape: Shape<'_>,
        shared: &mut Options,
        now: super::MonotonicSecs,
        serial: u64,
    ) -> Self {
        match shape {
            Shape::Counter => Self::Counter(0.0),
            Shape::Gauge => Self::Gauge(0.0),
            Shape::Set => Self::Set(Box::default()),
            Shape::Summary(given) => {
                let given = summary::checked(given);
                let options = match shared {
                    Options::Summary(shared) if **shared == given => Arc::clone(shared),
                    _ => Arc::new(given),
                };
                *shared = Options::Summary(Arc::clone(&options));
                Self::Summary(Box::new(Summary::new(options, now, serial)))
            }
            Shape::Histogram(given) => {
                let given = histogram::checked(given);
                let options = match shared {
                    Options::Histogram(shared) if **shared == given => Arc::clone(shared),
                    _ => Arc::new(given),
                };
                *shared = Options::Histogram(Arc::clone(&options));
                Self::Histogram(Box::new(Histogram::new(options, serial)))
            }
        }
    }

    /// Whether the cell was created no later than `serial`, and has different options than `shape`.
    pub(super) fn is_outdated(&self, shape: Shape<'_>, serial: u64) -> bool {
        match (self, shape) {
            (Self::Summary(summary), Shape::Summary(options)) => {
                summary.serial <= serial && *summary.options != summary::checked(options)
            }
            (Self::Histogram(histogram), Shape::Histogram(options)) => {
                histogram.serial <= serial && *histogram.options != histogram::checked(options)
            }
            _ => false,
        }
    }

    /// Bytes on the heap.
    pub(super) fn bytes(&self) -> usize {
        match self {
            Self::Free | Self::Counter(_) | Self::Gauge(_) => 0,
            Self::GaugeSum(sum) => sum.bytes(),
            Self::ReportedSummary(it) => size_of::<ReportedSummary>() + size_of_val(&*it.quantiles),
            Self::Summary(summary) => size_of::<Summary>() + summary.bytes(),
            Self::Histogram(histogram) => size_of::<Histogram>() + histogram.bytes(),
            Self::Set(set) => size_of::<Cardinality>() + set.bytes(),
        }
    }

    /// Heap bytes that are reserved for this cell, and available even at the memory limit.
    pub(super) fn reserved(&self) -> usize {
        match self {
            Self::Free
            | Self::Counter(_)
            | Self::Gauge(_)
            | Self::GaugeSum(_)
            | Self::ReportedSummary(_) => 0,
            Self::Summary(summary) => size_of::<Summary>() + summary.reserved(),
            Self::Histogram(histogram) => size_of::<Histogram>() + histogram.reserved(),
            Self::Set(_) => size_of::<Cardinality>() + cardinality::BYTES_MAX,
        }
    }

    /// Heap bytes to reserve for a new cell of this shape.
    pub(super) fn reserved_for(shape: Shape<'_>) -> usize {
        match shape {
            Shape::Counter | Shape::Gauge => 0,
            Shape::Summary(options) => size_of::<Summary>() + summary::reserved(options),
            Shape::Histogram(options) => size_of::<Histogram>() + histogram::reserved(options),
            Shape::Set => size_of::<Cardinality>() + cardinality::BYTES_MAX,
        }
    }

    /// Approximate cost of writing the cell, in counters.
    pub(super) fn cost(&self) -> usize {
        match self {
            Self::Free | Self::Counter(_) | Self::Gauge(_) => 1,
            Self::GaugeSum(sum) => 1 + sum.len() / 8,
            Self::Summary(_) => 30,
            Self::ReportedSummary(summary) => 2 + summary.quantiles.len(),
            Self::Histogram(histogram) => 2 + histogram.counts().len() / 2,
            Self::Set(_) => 10,
        }
    }
}

// === impl CellKind ===

impl CellKind {
    pub(super) fn of(shape: Shape<'_>) -> Self {
        match shape {
            Shape::Counter => Self::Counter,
            Shape::Gauge => Self::Gauge,
            Shape::Summary(_) => Self::Summary,
            Shape::Histogram(_) => Self::Histogram,
            Shape::Set => Self::Set,
        }
    }

    pub(super) fn kind(self) -> Kind {
        match self {
            Self::Counter => Kind::Counter,
            Self::Gauge | Self::Set => Kind::Gauge,
            Self::Summary => Kind::Summary,
            Self::Histogram => Kind::Histogram,
        }
    }

    /// Place in [`super::Counters::series`].
    pub(super) fn place(self) -> usize {
        match self {
            Self::Counter => 0,
            Self::Gauge | Self::Set => 1,
            Self::Summary => 2,
            Self::Histogram => 3,
        }
    }

    /// Suffixes of the additional metric names that a family of this kind occupies.
    pub(super) fn implied(self) -> &'static [&'static str] {
        match self {
            Self::Counter | Self::Gauge | Self::Set => &[],
            Self::Summary => &["_sum", "_count"],
            Self::Histogram => &["_sum", "_count", "_bucket"],
        }
    }

    /// The label that this kind adds to its samples.
    pub(super) fn label(self) -> Option<&'static str> {
        match self {
            Self::Counter | Self::Gauge | Self::Set => None,
            Self::Summary => Some("quantile"),
            Self::Histogram => Some("le"),
        }
    }
}
