//! Copies series out of a registry and puts them back, so that they survive a restart.

use std::collections::BTreeMap;
use std::time::Duration;

use exposition::NativeHistogram;
use exposition::labels::pairs;

use super::cell::{Cell, CellKind};
use super::families::Family;
use super::gauge_sum::GaugeSum;
use super::saved_format::{Native, Number, SavedSeries, Value};
use super::{
    Growth, HistogramOptions, MonotonicSecs, Overflow, Refused, Registry, Shape, Slot, Spec,
    SummaryOptions, TtlSecs,
};

/// The position at which [`Registry::copy`] continues.
#[derive(Debug, Default)]
pub struct CopyCursor {
    /// Name and serial of the series that was copied last.
    name: String,
    serial: u64,
}

/// Error: no registry could have had a saved series.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidSeries(&'static str);

// === impl Registry ===

impl Registry {
    /// Copies the next series, in the order of a page. `series_max` limits the work as in [`Registry::write`]. The
    /// result is empty when all series are copied. The registry may change between two calls.
    pub fn copy(
        &self,
        cursor: &mut CopyCursor,
        series_max: usize,
        now: MonotonicSecs,
    ) -> Vec<SavedSeries> {
        let mut copies = Vec::new();
        let mut budget = series_max.max(1);
        'families: for family in self.families.from(&cursor.name) {
            let mut members = family.members.as_slice();
            if *family.name == cursor.name {
                let is_copied = |member: &u32| self.slots[*member as usize].serial <= cursor.serial;
                members = &members[members.partition_point(is_copied)..];
            }
            for &member in members {
                let slot = &self.slots[member as usize];
                copies.extend(SavedSeries::of(family, slot, now));
                cursor.serial = slot.serial;
                budget = budget.saturating_sub(slot.cell.cost());
                if budget == 0 {
                    break 'families;
                }
            }
        }
        if let Some(last) = copies.last() {
            cursor.name.clone_from(&last.name);
        }
        copies
    }

    /// Sets a series to its saved value, and creates it if necessary. The series must have passed
    /// [`SavedSeries::check`]. Call [`Registry::remap`] after the last one, because the options of the saved series may
    /// come from another mapping.
    ///
    /// # Errors
    /// A limit is reached, or a metric that has received values has the name with another type.
    pub fn restore(&mut self, saved: &SavedSeries, now: MonotonicSecs) -> Result<(), Refused> {
        let shape = match &saved.value {
            Value::Counter(_) => Shape::Counter,
            Value::Gauge(_) => Shape::Gauge,
            Value::GaugeSum(parts) => {
                let names = parts.iter().map(|part| &*part.dropped_labels);
                if !self.has_room(GaugeSum::bytes_for(names), 0) {
                    return Err(Refused::Limit);
                }
                Shape::Gauge
            }
            Value::Set => Shape::Set,
            Value::Summary {
                quantiles,
                max_age,
                age_buckets,
                buf_cap,
                ..
            } => Shape::Summary(&SummaryOptions {
                quantiles: convert(quantiles, |(quantile, error)| (quantile.0, error.0)),
                max_age: *max_age,
                age_buckets: *age_buckets,
                buf_cap: *buf_cap,
            }),
            Value::Histogram {
                bounds,
                native_bucket_factor,
                native_max_buckets,
                ..
            } => Shape::Histogram(&HistogramOptions {
                buckets: convert(bounds, |bound| bound.0),
                native_bucket_factor: native_bucket_factor.0,
                native_max_buckets: *native_max_buckets,
            }),
        };
        self.restore_as(saved, shape, now)
    }

    fn restore_as(
        &mut self,
        saved: &SavedSeries,
        shape: Shape<'_>,
        now: MonotonicSecs,
    ) -> Result<(), Refused> {
        let labels: Vec<(&str, &str)> = saved
            .labels
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()))
            .collect();
        let spec = Spec {
            name: &saved.name,
            help: &saved.help,
            shape,
            labels: &labels,
            // The next line for the series sets the whole time to live again.
            ttl: Duration::from_secs(saved.expires_in_seconds.into()),
        };
        self.has_restored = true;
        let is_in_use = self
            .families
            .find(&saved.name)
            .is_some_and(|family| !self.family(family).is_only_restored);

        // A series beyond a limit must not overwrite the value of the overflow series.
        let overflow = self.limits.overflow;
        if !saved.is_overflow() {
            self.limits.overflow = Overflow::Drop;
        }
        // After a new mapping, a line may replace a summary by a histogram. A saved series must not do that.
        let remapped = std::mem::take(&mut self.remapped);
        let interned = self.intern(&spec, now);
        self.remapped = remapped;
        self.limits.overflow = overflow;
        if !is_in_use {
            let family = match interned {
                Ok(id) => Some(self.slots[id.index as usize].family),
                Err(_) => self.families.find(&saved.name),
            };
            if let Some(family) = family {
                self.families.get_mut(family).is_only_restored = true;
            }
        }

        let id = interned?;
        if saved.is_evictable {
            self.allow_eviction(id);
        }
        let index = id.index;
        if !self.reset_cell(index, shape, now) {
            return Err(Refused::Limit);
        }
        self.fill_cell(index, &saved.value, now);
        self.restored = self.serial;
        Ok(())
    }

    /// Puts a saved value into an empty cell of its type.
    fn fill_cell(&mut self, index: u32, value: &Value, now: MonotonicSecs) {
        let growth = if self.has_room(value.native_bytes_max(), 0) {
            Growth::Allowed
        } else {
            Growth::Denied
        };
        match (&mut self.slots[index as usize].cell, value) {
            (Cell::Counter(cell), Value::Counter(value))
            | (Cell::Gauge(cell), Value::Gauge(value)) => *cell = value.0,
            (cell @ Cell::Gauge(_), Value::GaugeSum(parts)) => {
                *cell = Cell::GaugeSum(Box::new(GaugeSum::restore(parts, now)));
            }
            (Cell::Summary(summary), Value::Summary { sum, count, .. }) => {
                summary.set_totals(sum.0, count.0);
            }
            (
                Cell::Histogram(histogram),
                Value::Histogram {
                    counts,
                    sum,
                    native,
                    ..
                },
            ) => {
                let buckets_max = histogram.options.native_max_buckets;
                let native = native
                    .as_ref()
                    .map(|buckets| buckets.to_histogram(buckets_max, growth));
                histogram.set_values(&convert(counts, |count| count.0), sum.0, native);
            }
            _ => {}
        }
        self.recount(index);
    }

    /// Lets the first line for a restored metric decide its type and its help, as if nothing had been restored.
    /// Otherwise a saved state would keep a corrected application or mapping from taking effect for ever.
    pub(super) fn yield_restored(&mut self, spec: &Spec<'_>, stored: CellKind) {
        if let Some(id) = self.families.find(spec.name) {
            let family = self.family(id);
            if !family.is_only_restored {
                return;
            }
            if family.stored == stored {
                self.families.get_mut(id).is_only_restored = false;
                self.set_help(id, spec.help);
                return;
            }
            self.remove_family(id);
        }

        while let Some(id) = self.find_implied(spec.name, stored)
            && self.family(id).is_only_restored
        {
            self.remove_family(id);
        }
    }
}

