//! Puts the samples of sources on a page, for which their types are only hints.
//!
//! Each family that is written takes all samples with its names, from all sources. The page's own families come first.
//! Then a declared type is used if all samples with its names fit. The remaining names become families of plain numbers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::layout::{Arranged, Column, Layout, Placed};
use super::text::Lines;
use super::{INPUT, Omission, Part, Source, Type};
use crate::labels::{self, Labels};
use crate::{Format, Header, Kind, OMITTED_NAMES_MAX, Page, State, text};

/// The samples of sources that are not written yet.
#[derive(Debug, Default)]
pub(crate) struct Pending {
    columns: BTreeMap<String, Vec<Column>>,
    /// The declared families that may need several names.
    declared: BTreeSet<(String, Type)>,
    sources: usize,
    normalizes_bounds: bool,
    /// The labels of those series in the open family that a source may have too.
    own_series: BTreeSet<String>,
    omitted: u64,
    omissions: Vec<Omission>,
}

// === impl Pending ===

impl Pending {
    /// The layout of a family, if sources have samples with its names.
    pub(crate) fn shared(&self, name: &str, kind: Kind, format: Format) -> Option<Layout> {
        if self.columns.is_empty() {
            return None;
        }
        let r#type = Type::KNOWN.into_iter().find(|it| it.kind() == Some(kind));
        let layout = self.layout(name, r#type.unwrap_or_default(), format);
        layout
            .names()
            .iter()
            .any(|(name, _)| self.columns.contains_key(name))
            .then_some(layout)
    }

    /// Whether a counter in OpenMetrics can take all samples with its names.
    pub(crate) fn allows_counter(&self, name: &str) -> bool {
        self.shared(name, Kind::Counter, Format::OpenMetrics)
            .is_none_or(|layout| fits(&layout, &self.columns_of(&layout)))
    }

    pub(crate) fn note_own_series(&mut self, labels: &str) {
        if labels.contains(INPUT) {
            let mut pairs: Vec<_> = labels::pairs(labels)
                .filter(|(_, value)| !value.is_empty())
                .collect();
            pairs.sort_unstable();
            self.own_series
                .insert(Labels::new(pairs).as_str().to_owned());
        }
    }

    fn layout(&self, name: &str, r#type: Type, format: Format) -> Layout {
        Layout {
            name: name.to_owned(),
            r#type,
            format,
            normalizes_bounds: self.normalizes_bounds || format == Format::Protobuf,
        }
    }

    /// The columns with the names of a layout, in the order of their sources.
    fn columns_of(&self, layout: &Layout) -> Vec<Placed> {
        let mut placed = Vec::new();
        for (name, part) in layout.names() {
            let columns = self.columns.get(&name).into_iter().flatten();
            placed.extend(columns.map(|column| (column.clone(), part)));
        }
        placed.sort_by_key(|(column, _)| (column.rank, column.position));
        placed
    }

    fn omit(&mut self, source: &Source, metric: &str, samples: u64) {
        self.omitted += samples;
        if samples > 0 && self.omissions.len() < OMITTED_NAMES_MAX {
            self.omissions.push(Omission {
                metric: metric.to_owned(),
                input: source.input.clone(),
            });
        }
    }
}

// === impl Page ===

impl Page {
    /// With `true`, the scraper stores `le="1"` in a histogram as `le="1.0"`, and likewise quantiles, as Prometheus 3
    /// does. Samples of sources then keep these labels when they gain or lose a type.
    #[must_use]
    pub fn scraper_normalizes_bounds(mut self, normalizes: bool) -> Self {
        self.pending.normalizes_bounds = normalizes;
        self
    }

    /// Adds a source, before any family is written. Sources must differ in the label `input` or `replica`.
    ///
    /// Unless the scraper `reads_quotes`, characters that names cannot have without quotes become `_`.
    pub fn add_source(&mut self, source: &Arc<Source>, reads_quotes: bool) {
        let source = source
            .with_plain_names
            .as_ref()
            .filter(|_| !reads_quotes)
            .unwrap_or(source);
        let pending = &mut self.pending;
        pending.sources += 1;
        for (position, family) in source.families.iter().enumerate() {
            pending.omit(source, &family.name, family.omitted);
            let mut has_part = [false; Part::Created as usize + 1];
            for sample in &family.samples {
                has_part[sample.part as usize] = true;
            }
            for &part in family.r#type.parts() {
                let column = Column {
                    source: Arc::clone(source),
                    rank: pending.sources,
                    position,
                    part,
                };
                if has_part[part as usize] {
                    pending
                        .columns
                        .entry(family.name_of(part).concat())
                        .or_default()
                        .push(column);
                }
            }
            let needs_names = match family.r#type {
                Type::Counter | Type::Summary | Type::Histogram => true,
                Type::GaugeHistogram | Type::Info => self.format == Format::OpenMetrics,
                Type::Unknown | Type::Gauge | Type::StateSet => false,
            };
            if needs_names {
                pending
                    .declared
                    .insert((family.name.clone(), family.r#type));
            }
        }
    }

