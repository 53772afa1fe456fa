//! Owns the logs and the unidentified files, and records them in the journal.
//!
//! Invariants:
//!
//! 1. The sorted lists are reachable only through [`Inventory::view`], which brings them up to date. The borrow
//!    checker keeps items from changing while a view exists.
//! 2. The entries of an item depend only on the item, the time and the [`Schedule`], which changes only through
//!    [`Inventory::reschedule`].
//! 3. A file belongs to at most one log (`owners`).
//! 4. Adding, updating and removing a log writes to the journal. `record` allows no other lasting change.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use timestamps::MonotonicMs;

use super::incidents::Incidents;
use super::indexed::Indexed;
use super::log::{Event, Log, State};
use super::lookup::View;
use super::owners::Owners;
use super::scans::ScanCount;
use super::schedule::Schedule;
use super::unidentified::UnidentifiedFile;
use super::{Now, Policy, Slot};
use crate::disk::{File, Inode};
use crate::generation::{Gap, Generation};
use crate::journal::{self, Entry, Journal};
use crate::store::Fencing;

/// All files that log-sidecar knows.
pub(super) struct Inventory<F> {
    /// The logs by slot, in the order in which they were found.
    pub(super) logs: Indexed<Slot, Log<F>>,
    /// Files that are not assigned to a log yet.
    pub(super) unidentified: Indexed<Inode, UnidentifiedFile<F>>,
    pub(super) owners: Owners,
    journal: Arc<Journal>,
    schedule: Schedule,
    next_slot: Slot,
    /// See [`View::name_lengths`].
    name_lengths: BTreeSet<usize>,
    /// See [`View::grown_at`].
    grown_at: MonotonicMs,
}

impl<F: File> Inventory<F> {
    pub(super) fn new(policy: Policy, journal: Arc<Journal>) -> Self {
        Self {
            logs: Indexed::new(),
            unidentified: Indexed::new(),
            owners: Owners::default(),
            journal,
            schedule: Schedule {
                policy,
                draining: None,
                lacks_descriptors: false,
                has_scanned: false,
            },
            next_slot: Slot::default(),
            name_lengths: BTreeSet::new(),
            grown_at: MonotonicMs::ZERO,
        }
    }

