//! Writes a metrics page in the format that the scraper requests.
//!
//! The formats are Prometheus text 0.0.4, OpenMetrics text 1.0.0, and the delimited protobuf of
//! `io.prometheus.client.MetricFamily`, which is the only one with native histograms. A [`Page`] is written from front
//! to back: [`Page::begin`] for each family, [`Page::sample`] for each of its series, and [`Page::end`]. Series that
//! would make the page invalid are left out and counted, see [`Page::left_out`].
//!
//! A series has the same name in every format. In OpenMetrics, names of counters must end in `_total`, so a counter
//! without this ending has the type `unknown` there, as in Prometheus' Go library.

mod format;
pub mod labels;
mod names;
mod native;
mod number;
mod protobuf;
pub mod source;
mod summary_parts;
mod text;

#[cfg(any(test, feature = "read"))]
pub mod read;
#[cfg(test)]
mod tests;

pub use labels::Labels;
pub use native::{NativeBucket, NativeHistogram};

use std::time::Duration;

use names::Names;

/// How a page is written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Format {
    /// Prometheus text 0.0.4.
    #[default]
    Text,
    /// OpenMetrics text 1.0.0.
    OpenMetrics,
    /// Length-delimited protobuf.
    Protobuf,
}

/// Type of a metric.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// Only rises.
    Counter,
    /// Goes up and down.
    Gauge,
    /// Quantiles, sum and count.
    Summary,
    /// Buckets, sum and count.
    Histogram,
    /// The type is unknown: `untyped` in the text format, `unknown` in OpenMetrics.
    #[default]
    Untyped,
}

/// Name, help and type of a family.
#[derive(Clone, Copy, Debug)]
pub struct Header<'a> {
    /// Name in the text format, in which a counter has the ending `_total`. OpenMetrics leaves out this ending, and
    /// gives a counter without it the type `unknown`.
    pub name: &'a str,
    /// One line of help, unescaped.
    pub help: &'a str,
    /// Type of the family.
    pub kind: Kind,
}

/// The value of one series.
#[derive(Clone, Copy, Debug)]
pub enum Value<'a> {
    /// Value of a counter, a gauge or an untyped series.
    Number(f64),
    /// Value of a summary.
    Summary {
        /// Quantile and value, in rising order of quantile; a value is NaN without observations.
        quantiles: &'a [(f64, f64)],
        /// Sum of all observations.
        sum: f64,
        /// Number of observations; OpenMetrics requires an integer.
        count: f64,
    },
    /// Value of a histogram with fixed buckets.
    Histogram {
        /// Upper bounds, rising, without infinity. A bound that breaks this rule is left out.
        bounds: &'a [f64],
        /// Observations per bucket, whole, not cumulated, one more than bounds.
        counts: &'a [f64],
        /// Sum of all observations.
        sum: f64,
        /// Exponential buckets beside the fixed ones; written in protobuf only.
        native: Option<&'a NativeHistogram>,
    },
}

/// Address space of a page's text. Only the pages of memory that are written to are used.
///
/// glibc gives a freed block of this size back to the system. After a smaller large block it changes its limits
/// instead, and from then on keeps several megabytes for the next page.
const TEXT_BYTES: usize = 33 << 20;
/// A page with less text than this does not need [`TEXT_BYTES`].
const SHORT_TEXT_BYTES: usize = 32 << 10;
/// Maximum number of metrics that are named as omitted.
const OMITTED_NAMES_MAX: usize = 64;

/// A family with plain numbers, as pulled inputs produce them.
#[derive(Clone, Debug, PartialEq)]
pub struct Family {
    /// See [`Header::name`].
    pub name: String,
    /// See [`Header::help`].
    pub help: String,
    /// Counter, gauge or untyped. A summary without quantiles is two families of the kind summary, whose names end in
    /// `_count` and `_sum`; see [`Page::summary_part`].
    pub kind: Kind,
    /// Labels and value of each series.
    pub samples: Vec<(Labels, f64)>,
}

/// A page being written.
#[derive(Debug, Default)]
pub struct Page {
    format: Format,
    plain_bounds: bool,
    out: Vec<u8>,
    open: Open,
    taken: Names,
    protobuf: protobuf::Writer,
    left_out: u64,
    incomplete: Vec<String>,
    pending: source::merge::Pending,
    /// Metric names that the client requested; empty for all.
    requested: Vec<String>,
}

