//! Finds or creates series and their families.

use std::hash::BuildHasher as _;
use std::sync::Arc;
use std::time::Duration;

use super::cell::{Cell, CellKind, Options};
use super::families::{Family, FamilyId, Members};
use super::render::{self, LabelChanges};
use super::{MonotonicSecs, Overflow, Refused, Registry, SeriesId, Shape, Slot, Spec, TtlSecs};

/// Labels of the overflow series, which gets the samples of series that exceed a limit.
pub(super) const OVERFLOW: &str = "overflow=\"true\"";
/// Budget for label text, in bytes per series of the series limit.
const LABEL_BYTES_PER_SERIES: usize = 1_024;
/// Additional bytes of a shared text.
const TEXT_OVERHEAD: usize = 16;

impl Registry {
    /// Finds or makes a series.
    ///
    /// # Errors
    /// [`Refused`]; counted.
    pub fn intern(&mut self, spec: &Spec<'_>, now: MonotonicSecs) -> Result<SeriesId, Refused> {
        let stored = CellKind::of(spec.shape);
        let bytes_max = self.limits.label_bytes_max.max(1);
        let mut text = std::mem::take(&mut self.text);
        let mut changes = render::render(&mut text, spec.labels, stored, bytes_max);
        let name = render::cut(spec.name, bytes_max, &mut changes);
        let LabelChanges { renamed, cut } = changes;
        self.counters.renamed_labels += renamed;
        self.counters.cut += cut;
        let found = self.intern_rendered(&Spec { name, ..*spec }, stored, &text, now);
        // The memory that a single long line needed is released.
        text.shrink_to(LABEL_BYTES_PER_SERIES);
        self.text = text;
        match found {
            Err(Refused::Conflict) => self.counters.conflicts += 1,
            Err(Refused::Limit) => self.counters.overflowed += 1,
            Ok(_) => {}
        }
        found
    }

    fn intern_rendered(
        &mut self,
        spec: &Spec<'_>,
        stored: CellKind,
        text: &str,
        now: MonotonicSecs,
    ) -> Result<SeriesId, Refused> {
        self.forget_outdated(spec.name, stored);
        if self.has_restored {
            self.yield_restored(spec, stored);
        }
        let family = match self.families.find(spec.name) {
            Some(family) if self.family(family).stored == stored => Some(family),
            Some(_) => return Err(Refused::Conflict),
            None if self.find_implied(spec.name, stored).is_some() => {
                return Err(Refused::Conflict);
            }
            None => None,
        };
        if let Some(family) = family
            && let Some(index) = self.find(family, text)
        {
            self.renew(index, spec.shape, now);
            return Ok(self.revive(index, spec.ttl, now));
        }
        let members = family.map_or(0, |family| self.family(family).members.as_slice().len());
        let series_max = self.limits.series_max;
        let is_family_full = members >= self.limits.family_series_max;
        let full = is_family_full
            || self.counters.series.iter().sum::<u64>() >= series_max as u64
            || self.label_bytes + text.len() > series_max.saturating_mul(LABEL_BYTES_PER_SERIES)
            || !self.has_room(cost(spec, text, family.is_none()), 0);
        if !full {
            let family = family.unwrap_or_else(|| self.make_family(spec, stored));
            return Ok(self.make(family, text, spec, now));
        }
        if self.evict(family.filter(|_| is_family_full), now) {
            return self.intern_rendered(spec, stored, text, now);
        }
        let fold = self.limits.overflow == Overflow::Fold;
        let family = family.filter(|_| fold).ok_or(Refused::Limit)?;
        let id = match self.find(family, OVERFLOW) {
            Some(index) => self.revive(index, spec.ttl, now),
            None if self.has_room(cost(spec, OVERFLOW, false), self.limits.bytes_max / 8) => {
                self.make(family, OVERFLOW, spec, now)
            }
            None => return Err(Refused::Limit),
        };
        self.counters.overflowed += 1;
        Ok(id)
    }

