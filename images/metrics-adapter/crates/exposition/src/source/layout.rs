//! Decides which samples fit into a family of the merged page, whatever type their source has given them.

use std::sync::Arc;

use super::labels::{self, Spelling};
use super::{Family, Part, Sample, Source, Texts, Type};
use crate::{Format, number};

/// The samples of one name in one family of a source, such as all `x_sum` of the histogram `x`.
#[derive(Clone, Debug)]
pub(super) struct Column {
    pub(super) source: Arc<Source>,
    /// The place of the source among all sources.
    pub(super) rank: usize,
    /// The place of the family in the source.
    pub(super) position: usize,
    pub(super) part: Part,
}

/// A column, and the part that its name has in a [`Layout`]. `None` for a name that only the header may have.
pub(super) type Placed = (Column, Option<Part>);

/// A family of the merged page.
#[derive(Debug)]
pub(crate) struct Layout {
    pub(super) name: String,
    pub(super) r#type: Type,
    pub(super) format: Format,
    /// Whether the scraper stores `le="1"` as `le="1.0"`, but only in a histogram; and likewise quantiles.
    pub(super) normalizes_bounds: bool,
}

/// The samples of one source, in the order of a [`Layout`].
pub(super) struct Arranged<'a> {
    pub(super) text: &'a str,
    pub(super) family: &'a Family,
    pub(super) samples: Vec<&'a Sample>,
    pub(super) misfits: u64,
    pub(super) duplicates: u64,
    /// Whether the scraper would store a bound differently than in a direct scrape.
    pub(super) changes_bounds: bool,
}

// === impl Column ===

impl Column {
    pub(super) fn family(&self) -> &Family {
        &self.source.families[self.position]
    }

    pub(super) fn samples(&self) -> impl Iterator<Item = &Sample> {
        self.family()
            .samples
            .iter()
            .filter(|sample| sample.part == self.part)
    }
}

// === impl Layout ===

