//! A log's record in the journal, which cannot be changed without writing it there.
//!
//! The exceptions are the methods for facts that a restart finds again by looking at the file or the store. Those facts
//! reach the journal with the next change.

use std::ops::Deref;

use timestamps::WallNs;

use crate::disk::File;
use crate::fingerprint::Fingerprint;
use crate::generation::{Gap, Generation, UNCERTAIN_TIME};
use crate::journal::{Entry, Journal};

/// The state of a generation. `Inventory::update` changes it.
pub(super) struct Record {
    generation: Generation,
    is_postponed: bool,
}

impl Deref for Record {
    type Target = Generation;

    fn deref(&self) -> &Generation {
        &self.generation
    }
}

impl Record {
    pub(super) fn new(generation: Generation) -> Self {
        Self {
            generation,
            is_postponed: false,
        }
    }

    /// Applies a change, and writes the result. During an upload, the journal has a newer state than this one, so the
    /// write is postponed.
    pub(super) fn change<T>(
        &mut self,
        journal: &Journal,
        is_uploading: bool,
        change: impl FnOnce(&mut Generation) -> T,
    ) -> T {
        let result = change(&mut self.generation);
        self.is_postponed = is_uploading;
        if !is_uploading {
            journal.write(&Entry::Generation(Box::new(self.generation.clone())));
        }
        result
    }

    /// Whether a change during an upload or on a full volume still has to be written.
    pub(super) fn is_postponed(&self) -> bool {
        self.is_postponed
    }

    /// Notes the size of the file. An entry for each poll would flood the journal.
    pub(super) fn note_size(&mut self, size: u64) {
        self.generation.seen = self.generation.seen.max(size);
    }

    /// Notes the result of comparing the file with the saved content.
    pub(super) fn note_comparison(&mut self, content: Fingerprint, modified_at: WallNs) {
        self.generation.content = Some(content);
        self.generation.modified_at = modified_at;
    }

    /// Has the record written as soon as its volume has room.
    pub(super) fn postpone(&mut self) {
        self.is_postponed = true;
    }

    /// Notes that the file may differ from the saved content.
    pub(super) fn mark_uncertain(&mut self) {
        self.generation.modified_at = UNCERTAIN_TIME;
    }

    pub(super) fn resume_content(&mut self, file: &impl File) {
        self.generation.resume_content(file);
    }

    /// Gives up the object that was being uploaded. The journal learns of that with the log's successor.
    pub(super) fn abandon_intent(&mut self) {
        self.generation.intent = None;
    }

    /// Hands the losses of a generation without objects to the one that replaces it.
    pub(super) fn take_gaps(&mut self) -> Vec<Gap> {
        std::mem::take(&mut self.generation.gaps)
    }

    /// Numbers the log after those that a recovery has found in the store.
    pub(super) fn shift_sequence(&mut self, count: u32) {
        self.generation.sequence += count;
    }
}
