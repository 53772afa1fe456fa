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

/// When the directory of an attempt and each of [`DIRS`] changed last, in seconds and nanoseconds.
type ChangeTimes = [(i64, u32); 1 + DIRS.len()];

/// The directory in which a thread runs one command after the other.
pub(crate) struct AttemptDir {
    path: PathBuf,
    /// The open directory, in which files are found faster than by their whole paths.
    directory: File,
    /// The open `item.json`. It is opened again when files were created or removed.
    item_file: OnceCell<File>,
    /// When the directories changed last. `None` if one of them is missing.
    times: Option<ChangeTimes>,
    /// When these times were first seen.
    times_since: Instant,
    /// The directories are empty as long as their times stay the same.
    is_proven_empty: bool,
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
            times: None,
            times_since: Instant::now(),
            is_proven_empty: false,
        };
        dir.clear()?;
        Ok(dir)
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Prepares the directory for the next attempt. All files of the last one are removed, except for `item.json`.
    ///
    /// Commands that handle one item after the other often write no files. Then the change times of the directories
    /// stay the same, and reading these times is much faster than reading the directories.
    pub(crate) fn clear(&mut self) -> io::Result<()> {
        let times = self.change_times().ok();
        // Without `statx`, the times are never known, and the directories are read after each attempt.
        if times.is_none() || times != self.times {
            self.item_file = OnceCell::new();
            self.times = times;
            self.times_since = Instant::now();
            self.is_proven_empty = false;
        }
        if self.is_proven_empty {
            return Ok(());
        }

        // Two changes within a moment can get the same time stamp. So equal times prove that the directories are still
        // empty only if the directories were read some time after their last change.
        let is_late_check = times.is_some() && self.times_since.elapsed() > TIME_STAMP_MAX;
        clear(&self.path)?;
        self.is_proven_empty = is_late_check;
        Ok(())
    }

    /// When the directory and its [`DIRS`] changed last. Each file that is created or removed there changes a time.
    fn change_times(&self) -> io::Result<ChangeTimes> {
        let time = |name: &str, flags| {
            let metadata = statx(&self.directory, name, flags, StatxFlags::CTIME)?;
            let changed = metadata.stx_ctime;
            io::Result::Ok((changed.tv_sec, changed.tv_nsec))
        };
        let [input, output, temporary] = DIRS;
        Ok([
            time("", AtFlags::EMPTY_PATH)?,
            time(input, AtFlags::SYMLINK_NOFOLLOW)?,
            time(output, AtFlags::SYMLINK_NOFOLLOW)?,
            time(temporary, AtFlags::SYMLINK_NOFOLLOW)?,
        ])
    }

    /// Writes `item.json` over the old content. This is faster than a new file, because the disk space stays the
    /// same.
    pub(crate) fn write_item(&self, content: &[u8]) -> io::Result<()> {
        let file = match self.item_file.get() {
            Some(file) => file,
            None => {
                let mut options = File::options();
                options.write(true).create(true).truncate(false);
                let file = options.open(self.path.join(ITEM))?;
                self.item_file.get_or_init(|| file)
            }
        };
        file.write_all_at(content, 0)?;
        let length = content.len() as u64;
        if file.metadata()?.len() > length {
            file.set_len(length)?;
        }
        Ok(())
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

/// Removes everything from a directory except for `item.json`, and creates the directories that are missing.
fn clear(dir: &Path) -> io::Result<()> {
    if is_clear(dir)? {
        return Ok(());
    }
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

/// Whether a directory has the empty directories of an attempt and nothing else but `item.json`.
fn is_clear(dir: &Path) -> io::Result<bool> {
    let [input, output, temporary] = DIRS;
    if !has_only(dir, &[input, output, temporary, ITEM])? {
        return Ok(false);
    }
    let is_empty = |name| has_only(&dir.join(name), &[]).unwrap_or(false);
    Ok(DIRS.into_iter().all(is_empty))
}

/// Whether a directory has only entries with these names. `fs::read_dir` would take twice as long.
fn has_only(dir: &Path, names: &[&str]) -> io::Result<bool> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let dir = rustix::fs::open(dir, flags, rustix::fs::Mode::empty())?;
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