/// The family that is being written.
#[derive(Debug, Default)]
struct Open {
    state: State,
    /// Set with the header, if sources have samples with the family's names.
    shared: Option<source::layout::Layout>,
    /// [`Page::left_out`] before this family.
    left_out_before: u64,
    name: String,
    help: String,
    kind: Kind,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    /// There is no open family.
    #[default]
    Closed,
    /// The family has no series yet, so nothing has been written.
    Begun,
    /// The header is written.
    Written,
    /// The family cannot be on this page.
    Refused,
    /// The client did not request this family.
    NotRequested,
}

// === impl Page ===

impl Page {
    /// An empty page.
    #[must_use]
    pub fn new(format: Format) -> Self {
        Self {
            format,
            ..Self::default()
        }
    }

    /// Leaves out families that the client did not request. As in Prometheus' Java library, the name of any series of a
    /// family selects it, and so does every name that begins with that of the family.
    #[must_use]
    pub fn requested(self, requested: Vec<String>) -> Self {
        Self { requested, ..self }
    }

    /// With `true`, OpenMetrics spells the labels `le` and `quantile` as the text format does: `1` in place of `1.0`.
    /// Prometheus 2 takes the two spellings for different series.
    #[must_use]
    pub fn plain_bounds(self, plain_bounds: bool) -> Self {
        Self {
            plain_bounds,
            ..self
        }
    }

    /// Opens a family, and closes one that is open.
    pub fn begin(&mut self, header: &Header<'_>) {
        self.end();
        if self.out.len() > SHORT_TEXT_BYTES && self.out.capacity() < TEXT_BYTES {
            self.out.reserve_exact(TEXT_BYTES - self.out.len());
        }
        self.open.state = State::Begun;
        self.open.kind = header.kind;
        self.open.left_out_before = self.left_out;
        self.open.name.clear();
        self.open.name.push_str(header.name);
        self.open.help.clear();
        self.open.help.push_str(header.help);
    }

    /// Writes one series of the open family. `labels` is the text of [`Labels`]; no two series of a
    /// family may have the same.
    #[inline]
    pub fn sample(&mut self, labels: &str, value: &Value<'_>) {
        self.sample_since(labels, value, None);
    }

    /// Like [`Page::sample`], with the time since 1970 at which a counter, summary or histogram began at zero. Only
    /// protobuf shows it: in the text formats it would be a further series.
    #[inline]
    pub fn sample_since(&mut self, labels: &str, value: &Value<'_>, created: Option<Duration>) {
        if self.open.state != State::Written {
            self.open_as(false);
        }
        if self.open.shared.is_some() {
            self.pending.note_own_series(labels);
        }
        let Open {
            state, name, kind, ..
        } = &self.open;
        if *state == State::NotRequested {
            return;
        }
        let fits = match value {
            Value::Number(_) => matches!(kind, Kind::Counter | Kind::Gauge | Kind::Untyped),
            Value::Summary { .. } => *kind == Kind::Summary,
            Value::Histogram { .. } => *kind == Kind::Histogram,
        };
        if *state != State::Written || !fits {
            self.left_out += 1;
        } else if self.format == Format::Protobuf {
            self.protobuf.split(&mut self.out);
            self.protobuf.sample(*kind, labels, value, created);
        } else {
            let open_metrics = self.format == Format::OpenMetrics;
            let mut writer = text::Writer {
                out: &mut self.out,
                open_metrics,
                plain_bounds: self.plain_bounds,
            };
            self.left_out += writer.sample(*kind, name, labels, value);
        }
    }

    /// Closes the open family. A family without series is not written at all.
    pub fn end(&mut self) {
        if let Some(layout) = self.open.shared.take() {
            self.share_open_family(&layout);
        }
        if self.open.state != State::Closed
            && self.left_out > self.open.left_out_before
            && self.incomplete.len() < OMITTED_NAMES_MAX
        {
            self.incomplete.push(self.open.name.clone());
        }
        if self.open.state == State::Written && self.format == Format::Protobuf {
            self.protobuf.end(&mut self.out);
        }
        self.open.state = State::Closed;
    }

