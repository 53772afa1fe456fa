//! Copies series out of a registry and puts them back, so that they survive a restart.

use std::collections::BTreeMap;
use std::time::Duration;

use exposition::NativeHistogram;
use exposition::labels::{is_name, pairs};

use super::cell::{Cell, CellKind};
use super::families::Family;
use super::gauge_sum::{GaugeSum, SavedPart};
use super::{
    HistogramOptions, Overflow, Refused, Registry, Seconds, Shape, Slot, Spec, SummaryOptions,
    histogram,
};

/// A series with everything that is needed to create it in another registry.
#[derive(Clone, Debug, PartialEq)]
pub struct SavedSeries {
    /// Name of the metric.
    pub name: String,
    /// Help text of the metric.
    pub help: String,
    /// Values of the labels, by their names.
    pub labels: BTreeMap<String, String>,
    /// Seconds that are left of the time to live; 0 if the series never expires.
    pub expires_in: Seconds,
    /// Type and value of the series.
    pub value: SavedValue,
}

/// The type and the value of a saved series.
#[derive(Clone, Debug, PartialEq)]
pub enum SavedValue {
    /// The value of a counter.
    Counter(f64),
    /// The value of a gauge.
    Gauge(f64),
    /// A gauge that is the sum of several whose labels were dropped.
    GaugeSum(Vec<SavedPart>),
    /// A set. Its members are not saved.
    Set,
    /// A summary. The observations from which its quantiles are computed are not saved.
    Summary {
        /// Quantiles and window.
        options: SummaryOptions,
        /// Sum of all observations.
        sum: f64,
        /// Number of all observations.
        count: f64,
    },
    /// A histogram.
    Histogram {
        /// Bounds of the buckets.
        options: HistogramOptions,
        /// Observations in each bucket, not cumulative. The last bucket is above the highest bound.
        counts: Vec<f64>,
        /// Sum of all observations.
        sum: f64,
        /// Present if the options enable a native histogram.
        native: Option<NativeBuckets>,
    },
}

/// The content of a native histogram.
#[derive(Clone, Debug, PartialEq)]
pub struct NativeBuckets {
    /// Resolution: each power of two has `2^schema` buckets.
    pub schema: i32,
    /// Observations of zero.
    pub zero_count: f64,
    /// Index and observations of each bucket above zero, by rising index.
    pub positive: Vec<(i32, f64)>,
    /// Index and observations of each bucket below zero, by rising index.
    pub negative: Vec<(i32, f64)>,
}

/// The position at which [`Registry::copy`] continues.
#[derive(Debug, Default)]
pub struct CopyCursor {
    /// Name and serial of the series that was copied last.
    name: String,
    serial: u64,
}

// === impl Registry ===

