//! Owns the logs and the unidentified files, and records them in the journal.
//!
//! Invariants:
//!
//! 1. The sorted lists are reachable only through [`Inventory::view`], which brings them up to date. The borrow
//!    checker keeps items from changing while a view exists.
//! 2. The entries of an item depend only on the item, the time and the [`Schedule`], which changes only through
//!    [`Inventory::reschedule`].
//! 3. A file belongs to at most one log (`owners`).

use std::collections::BTreeSet;
use std::sync::Arc;

use timestamps::MonotonicMs;

use super::indexed::Indexed;
use super::log::{Log, State};
use super::lookup::View;
use super::owners::Owners;
use super::scans::ScanCount;
use super::schedule::Schedule;
use super::unidentified::UnidentifiedFile;
use super::{Now, Policy, Slot};
use crate::disk::{File, Inode};
use crate::generation::Generation;
use crate::journal::{Entry, Journal};

/// All files that log-sidecar knows.
pub(super) struct Inventory<F> {
    /// The logs by slot, in the order in which they were found.
    pub(super) logs: Indexed<Slot, Log<F>>,
    /// Files that are not assigned to a log yet.
    pub(super) unidentified: Indexed<Inode, UnidentifiedFile<F>>,
    pub(super) owners: Owners,
    pub(super) journal: Arc<Journal>,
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

    pub(super) fn add(&mut self, generation: Generation, state: State<F>, now: Now) -> Slot {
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

    /// Writes the state of a log to the journal. During an upload, the journal has a newer state than this one,
    /// so the write is postponed until the upload ends.
    pub(super) fn write(&mut self, slot: Slot) {
        let Some(log) = self.logs.get_mut(&slot) else {
            return;
        };
        log.is_unwritten = log.is_uploading();
        if !log.is_unwritten {
            let generation = Box::new(log.generation.clone());
            self.journal.write(&Entry::Generation(generation));
        }
    }

    /// Writes to the journal how much of a lost file is unsaved, so that the loss is counted after a crash.
    pub(super) fn record_seen(&mut self, slot: Slot) {
        let generation = self.logs.get(&slot).map(|log| &log.generation);
        if generation.is_some_and(|it| it.seen > it.saved) {
            self.write(slot);
        }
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