    /// Writes a whole family of plain numbers.
    pub fn family(&mut self, family: &Family) {
        self.begin(&Header {
            name: &family.name,
            help: &family.help,
            kind: family.kind,
        });
        for (labels, value) in &family.samples {
            self.sample(labels.as_str(), &Value::Number(*value));
        }
        self.end();
    }

    /// Number of series, or lines of series, that were left out to keep the page valid. Their family has an invalid
    /// name, or one that another family has or implies. Or OpenMetrics forbids their value: a counter or sum that is
    /// negative or NaN, or a negative quantile.
    #[must_use]
    pub fn left_out(&self) -> u64 {
        self.left_out
    }

    /// The first of the closed families that have series in [`Page::left_out`].
    #[must_use]
    pub fn incomplete(&self) -> &[String] {
        &self.incomplete
    }

    /// The bytes so far. A caller may move them elsewhere, and [`Page::finish`] then returns the rest.
    pub fn written(&mut self) -> &mut Vec<u8> {
        &mut self.out
    }

    /// Returns the encoded bytes, including the format's end marker.
    #[must_use]
    pub fn finish(mut self) -> Vec<u8> {
        self.end();
        if self.format == Format::OpenMetrics {
            self.out.extend_from_slice(b"# EOF\n");
        }
        self.out
    }

    fn is_requested(&self) -> bool {
        let name = &self.open.name;
        let stem = name.trim_suffix("_total");
        self.requested.is_empty() || self.requested.iter().any(|name| name.starts_with(stem))
    }

    /// Writes the header at the first series, unless the family is left out.
    #[cold]
    fn open_as(&mut self, allows_quotes: bool) {
        let is_requested = self.is_requested();
        let Open {
            state,
            name,
            help,
            kind,
            shared,
            ..
        } = &mut self.open;
        if *state != State::Begun {
            return;
        }
        if !is_requested {
            *state = State::NotRequested;
            return;
        }
        *state = State::Refused;
        if !allows_quotes && !metrics_text::is_plain_name(name) {
            return;
        }
        let open_metrics = self.format == Format::OpenMetrics;
        let mut shown = name.as_str();
        let free = match kind {
            Kind::Counter if open_metrics => {
                let stem = name.strip_suffix("_total").filter(|stem| !stem.is_empty());
                match stem {
                    Some(stem)
                        if self.pending.allows_counter(name)
                            && self.taken.take(stem, &["", "_total", "_created"]) =>
                    {
                        shown = stem;
                        true
                    }
                    _ => {
                        *kind = Kind::Untyped;
                        self.taken.take(name, &[""])
                    }
                }
            }
            Kind::Summary if open_metrics => {
                self.taken.take(name, &["", "_sum", "_count", "_created"])
            }
            Kind::Histogram if open_metrics => self
                .taken
                .take(name, &["", "_bucket", "_sum", "_count", "_created"]),
            Kind::Summary => self.taken.take(name, &["", "_sum", "_count"]),
            Kind::Histogram => self.taken.take(name, &["", "_bucket", "_sum", "_count"]),
            Kind::Counter | Kind::Gauge | Kind::Untyped => self.taken.take(name, &[""]),
        };
        if !free {
            return;
        }
        *state = State::Written;
        *shared = self.pending.shared(name, *kind, self.format);
        if self.format == Format::Protobuf {
            self.protobuf.header(shown, help, *kind);
        } else {
            text::Writer {
                out: &mut self.out,
                open_metrics,
                plain_bounds: self.plain_bounds,
            }
            .header(shown, help, *kind);
        }
    }
}

/// Upper bounds with the observations up to them; the last is infinity.
fn buckets<'a>(bounds: &'a [f64], counts: &'a [f64]) -> impl Iterator<Item = (f64, f64)> + 'a {
    let mut highest = f64::NEG_INFINITY;
    let mut cumulated = 0.0;
    bounds
        .iter()
        .copied()
        .map(Some)
        .chain([None])
        .zip(counts)
        .filter_map(move |(bound, count)| {
            cumulated += count;
            match bound {
                None => Some((f64::INFINITY, cumulated)),
                Some(bound) if bound.is_finite() && bound > highest => {
                    highest = bound;
                    Some((bound, cumulated))
                }
                Some(_) => None,
            }
        })
}
