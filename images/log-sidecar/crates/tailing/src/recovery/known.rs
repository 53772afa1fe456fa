//! Decides from the journal for which files the store must be searched.

use std::collections::BTreeSet;
use std::time::Duration;

use timestamps::{WallMs, WallNs};

use crate::disk::{Found, Inode};
use crate::generation::Generation;
use crate::journal::JournalState;

/// The files that the journal knows, and that need no recovery from the store.
pub struct KnownFiles {
    /// Whether the journal may lack logs that this sidecar has saved.
    pub(super) is_journal_lost: bool,
    inodes: BTreeSet<Inode>,
    journal_written_at: Option<WallNs>,
    /// Files that were last written before this time are saved only if they continue a log.
    ignored_before: WallNs,
}

impl KnownFiles {
    /// Takes the files from the content of a journal.
    #[must_use]
    pub fn new(recorded: &JournalState) -> Self {
        let generations = recorded.generations.values();
        // A process that exited before the store had responded has left a journal that only lists files.
        let has_uploads = generations.clone().any(|generation| generation.is_begun());
        let is_decided = |generation: &&Generation| has_uploads || generation.id.round > 0;
        let decided = generations.filter(is_decided);
        Self {
            is_journal_lost: !has_uploads || recorded.damaged_lines > 0,
            inodes: decided
                .map(|generation| lasting(generation.inode))
                .collect(),
            journal_written_at: recorded.written_at,
            ignored_before: WallNs::ZERO,
        }
    }

    /// Applies `ignore-older`.
    #[must_use]
    pub fn ignoring_older(self, age: Option<Duration>, now: WallMs) -> Self {
        let ignored_before = age.map_or(WallNs::ZERO, |age| now.convert() - age);
        Self {
            ignored_before,
            ..self
        }
    }

    /// Whether a file has lines that are saved unless the store is found to have them.
    pub(super) fn would_save(&self, found: &Found) -> bool {
        found.stat.size > 0 && found.stat.modified_at >= self.ignored_before
    }

    /// Whether the store may know more about a file or its stream than the journal does.
    pub(super) fn needs_search(&self, found: &Found) -> bool {
        let inode = found.stat.inode;
        if self.inodes.contains(&lasting(inode)) {
            return false;
        }
        // The journal is written before each upload, so a younger file has no objects.
        let is_new = self
            .journal_written_at
            .is_some_and(|written_at| inode.born_at >= written_at);
        // An upload finds existing objects by itself, unless the directory has a placeholder such as the date.
        self.is_journal_lost || found.dir.contains('{') && self.would_save(found) && !is_new
    }
}

/// Leaves out the number of the device, which changes between mounts, if the time of birth identifies the file.
fn lasting(inode: Inode) -> Inode {
    let device = if inode.born_at > WallNs::ZERO {
        0
    } else {
        inode.device
    };
    Inode { device, ..inode }
}
