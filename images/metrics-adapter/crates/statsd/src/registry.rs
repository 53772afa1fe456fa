//! Keeps the series of pushed metrics within limits on number and memory. Uses no clock: functions get the time as an
//! argument.
//!
//! A series is interned once ([`Registry::intern`]) and then addressed by [`SeriesId`]; what
//! arrives afterwards is one index and one addition. Ids of series that have gone are recognised,
//! never reused for another series unnoticed.
//!
//! A page never becomes invalid by what was pushed. A name keeps its kind for as long as it has
//! series, and nothing else may have the names that a summary or histogram implies; labels that the
//! format reserves are renamed. Memory is bounded: series by [`Limits`], in number and in bytes, each
//! by its kind (a summary keeps what its error allows, a native histogram 4,096 buckets, a set
//! 4 KiB), label text by 1 KiB for each series that may be. Past a limit a family's series
//! `overflow="true"` takes what comes; these come on top of the limit, at most one per family (and of
//! bytes at most an eighth). A family that does not exist yet has none: what would have made it is
//! refused, because numbers of unrelated names added up mean nothing.
//!
//! Past the limit of bytes summaries and native histograms go on in the memory they have: sums and
//! counts stay exact, quantiles and buckets become coarser. What each needs for that is set aside
//! when it is made, so that the limit holds whatever comes.

mod cardinality;
mod cell;
mod clock;
mod eviction;
mod expiry;
mod families;
mod gauge_parts;
mod gauge_sum;
mod histogram;
mod intern;
mod page;
mod quantiles;
mod render;
mod reported;
mod saved;
mod saved_format;
mod spec;
mod summary;

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::time::Duration;

use hashbrown::{DefaultHashBuilder, HashTable};

use cell::Cell;
pub use clock::{MonotonicSecs, TtlSecs};
pub use eviction::RETENTION;
use families::{Families, Family, FamilyId};
pub use gauge_sum::GaugeChange;
pub use page::Cursor;
pub use reported::SeriesName;
pub use saved::{CopyCursor, InvalidSeries};
pub use saved_format::SavedSeries;
pub use spec::{
    Counters, HistogramOptions, Limits, Overflow, Refused, Shape, Spec, SummaryOptions,
};

/// Whether a series may take more memory for an observation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Growth {
    /// There is room below the memory limit.
    Allowed,
    /// The series must lose precision instead.
    Denied,
}

/// Names a series for as long as it lives.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct SeriesId {
    /// Place in the arena.
    pub index: u32,
    /// Tells apart the series that have had the place.
    pub generation: u32,
}

/// All pushed series.
#[derive(Debug, Default)]
pub struct Registry {
    limits: Limits,
    slots: Vec<Slot>,
    free: Vec<u32>,
    /// Slots by family and label text.
    series: HashTable<u32>,
    hasher: DefaultHashBuilder,
    /// Members of sets: better mixed, slower.
    member_hasher: RandomState,
    families: Families,
    /// Places of series with a time to live, by the second in which they are to be looked at; each
    /// stands here once.
    due: BTreeSet<(MonotonicSecs, u32)>,
    /// A series has had a time to live; before that none is compared.
    has_ttl: bool,
    /// Whether a family was ever evictable.
    has_evictable: bool,
    /// The family, if any, and the second of the last search that has found nothing to evict.
    last_vain_eviction: Option<(Option<FamilyId>, MonotonicSecs)>,
    /// Whether a series was ever restored. Before that, new lines need not look for restored families.
    has_restored: bool,
    /// Numbers families and series in the order of their making; never repeats. [`Registry::set_wall_time`] raises it
    /// to the nanoseconds since 1970, so the number of a series is also its creation time and needs no further memory.
    serial: u64,
    /// Whether [`Registry::set_wall_time`] was ever called.
    has_wall_time: bool,
    /// The last number when a series was restored. Series up to it may have begun at an unknown time.
    restored: u64,
    /// The last number when the current mapping was loaded.
    remapped: u64,
    /// The help that was given last: mostly it is the same for all.
    help: Arc<String>,
    label_bytes: usize,
    cell_bytes: usize,
    /// The same, each cell with at least what is set aside for it.
    reserved_bytes: usize,
    /// Names of families, and their help where it is not that of the family before.
    name_bytes: usize,
    /// Whether the memory limit is reached, so that no series may grow.
    full: bool,
    counters: Counters,
    /// Label text being rendered.
    text: String,
}

