//! Finds the logs that rotation seems to have replaced.
//!
//! A name only makes a file a candidate: `worker-1.log` beside `worker-2.log` looks like `report-1.log` beside
//! `report-2.log`. So `retention` also needs evidence about a file's writers before it gives the file up.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use timestamps::WallNs;

use super::inventory::Inventory;
use super::log::{Log, Rotation, State};
use super::names::{file_name, letters, numbered_original};
use super::{Now, Slot};
use crate::disk::File;
use crate::generation::unescaped;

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

// === impl Inventory ===

impl<F: File> Inventory<F> {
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
        let is_needed = self.schedule().policy.delete_after.is_some()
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
            self.update(slot, |it| it.closed_at = modified_at);
        }
    }
}

// === impl Log ===

impl<F> Log<F> {
    /// Whether more than a name shows that rotation has replaced the log: its file is compressed, was seen under
    /// another name, or has a successor.
    pub(super) fn is_rotated(&self) -> bool {
        let is_compressed = self
            .state
            .followed()
            .is_some_and(|it| it.stat.is_compressed);
        is_compressed || self.rotation == Rotation::Superseded || self.is_renamed()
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
