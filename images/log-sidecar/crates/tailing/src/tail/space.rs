//! Closes deleted files early to give their disk space back: beyond `max-pinned`, and on a full volume.

use std::time::Duration;

use super::indexed::List;
use super::log::{Event, Log, State};
use super::{Now, Tail};
use crate::disk::{Disk, File, Writers};

/// A log that is deleted this soon after its volume was full belongs to the same cleanup. Otherwise `rm *.log`
/// would free only the first file.
const CLEANUP_TIME: Duration = Duration::from_mins(1);

impl<D: Disk> Tail<D> {
    /// Closes the oldest deleted files until they fit `pinned_max`, and first those that are saved. A running upload
    /// is not interrupted.
    pub(super) fn abandon_pinned(&mut self, now: Now) {
        let Some(pinned_max) = self.policy.pinned_max else {
            return;
        };
        self.update_lists(now);
        let mut pinned_bytes = self.logs.sum(List::Pinned);
        if pinned_bytes + self.logs.sum(List::Held) <= pinned_max {
            return;
        }
        let pinned_slots = self.logs.all(List::Pinned);

        let mut budget_bytes = pinned_max.saturating_sub(pinned_bytes);
        for slot in self.logs.all(List::Held).into_iter().rev() {
            let Some(log) = self.logs.get(&slot) else {
                continue;
            };
            // Closing a file frees no space while another program has it open.
            if matches!(log.writers(), Writers::Present | Writers::Likely) {
                continue;
            }
            match budget_bytes.checked_sub(log.held()) {
                Some(rest) => budget_bytes = rest,
                None => {
                    self.report_unknown_writers(slot);
                    self.release(slot, Event::Abandoned, now);
                }
            }
        }

        for slot in pinned_slots {
            if pinned_bytes <= pinned_max {
                return;
            }
            if let Some(log) = self.logs.get(&slot).filter(|log| !log.is_uploading()) {
                pinned_bytes -= log.pinned();
                self.release(slot, Event::Abandoned, now);
            }
        }
    }

    /// Closes the saved logs that were deleted from a full volume, unless a program appears to have them open.
    pub(super) fn free_full_volumes(&mut self, now: Now) {
        self.update_lists(now);
        for slot in self.logs.all(List::Held) {
            if self
                .logs
                .get(&slot)
                .is_some_and(|log| self.would_free_full_volume(log))
            {
                self.report_unknown_writers(slot);
                self.release(slot, Event::Abandoned, now);
            }
        }
    }

    fn would_free_full_volume(&self, log: &Log<D::File>) -> bool {
        let State::Deleted(followed, deletion) = &log.state else {
            return false;
        };
        let was_full = self
            .volumes
            .was_full_since(log.generation.inode, deletion.since - CLEANUP_TIME);
        if !was_full || log.is_busy() || matches!(log.writers(), Writers::Present | Writers::Likely)
        {
            return false;
        }

        // A writer may have added lines and closed the file since the last check.
        let stat = followed.file().and_then(|file| file.stat().ok());
        stat.is_some_and(|stat| followed.is_unchanged(&stat))
    }
}
