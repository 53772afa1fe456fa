//! Finds the logs that rotation seems to have replaced, and decides whether their writers have left them.
//!
//! A name only makes a file a candidate: `worker-1.log` beside `worker-2.log` looks like `report-1.log` beside
//! `report-2.log`. The decision needs facts:
//!
//! | the file | is left if |
//! | --- | --- |
//! | any candidate | its last writer has closed it |
//! | was closed before a restart | it has been quiet for [`Tail::writer_timeout`]: a program may have opened it again |
//! | is compressed | no program is known to have it open |
//! | was renamed, and its old name has later lines | no program is known to have it open |
//! | as before, but seems to be open | it has been quiet for [`Tail::writer_timeout`]: the program may only read |
//! | is open for writing | never |
//!
//! Most of these facts are not conclusive, so a deleted file without a successor stays open for late lines; see
//! [`Tail::must_hold`].

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use timestamps::{MonotonicMs, WallNs};

use super::incidents::Incident;
use super::log::{Log, Proof, Rotation, State};
use super::names::{file_name, letters, numbered_original};
use super::{Now, Slot, Tail};
use crate::disk::{Disk, File, Stat, Writers};
use crate::generation::{Phase, unescaped};

/// Shortest time for which a quiet file is kept if it is not known whether a program will write to it again.
const WRITER_TIMEOUT: Duration = Duration::from_hours(24);
/// How long a file that another program has deleted stays open although its writers seem to have closed it. A day
/// would fill the disk of a machine on which logs come and go.
const CLOSED_TIMEOUT: Duration = Duration::from_mins(10);
/// A file whose inode has changed this long after its last write was probably renamed.
const RENAMED_AFTER: Duration = Duration::from_millis(4);

type DirAndName<'t> = (&'t Path, &'t [u8]);

/// The logs that have lines, arranged to find the successor of a log at once.
#[derive(Default)]
struct Successors<'t> {
    /// The time of the last write and the slot of each log, by the directory and the name of its file.
    files: BTreeMap<DirAndName<'t>, Vec<(WallNs, Slot)>>,
    /// The highest sequence number among logs whose first names differ in digits alone.
    series: BTreeMap<Series<'t>, u32>,
}

/// Stream, directory, and first name without its digits.
type Series<'t> = (&'t str, Option<&'t Path>, Vec<u8>);

impl<D: Disk> Tail<D> {
    /// Notes for each log how rotation has replaced it. Only deleting and closing files, and saving an incomplete
    /// line, depend on that. `has_unnamed_files` means that files are followed which no pattern matches.
    pub(super) fn mark_rotated(&mut self, has_unnamed_files: bool, now: Now) {
        let is_concerned = |log: &Log<_>| {
            let is_open = log.state.followed().is_some_and(|it| it.file().is_some());
            let mut originals = numbered_original(file_name(&log.generation.path));
            matches!(log.state, State::Deleted(..))
                || log.has_only_unfinished()
                || is_open && (log.is_renamed() || originals.next().is_some())
        };
        let is_needed = self.policy.delete_after.is_some()
            || has_unnamed_files
            || self.logs.values().any(is_concerned);
        if !is_needed {
            return;
        }

        let mut successors = Successors::default();
        for (slot, log) in self.logs.iter() {
            successors.add(*slot, log);
        }
        let mut changes = Vec::new();
        for (slot, log) in self.logs.iter() {
            let rotation = successors.rotation_of(*slot, log);
            let is_newly_rotated = log.is_rotated() && log.rotated_at.is_none();
            if rotation != log.rotation || is_newly_rotated {
                changes.push((*slot, rotation));
            }
        }
        for (slot, rotation) in changes {
            if let Some(log) = self.logs.get_mut(&slot) {
                log.rotation = rotation;
                if log.is_rotated() {
                    log.rotated_at.get_or_insert(now.monotonic);
                }
            }
        }
    }