/// Place of a series; 64 bytes.
#[derive(Debug)]
struct Slot {
    generation: u32,
    family: FamilyId,
    touched: MonotonicSecs,
    ttl: TtlSecs,
    /// Second in [`Registry::due`]; 0 when it is not there.
    due: MonotonicSecs,
    /// Bytes of the cell, as they were counted.
    bytes: u32,
    serial: u64,
    labels: Box<str>,
    cell: Cell,
}

// === impl Registry ===

impl Registry {
    /// An empty registry.
    #[must_use]
    pub fn new(limits: Limits) -> Self {
        Self {
            limits,
            ..Self::default()
        }
    }

    /// Announces a new mapping. A summary or histogram whose options have changed is reset when it
    /// is interned next. This happens once, so if two rules disagree, the first one to be used
    /// decides.
    pub fn remap(&mut self) {
        self.remapped = self.serial;
    }

    /// Sets the time since 1970 that new series get as their creation time.
    pub fn set_wall_time(&mut self, since_1970: Duration) {
        if let Ok(nanos) = i64::try_from(since_1970.as_nanos()) {
            self.serial = self.serial.max(nanos.unsigned_abs());
            self.has_wall_time = true;
        }
    }

    /// Whether the series is still there.
    #[must_use]
    pub fn is_live(&self, id: SeriesId) -> bool {
        self.slots
            .get(id.index as usize)
            .is_some_and(|slot| slot.generation == id.generation)
    }

    /// Adds to a counter; an amount that is negative or not finite adds nothing. False when the
    /// series has gone; nothing happened then.
    #[inline]
    pub fn add(&mut self, id: SeriesId, amount: f64, now: MonotonicSecs) -> bool {
        let Some(slot) = self.touch(id, now) else {
            return false;
        };
        if let Cell::Counter(value) = &mut slot.cell
            && (0.0..f64::INFINITY).contains(&amount)
        {
            *value = saturating_add(*value, amount);
        }
        true
    }

    /// Sets a gauge. False when the series has gone.
    #[inline]
    pub fn set(&mut self, id: SeriesId, value: f64, now: MonotonicSecs) -> bool {
        let Some(slot) = self.touch(id, now) else {
            return false;
        };
        match &mut slot.cell {
            Cell::Gauge(cell) => *cell = value,
            Cell::GaugeSum(_) => self.change_unnamed_part(id, GaugeChange::Set(value), now),
            _ => {}
        }
        true
    }

    /// Shifts a gauge; by a number that is not finite not at all. False when the series has gone.
    #[inline]
    pub fn shift(&mut self, id: SeriesId, by: f64, now: MonotonicSecs) -> bool {
        let Some(slot) = self.touch(id, now) else {
            return false;
        };
        match &mut slot.cell {
            Cell::Gauge(value) if by.is_finite() => *value = saturating_add(*value, by),
            Cell::GaugeSum(_) => self.change_unnamed_part(id, GaugeChange::Shift(by), now),
            _ => {}
        }
        true
    }

    /// Observes a value `weight` times, because a sampled timer stands for more than one. Values that are not finite,
    /// and weights that are not above zero, are ignored. Returns false if the series has expired.
    #[inline]
    pub fn observe(&mut self, id: SeriesId, value: f64, weight: f64, now: MonotonicSecs) -> bool {
        let growth = self.growth();
        let Some(slot) = self.touch(id, now) else {
            return false;
        };
        if !value.is_finite() || !(f64::MIN_POSITIVE..f64::INFINITY).contains(&weight) {
            return true;
        }
        let grown = match &mut slot.cell {
            Cell::Summary(summary) => summary.observe(value, weight, now, growth),
            Cell::Histogram(histogram) => histogram.observe(value, weight, growth),
            _ => false,
        };
        if grown {
            self.counters.coarsened += u64::from(growth == Growth::Denied);
            self.recount(id.index);
        }
        true
    }