// === impl SavedSeries ===

impl SavedSeries {
    fn of(family: &Family, slot: &Slot, now: MonotonicSecs) -> Option<Self> {
        let expires_in_seconds = match slot.ttl {
            TtlSecs::UNLIMITED => 0,
            TtlSecs(ttl) => ttl.saturating_sub(now.seconds_since(slot.touched)).max(1),
        };
        Some(Self {
            name: family.name.to_string(),
            help: family.help.to_string(),
            labels: pairs(&slot.labels)
                .map(|(name, value)| (name.to_owned(), value.into_owned()))
                .collect(),
            expires_in_seconds,
            is_evictable: family.is_evictable,
            value: Value::of(&slot.cell, now)?,
        })
    }

    /// A line that carries a text instead of a series. A binary that does not know `name` restores a gauge, which
    /// expires at once.
    #[must_use]
    pub fn attachment(name: &str, text: String) -> Self {
        Self {
            name: name.to_owned(),
            help: text,
            labels: BTreeMap::new(),
            expires_in_seconds: 1,
            is_evictable: false,
            value: Value::Gauge(Number(0.0)),
        }
    }

    /// The text of an [attachment](Self::attachment) with this name.
    #[must_use]
    pub fn attached_text(&self, name: &str) -> Option<&str> {
        (self.name == name).then_some(&self.help)
    }