    /// Whether no more lines are expected in the open file of a log: it was rotated and left, or is sealed and has been
    /// quiet for long.
    pub(super) fn needs_no_descriptor(&self, log: &Log<D::File>, now: Now) -> bool {
        let State::Followed(followed) = &log.state else {
            return false;
        };
        if log.rotation == Rotation::Superseded || followed.stat.is_compressed {
            return self.is_left_by_writers(log, now);
        }
        log.generation.phase == Phase::Sealed
            && self.is_long_quiet(&followed.stat, now)
            && !matches!(log.writers(), Writers::Present | Writers::Likely)
    }

    /// Whether the evidence shows that no program will write to the file of this log again.
    pub(super) fn is_left_by_writers(&self, log: &Log<D::File>, now: Now) -> bool {
        let Some(followed) = log.state.followed() else {
            return true;
        };
        let is_superseded = log.rotation == Rotation::Superseded;
        let stat = &followed.stat;
        let is_long_quiet = self.is_long_quiet(stat, now);
        let was_closed_earlier = log.generation.closed_at == Some(stat.modified_at);
        match log.writers() {
            Writers::Gone | Writers::Closed => true,
            Writers::Unknown => {
                is_superseded || stat.is_compressed || was_closed_earlier && is_long_quiet
            }
            Writers::Likely => is_superseded && is_long_quiet,
            Writers::Present => false,
        }
    }

    /// Whether a file that has no name any longer must stay open, because its writer may add lines. `since` is
    /// when the file last grew or lost its name.
    pub(super) fn may_get_lines(
        &self,
        writers: Writers,
        stat: &Stat,
        since: MonotonicMs,
        now: Now,
    ) -> bool {
        match writers {
            Writers::Gone => false,
            Writers::Closed => now.monotonic < since + CLOSED_TIMEOUT,
            Writers::Unknown => !self.is_long_quiet(stat, now),
            Writers::Likely => now.monotonic < since + self.writer_timeout(),
            Writers::Present => true,
        }
    }

    /// Whether the deleted file of this log must stay open. `has_copy` means that rotation has left a copy of it.
    pub(super) fn must_hold(&self, log: &Log<D::File>, has_copy: bool, now: Now) -> bool {
        let State::Deleted(followed, ended) = &log.state else {
            return false;
        };
        let writers = log.writers();
        // If `delete-after` has taken a live log for a rotated one, the later lines of that log are still saved.
        let is_own_deletion = log.proof == Proof::Found;
        let has_successor = log.rotation == Rotation::Superseded
            || !is_own_deletion && (log.rotation != Rotation::None || log.is_rotated());
        let has_moved_on = match writers {
            Writers::Gone => true,
            Writers::Closed => has_successor || has_copy,
            Writers::Unknown => has_successor,
            Writers::Likely | Writers::Present => false,
        };
        if has_moved_on {
            return false;
        }

        let since = ended.since.max(log.grown_at);
        if is_own_deletion && now.monotonic < since + self.writer_timeout() {
            return true;
        }
        self.may_get_lines(writers, &followed.stat, since, now)
    }

    /// Reports a deleted file that is about to be closed, if a program may still have it open. If the closing itself
    /// will show that, the report waits for it.
    pub(super) fn report_unknown_writers(&mut self, slot: Slot) {
        if let Some(log) = self.logs.get(&slot)
            && let State::Deleted(followed, _) = &log.state
            && log.writers() == Writers::Unknown
            && !followed
                .file()
                .is_some_and(|it| it.check_when_closed(&log.generation.path))
        {
            let path = log.generation.path.clone();
            self.incidents.report_of(
                Incident::ClosedWithUnknownWriters,
                log.generation.inode,
                &path,
            );
        }
    }

    /// How long a quiet file is kept for a writer that may exist.
    fn writer_timeout(&self) -> Duration {
        self.policy.idle.max(WRITER_TIMEOUT)
    }