    /// Finds a family whose name a new summary or histogram would need for its lines, or a summary or histogram
    /// whose lines have the name of the new family.
    pub(super) fn find_implied(&self, name: &str, stored: CellKind) -> Option<FamilyId> {
        let with_suffix = |suffix: &&str| self.families.find(&format!("{name}{suffix}"));
        let without_suffix = |suffix: &&str| {
            let family = self.families.find(name.strip_suffix(suffix)?)?;
            let suffixes = self.family(family).stored.implied();
            suffixes.contains(suffix).then_some(family)
        };
        let longer = stored.implied().iter().find_map(with_suffix);
        let all_suffixes = CellKind::Histogram.implied();
        longer.or_else(|| all_suffixes.iter().find_map(without_suffix))
    }

    fn hash(&self, family: FamilyId, text: &str) -> u64 {
        self.hasher.hash_one((family, text))
    }

    pub(super) fn find(&self, family: FamilyId, text: &str) -> Option<u32> {
        let same = |index: &u32| {
            let slot = &self.slots[*index as usize];
            slot.family == family && *slot.labels == *text
        };
        self.series.find(self.hash(family, text), same).copied()
    }

    /// Removes a family that a new mapping has changed from a summary to a histogram, or the reverse.
    fn forget_outdated(&mut self, name: &str, stored: CellKind) {
        if self.remapped == 0 {
            return;
        }
        let Some(id) = self.families.find(name) else {
            return;
        };
        let family = self.family(id);
        let has_changed = matches!(
            (family.stored, stored),
            (CellKind::Summary, CellKind::Histogram) | (CellKind::Histogram, CellKind::Summary)
        );
        if family.serial > self.remapped || !has_changed {
            return;
        }
        self.counters.renewed += family.members.as_slice().len() as u64;
        self.remove_family(id);
    }

    /// Removes a family with all its series.
    pub(super) fn remove_family(&mut self, id: FamilyId) {
        let members = self.family(id).members.as_slice().to_vec();
        for member in members {
            self.remove(member);
        }
        self.prune_family(id);
    }

    /// Resets a summary or histogram whose options have changed with the mapping.
    fn renew(&mut self, index: u32, shape: Shape<'_>, now: MonotonicSecs) {
        let cell = &self.slots[index as usize].cell;
        if cell.is_outdated(shape, self.remapped) && self.reset_cell(index, shape, now) {
            self.counters.renewed += 1;
        }
    }

    /// Gives a series an empty cell. Returns false, and changes nothing, if the memory limit does not allow the cell.
    pub(super) fn reset_cell(&mut self, index: u32, shape: Shape<'_>, now: MonotonicSecs) -> bool {
        let cell = &self.slots[index as usize].cell;
        let growth = Cell::reserved_for(shape).saturating_sub(cell.reserved());
        if growth > 0 && !self.has_room(growth, 0) {
            return false;
        }
        let slot = &mut self.slots[index as usize];
        self.serial += 1;
        self.cell_bytes -= slot.bytes as usize;
        self.reserved_bytes -= slot.cell.reserved().max(slot.bytes as usize);
        slot.bytes = 0;
        let owner = self.families.get_mut(slot.family);
        slot.cell = Cell::new(shape, &mut owner.options, now, self.serial);
        self.reserved_bytes += slot.cell.reserved();
        self.recount(index);
        true
    }

    /// An existing series counts as updated, and gets the most recently requested time to live.
    fn revive(&mut self, index: u32, ttl: Duration, now: MonotonicSecs) -> SeriesId {
        let slot = &mut self.slots[index as usize];
        slot.touched = now;
        let id = SeriesId {
            index,
            generation: slot.generation,
        };
        let ttl = TtlSecs::rounded_up(ttl);
        if slot.ttl != ttl {
            self.set_ttl(index, ttl);
        }
        id
    }

    /// Changes the help of a family.
    pub(super) fn set_help(&mut self, id: FamilyId, help: &str) {
        let family = self.family(id);
        if *family.help == help {
            return;
        }
        let name_length = family.name.len();
        self.name_bytes -= family.bytes as usize;
        let bytes = self.count_texts(name_length, help);

        let family = self.families.get_mut(id);
        family.help = Arc::clone(&self.help);
        family.bytes = bytes;
    }

