//! Takes histograms and summaries that a sender has aggregated itself.

use std::time::Duration;

use super::cell::{Cell, ReportedSummary};
use super::{Growth, HistogramOptions, MonotonicSecs, Registry, SeriesId, Shape};

impl Registry {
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

    /// Adds buckets of this schema to a native histogram, and a finite `sum`. Each bucket is a finite value in it, and
    /// a whole count.
    pub fn add_native(
        &mut self,
        id: SeriesId,
        schema: i32,
        buckets: impl Iterator<Item = (f64, f64)>,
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
