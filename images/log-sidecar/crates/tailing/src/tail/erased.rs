//! Accounts for lines that were seen in an unidentified file, and were erased before the file became a log.
//!
//! Such lines become a log that has lost its file. As for any other, its copy is searched for, or its loss is counted.

use super::log::{Ended, State};
use super::unidentified::UnidentifiedFile;
use super::{Now, Tail};
use crate::disk::Disk;
use crate::generation::{Cause, Generation};

impl<D: Disk> Tail<D> {
    /// Begins a log for the content that the last check saw in this file, if that content is gone.
    pub(super) fn account_for_erased(
        &mut self,
        unidentified: &mut UnidentifiedFile<D::File>,
        file: &D::File,
        now: Now,
    ) {
        let Some(signature) = unidentified.unclaimed_signature.take() else {
            return;
        };
        if signature.is_in(file).unwrap_or(true) || unidentified.wiped_bytes.is_some() {
            return;
        }

        let found = unidentified.found.clone();
        let sequence = unidentified.sequence.take();
        let sequence = sequence.unwrap_or_else(|| self.sequences.next(&found.stream));
        let generation = Generation {
            signature,
            seen: unidentified.stat.size,
            ..self.first_generation(found, sequence, now)
        };
        let state = State::Replaced(Ended {
            since: now.monotonic,
            scans: self.scans.count(),
            cause: Cause::Overwritten,
        });
        let slot = self.add(generation, state, now);
        self.write(slot);
        self.update_lists(now);
        self.scans.request();
    }
}