    /// Whether this is the series `overflow="true"` of its metric. Such series do not count against the limits if they
    /// are restored after all others.
    #[must_use]
    pub fn is_overflow(&self) -> bool {
        self.labels.len() == 1
            && self
                .labels
                .get("overflow")
                .is_some_and(|value| value == "true")
    }

    /// Gives a time to live to an OTLP total that commit 13b9f1e9 has saved without one.
    pub fn limit_otlp_total(&mut self, ttl: Duration) {
        if self.expires_in_seconds == 0 && self.labels.contains_key("otel_scope_name") {
            self.expires_in_seconds = TtlSecs::rounded_up(ttl).0;
            self.is_evictable = true;
        }
    }

    /// Sets a counter, histogram or summary to zero. Other series keep their value.
    pub fn reset_cumulative(&mut self) {
        const ZERO: Number = Number(0.0);
        match &mut self.value {
            Value::Gauge(_) | Value::GaugeSum(_) | Value::Set => {}
            Value::Counter(value) => *value = ZERO,
            Value::Summary { sum, count, .. } => {
                *sum = ZERO;
                *count = ZERO;
            }
            Value::Histogram {
                sum,
                counts,
                native,
                ..
            } => {
                *sum = ZERO;
                counts.fill(ZERO);
                if let Some(native) = native {
                    native.zero_count = ZERO;
                    native.positive.clear();
                    native.negative.clear();
                }
            }
        }
    }

    /// Checks that a registry could have had this series, so that it cannot make a page invalid.
    ///
    /// # Errors
    /// Says which part of the series is invalid.
    pub fn check(&self) -> Result<(), InvalidSeries> {
        require(
            metrics_text::is_plain_name(&self.name),
            "the name of the metric is invalid",
        )?;
        match &self.value {
            Value::Gauge(_) | Value::GaugeSum(_) | Value::Set => Ok(()),
            Value::Counter(value) => check_count(*value),
            Value::Summary { sum, count, .. } => {
                require(sum.0.is_finite(), "the sum is not finite")?;
                check_count(*count)
            }
            Value::Histogram {
                counts,
                sum,
                native,
                bounds,
                native_bucket_factor,
                native_max_buckets,
            } => {
                require(sum.0.is_finite(), "the sum is not finite")?;
                let is_finite = bounds.iter().all(|bound| bound.0.is_finite());
                require(
                    is_finite && bounds.is_sorted_by(|lower, upper| lower.0 < upper.0),
                    "the bounds of the buckets must be finite and rising",
                )?;
                require(
                    counts.len() == bounds.len() + 1,
                    "a histogram must have one count more than it has bounds",
                )?;
                counts.iter().copied().try_for_each(check_observations)?;
                require(
                    native.is_some() == (native_bucket_factor.0 > 1.0),
                    "a histogram must have native buckets if, and only if, its bucket factor is above 1",
                )?;
                native
                    .as_ref()
                    .map_or(Ok(()), |buckets| buckets.check(*native_max_buckets))
            }
        }
    }
}

// === impl Value ===

