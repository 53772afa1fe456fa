//! Deletes rotated logs whose content is in the store, in the steps that `retention` returns.
//!
//! The store is checked only for the last generation of a file, and only for its seal if the credentials cannot list.

use std::sync::Arc;

use super::incidents::Incident;
use super::log::{Proof, Rotation};
use super::retention::Deletion;
use super::{Now, Slot, Tail};
use crate::disk::{Disk, File};
use crate::generation::Generation;

/// The name by which users of log-sidecar select the log lines of this module.
const LOG_TARGET: &str = "log_sidecar::tail::remove";

impl<D: Disk> Tail<D> {
    /// Takes the next step towards deleting the file of a saved log, if `delete-after` applies to it.
    pub(super) fn remove(&mut self, slot: Slot, now: Now) {
        if self.policy().delete_after.is_none() {
            return;
        }
        self.known.note_closing(slot);
        let log = self.known.logs.get(&slot);
        if !log.is_some_and(|log| self.retention(now).is_expired(log)) {
            return;
        }
        let (Some(file), Some(log)) = (self.reopen(slot, now), self.known.logs.get(&slot)) else {
            return;
        };
        let step = self.retention(now).deletion(log, &file);

        let Some(log) = self.known.logs.get_mut(&slot) else {
            return;
        };
        let was_kept = std::mem::replace(&mut log.is_kept, step == Deletion::KeepForWriter);
        let path = &log.generation.path;
        match step {
            Deletion::KeepForWriter if !was_kept => tracing::info!(
                target: LOG_TARGET,
                path = %path.display(),
                "keeping a saved log in spite of `delete-after`: a program may still have it open. The file is \
                 deleted when its writer is seen to close it"
            ),
            Deletion::KeepForWriter | Deletion::Wait => {}
            Deletion::Seal => self.end(slot),
            Deletion::AskStore => log.proof = Proof::Wanted,
            Deletion::UploadAgain => self.upload_again(slot, &file, now),
            Deletion::SaveChangedFile => {
                if let Ok(stat) = file.stat() {
                    self.replace(slot, file, stat, now);
                }
            }
            Deletion::Delete => match self.disk.remove(path, log.generation.inode) {
                Ok(true) => {
                    tracing::info!(target: LOG_TARGET, path = %path.display(), "deleted a rotated log, because all of it is saved");
                }
                Ok(false) => self.find_new_name(slot),
                // The disk has reported the error, and the next check tries again.
                Err(_) => {}
            },
        }
    }

    /// Finds the file of a log that rotation has given a name which no pattern matches.
    fn find_new_name(&mut self, slot: Slot) {
        let Some(log) = self.known.logs.get_mut(&slot) else {
            return;
        };
        let new_path = self
            .neighbours
            .find(&self.disk, &log.generation.path, log.generation.inode);
        match new_path.filter(|path| log.may_be_beside_as(path)) {
            Some(path) => self.known.rename(slot, &path),
            // The file was moved for another reason, and stays. The next search decides anew.
            None => log.rotation = Rotation::None,
        }
    }

    /// Saves a whole file again as a new log, because the store has lost objects of the old one. Identifying the file
    /// would find that old log again. The new log keeps the facts that show the rotation.
    fn upload_again(&mut self, slot: Slot, file: &Arc<D::File>, now: Now) {
        let (Some(log), Ok(stat)) = (self.known.logs.get(&slot), file.stat()) else {
            return;
        };
        let found = log.as_found(stat);
        let old = Generation::clone(&log.generation);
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
            repairs: Some(Box::new(old.id)),
            ..self.first_generation(found, old.sequence, now)
        };
        self.known.disown(slot);
        let new_slot = self.follow_new(
            generation,
            Arc::clone(file),
            stat.modified_at.convert(),
            now,
        );
        self.forget(slot);
        self.poll_file(new_slot, now);
    }
}