    /// Writes at most one family of the sources, after all own families. Returns false if none is left.
    pub fn write_source_family(&mut self) -> bool {
        self.end();
        if let Some((name, r#type)) = self.pending.declared.pop_first() {
            let layout = self.pending.layout(&name, r#type, self.format);
            let columns = self.pending.columns_of(&layout);
            if columns.iter().any(|(_, part)| *part != Some(Part::Created))
                && columns.iter().all(|(it, _)| layout.agrees_with(it))
                && fits(&layout, &columns)
            {
                self.write_layout(layout, &columns);
            }
            return true;
        }

        let Some((name, columns)) = self.pending.columns.first_key_value() else {
            return false;
        };
        let name = name.clone();
        let layout = self
            .pending
            .layout(&name, plain_type(columns, self.format), self.format);
        let columns = self.pending.columns_of(&layout);
        self.write_layout(layout, &columns);
        // The name is still there if the client has not requested it.
        self.pending.columns.remove(&name);
        true
    }

    /// The number of samples of sources that were omitted, and the first of their metrics.
    pub fn omitted_from_sources(&self) -> (u64, &[Omission]) {
        (self.pending.omitted, &self.pending.omissions)
    }

    /// Writes a family, unless one of its names is taken.
    fn write_layout(&mut self, layout: Layout, columns: &[Placed]) {
        let help = columns
            .iter()
            .map(|(column, _)| column.family().help.as_str())
            .find(|help| !help.is_empty());
        self.begin(&Header {
            name: &layout.name,
            help: help.unwrap_or_default(),
            kind: layout.r#type.kind().unwrap_or(Kind::Histogram),
        });
        if self.is_requested() && self.write_special_header(layout.r#type) {
            self.open.state = State::Written;
            self.open.shared = Some(layout);
        } else if layout.r#type.kind().is_some() {
            self.open_as(true);
        }
        self.end();
    }

    /// Writes the header of a type that only OpenMetrics has, if its names are free.
    fn write_special_header(&mut self, r#type: Type) -> bool {
        let suffixes: &[&str] = match r#type {
            Type::Info => &["", "_info"],
            Type::StateSet => &[""],
            Type::GaugeHistogram => &["", "_bucket", "_gcount", "_gsum"],
            _ => return false,
        };
        let stem = self
            .open
            .name
            .strip_suffix(r#type.ending())
            .unwrap_or_default();
        let is_free = !stem.is_empty() && self.taken.take(stem, suffixes);
        if is_free {
            text::Writer {
                out: &mut self.out,
                open_metrics: true,
                plain_bounds: false,
            }
            .header_with_type(stem, &self.open.help, r#type.word());
        }
        is_free
    }

    /// Appends the samples of sources to the open family.
    pub(crate) fn share_open_family(&mut self, layout: &Layout) {
        let columns = self.pending.columns_of(layout);
        for (name, _) in layout.names() {
            self.pending.columns.remove(&name);
        }
        for columns in by_source(&columns) {
            let omitted = layout.arrange(columns, |arranged| self.write_arranged(arranged));
            self.pending
                .omit(&columns[0].0.source, &layout.name, omitted);
        }
        self.pending.own_series.clear();
    }

    /// Returns the number of omitted samples.
    fn write_arranged(&mut self, arranged: Arranged<'_>) -> u64 {
        let Arranged {
            text, mut samples, ..
        } = arranged;
        let count = samples.len();
        if !self.pending.own_series.is_empty() {
            samples.retain(|sample| !self.pending.own_series.contains(sample.labels.of(text)));
        }

        if self.format == Format::Protobuf {
            for point in samples.chunk_by(|one, other| one.is_same_point(other)) {
                self.protobuf
                    .point(self.open.kind, point[0].labels.of(text), point);
            }
        } else {
            let is_open_metrics = self.format == Format::OpenMetrics;
            let has_exemplars =
                is_open_metrics && matches!(self.open.kind, Kind::Counter | Kind::Histogram);
            let lines = Lines::new(text, arranged.family, is_open_metrics, has_exemplars);
            lines.write(&samples, &mut self.out);
        }
        arranged.misfits + arranged.duplicates + (count - samples.len()) as u64
    }
}

fn by_source(columns: &[Placed]) -> impl Iterator<Item = &[Placed]> {
    columns.chunk_by(|one, other| one.0.rank == other.0.rank)
}

fn fits(layout: &Layout, columns: &[Placed]) -> bool {
    by_source(columns)
        .all(|columns| layout.arrange(columns, |it| it.misfits == 0 && !it.changes_bounds))
}

/// The type for a name that is a family of its own.
fn plain_type(columns: &[Column], format: Format) -> Type {
    if format == Format::OpenMetrics
        && columns
            .iter()
            .all(|it| it.family().r#type == Type::StateSet)
    {
        return Type::StateSet;
    }
    let is_gauge = |column: &Column| {
        column.part == Part::Created
            || column
                .family()
                .r#type
                .kind()
                .is_none_or(|kind| kind == Kind::Gauge)
    };
    let mut typed = columns
        .iter()
        .filter(|it| it.family().r#type != Type::Unknown);
    if columns.iter().any(is_gauge) && typed.all(is_gauge) {
        Type::Gauge
    } else {
        Type::Unknown
    }
}
