//! Follows a log from one stream to another: the configuration may change, and so may the name that fills a placeholder.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;

use super::{Slot, Tail};
use crate::disk::{Destination, Disk};
use crate::generation::{Generation, unescaped};

impl<D: Disk> Tail<D> {
    /// Where the configuration saves the further lines of a log. The first name decides, because rotation does not
    /// move a log to another stream.
    pub(super) fn destination(&self, generation: &Generation) -> Option<Destination> {
        self.disk
            .destination(&first_path(generation))
            .or_else(|| self.disk.destination(&generation.path))
    }

    /// Saves the further lines of a log to this destination.
    pub(super) fn redirect(&mut self, slot: Slot, destination: Destination) {
        let Some(log) = self.known.logs.get_mut(&slot) else {
            return;
        };
        let generation = &log.generation;
        // The log keeps its number, so files that are found later must get higher ones.
        self.sequences
            .note_used(&destination.stream, generation.sequence);

        let is_new = destination.stream != generation.stream || destination.dir != generation.place;
        log.new_destination = is_new.then(|| Box::new(destination));
    }

    /// Redirects the logs to which a reloaded configuration gives another stream.
    pub(super) fn apply_changed_streams(&mut self) {
        for slot in self.known.logs.select(|_, _| true) {
            if let Some(log) = self.known.logs.get(&slot)
                && let Some(destination) = self.destination(&log.generation)
                && destination.stream != *log.stream()
            {
                self.redirect(slot, destination);
            }
        }
    }
}

/// The path of a log's file with the name that it had when the log began.
fn first_path(generation: &Generation) -> PathBuf {
    let name = unescaped(&generation.name);
    generation.path.with_file_name(OsStr::from_bytes(&name))
}
