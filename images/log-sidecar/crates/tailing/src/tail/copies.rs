//! Decides whether a file whose bytes are all in a log may be left out as a copy of that log.
//!
//! Two programs may write the same lines, as to `job.log` and `job-retry.log`, so equal bytes and similar names
//! prove nothing. Rotation shows itself by what happens to the original: soon after the copy is made, the original
//! is emptied, or deleted in favour of an archive. A file whose original stays as it is gets saved, unless it is a
//! snapshot as the directive `copy` of logrotate and `cp -p` make them.

use std::time::Duration;

use timestamps::WallNs;

use super::identity::PROOF_BYTES;
use super::log::{Log, State};
use super::names::{file_name, is_rotated_name, numbered_original};
use super::unidentified::UnidentifiedFile;
use super::{Now, Tail};
use crate::disk::{Disk, File, Found, Stat, Writers, has_compressed_extension};

/// How long after the last write to a copy its original may be emptied or deleted.
pub(super) const ROTATION_TIMEOUT: Duration = Duration::from_secs(10);

impl<D: Disk> Tail<D> {
    /// Whether a file may be left out if all its bytes are in this log, whose own file can still be read.
    pub(super) fn may_be_left_out(
        &self,
        unidentified: &UnidentifiedFile<D::File>,
        log: &Log<D::File>,
        now: Now,
    ) -> bool {
        match log.state {
            _ if is_archived(&unidentified.stat, log) => true,
            State::Followed(_) => {
                self.awaits_rotation(unidentified, now) || is_snapshot(unidentified, log)
            }
            _ => log.may_have_moved_to(&unidentified.found.path, &unidentified.stat),
        }
    }

    /// Whether a file is so new that its original may be emptied or deleted in a moment.
    pub(super) fn awaits_rotation(
        &self,
        unidentified: &UnidentifiedFile<D::File>,
        now: Now,
    ) -> bool {
        let wait = match self.draining {
            Some(_) => super::STILL_AFTER,
            None => ROTATION_TIMEOUT,
        };
        now.monotonic < unidentified.since + wait
    }
}

/// Whether a file may have been compressed and deleted, and its archive was identified first and became this log.
pub(super) fn is_archived<F>(file: &Stat, log: &Log<F>) -> bool {
    let archive = log.state.followed().filter(|it| it.stat.is_compressed);
    file.links == 0 && archive.is_some_and(|it| it.stat.size == file.size)
}

/// Whether `archive` has the name and the time that compressing `original` would give it.
pub(super) fn may_be_archive_of(original: &Found, archive: &Found) -> bool {
    let name = file_name(&archive.path);
    // After `copytruncate`, logrotate gives the archive the time of the log, which is older than the copy.
    let is_made_later = archive.path.with_extension("") == original.path
        && archive.stat.changed_at >= original.stat.modified_at;
    (is_made_later || archive.stat.modified_at >= original.stat.modified_at)
        && archive.path.parent() == original.path.parent()
        && has_compressed_extension(name)
        && is_rotated_name(file_name(&original.path), name)
}

/// Whether a file with bytes of this log is a copy, although the log stays as it is.
pub(super) fn is_snapshot<F: File>(unidentified: &UnidentifiedFile<F>, log: &Log<F>) -> bool {
    let Some(followed) = log.state.followed() else {
        return false;
    };
    let original = &followed.stat;
    let copy = &unidentified.stat;
    if has_time_of(copy, original) {
        return true;
    }

    let original_name = file_name(&log.generation.path);
    let copy_name = file_name(&unidentified.found.path);
    let has_snapshot_name = numbered_original(copy_name).any(|name| name == original_name);
    let is_born_later =
        original.inode.born_at == WallNs::ZERO || copy.inode.born_at > original.inode.born_at;
    // If the original got the last of these bytes after the other file, it cannot be their source.
    let was_written_later = original.size == copy.size
        && original.modified_at > copy.modified_at
        && !original.is_touched;
    // Two short logs are often equal. Saving a short copy twice costs little.
    let has_outgrown_copy = original.size > copy.size && original.modified_at >= copy.modified_at;
    let has_enough_bytes = copy.size >= PROOF_BYTES || has_outgrown_copy;
    has_snapshot_name
        && is_born_later
        && has_enough_bytes
        && !was_written_later
        && unidentified.writers() != Writers::Present
}

/// Whether a program has given the copy the time at which the original was really written.
fn has_time_of(copy: &Stat, original: &Stat) -> bool {
    copy.modified_at == original.modified_at && copy.has_kept_time() && !original.has_kept_time()
}

#[test]
fn an_archive_may_have_an_older_time_than_its_original_if_it_was_made_later() {
    let found = |path: &str, modified_at, changed_at| Found {
        path: path.into(),
        stat: Stat {
            modified_at: WallNs::new(modified_at),
            changed_at: WallNs::new(changed_at),
            ..Stat::default()
        },
        stream: "web".into(),
        dir: "web".into(),
    };
    let copy = found("/logs/a.log.1", 20, 20);
    assert!(may_be_archive_of(&copy, &found("/logs/a.log.1.gz", 10, 30)));
    assert!(!may_be_archive_of(
        &copy,
        &found("/logs/a.log.1.gz", 10, 15)
    ));
    assert!(!may_be_archive_of(
        &copy,
        &found("/logs/a.log.2.gz", 10, 30)
    ));
}
