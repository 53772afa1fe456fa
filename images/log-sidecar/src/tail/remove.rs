//! Deletes rotated logs whose content is in the store.

use super::identity::{file_name, letters};
use super::log::{Log, Proof, State};
use super::{Now, Tail};
use crate::disk::{Disk, File};
use crate::generation::unescaped;

impl<D: Disk> Tail<D> {
    /// Deletes the file of a sealed log if `delete-after` is set, the application has moved to another file,
    /// and the whole file is known to be in the store.
    pub(super) fn remove(&mut self, slot: usize, now: Now) {
        let Some(delete_ms) = self.policy.delete_ms else {
            return;
        };
        let Some(log) = self.logs.get(&slot) else {
            return;
        };
        let State::Followed(followed) = &log.state else {
            return;
        };

        let is_old = followed.stat.modified_ns / 1_000_000 + delete_ms <= now.wall_ms;
        if !is_old || !self.is_rotated(log) {
            return;
        }
        if log.proof != Proof::Found {
            // The journal says that the log is saved, but the store must confirm it.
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
            return self.save_again(slot, now);
        }

        let Ok(Some(beginning)) = followed.file.beginning(followed.stat.size) else {
            return;
        };
        let is_same = beginning
            .prefix
            .zip(content.as_ref())
            .is_some_and(|(found, saved)| found.is_same(saved));
        if !is_same {
            return self.save_again(slot, now);
        }
        if beginning.modified_ns != followed.stat.modified_ns {
            // The next check will find out what was written since.
            return;
        }

        let path = &log.generation.path;
        match self.disk.remove(path, log.generation.inode) {
            Ok(true) => {
                self.removal_failures.clear();
                tracing::info!(path = %path.display(), "deleted a rotated log, because all of it is saved");
            }
            Ok(false) => {}
            Err(error) => {
                if self
                    .removal_failures
                    .is_new(&format!("{}: {error}", path.display()))
                {
                    tracing::warn!(path = %path.display(), %error, "deleting a saved log failed; trying again");
                }
            }
        }
    }

    /// Whether the application has moved to another file. A quiet log may still be written to, even if its
    /// stream has newer logs. So the file must have been renamed, or its folder must have a newer file with the
    /// same name apart from numbers.
    fn is_rotated(&self, log: &Log<D::File>) -> bool {
        let generation = &log.generation;
        let name = unescaped(&generation.name);
        if file_name(&generation.path) != name {
            return true;
        }
        let is_newer = |other: &Log<_>| {
            let newer = &other.generation;
            let newer_name = unescaped(&newer.name);
            newer.stream == generation.stream
                && newer.path.parent() == generation.path.parent()
                && newer.sequence > generation.sequence
                && (letters(&newer_name) == letters(&name) || is_numbered(&name, &newer_name))
        };
        self.logs.values().any(|other| is_newer(other))
    }

    /// Saves a whole file again as a new log, because its content may differ from the saved content.
    fn save_again(&mut self, slot: usize, now: Now) {
        let Some(log) = self.logs.get(&slot) else {
            return;
        };
        let Some(followed) = log.state.followed() else {
            return;
        };
        let Ok(stat) = followed.file.stat() else {
            return;
        };
        let path = log.generation.path.display();
        tracing::info!(%path, "saving a file again: it may have other content than what was saved");
        self.saved_again += 1;
        self.replace(slot, stat, now);
    }
}

/// Whether `name` is `newer` with a number or a date appended, as left by a rotation before log-sidecar first
/// started.
fn is_numbered(name: &[u8], newer: &[u8]) -> bool {
    let suffix = name.strip_prefix(newer).unwrap_or_default();
    let endings: [&[u8]; 2] = [b".gz", b".zst"];
    let suffix = endings
        .iter()
        .find_map(|ending| suffix.strip_suffix(*ending))
        .unwrap_or(suffix);
    let is_number = |byte: &u8| byte.is_ascii_digit() || b".-_".contains(byte);
    suffix.first().is_some_and(|byte| b".-_".contains(byte))
        && suffix.last().is_some_and(u8::is_ascii_digit)
        && suffix.iter().all(is_number)
}
