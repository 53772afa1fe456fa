//! The directory in which a thread runs its commands, and how it is emptied between two attempts.

use std::cell::OnceCell;
use std::fs::{self, File};
use std::io;
use std::mem::MaybeUninit;
use std::os::unix::fs::{FileExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use rustix::fs::{AtFlags, OFlags, RawDir, StatxFlags, statx};

use super::{DIRS, ITEM};

/// Longest time in which two changes of a directory may get the same time stamp.
const TIME_STAMP_MAX: Duration = Duration::from_secs(1);
/// Most spaces that are appended to `item.json` to cover its previous content.
const PADDING_BYTES_MAX: u64 = 256;

/// The directory in which a thread runs one command after the other.
pub(crate) struct AttemptDir {
    path: PathBuf,
    /// The open directory, in which files are found faster than by their whole paths.
    directory: File,
    /// The open `item.json`. It is opened again when files were created or removed.
    item_file: OnceCell<File>,
    top: WatchedDir,
    subdirectories: [WatchedDir; DIRS.len()],
}

/// Knows whether a directory has got files. Reading its change time is much faster than reading the directory, and most
/// commands write to one directory at most.
struct WatchedDir {
    /// Path from the directory of the attempt.
    name: &'static str,
    /// The change time in seconds and nanoseconds. `None` if the directory is missing, or the system lacks `statx`.
    time: Option<(i64, u32)>,
    /// When this time was first seen.
    time_since: Instant,
    /// The directory is clear as long as its time stays the same.
    is_proven_clear: bool,
}

// === impl AttemptDir ===

impl AttemptDir {
    /// Creates the directory, with the directories that each attempt needs.
    pub(crate) fn create(path: PathBuf) -> io::Result<Self> {
        fs::create_dir(&path)?;
        let directory = File::open(&path).inspect_err(|_| {
            let _ = fs::remove_dir(&path);
        })?;
        let mut dir = Self {
            directory,
            path,
            item_file: OnceCell::new(),
            top: WatchedDir::new("."),
            subdirectories: DIRS.map(WatchedDir::new),
        };
        dir.clear()?;
        Ok(dir)
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Prepares the directory for the next attempt. All files of the last one are removed, except for `item.json`.
    pub(crate) fn clear(&mut self) -> io::Result<()> {
        let [input, output, temporary] = DIRS;
        if !self.top.is_unchanged(&self.directory) {
            // A subdirectory may have been replaced by another one with the same time.
            for subdirectory in &mut self.subdirectories {
                subdirectory.is_proven_clear = false;
            }
            self.item_file = OnceCell::new();
            if !self
                .top
                .has_only(&self.directory, &[input, output, temporary, ITEM])
            {
                return clear(&self.path);
            }
        }
        for subdirectory in &mut self.subdirectories {
            if !subdirectory.is_unchanged(&self.directory)
                && !subdirectory.has_only(&self.directory, &[])
            {
                return clear(&self.path);
            }
        }
        Ok(())
    }

    /// Writes `item.json` over the old content. This is faster than a new file, because the disk space stays the
    /// same.
    pub(crate) fn write_item(&self, mut content: Vec<u8>) -> io::Result<()> {
        let file = match self.item_file.get() {
            Some(file) => file,
            None => {
                let mut options = File::options();
                options.write(true).create(true).truncate(false);
                let file = options.open(self.path.join(ITEM))?;
                self.item_file.get_or_init(|| file)
            }
        };
        let length = content.len() as u64;
        match file.metadata()?.len().saturating_sub(length) {
            // JSON may end with spaces, and writing them is faster than shortening the file.
            excess @ ..=PADDING_BYTES_MAX => {
                content.resize(content.len() + excess as usize, b' ');
                file.write_all_at(&content, 0)
            }
            _ => {
                file.write_all_at(&content, 0)?;
                file.set_len(length)
            }
        }
    }
}

impl Drop for AttemptDir {
    /// Removes the directory of a thread that ends or could not be started. A worker may be short of descriptors then,
    /// so the directory is not read. Anything else in it stays until the next start.
    fn drop(&mut self) {
        let _ = fs::remove_file(self.path.join(ITEM));
        for name in DIRS {
            let _ = fs::remove_dir(self.path.join(name));
        }
        let _ = fs::remove_dir(&self.path);
    }
}

// === impl WatchedDir ===

impl WatchedDir {
    fn new(name: &'static str) -> Self {
        Self {
            name,
            time: None,
            time_since: Instant::now(),
            is_proven_clear: false,
        }
    }

    /// Whether no file was created or removed since the directory was proven to be clear.
    fn is_unchanged(&mut self, parent: &File) -> bool {
        let time = statx(
            parent,
            self.name,
            AtFlags::SYMLINK_NOFOLLOW,
            StatxFlags::CTIME,
        )
        .ok()
        .map(|metadata| (metadata.stx_ctime.tv_sec, metadata.stx_ctime.tv_nsec));
        if time != self.time {
            *self = Self {
                time,
                ..Self::new(self.name)
            };
        }
        self.is_proven_clear
    }

    /// Reads the directory, and returns whether it has only entries with these names.
    fn has_only(&mut self, parent: &File, names: &[&str]) -> bool {
        // Two changes within a moment can get the same time stamp. So an equal time proves that the directory is still
        // clear only if the directory was read some time after its last change.
        let is_late_check = self.time.is_some() && self.time_since.elapsed() > TIME_STAMP_MAX;
        let is_clear = has_only(parent, self.name, names).unwrap_or(false);
        self.is_proven_clear = is_clear && is_late_check;
        is_clear
    }
}

/// Removes everything from a directory except for `item.json`, and creates the directories that are missing.
fn clear(dir: &Path) -> io::Result<()> {
    let mut missing = DIRS.to_vec();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let name = entry.file_name();
        let is_dir = entry.file_type().is_ok_and(|kind| kind.is_dir());
        if is_dir && missing.iter().any(|dir| name == *dir) {
            missing.retain(|dir| name != *dir);
            for file in fs::read_dir(entry.path())? {
                remove(&file?)?;
            }
        } else if name != ITEM {
            remove(&entry)?;
        }
    }
    for name in missing {
        fs::create_dir(dir.join(name))?;
    }
    Ok(())
}

/// Whether a directory has only entries with these names. `fs::read_dir` would take twice as long.
fn has_only(parent: &File, name: &str, names: &[&str]) -> io::Result<bool> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let dir = rustix::fs::openat(parent, name, flags, rustix::fs::Mode::empty())?;
    let mut buffer = [MaybeUninit::uninit(); 512];
    let mut entries = RawDir::new(dir, &mut buffer);
    while let Some(entry) = entries.next() {
        let entry = entry?;
        let name = entry.file_name().to_bytes();
        let is_allowed = |allowed: &&str| allowed.as_bytes() == name;
        if ![".", ".."].iter().chain(names).any(is_allowed) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Removes a file or directory, also if a command has taken away the permissions to the directory.
pub(crate) fn remove(entry: &fs::DirEntry) -> io::Result<()> {
    if !entry.file_type()?.is_dir() {
        return fs::remove_file(entry.path());
    }
    fs::set_permissions(entry.path(), fs::Permissions::from_mode(0o700))?;
    for inner in fs::read_dir(entry.path())? {
        remove(&inner?)?;
    }
    fs::remove_dir(entry.path())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_removed_from_a_directory_that_was_proven_to_be_clear() {
        let parent = tempfile::tempdir().unwrap();
        let names = [".", "in", "out", "tmp"];
        let mut dirs = names
            .map(|name| AttemptDir::create(parent.path().join(format!("for-{name}"))).unwrap());
        testing::wait::until("no directory is read any more", || {
            dirs.iter_mut().for_each(|dir| dir.clear().unwrap());
            dirs.iter()
                .flat_map(|dir| dir.subdirectories.iter().chain([&dir.top]))
                .all(|watched| watched.is_proven_clear)
        });

        for (dir, name) in dirs.iter_mut().zip(names) {
            let file = dir.path().join(name).join("left");
            fs::write(&file, "x").unwrap();
            dir.clear().unwrap();
            assert!(!file.exists(), "{name}");
        }
    }

    #[test]
    fn the_description_of_an_item_replaces_one_of_any_length() {
        let parent = tempfile::tempdir().unwrap();
        let dir = AttemptDir::create(parent.path().join("attempt")).unwrap();
        for length in [1000, 990, 10, 20] {
            let description = "1".repeat(length);
            dir.write_item(description.clone().into()).unwrap();
            let written = fs::read_to_string(dir.path().join(ITEM)).unwrap();
            assert_eq!(written.trim_end(), description);
        }
    }
}