    fn is_long_quiet(&self, stat: &Stat, now: Now) -> bool {
        stat.modified_at.convert() + self.writer_timeout() <= now.wall
    }
}

// === impl Log ===

impl<F: File> Log<F> {
    /// Whether more than a name shows that rotation has replaced the log: its file is compressed, was seen under
    /// another name, or has a successor.
    pub(super) fn is_rotated(&self) -> bool {
        let is_compressed = self
            .state
            .followed()
            .is_some_and(|it| it.stat.is_compressed);
        is_compressed || self.rotation == Rotation::Superseded || self.is_renamed()
    }

    /// Whether programs have the log's file open.
    pub(super) fn writers(&self) -> Writers {
        let Some(followed) = self.state.followed() else {
            return Writers::Gone;
        };
        // A program like gzip gives an archive the time of its original when it has finished.
        let is_finished_archive = followed.stat.is_compressed && followed.stat.has_kept_time();
        match followed
            .file()
            .map(|file| file.writers())
            .unwrap_or_default()
        {
            Writers::Unknown | Writers::Closed if is_finished_archive => Writers::Gone,
            writers => writers,
        }
    }
}

// === impl Successors ===

impl<'t> Successors<'t> {
    fn add<F>(&mut self, slot: Slot, log: &'t Log<F>) {
        let State::Followed(followed) = &log.state else {
            return;
        };
        let generation = &log.generation;
        let Some(dir) = generation.path.parent().filter(|_| followed.stat.size > 0) else {
            return;
        };
        let key = (dir, file_name(&generation.path));
        let written = (followed.stat.modified_at, slot);
        self.files.entry(key).or_default().push(written);

        let last_sequence = self.series.entry(series(log)).or_default();
        *last_sequence = generation.sequence.max(*last_sequence);
    }

    fn rotation_of<F>(&self, slot: Slot, log: &'t Log<F>) -> Rotation {
        let Some(followed) = log.state.followed() else {
            return Rotation::None;
        };
        let stat = &followed.stat;
        let path = &log.generation.path;
        // Rotation may have moved the file into a directory below that of its successor.
        let has_later_lines_in = |name: &[u8]| {
            path.ancestors()
                .skip(1)
                .filter_map(|dir| self.files.get(&(dir, name)))
                .flatten()
                .any(|(written_at, other)| *other != slot && *written_at >= stat.modified_at)
        };

        let name = file_name(path);
        let first_name = unescaped(&log.generation.name);
        if name != first_name {
            return if has_later_lines_in(&first_name) {
                Rotation::Superseded
            } else {
                Rotation::Suspected
            };
        }
        // Another file has the path. This one was deleted, or has a name that no pattern matches.
        let same_path = path.parent().and_then(|dir| self.files.get(&(dir, name)));
        let is_later =
            |(written_at, other): &(WallNs, Slot)| *other > slot && *written_at >= stat.modified_at;
        if same_path.is_some_and(|others| others.iter().any(is_later)) {
            return match log.state {
                State::Deleted(..) => Rotation::Suspected,
                _ => Rotation::Superseded,
            };
        }
        // The file may have been rotated before log-sidecar first started.
        if numbered_original(name).any(has_later_lines_in) {
            let was_renamed = stat.changed_at > stat.modified_at + RENAMED_AFTER;
            return if was_renamed && stat.links > 0 {
                Rotation::Superseded
            } else {
                Rotation::Suspected
            };
        }

        let last_sequence = self.series.get(&series(log));
        if last_sequence.is_some_and(|last| *last > log.generation.sequence) {
            Rotation::Suspected
        } else {
            Rotation::None
        }
    }
}

fn series<F>(log: &Log<F>) -> Series<'_> {
    let generation = &log.generation;
    let name = letters(&unescaped(&generation.name));
    (log.stream(), generation.path.parent(), name)
}
