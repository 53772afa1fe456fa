//! Decides from the disk's free space whether a failure is that of the worker.

use std::sync::atomic::Ordering::Relaxed;

use queue::{Outcome, Verdict};

use super::Worker;
use crate::disk;

impl Worker {
    /// Pauses if a command has failed on a full disk. Must be called while the attempt's files still exist.
    pub(super) fn check_disk_after_command(&self, outcome: &mut Outcome) {
        if let Outcome::Failed(failure) = outcome
            && failure.verdict == Verdict::Retry
            && !self.machine.is_alone
            && let Some(reason) = disk::shortage(&self.machine.dir)
        {
            failure.mark_full_disk();
            self.set_error(reason);
        }
    }

    /// Takes no more items if the disk is full even without the attempt's files. The item is not to blame then.
    pub(super) fn check_disk_after_cleanup(&self, outcome: &mut Outcome) {
        if let Outcome::Failed(failure) = outcome
            && (failure.had_full_disk() || failure.verdict == Verdict::Postponed)
            && let Some(reason) = disk::shortage(&self.machine.dir)
        {
            failure.verdict = Verdict::Postponed;
            self.waits_for_space.store(true, Relaxed);
            self.set_error(reason);
        }
    }

    pub(super) fn extend_pause_while_disk_is_full(&self) {
        if self.waits_for_space.load(Relaxed) {
            match disk::shortage(&self.machine.dir) {
                Some(reason) => self.set_error(reason),
                None => self.waits_for_space.store(false, Relaxed),
            }
        }
    }
}