    pub(super) fn view(&mut self, now: Now) -> View<'_, F> {
        let logs = self.logs.lists(now.monotonic, |log, entries| {
            self.grown_at = self.grown_at.max(log.grown_at);
            self.schedule.add_log_entries(log, now, entries);
            log.add_keys(&mut self.name_lengths, entries);
        });
        let unidentified = self.unidentified.lists(now.monotonic, |file, entries| {
            self.schedule.add_file_entries(file, now, entries);
            file.add_keys(&mut self.name_lengths, entries);
        });
        View {
            logs,
            unidentified,
            owners: &self.owners,
            schedule: &self.schedule,
            name_lengths: &self.name_lengths,
            grown_at: self.grown_at,
        }
    }

    /// For the totals of lost bytes, which belong to no log.
    pub(super) fn journal(&self) -> &Arc<Journal> {
        &self.journal
    }

    pub(super) fn schedule(&self) -> &Schedule {
        &self.schedule
    }

    pub(super) fn reschedule(&mut self, change: impl FnOnce(&mut Schedule)) {
        let previous = self.schedule;
        change(&mut self.schedule);
        if self.schedule != previous {
            self.logs.outdate_all();
            self.unidentified.outdate_all();
        }
    }

    /// The slot that the next log will get.
    pub(super) fn next_slot(&self) -> Slot {
        self.next_slot
    }

    /// Adds a log that the journal does not have yet.
    pub(super) fn add(&mut self, generation: Generation, state: State<F>, now: Now) -> Slot {
        let slot = self.resume(generation, state, now);
        self.write(slot);
        slot
    }

    /// Adds a log from the journal.
    pub(super) fn resume(&mut self, generation: Generation, state: State<F>, now: Now) -> Slot {
        let slot = self.next_slot;
        self.next_slot = slot.next();
        let log = Log::new(generation, state, now.monotonic);
        self.logs.insert(slot, log);
        slot
    }

    /// Removes the record that the log owns its file.
    pub(super) fn disown(&mut self, slot: Slot) {
        let Some(log) = self.logs.get(&slot) else {
            return;
        };
        self.owners.release(log.generation.inode, slot);
    }

    /// Changes the record of a log.
    pub(super) fn update<T>(
        &mut self,
        slot: Slot,
        change: impl FnOnce(&mut Generation) -> T,
    ) -> Option<T> {
        let log = self.logs.get_mut(&slot)?;
        let is_uploading = log.is_uploading();
        Some(log.generation.change(&self.journal, is_uploading, change))
    }

    /// Records the new path of a log's file.
    pub(super) fn rename(&mut self, slot: Slot, path: &Path) {
        if self
            .logs
            .get(&slot)
            .is_some_and(|log| log.generation.path != path)
        {
            self.update(slot, |generation| path.clone_into(&mut generation.path));
        }
    }

    /// Leaves a log without its file. After a crash, the journal must know how much was seen.
    pub(super) fn release_file(&mut self, slot: Slot, event: Event<F>, now: Now, scans: ScanCount) {
        let Some(log) = self.logs.get_mut(&slot) else {
            return;
        };
        log.recent = None;
        log.apply(event, now.monotonic, scans);
        self.write(slot);
    }

    pub(super) fn remove(&mut self, slot: Slot) {
        self.disown(slot);
        if let Some(log) = self.logs.remove(&slot) {
            self.discard(&log.generation);
        }
    }

    /// Removes a generation from the journal.
    pub(super) fn discard(&self, generation: &Generation) {
        self.journal.write(&Entry::Forgotten(generation.dir()));
    }

    /// Writes to the journal how much of a lost file is unsaved, so that the loss is counted after a crash.
    pub(super) fn record_seen(&mut self, slot: Slot) {
        let generation = self.logs.get(&slot).map(|log| &log.generation);
        if generation.is_some_and(|it| it.seen > it.saved) {
            self.write(slot);
        }
    }

    /// Writes the changes of a log that an upload or a full volume has held back.
    pub(super) fn catch_up(&mut self, slot: Slot) {
        if self
            .logs
            .get(&slot)
            .is_some_and(|log| log.generation.is_postponed())
        {
            self.write(slot);
        }
    }

    /// Counts the bytes of a log that can no longer be read.
    pub(super) fn record_loss(&mut self, slot: Slot, gap: Gap, incidents: &mut Incidents) {
        if let Some(Log { generation, .. }) = self.logs.get(&slot) {
            incidents.count_loss(
                &self.journal,
                generation.inode,
                &generation.path,
                gap.cause,
                gap.bytes,
            );
            self.update(slot, |generation| generation.gaps.push(gap));
        }
    }

    pub(super) fn record_store(&self, url: String, fencing: Fencing) {
        self.journal.write(&Entry::Store { url, fencing });
    }

    /// Rewrites the journal if most of its lines are outdated.
    pub(super) fn compact_if_long(
        &self,
        stores: &BTreeMap<String, Fencing>,
        incidents: &Incidents,
    ) {
        if self.journal.is_long() {
            let generations = self.logs.values().map(|log| &*log.generation);
            self.journal.compact(journal::entries(
                generations,
                stores,
                incidents.lost_bytes(),
            ));
        }
    }

    fn write(&mut self, slot: Slot) {
        self.update(slot, |_| ());
    }

    /// Lets a log that has lost its file wait for further scans, counted from `scans`.
    pub(super) fn wait_for_search(&mut self, slot: Slot, scans: ScanCount) {
        if let Some(log) = self.logs.get_mut(&slot) {
            log.wait_for_search(scans);
        }
    }

    /// Records that the copies of a log are copies of its successor.
    pub(super) fn pass_on_copies(&mut self, slot: Slot, successor: Slot, now: Now) {
        for inode in self.view(now).copies_of(slot) {
            if let Some(copy) = self.unidentified.get_mut(&inode)
                && let Some((original, _)) = &mut copy.copy_of
                && *original == slot
            {
                *original = successor;
            }
        }
    }

    /// Lets the copies of a missing log be identified again after its last upload has failed for good. A file that
    /// counted as a copy because it had the lines of that upload now has unsaved lines.
    pub(super) fn compare_copies_again(&mut self, slot: Slot, now: Now) {
        let saved = match self.logs.get(&slot) {
            Some(log) if matches!(log.state, State::Missing(_)) => log.generation.saved,
            _ => return,
        };
        for inode in self.view(now).copies_of(slot) {
            if let Some(copy) = self.unidentified.get_mut(&inode)
                && let Some((original, size)) = copy.copy_of
                && original == slot
                && size > saved
            {
                copy.copy_of = None;
                copy.is_proven_copy = false;
            }
        }
    }
}