    /// Sets the time to live of a series. Some series must have been interned with this time to live.
    /// The last call wins. Nothing happens when the series has gone.
    #[inline]
    pub fn keep(&mut self, id: SeriesId, ttl: TtlSecs) {
        if self.has_ttl
            && let Some(slot) = self.slots.get(id.index as usize)
            && slot.ttl != ttl
            && slot.generation == id.generation
        {
            self.set_ttl(id.index, ttl);
        }
    }

    /// Puts a member into a set. False when the series has gone.
    pub fn insert(&mut self, id: SeriesId, member: &[u8], now: MonotonicSecs) -> bool {
        let hash = self.member_hasher.hash_one(member);
        let Some(slot) = self.touch(id, now) else {
            return false;
        };
        if let Cell::Set(set) = &mut slot.cell
            && set.insert(hash, now)
        {
            self.recount(id.index);
        }
        true
    }

    /// Counters and sizes of the registry.
    #[must_use]
    pub fn counters(&self) -> Counters {
        Counters {
            families: self.families.len() as u64,
            bytes: (self.bytes() + self.cell_bytes) as u64,
            bytes_reserved: (self.bytes() + self.reserved_bytes) as u64,
            ..self.counters
        }
    }

    /// Bytes of everything but cells.
    fn bytes(&self) -> usize {
        self.families.bytes()
            + self.name_bytes
            + self.slots.capacity() * (size_of::<Slot>() + SLOT_OVERHEAD)
            + self.label_bytes
            + self.due.len() * DUE_BYTES
    }

    #[inline]
    fn growth(&self) -> Growth {
        if self.full {
            Growth::Denied
        } else {
            Growth::Allowed
        }
    }

    /// Whether so many bytes more are allowed, when it may be `beyond` the limit.
    fn has_room(&self, bytes: usize, beyond: usize) -> bool {
        let limit = self.limits.bytes_max.saturating_add(beyond);
        self.bytes() + self.reserved_bytes + bytes <= limit
    }

    #[inline]
    fn touch(&mut self, id: SeriesId, now: MonotonicSecs) -> Option<&mut Slot> {
        let slot = self.slots.get_mut(id.index as usize)?;
        if slot.generation != id.generation {
            return None;
        }
        slot.touched = now;
        Some(slot)
    }

    /// Updates the memory totals after the size of a cell has changed.
    #[cold]
    fn recount(&mut self, index: u32) {
        let slot = &mut self.slots[index as usize];
        let bytes = u32::try_from(slot.cell.bytes()).unwrap_or(u32::MAX);
        let previous_size = slot.bytes as usize;
        let size = bytes as usize;
        let reserved = slot.cell.reserved();
        self.cell_bytes = self.cell_bytes + size - previous_size;
        self.reserved_bytes =
            self.reserved_bytes + size.max(reserved) - previous_size.max(reserved);
        slot.bytes = bytes;
        self.update_full();
    }

    /// Records whether the memory limit has been reached.
    fn update_full(&mut self) {
        self.full = !self.has_room(1, 0);
    }

    fn family(&self, id: FamilyId) -> &Family {
        self.families.get(id)
    }
}

/// Estimated bytes of one entry in the expiry queue.
const DUE_BYTES: usize = 16;
/// Estimated bytes of a series' entries in the table and in its family's list, in addition to the [`Slot`].
const SLOT_OVERHEAD: usize = 16;

/// Rounds a weight down to whole observations, as all formats require, and carries the remainder to
/// the next call. A line sampled at 0.3 counts three times, and every third one four times.
#[inline]
fn whole(rest: &mut f64, weight: f64) -> f64 {
    if weight == 1.0 {
        return weight;
    }
    let sum = *rest + weight;
    *rest = sum.fract();
    sum.trunc()
}

/// Adds to a sum, and saturates at the largest float. An infinite sum would never become finite
/// again.
#[inline]
fn saturating_add(sum: f64, more: f64) -> f64 {
    (sum + more).clamp(f64::MIN, f64::MAX)
}