impl Layout {
    /// The names that no other family on the page can have.
    pub(super) fn names(&self) -> Vec<(String, Option<Part>)> {
        let family = self.empty_family();
        let is_open_metrics = self.format == Format::OpenMetrics;
        let mut names = Vec::new();
        for &part in self.r#type.parts() {
            if part != Part::Created || is_open_metrics {
                names.push((family.name_of(part).concat(), Some(part)));
            }
        }
        let header = if is_open_metrics {
            family.stem()
        } else {
            &self.name
        };
        if names.iter().all(|(name, _)| name != header) {
            names.push((header.to_owned(), None));
        }
        names
    }

    /// Whether a source has declared this type for these columns, or none.
    pub(super) fn agrees_with(&self, column: &Column) -> bool {
        let declared = column.family().r#type;
        declared == self.r#type || declared == Type::Unknown && self.r#type != Type::Info
    }

    /// Passes the samples in the columns of one source to `read`. They are copied only if they need another order.
    pub(super) fn arrange<T>(&self, columns: &[Placed], read: impl FnOnce(Arranged<'_>) -> T) -> T {
        let (first, first_part) = &columns[0];
        let is_declared = first.family().r#type == self.r#type
            && columns.iter().all(|(column, part)| {
                column.position == first.position && *part == Some(column.part)
            });
        let is_plain = columns.len() == 1
            && *first_part == Some(Part::Value)
            && first.part.bound_label().is_none();
        if !is_declared && !is_plain {
            return self.rearrange(columns, read);
        }

        let family = first.family();
        let mut samples = Vec::with_capacity(family.samples.len());
        samples.extend(
            family
                .samples
                .iter()
                .filter(|sample| columns.iter().any(|(column, _)| column.part == sample.part)),
        );
        let misfits = self.remove_misfits(&mut samples, is_declared);
        read(Arranged {
            text: &first.source.text,
            family,
            samples,
            misfits,
            duplicates: 0,
            changes_bounds: false,
        })
    }

    fn rearrange<T>(&self, columns: &[Placed], read: impl FnOnce(Arranged<'_>) -> T) -> T {
        let mut family = self.empty_family();
        let mut texts = Texts::default();
        let mut misfits = 0;
        let mut changes_bounds = false;
        for (column, part) in columns {
            for sample in column.samples() {
                let Some(moved) =
                    part.and_then(|part| self.moved(column, sample, part, &mut texts))
                else {
                    misfits += 1;
                    continue;
                };
                changes_bounds |= self.normalizes_bounds
                    && moved.part.bound_label().is_some()
                    && moved.written_bound.of(&texts.text) != normalized(moved.bound);
                family.samples.push(moved);
            }
        }
        family.sort_without_duplicates();

        let mut samples = family.samples.iter().collect();
        misfits += self.remove_misfits(&mut samples, false);
        read(Arranged {
            text: &texts.text,
            family: &family,
            samples,
            misfits,
            duplicates: family.omitted,
            changes_bounds,
        })
    }

    /// The same sample as this part of the layout, unless its labels do not fit.
    fn moved(
        &self,
        column: &Column,
        sample: &Sample,
        part: Part,
        texts: &mut Texts,
    ) -> Option<Sample> {
        let text = &column.source.text;
        let mut pairs = Vec::new();
        let mut spelling = Spelling {
            allows_quotes: true,
            has_met_quotes: false,
        };
        spelling.read(sample.labels.of(text), &mut pairs).ok()?;
        if let Some(label) = sample.part.bound_label() {
            let bound = if self.normalizes_bounds && column.family().r#type != Type::GaugeHistogram
            {
                normalized(sample.bound).into()
            } else {
                sample.written_bound.of(text).into()
            };
            pairs.push((label.into(), bound));
        }

        let (bound, written) = labels::take_bound(&mut pairs, self.r#type, part)?;
        if bound == f64::INFINITY && written != "+Inf" {
            return None;
        }
        let mut rendered = String::with_capacity(sample.labels.len());
        labels::render(&mut pairs, &mut rendered);
        Some(Sample {
            labels: texts.store(&rendered),
            written_bound: texts.store(&written),
            bound,
            part,
            value: sample.value,
            details: sample.details.clone(),
        })
    }

    /// Returns the number of removed samples.
    fn remove_misfits(&self, samples: &mut Vec<&Sample>, is_declared: bool) -> u64 {
        let fits =
            |point: &[&Sample]| self.can_express(point) && (is_declared || self.is_valid(point));
        let points = || samples.chunk_by(|one, other| one.is_same_point(other));
        if is_declared && self.r#type.reserved_label().is_none() || points().all(fits) {
            return 0;
        }
        let count = samples.len();
        *samples = points()
            .filter(|point| fits(point))
            .flatten()
            .copied()
            .collect();
        (count - samples.len()) as u64
    }

    /// Whether a scraper would read exactly these samples. In protobuf, it would add each missing part.
    fn can_express(&self, point: &[&Sample]) -> bool {
        if point
            .windows(2)
            .any(|two| two[0].part == two[1].part && two[0].bound == two[1].bound)
        {
            return false;
        }
        match self.r#type {
            Type::Summary if self.format == Format::Protobuf => {
                value(point, Part::Sum).is_some()
                    && value(point, Part::Count).is_some_and(number::is_whole)
            }
            Type::Histogram if self.format == Format::Protobuf => is_whole_histogram(point),
            _ => true,
        }
    }

    /// Whether samples that their source has not given this type keep its rules.
    fn is_valid(&self, point: &[&Sample]) -> bool {
        let is_strict = self.format == Format::OpenMetrics;
        let is_allowed = |sample: &&Sample| match sample.part {
            Part::Count | Part::Bucket => {
                number::is_whole(sample.value) && (!is_strict || sample.bound >= 0.0)
            }
            Part::Quantile if is_strict => {
                (0.0..=1.0).contains(&sample.bound)
                    && (sample.value >= 0.0 || sample.value.is_nan())
            }
            _ => !is_strict || sample.value >= 0.0,
        };
        match self.r#type {
            Type::Counter => !is_strict || value(point, Part::Value).is_some_and(|it| it >= 0.0),
            Type::Summary => point.iter().all(is_allowed),
            Type::Histogram => {
                let buckets = point.iter().filter(|it| it.part == Part::Bucket);
                is_whole_histogram(point)
                    && point.iter().all(is_allowed)
                    && buckets.is_sorted_by_key(|it| it.value)
                    && value(point, Part::Bucket) == value(point, Part::Count)
            }
            Type::GaugeHistogram => false,
            Type::Unknown | Type::Gauge | Type::Info | Type::StateSet => true,
        }
    }

    fn empty_family(&self) -> Family {
        Family {
            name: self.name.clone(),
            r#type: self.r#type,
            ..Family::default()
        }
    }
}

/// The last value of a part.
fn value(point: &[&Sample], part: Part) -> Option<f64> {
    point.iter().rfind(|it| it.part == part).map(|it| it.value)
}

fn is_whole_histogram(point: &[&Sample]) -> bool {
    value(point, Part::Sum).is_some()
        && value(point, Part::Count).is_some()
        && point.iter().any(|it| it.bound == f64::INFINITY)
}

fn normalized(bound: f64) -> String {
    let mut text = Vec::new();
    number::push_float(&mut text, bound);
    String::from_utf8_lossy(&text).into_owned()
}
