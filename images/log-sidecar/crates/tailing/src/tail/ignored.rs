//! Skips the files that are older than `ignore-older`.
//!
//! Only files that would begin a new log are skipped. A known log is saved to its end, even from an old archive. A
//! skipped file belongs to no log, so it is never deleted. If it is written again, it is saved from its first byte.

use timestamps::WallMs;

use super::incidents::Incidents;
use super::{LOG_TARGET, Now, Policy, Tail};
use crate::disk::{Disk, Found, Stat};

/// How much is known about a file that is skipped.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Ignored {
    /// The file was not read, because no log is searched that it could continue.
    Unread,
    /// The content of the file continues no log.
    Compared,
}

impl Policy {
    /// Whether a file had content and was older than `ignore-older` at this time.
    #[must_use]
    pub fn is_old(&self, stat: &Stat, now: WallMs) -> bool {
        let age = now.convert().since(stat.modified_at);
        stat.size > 0 && self.ignore_older.is_some_and(|limit| age > limit)
    }
}

/// Whether `ignore-older` applies to a file. A file that may be partly saved is completed, however old it is.
pub(super) fn is_too_old(stat: &Stat, policy: &Policy, incidents: &Incidents, now: WallMs) -> bool {
    policy.is_old(stat, now) && !incidents.is_unverified(stat.inode, 0)
}

impl<D: Disk> Tail<D> {
    /// Skips the old files that a search has found, but first identifies those that may have the rest of a log.
    pub(super) fn ignore(&mut self, old_files: Vec<Found>, now: Now) {
        let earlier = std::mem::take(&mut self.ignored);
        if old_files.is_empty() {
            return;
        }
        let first_birth = self
            .known
            .logs
            .values()
            .filter(|log| log.state.is_searched())
            .map(|log| log.generation.id.born_at)
            .min();

        for found in old_files {
            let inode = found.stat.inode;
            let state = earlier.get(&inode).copied();
            // A file that was complete before a log began cannot be its copy.
            let completed_at = found.stat.modified_at.max(inode.born_at);
            let may_take_over = first_birth.is_some_and(|born_at| born_at <= completed_at);
            if may_take_over && state != Some(Ignored::Compared) {
                self.add_unidentified(found, None, now);
                continue;
            }
            if state.is_none() && self.known.schedule().has_scanned {
                // A new file that was never opened would count as missed when it is deleted.
                drop(self.disk.open(&found.path));
            }
            self.ignored.insert(inode, state.unwrap_or(Ignored::Unread));
        }

        let files = self.ignored.len();
        if files > earlier.len() {
            tracing::info!(target: LOG_TARGET, files, "skipping files that are older than `ignore-older`");
        }
    }

    /// Lets the next search compare the skipped files again, because further logs have become known.
    pub(super) fn reconsider_ignored(&mut self) {
        for state in self.ignored.values_mut() {
            *state = Ignored::Unread;
            self.scans.note_incomplete();
        }
    }
}