    /// Makes `help` the shared help text. Counts and returns the bytes that the texts of a family need.
    fn count_texts(&mut self, name_length: usize, help: &str) -> u32 {
        let mut bytes = name_length + TEXT_OVERHEAD;
        if *self.help != help {
            self.help = Arc::new(help.to_owned());
            bytes += help.len() + TEXT_OVERHEAD;
        }
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
        self.name_bytes += bytes as usize;
        bytes
    }

    fn make_family(&mut self, spec: &Spec<'_>, stored: CellKind) -> FamilyId {
        let bytes = self.count_texts(spec.name.len(), spec.help);
        self.serial += 1;
        self.families.insert(Family {
            serial: self.serial,
            name: spec.name.into(),
            help: Arc::clone(&self.help),
            stored,
            members: Members::default(),
            options: Options::None,
            is_only_restored: false,
            is_evictable: false,
            bytes,
        })
    }

    fn make(
        &mut self,
        family: FamilyId,
        text: &str,
        spec: &Spec<'_>,
        now: MonotonicSecs,
    ) -> SeriesId {
        self.serial += 1;
        let index = self.free.pop();
        let owner = self.families.get_mut(family);
        let mut slot = Slot {
            generation: 0,
            family,
            touched: now,
            ttl: TtlSecs::rounded_up(spec.ttl),
            due: MonotonicSecs::ZERO,
            bytes: 0,
            serial: self.serial,
            labels: text.into(),
            cell: Cell::new(spec.shape, &mut owner.options, now, self.serial),
        };
        let index = match index {
            Some(index) => {
                slot.generation = self.slots[index as usize].generation;
                self.slots[index as usize] = slot;
                index
            }
            None => {
                if self.slots.len() == self.slots.capacity() {
                    // Doubling would leave half of it empty.
                    self.slots.reserve_exact((self.slots.len() / 4).max(16));
                }
                self.slots.push(slot);
                self.slots.len() as u32 - 1
            }
        };
        owner.members.push(index);
        self.counters.series[owner.stored.place()] += 1;
        self.label_bytes += text.len();
        let hash = self.hash(family, text);
        self.series.insert_unique(hash, index, |index| {
            let slot = &self.slots[*index as usize];
            self.hasher.hash_one((slot.family, &*slot.labels))
        });
        self.reserved_bytes += self.slots[index as usize].cell.reserved();
        self.recount(index);
        let id = SeriesId {
            index,
            generation: self.slots[index as usize].generation,
        };
        self.has_ttl |= spec.ttl > Duration::ZERO;
        self.watch(index);
        id
    }

    /// Takes a series out, but not out of its family's list.
    pub(super) fn remove(&mut self, index: u32) {
        let slot = &self.slots[index as usize];
        let hash = self.hash(slot.family, &slot.labels);
        if let Ok(entry) = self.series.find_entry(hash, |other| *other == index) {
            entry.remove();
        }
        let place = self.family(slot.family).stored.place();
        self.counters.series[place] -= 1;
        let slot = &mut self.slots[index as usize];
        self.label_bytes -= slot.labels.len();
        self.cell_bytes -= slot.bytes as usize;
        self.reserved_bytes -= slot.cell.reserved().max(slot.bytes as usize);
        slot.labels = Box::default();
        slot.cell = Cell::Free;
        slot.bytes = 0;
        let due = std::mem::take(&mut slot.due);
        slot.ttl = TtlSecs::UNLIMITED;
        let generation = slot.generation.wrapping_add(1);
        slot.generation = generation;
        self.due.remove(&(due, index));
        // A slot whose generations are used up is never reused, because an old id could become valid again.
        if generation != 0 {
            self.free.push(index);
        }
    }
}

/// Estimates the bytes that a series uses or reserves. With `is_new`, the bytes of its new family are included.
fn cost(spec: &Spec<'_>, text: &str, is_new: bool) -> usize {
    let series = Cell::reserved_for(spec.shape) + text.len();
    if is_new {
        series + size_of::<Family>() + spec.name.len() + spec.help.len() + 2 * TEXT_OVERHEAD
    } else {
        series
    }
}
