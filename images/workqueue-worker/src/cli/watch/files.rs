//! The files in the watched directories, and how far each has come.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use queue::ItemId;

use super::writers::files_open_for_writing;
use crate::inputs::walk::{FileStatus, FoundFile, Walk};

/// A file that has not changed for this time is complete, unless a process has it open for writing.
const UNCHANGED_MIN: Duration = Duration::from_secs(2);
/// The queue forgets an output that no client has asked for in 90 days. A restart would then take it for an input.
const OUTPUT_CHECK_INTERVAL: Duration = Duration::from_hours(24);

#[derive(Default)]
pub(super) struct WatchedFiles {
    files: BTreeMap<PathBuf, WatchedFile>,
    /// The last path that [`WatchedFiles::next_submitted`] has returned.
    cursor: PathBuf,
}

struct WatchedFile {
    version: FileStatus,
    unchanged_since: Instant,
    progress: Progress,
    /// The id under which the file was last submitted before it changed.
    previous_id: Option<ItemId>,
}

#[derive(Clone)]
pub(super) enum Progress {
    /// The file is submitted as soon as it is complete.
    Pending,
    /// The upload has failed. The file is tried again at this time, apart from the others.
    Failed(Instant),
    /// The file was left out at this time, because it is in a `publish` directory or its path is too long.
    LeftOut(Instant),
    /// The queue has had this item at the last check.
    Submitted(SubmittedItem),
}

#[derive(Clone)]
pub(super) struct SubmittedItem {
    pub(super) id: ItemId,
    pub(super) has_failed: bool,
}

impl WatchedFiles {
    /// Forgets the files that a complete scan has not found.
    pub(super) fn keep_only(&mut self, found: &Walk) {
        let all = found.files.iter().chain(&found.possible_outputs);
        let paths: BTreeSet<&PathBuf> = all.map(|file| &file.path).collect();
        self.files.retain(|path, _| paths.contains(path));
    }

    /// Notes the files of a scan. Returns those that are not submitted yet, and are not being written any more.
    pub(super) fn select_due(&mut self, mut found: Vec<FoundFile>) -> Vec<FoundFile> {
        found.retain(|file| self.note(file).is_due());
        if !found.is_empty() {
            let written = files_open_for_writing();
            found.retain(|file| {
                !fs::canonicalize(&file.path).is_ok_and(|path| written.contains(&path))
            });
        }
        found
    }

    fn note(&mut self, found: &FoundFile) -> &WatchedFile {
        let new = || WatchedFile {
            version: found.status,
            unchanged_since: Instant::now(),
            progress: Progress::Pending,
            previous_id: None,
        };
        let file = self.files.entry(found.path.clone()).or_insert_with(new);
        if file.version != found.status {
            let earlier = std::mem::replace(file, new());
            file.previous_id = match earlier.progress {
                Progress::Submitted(item) => Some(item.id),
                _ => earlier.previous_id,
            };
        }
        file
    }

    pub(super) fn previous_id(&self, path: &Path) -> Option<&ItemId> {
        self.files.get(path)?.previous_id.as_ref()
    }

    pub(super) fn set(&mut self, path: &Path, progress: Progress) {
        if let Some(file) = self.files.get_mut(path) {
            if matches!(progress, Progress::Submitted(_)) {
                file.previous_id = None;
            }
            file.progress = progress;
        }
    }

    pub(super) fn has_failed(&self, path: &Path) -> bool {
        let file = self.files.get(path);
        file.is_some_and(|it| matches!(it.progress, Progress::Failed(_)))
    }

    /// Returns up to `count` submitted files. Repeated calls go through all of them in turn.
    pub(super) fn next_submitted(&mut self, count: usize) -> Vec<(PathBuf, SubmittedItem)> {
        let cursor = std::mem::take(&mut self.cursor);
        let mut submitted = Vec::new();
        for (path, file) in self
            .files
            .range((Bound::Excluded(cursor), Bound::Unbounded))
        {
            if let Progress::Submitted(item) = &file.progress {
                submitted.push((path.clone(), item.clone()));
            }
            if submitted.len() == count {
                self.cursor.clone_from(path);
                break;
            }
        }
        submitted
    }
}

impl WatchedFile {
    fn is_due(&self) -> bool {
        match self.progress {
            Progress::Pending => self.unchanged_since.elapsed() >= UNCHANGED_MIN,
            Progress::Failed(retry_at) => Instant::now() >= retry_at,
            Progress::LeftOut(at) => at.elapsed() >= OUTPUT_CHECK_INTERVAL,
            Progress::Submitted(_) => false,
        }
    }
}
