//! Deletes rotated logs whose content is in the store.

use std::sync::Arc;
use std::time::Duration;

use super::incidents::Incident;
use super::log::{Descriptor, Proof, Rotation, State};
use super::{Now, Slot, Tail};
use crate::disk::{Disk, File};
use crate::generation::Generation;

/// The name by which users of log-sidecar select the log lines of this module.
const LOG_TARGET: &str = "log_sidecar::tail::remove";

/// A closed file that was kept for its writer is opened again after this time, to see whether the writer has left.
const KEPT_CLOSED_FOR: Duration = Duration::from_mins(10);

impl<D: Disk> Tail<D> {
    /// Seals a saved log and deletes its file if `delete-after` is set, the application has moved to another file,
    /// and the whole file is known to be in the store. Each call takes one of these steps.
    pub(super) fn remove(&mut self, slot: Slot, now: Now) {
        let Some(delete_after) = self.policy.delete_after else {
            return;
        };
        self.note_closing(slot);
        let Some(log) = self.logs.get(&slot) else {
            return;
        };
        let State::Followed(followed) = &log.state else {
            return;
        };

        let is_old = followed.stat.modified_at.convert() + delete_after <= now.wall;
        if !is_old || log.rotation == Rotation::None || log.generation.objects == 0 {
            return;
        }
        if let Descriptor::Closed { since } = followed.descriptor
            && log.is_kept
            && now.monotonic < since + KEPT_CLOSED_FOR
        {
            return;
        }
        if let Some(file) = self.reopen(slot, now) {
            self.remove_old(slot, &file, now);
        }
    }

    /// Takes the next step for a rotated log that is old enough to be deleted.
    fn remove_old(&mut self, slot: Slot, file: &Arc<D::File>, now: Now) {
        let Some(log) = self.logs.get(&slot) else {
            return;
        };
        let State::Followed(followed) = &log.state else {
            return;
        };

        if !self.is_left_by_writers(log, now) {
            if let Some(log) = self.logs.get_mut(&slot).filter(|log| !log.is_kept) {
                log.is_kept = true;
                tracing::info!(
                    target: LOG_TARGET,
                    path = %log.generation.path.display(),
                    "keeping a saved log in spite of `delete-after`: a program may still have it open. The file is \
                     deleted when its writer is seen to close it"
                );
            }
            return;
        }
        if log.is_kept {
            // The writer has left, so the next steps must not wait as those of a kept file do.
            if let Some(log) = self.logs.get_mut(&slot) {
                log.is_kept = false;
            }
            return self.remove_old(slot, file, now);
        }
        if log.is_open() {
            return self.end(slot);
        }
        if log.proof == Proof::Incomplete {
            return self.upload_again(slot, file, now);
        }
        if log.proof != Proof::Found {
            // The journal records the log as saved, but the store must confirm it.
            if let Some(log) = self.logs.get_mut(&slot) {
                log.proof = Proof::Wanted;
            }
            return;
        }

        // The file may have been rewritten in a way that no check has noticed.
        let content = &log.generation.content;
        let has_saved_size = content
            .as_ref()
            .is_some_and(|content| content.end == followed.stat.size);
        if !has_saved_size {
            return self.save_again(slot, file, now);
        }

        let Ok(Some(result)) = file.fingerprint(followed.stat.size) else {
            return;
        };
        let is_same = result
            .fingerprint
            .zip(content.as_ref())
            .is_some_and(|(found, saved)| found.is_same(saved));
        if !is_same {
            return self.save_again(slot, file, now);
        }
        if result.modified_at != followed.stat.modified_at {
            // The next check will find out what was written since.
            return;
        }

        let path = &log.generation.path;
        match self.disk.remove(path, log.generation.inode) {
            Ok(true) => {
                tracing::info!(target: LOG_TARGET, path = %path.display(), "deleted a rotated log, because all of it is saved");
            }
            Ok(false) => self.find_new_name(slot),
            // The disk has reported the error, and the next check tries again.
            Err(_) => {}
        }
    }

    /// Writes to the journal that the last writer has closed a log that looks rotated. The process may be restarted
    /// before the file is old enough to be deleted.
    pub(super) fn note_closing(&mut self, slot: Slot) {
        let Some(log) = self.logs.get_mut(&slot) else {
            return;
        };
        let Some(followed) = log.state.followed() else {
            return;
        };
        let modified_at = Some(followed.stat.modified_at);
        let is_unrecorded =
            log.rotation != Rotation::None && log.generation.closed_at != modified_at;
        if is_unrecorded && followed.file().is_some_and(|file| file.was_closed()) {
            log.generation.closed_at = modified_at;
            self.write(slot);
        }
    }

    /// Finds the file of a log that rotation has given a name which no pattern matches.
    fn find_new_name(&mut self, slot: Slot) {
        let Some(log) = self.logs.get(&slot) else {
            return;
        };
        let old_path = log.generation.path.clone();
        let new_path = self.path_beside(&old_path, log.generation.inode);
        let Some(log) = self.logs.get_mut(&slot) else {
            return;
        };
        match new_path.filter(|path| log.may_be_beside_as(path)) {
            Some(path) => {
                log.generation.path = path;
                self.write(slot);
            }
            // The file was moved for another reason, and stays. The next search decides anew.
            None => log.rotation = Rotation::None,
        }
    }

    /// Saves a whole file again as a new log, because the store has lost objects of the old one. Identifying the file
    /// would find that old log again. The new log keeps the facts that show the rotation.
    fn upload_again(&mut self, slot: Slot, file: &Arc<D::File>, now: Now) {
        let (Some(log), Ok(stat)) = (self.logs.get(&slot), file.stat()) else {
            return;
        };
        let found = log.as_found(stat);
        let old = log.generation.clone();
        tracing::warn!(
            target: LOG_TARGET,
            path = %old.path.display(),
            folder = old.dir(),
            "objects of a rotated log are missing in the store; uploading the file again before it is deleted"
        );
        self.incidents
            .report_of(Incident::SavedAgain, old.inode, &old.path);

        let generation = Generation {
            name: old.name,
            closed_at: old.closed_at,
            replaces: Some(Box::new(old.id)),
            ..self.first_generation(found, old.sequence, now)
        };
        self.disown(slot);
        let new_slot = self.follow_new(
            generation,
            Arc::clone(file),
            stat.modified_at.convert(),
            now,
        );
        self.forget(slot);
        self.poll_file(new_slot, now);
    }

    /// Saves a whole file again as a new log, because its content may differ from the saved content.
    fn save_again(&mut self, slot: Slot, file: &Arc<D::File>, now: Now) {
        if let Ok(stat) = file.stat() {
            self.replace(slot, Arc::clone(file), stat, now);
        }
    }
}
