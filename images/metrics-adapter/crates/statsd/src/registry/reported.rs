//! Takes series that a sender has aggregated itself.

use std::sync::Arc;
use std::time::Duration;

use exposition::NativeBucket;
use serde::{Deserialize, Serialize};

use super::cell::{Cell, ReportedSummary};
use super::histogram::Histogram;
use super::intern::OVERFLOW;
use super::{Growth, HistogramOptions, MonotonicSecs, Registry, SeriesId, Shape};

/// Names a series also in another registry, into which it is restored. It is part of a stored format.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub struct SeriesName {
    family: Box<str>,
    labels: Box<str>,
}

impl SeriesName {
    /// The memory that it takes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        size_of::<Self>() + self.family.len() + self.labels.len()
    }
}

impl Registry {
    /// The name of a series, or one that no series has if it has gone.
    #[must_use]
    pub fn name_of(&self, id: SeriesId) -> SeriesName {
        if !self.is_live(id) {
            return SeriesName::default();
        }
        let slot = &self.slots[id.index as usize];
        SeriesName {
            family: self.family(slot.family).name.clone(),
            labels: slot.labels.clone(),
        }
    }

    /// Finds a series without creating it.
    #[must_use]
    pub fn id_of(&self, name: &SeriesName) -> Option<SeriesId> {
        let index = self.find(self.families.find(&name.family)?, &name.labels)?;
        let generation = self.slots[index as usize].generation;
        Some(SeriesId { index, generation })
    }

    /// Whether the series is there, and is no overflow series.
    #[must_use]
    pub fn has_own_labels(&self, id: SeriesId) -> bool {
        self.is_live(id) && &*self.slots[id.index as usize].labels != OVERFLOW
    }

    /// Lets the time to live of a series begin no earlier than `time`.
    pub fn confirm(&mut self, id: SeriesId, time: MonotonicSecs) {
        if self.is_live(id) {
            let touched = &mut self.slots[id.index as usize].touched;
            *touched = time.max(*touched);
        }
    }

    /// Removes a series.
    pub fn delete(&mut self, id: SeriesId) {
        self.remove_all(self.is_live(id).then_some(id.index));
    }

    /// Sets a counter or a histogram to zero.
    pub fn clear(&mut self, id: SeriesId) {
        if !self.is_live(id) {
            return;
        }
        match &mut self.slots[id.index as usize].cell {
            Cell::Counter(value) => *value = 0.0,
            Cell::Histogram(histogram) => {
                **histogram = Histogram::new(Arc::clone(&histogram.options), histogram.serial);
                self.recount(id.index);
            }
            _ => {}
        }
    }

    /// Whether the series is a histogram with these options. One with other options begins again with these, once it
    /// has had no value for `idle`.
    pub fn prepare_histogram(
        &mut self,
        id: SeriesId,
        options: &HistogramOptions,
        idle: Duration,
        now: MonotonicSecs,
    ) -> bool {
        if !self.is_live(id) {
            return false;
        }
        let slot = &self.slots[id.index as usize];
        let Cell::Histogram(histogram) = &slot.cell else {
            return false;
        };
        if *histogram.options == *options {
            return true;
        }
        let is_idle = Duration::from_secs(now.seconds_since(slot.touched).into()) > idle;
        is_idle && self.reset_cell(id.index, Shape::Histogram(options), now)
    }

    /// Adds a count to each bucket of a histogram, and a finite `sum`.
    pub fn add_counts(&mut self, id: SeriesId, counts: &[u64], sum: f64, now: MonotonicSecs) {
        if let Some(slot) = self.touch(id, now)
            && let Cell::Histogram(histogram) = &mut slot.cell
        {
            histogram.add_counts(counts, sum);
        }
    }

    /// Adds buckets of this schema to a native histogram, and a finite `sum`. The indexes of each side must rise, and
    /// the counts must be whole.
    pub fn add_native(
        &mut self,
        id: SeriesId,
        schema: i32,
        buckets: impl Iterator<Item = (NativeBucket, f64)>,
        sum: f64,
        now: MonotonicSecs,
    ) {
        let growth = self.growth();
        if let Some(slot) = self.touch(id, now)
            && let Cell::Histogram(histogram) = &mut slot.cell
        {
            let has_changed_size = histogram.add_native(schema, buckets, sum, growth);
            self.counters.coarsened += u64::from(has_changed_size && growth == Growth::Denied);
            self.recount(id.index);
        }
    }

    /// Replaces the value of a summary. The quantiles must rise, and `sum` must be finite.
    pub fn set_summary(
        &mut self,
        id: SeriesId,
        quantiles: Vec<(f64, f64)>,
        sum: f64,
        count: f64,
        now: MonotonicSecs,
    ) {
        let Some(slot) = self.touch(id, now) else {
            return;
        };
        if !matches!(slot.cell, Cell::Summary(_) | Cell::ReportedSummary(_)) {
            return;
        }

        let bytes = slot.bytes as usize;
        let unused = slot.cell.reserved().saturating_sub(bytes);
        slot.cell = Cell::ReportedSummary(Box::new(ReportedSummary {
            quantiles: quantiles.into(),
            sum,
            count,
        }));
        self.reserved_bytes -= unused;
        self.recount(id.index);
    }
}