impl Registry {
    /// Copies the next series, in the order of a page. `series_max` limits the work as in [`Registry::write`]. The
    /// result is empty when all series are copied. The registry may change between two calls.
    pub fn copy(
        &self,
        cursor: &mut CopyCursor,
        series_max: usize,
        now: Seconds,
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
    pub fn restore(&mut self, saved: &SavedSeries, now: Seconds) -> Result<(), Refused> {
        if let SavedValue::GaugeSum(parts) = &saved.value
            && !self.has_room(GaugeSum::bytes_for(parts.iter().map(|part| &*part.name)), 0)
        {
            return Err(Refused::Limit);
        }
        let shape = saved.value.shape();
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
            ttl: Duration::from_secs(saved.expires_in.into()),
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

        let index = interned?.index;
        if !self.reset_cell(index, shape, now) {
            return Err(Refused::Limit);
        }
        self.fill_cell(index, &saved.value, now);
        self.restored = self.serial;
        Ok(())
    }

    /// Puts a saved value into an empty cell of its type.
    fn fill_cell(&mut self, index: u32, value: &SavedValue, now: Seconds) {
        let may_grow = self.has_room(value.native_bytes_max(), 0);
        match (&mut self.slots[index as usize].cell, value) {
            (Cell::Counter(cell), SavedValue::Counter(value))
            | (Cell::Gauge(cell), SavedValue::Gauge(value)) => *cell = *value,
            (cell @ Cell::Gauge(_), SavedValue::GaugeSum(parts)) => {
                *cell = Cell::GaugeSum(Box::new(GaugeSum::restore(parts, now)));
            }
            (Cell::Summary(summary), SavedValue::Summary { sum, count, .. }) => {
                summary.set_totals(*sum, *count);
            }
            (
                Cell::Histogram(histogram),
                SavedValue::Histogram {
                    options,
                    counts,
                    sum,
                    native,
                },
            ) => {
                let native = native
                    .as_ref()
                    .map(|buckets| buckets.to_histogram(options, may_grow));
                histogram.set_values(counts, *sum, native);
            }
            _ => {}
        }
        self.recount(index);
    }

    /// Lets the first line for a restored metric decide its type and its help, as if nothing had been restored.
    /// Otherwise a saved state would keep a corrected application or mapping from taking effect for ever.
    pub(super) fn yield_restored(&mut self, spec: &Spec<'_>, stored: CellKind) {
        if let Some(index) = self.families.find(spec.name) {
            let family = self.family(index);
            if !family.is_only_restored {
                return;
            }
            if family.stored == stored {
                self.families.get_mut(index).is_only_restored = false;
                self.set_help(index, spec.help);
                return;
            }
            self.remove_family(index);
        }

        while let Some(index) = self.find_implied(spec.name, stored)
            && self.family(index).is_only_restored
        {
            self.remove_family(index);
        }
    }
}

// === impl SavedSeries ===

impl SavedSeries {
    fn of(family: &Family, slot: &Slot, now: Seconds) -> Option<Self> {
        let expires_in = match slot.ttl {
            0 => 0,
            ttl => ttl.saturating_sub(now.saturating_sub(slot.touched)).max(1),
        };
        Some(Self {
            name: family.name.to_string(),
            help: family.help.to_string(),
            labels: pairs(&slot.labels)
                .map(|(name, value)| (name.to_owned(), value.into_owned()))
                .collect(),
            expires_in,
            value: SavedValue::of(&slot.cell, now)?,
        })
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

    /// Checks that a registry could have had this series, so that it cannot make a page invalid.
    ///
    /// # Errors
    /// Says which part of the series is invalid.
    pub fn check(&self) -> Result<(), &'static str> {
        require(
            is_name(&self.name, true),
            "the name of the metric is invalid",
        )?;
        match &self.value {
            SavedValue::Gauge(_) | SavedValue::GaugeSum(_) | SavedValue::Set => Ok(()),
            SavedValue::Counter(value) => check_count(*value),
            SavedValue::Summary { sum, count, .. } => {
                require(sum.is_finite(), "the sum is not finite")?;
                check_count(*count)
            }
            SavedValue::Histogram {
                options,
                counts,
                sum,
                native,
            } => {
                require(sum.is_finite(), "the sum is not finite")?;
                require(
                    histogram::checked(options).buckets == options.buckets,
                    "the bounds of the buckets must be finite and rising",
                )?;
                require(
                    counts.len() == options.buckets.len() + 1,
                    "a histogram must have one count more than it has bounds",
                )?;
                counts.iter().copied().try_for_each(check_observations)?;
                require(
                    native.is_some() == (options.native_bucket_factor > 1.0),
                    "a histogram must have native buckets if, and only if, its bucket factor is above 1",
                )?;
                native
                    .as_ref()
                    .map_or(Ok(()), |buckets| buckets.check(options))
            }
        }
    }
}

// === impl SavedValue ===

impl SavedValue {
    fn of(cell: &Cell, now: Seconds) -> Option<Self> {
        Some(match cell {
            Cell::Free => return None,
            Cell::Counter(value) => Self::Counter(*value),
            Cell::Gauge(value) => Self::Gauge(*value),
            Cell::GaugeSum(sum) => Self::GaugeSum(sum.save(now)),
            Cell::Set(_) => Self::Set,
            Cell::Summary(summary) => Self::Summary {
                options: (*summary.options).clone(),
                sum: summary.sum(),
                count: summary.count(),
            },
            Cell::Histogram(histogram) => Self::Histogram {
                options: (*histogram.options).clone(),
                counts: histogram.counts().to_vec(),
                sum: histogram.sum(),
                native: histogram.native().map(NativeBuckets::of),
            },
        })
    }

    fn shape(&self) -> Shape<'_> {
        match self {
            Self::Counter(_) => Shape::Counter,
            Self::Gauge(_) | Self::GaugeSum(_) => Shape::Gauge,
            Self::Set => Shape::Set,
            Self::Summary { options, .. } => Shape::Summary(options),
            Self::Histogram { options, .. } => Shape::Histogram(options),
        }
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

// === impl NativeBuckets ===

impl NativeBuckets {
    fn of(histogram: &NativeHistogram) -> Self {
        Self {
            schema: histogram.schema(),
            zero_count: histogram.zero_count(),
            positive: histogram.positive().to_vec(),
            negative: histogram.negative().to_vec(),
        }
    }

    fn check(&self, options: &HistogramOptions) -> Result<(), &'static str> {
        check_observations(self.zero_count)?;
        for (_, count) in self.positive.iter().chain(&self.negative) {
            check_observations(*count)?;
        }
        require(
            Self::of(&self.to_histogram(options, true)) == *self,
            "the native buckets do not fit their schema, are too many, or are not in order",
        )
    }

    /// Builds the histogram by observing the middle of each bucket. Without `may_grow`, its resolution is halved until
    /// it fits in the memory that is reserved for it.
    fn to_histogram(&self, options: &HistogramOptions, may_grow: bool) -> NativeHistogram {
        let powers_per_bucket = (-f64::from(self.schema)).exp2();
        // This factor lies between those of two schemas, so that rounding cannot select the wrong one.
        let factor = (1.5 * powers_per_bucket).exp2();
        let mut histogram =
            NativeHistogram::new(factor, options.native_max_buckets).unwrap_or_default();

        histogram.observe(0.0, self.zero_count);
        for (sign, buckets) in [(1.0, &self.positive), (-1.0, &self.negative)] {
            for &(index, count) in buckets {
                let middle = sign * ((f64::from(index) - 0.5) * powers_per_bucket).exp2();
                if may_grow {
                    histogram.observe(middle, count);
                } else {
                    histogram.observe_within(middle, count);
                }
            }
        }
        histogram
    }
}

fn check_count(count: f64) -> Result<(), &'static str> {
    require(
        (0.0..f64::INFINITY).contains(&count),
        "a count is negative or not finite",
    )
}

fn check_observations(count: f64) -> Result<(), &'static str> {
    check_count(count)?;
    require(
        count.fract() == 0.0,
        "the count of a bucket is not a whole number",
    )
}

fn require(is_valid: bool, error: &'static str) -> Result<(), &'static str> {
    if is_valid { Ok(()) } else { Err(error) }
}
