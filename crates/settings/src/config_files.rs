//! Remembers the files from which the configuration was read, and finds those whose content has changed since.
//!
//! A process has one configuration, so the list is global, and code that reads a file needs no handle to add it.
//! Contents are compared, not times: Kubernetes replaces all files of a `ConfigMap` when one of them changes.

use std::collections::BTreeMap;
use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};

use parking_lot::Mutex;

/// A longer file counts as unreadable.
const FILE_BYTES_MAX: u64 = 64 * 1024 * 1024;

static FILES: Mutex<BTreeMap<PathBuf, Entry>> = Mutex::new(BTreeMap::new());

#[derive(Clone, Copy, Debug)]
struct Entry {
    /// The content that the process works with.
    in_use: Content,
    /// The content at the beginning of the last reload, even if that reload failed.
    tried: Content,
    /// Whether only a restart applies a new content.
    is_fixed: bool,
    /// Whether the file was read since the last reload began.
    is_named: bool,
}

/// Identifies the content of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Content {
    /// The file is missing, unreadable, too large or not a regular file.
    Unreadable,
    /// The file has only white space.
    Empty,
    /// The hash of any other content.
    Hash(u64),
}

/// Makes `--watch-interval` reload the configuration when this file changes. Call this before the file is read, both
/// at the start and in each reload.
///
/// [`crate::yaml::read_file`] and [`crate::Field::secret`] call this function themselves. A file
/// that is read again for each use, such as a [`crate::WatchedFile`], does not need it.
pub fn reload_on_change(path: &Path) {
    add(path, false);
}

/// Reports in the log and the status that a restart is needed when this file changes. Call this before reading a file
/// that a reload does not apply. A reload and `--watch-interval` notice the change.
pub fn needs_restart_on_change(path: &Path) {
    add(path, true);
}

fn add(path: &Path, is_fixed: bool) {
    if let Some(entry) = FILES.lock().get_mut(path) {
        entry.is_named = true;
        entry.is_fixed |= is_fixed;
        return;
    }

    let content = Content::of(path);
    let entry = Entry {
        in_use: content,
        tried: content,
        is_fixed,
        is_named: true,
    };
    FILES.lock().insert(path.to_owned(), entry);
}

/// Reads all files, and returns those that have changed since the start or the last reload, with their new content.
pub fn changed() -> BTreeMap<PathBuf, Content> {
    // The lock is not held while the files are read, because a file system may hang.
    let files = FILES.lock().clone();
    let changed = files.into_iter().filter_map(|(path, entry)| {
        let content = Content::of(&path);
        (content != entry.tried).then_some((path, content))
    });
    changed.collect()
}

/// Records the content of all files before a reload reads them, so that a write in between triggers another reload.
/// Returns the files that have lost their whole content.
pub fn begin_reload() -> Vec<PathBuf> {
    let changed = changed();
    let mut emptied = Vec::new();
    for (path, entry) in FILES.lock().iter_mut() {
        entry.tried = changed.get(path).copied().unwrap_or(entry.tried);
        entry.is_named = false;
        if entry.tried == Content::Empty && entry.in_use != Content::Empty {
            emptied.push(path.clone());
        }
    }
    emptied
}

/// Records that a reload has succeeded, and forgets the files that the new configuration does not name. Returns the
/// changed files that need a restart.
pub fn finish_reload() -> Vec<String> {
    let mut files = FILES.lock();
    files.retain(|_, entry| entry.is_named || entry.is_fixed);

    let mut needs_restart = Vec::new();
    for (path, entry) in files.iter_mut() {
        if !entry.is_fixed {
            entry.in_use = entry.tried;
        } else if entry.in_use != entry.tried {
            needs_restart.push(path.display().to_string());
        }
    }
    needs_restart
}

// === impl Content ===

impl Content {
    /// A named pipe is never opened, because it can be read only once.
    fn of(path: &Path) -> Self {
        let is_regular =
            fs::metadata(path).is_ok_and(|it| it.is_file() && it.len() <= FILE_BYTES_MAX);
        if !is_regular {
            return Self::Unreadable;
        }
        let Ok(bytes) = fs::read(path) else {
            return Self::Unreadable;
        };
        if bytes.trim_ascii().is_empty() {
            return Self::Empty;
        }

        let mut hasher = DefaultHasher::new();
        bytes.hash(&mut hasher);
        Self::Hash(hasher.finish())
    }
}
