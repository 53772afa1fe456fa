//! Deletes rotated logs whose content is in the store.

use super::identity::{file_name, letters};
use super::log::{Log, Proof, State};
use super::{Now, Tail};
use crate::disk::{Disk, File};
use crate::generation::unescaped;

impl<D: Disk> Tail<D> {
    /// Deletes the file of a sealed log, if `delete-after` is set, the application has gone on, and all of it is
    /// known to be in the store.
    pub(super) fn remove(&mut self, slot: usize, now: Now) {
        let (Some(delete_ms), Some(log)) = (self.policy.delete_ms, self.logs.get(&slot)) else {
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
            // The journal says that it is saved; the store must as well.
            let wants_proof = |log: &mut Box<Log<_>>| log.proof = Proof::Wanted;
            self.logs.entry(slot).and_modify(wants_proof);
            return;
        }

        // The file may have been written anew in a way that no look has noticed.
        let content = &log.generation.content;
        let is_known = |size: u64| content.as_ref().is_some_and(|content| content.end == size);
        if !is_known(followed.stat.size) {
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
            // The next look tells what was written since.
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

    /// Whether the application has gone on to another file. A log may be quiet beside others of its stream
    /// and still be written to. So it must have been renamed, or another must have come in its folder by
    /// its name or by one that differs in numbers alone.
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

    /// A file may have other content than what was saved of it: all of it is saved again, as a new log.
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

/// Whether a name is that of a newer file with a number or a date behind it, as rotation before the first
/// start has left it.
fn is_numbered(name: &[u8], newer: &[u8]) -> bool {
    let added = name.strip_prefix(newer).unwrap_or_default();
    let endings: [&[u8]; 2] = [b".gz", b".zst"];
    let added = endings
        .iter()
        .find_map(|ending| added.strip_suffix(*ending))
        .unwrap_or(added);
    let is_number = |byte: &u8| byte.is_ascii_digit() || b".-_".contains(byte);
    added.first().is_some_and(|byte| b".-_".contains(byte))
        && added.last().is_some_and(u8::is_ascii_digit)
        && added.iter().all(is_number)
}