impl Value {
    fn of(cell: &Cell, now: MonotonicSecs) -> Option<Self> {
        Some(match cell {
            Cell::Free => return None,
            Cell::Counter(value) => Self::Counter(Number(*value)),
            Cell::Gauge(value) => Self::Gauge(Number(*value)),
            Cell::GaugeSum(sum) => Self::GaugeSum(sum.save(now)),
            Cell::Set(_) => Self::Set,
            Cell::Summary(summary) => Self::Summary {
                sum: Number(summary.sum()),
                count: Number(summary.count()),
                quantiles: convert(&summary.options.quantiles, |(quantile, error)| {
                    (Number(quantile), Number(error))
                }),
                max_age: summary.options.max_age,
                age_buckets: summary.options.age_buckets,
                buf_cap: summary.options.buf_cap,
            },
            Cell::ReportedSummary(summary) => Self::Summary {
                sum: Number(summary.sum),
                count: Number(summary.count),
                quantiles: Vec::new(),
                max_age: Duration::ZERO,
                age_buckets: 1,
                buf_cap: 1,
            },
            Cell::Histogram(histogram) => Self::Histogram {
                sum: Number(histogram.sum()),
                counts: convert(histogram.counts(), Number),
                native: histogram.native().map(Native::of),
                bounds: convert(histogram.bounds(), Number),
                native_bucket_factor: Number(histogram.options.native_bucket_factor),
                native_max_buckets: histogram.options.native_max_buckets,
            },
        })
    }

    /// Maximum memory that the native buckets need. Their lists may be half empty.
    fn native_bytes_max(&self) -> usize {
        let Self::Histogram {
            native: Some(native),
            ..
        } = self
        else {
            return 0;
        };
        2 * (size_of_val(&*native.positive) + size_of_val(&*native.negative))
    }
}

// === impl Native ===

impl Native {
    fn of(histogram: &NativeHistogram) -> Self {
        let bucket = |(index, count)| (index, Number(count));
        Self {
            schema: histogram.schema(),
            zero_count: Number(histogram.zero_count()),
            positive: convert(histogram.positive(), bucket),
            negative: convert(histogram.negative(), bucket),
        }
    }

    fn check(&self, buckets_max: u32) -> Result<(), InvalidSeries> {
        check_observations(self.zero_count)?;
        for (_, count) in self.positive.iter().chain(&self.negative) {
            check_observations(*count)?;
        }
        require(
            Self::of(&self.to_histogram(buckets_max, Growth::Allowed)) == *self,
            "the native buckets do not fit their schema, are too many, or are not in order",
        )
    }

    /// Builds the histogram by observing the middle of each bucket. Without growth, its resolution is halved until
    /// it fits in the memory that is reserved for it.
    fn to_histogram(&self, buckets_max: u32, growth: Growth) -> NativeHistogram {
        let powers_per_bucket = (-f64::from(self.schema)).exp2();
        // This factor lies between those of two schemas, so that rounding cannot select the wrong one.
        let factor = (1.5 * powers_per_bucket).exp2();
        let mut histogram = NativeHistogram::new(factor, buckets_max).unwrap_or_default();

        histogram.observe(0.0, self.zero_count.0);
        for (sign, buckets) in [(1.0, &self.positive), (-1.0, &self.negative)] {
            for &(index, Number(count)) in buckets {
                let middle = sign * ((f64::from(index) - 0.5) * powers_per_bucket).exp2();
                if growth == Growth::Allowed {
                    histogram.observe(middle, count);
                } else {
                    histogram.observe_within(middle, count);
                }
            }
        }
        histogram
    }
}

fn convert<A: Copy, B>(items: &[A], convert_item: impl Fn(A) -> B) -> Vec<B> {
    items.iter().copied().map(convert_item).collect()
}

fn check_count(count: Number) -> Result<(), InvalidSeries> {
    require(
        (0.0..f64::INFINITY).contains(&count.0),
        "a count is negative or not finite",
    )
}

fn check_observations(count: Number) -> Result<(), InvalidSeries> {
    check_count(count)?;
    require(
        count.0.fract() == 0.0,
        "the count of a bucket is not a whole number",
    )
}

fn require(is_valid: bool, error: &'static str) -> Result<(), InvalidSeries> {
    if is_valid {
        Ok(())
    } else {
        Err(InvalidSeries(error))
    }
}
