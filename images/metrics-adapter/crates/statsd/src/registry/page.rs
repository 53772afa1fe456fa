//! Writes the series on a page, in slices.

use std::time::Duration;

use exposition::{Header, Page, Value};

use super::cell::Cell;
use super::families::Family;
use super::summary::Scratch;
use super::{MonotonicSecs, Registry, Slot};

/// Labels of this length cost as much as a counter, in each line of their series.
const LABEL_BYTES: usize = 512;

/// Where a page that is written in slices goes on.
#[derive(Debug, Default)]
pub struct Cursor {
    place: Option<LastWritten>,
    scratch: Scratch,
}

/// The family that was written last.
#[derive(Debug)]
struct LastWritten {
    name: Box<str>,
    /// Serial of the family: another one may have its name by now.
    family: u64,
    /// Serial of the last series written; `None` when the family is done.
    series: Option<u64>,
}

impl Registry {
    /// Writes from where `cursor` stands about as much as `series_max` counters cost (at least one
    /// series; a summary counts for 30, a histogram for half its buckets); true when the page is
    /// complete. Families come in the order of their names, series in the order of their making.
    ///
    /// Between two calls the registry may change: a family that is under way goes on with the series
    /// that are there then, and no series is written twice.
    pub fn write(
        &self,
        page: &mut Page,
        cursor: &mut Cursor,
        series_max: usize,
        now: MonotonicSecs,
    ) -> bool {
        let Cursor { place, scratch } = cursor;
        let mut budget = series_max.max(1);
        let before = place.take();
        let from = before.as_ref().map_or("", |before| &before.name);
        let mut last_done = None;
        for family in self.families.from(from) {
            let members = family.members.as_slice();
            let mut last_written = 0;
            let mut first = 0;
            match before.as_ref().filter(|before| before.name == family.name) {
                Some(LastWritten {
                    series: Some(last),
                    family: serial,
                    ..
                }) if *serial == family.serial => {
                    last_written = *last;
                    let is_written = |member: &u32| self.slots[*member as usize].serial <= *last;
                    first = members.partition_point(is_written);
                }
                // Done, or not the one that was begun.
                Some(_) => continue,
                None => page.begin(&Header {
                    name: &family.name,
                    help: &family.help,
                    kind: family.stored.kind(),
                }),
            }
            for &member in &members[first..] {
                if budget == 0 {
                    *place = Some(LastWritten::new(family, Some(last_written)));
                    return false;
                }
                let slot = &self.slots[member as usize];
                write_series(page, slot, self.created(slot), scratch, now);
                let length = 1 + slot.labels.len() / LABEL_BYTES;
                budget = budget.saturating_sub(slot.cell.cost() * length);
                last_written = slot.serial;
            }
            page.end();
            last_done = Some(family);
        }
        page.end();
        *place = last_done
            .map(|family| LastWritten::new(family, None))
            .or(before);
        true
    }

    /// Returns when a series began at zero. A restored series has no such time: with the time of the restore,
    /// Prometheus would count its whole value again.
    fn created(&self, slot: &Slot) -> Option<Duration> {
        // Summaries and histograms begin again when their options change.
        let serial = match &slot.cell {
            Cell::Summary(summary) => summary.serial,
            Cell::Histogram(histogram) => histogram.serial,
            _ => slot.serial,
        };
        (self.has_wall_time && serial > self.restored).then(|| Duration::from_nanos(serial))
    }
}

// === impl LastWritten ===

impl LastWritten {
    fn new(family: &Family, series: Option<u64>) -> Self {
        Self {
            name: family.name.clone(),
            family: family.serial,
            series,
        }
    }
}

fn write_series(
    page: &mut Page,
    slot: &Slot,
    created: Option<Duration>,
    scratch: &mut Scratch,
    now: MonotonicSecs,
) {
    let labels = &slot.labels;
    match &slot.cell {
        Cell::Free => {}
        Cell::Counter(value) | Cell::Gauge(value) => {
            page.sample_since(labels, &Value::Number(*value), created);
        }
        Cell::GaugeSum(sum) => page.sample(labels, &Value::Number(sum.value(now))),
        Cell::Set(set) => page.sample(labels, &Value::Number(set.value(now))),
        Cell::Summary(summary) => {
            let sum = summary.sum();
            let count = summary.count();
            let quantiles = summary.quantiles(now, scratch);
            let value = Value::Summary {
                quantiles,
                sum,
                count,
            };
            page.sample_since(labels, &value, created);
        }
        Cell::ReportedSummary(summary) => {
            let value = Value::Summary {
                quantiles: &summary.quantiles,
                sum: summary.sum,
                count: summary.count,
            };
            page.sample(labels, &value);
        }
        Cell::Histogram(histogram) => {
            let value = Value::Histogram {
                bounds: histogram.bounds(),
                counts: histogram.counts(),
                sum: histogram.sum(),
                native: histogram.native(),
            };
            page.sample_since(labels, &value, created);
        }
    }
}
