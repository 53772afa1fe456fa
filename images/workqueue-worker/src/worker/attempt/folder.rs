//! The folder in which a thread runs its commands, and how it is emptied between two attempts.

use std::cell::OnceCell;
use std::fs::{self, File};
use std::io;
use std::mem::MaybeUninit;
use std::os::unix::fs::{FileExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use rustix::fs::{AtFlags, OFlags, RawDir, StatxFlags, statx};

use super::{FOLDERS, ITEM};

/// Longest time in which two changes of a folder may get the same time stamp.
const TIME_STAMP_MAX: Duration = Duration::from_secs(1);

/// When the folder of an attempt and each of [`FOLDERS`] changed last, in seconds and nanoseconds.
type ChangeTimes = [(i64, u32); 1 + FOLDERS.len()];

/// The folder in which a thread runs one command after the other.
pub(crate) struct AttemptFolder {
    path: PathBuf,
    /// The open folder, in which files are found faster than by their whole paths.
    directory: File,
    /// The open `item.json`. It is opened again when files were created or removed.
    item_file: OnceCell<File>,
    /// When the folders changed last. `None` if one of them is missing.
    times: Option<ChangeTimes>,
    /// When these times were first seen.
    times_since: Instant,
    /// The folders are empty as long as their times stay the same.
    is_proven_empty: bool,
}

// === impl AttemptFolder ===

impl AttemptFolder {
    /// Creates the folder, with the folders that each attempt needs.
    pub(crate) fn create(path: PathBuf) -> io::Result<Self> {
        fs::create_dir(&path)?;
        let directory = File::open(&path).inspect_err(|_| {
            let _ = fs::remove_dir(&path);
        })?;
        let mut folder = Self {
            directory,
            path,
            item_file: OnceCell::new(),
            times: None,
            times_since: Instant::now(),
            is_proven_empty: false,
        };
        folder.clear()?;
        Ok(folder)
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Prepares the folder for the next attempt. All files of the last one are removed, except for `item.json`.
    ///
    /// Commands that handle one item after the other often write no files. Then the change times of the folders
    /// stay the same, and reading these times is much faster than reading the folders.
    pub(crate) fn clear(&mut self) -> io::Result<()> {
        let times = self.change_times().ok();
        // Without `statx`, the times are never known, and the folders are read after each attempt.
        if times.is_none() || times != self.times {
            self.item_file = OnceCell::new();
            self.times = times;
            self.times_since = Instant::now();
            self.is_proven_empty = false;
        }
        if self.is_proven_empty {
            return Ok(());
        }

        // Two changes within a moment can get the same time stamp. So equal times prove that the folders are still
        // empty only if the folders were read some time after their last change.
        let is_late_check = times.is_some() && self.times_since.elapsed() > TIME_STAMP_MAX;
        clear(&self.path)?;
        self.is_proven_empty = is_late_check;
        Ok(())
    }

    /// When the folder and its [`FOLDERS`] changed last. Each file that is created or removed there changes a time.
    fn change_times(&self) -> io::Result<ChangeTimes> {
        let time = |name: &str, flags| {
            let metadata = statx(&self.directory, name, flags, StatxFlags::CTIME)?;
            let changed = metadata.stx_ctime;
            io::Result::Ok((changed.tv_sec, changed.tv_nsec))
        };
        let [input, output, temporary] = FOLDERS;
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

impl Drop for AttemptFolder {
    /// Removes the folder of a thread that ends or could not be started. A worker may be short of descriptors then,
    /// so the folder is not read. Anything else in it stays until the next start.
    fn drop(&mut self) {
        let _ = fs::remove_file(self.path.join(ITEM));
        for name in FOLDERS {
            let _ = fs::remove_dir(self.path.join(name));
        }
        let _ = fs::remove_dir(&self.path);
    }
}

/// Removes everything from a folder except for `item.json`, and creates the folders that are missing.
fn clear(folder: &Path) -> io::Result<()> {
    if is_clear(folder)? {
        return Ok(());
    }
    let mut missing = FOLDERS.to_vec();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let name = entry.file_name();
        let is_folder = entry.file_type().is_ok_and(|kind| kind.is_dir());
        if is_folder && missing.iter().any(|folder| name == *folder) {
            missing.retain(|folder| name != *folder);
            for file in fs::read_dir(entry.path())? {
                remove(&file?)?;
            }
        } else if name != ITEM {
            remove(&entry)?;
        }
    }
    for name in missing {
        fs::create_dir(folder.join(name))?;
    }
    Ok(())
}

/// Whether a folder has the empty folders of an attempt and nothing else but `item.json`.
fn is_clear(folder: &Path) -> io::Result<bool> {
    let [input, output, temporary] = FOLDERS;
    if !has_only(folder, &[input, output, temporary, ITEM])? {
        return Ok(false);
    }
    let is_empty = |name| has_only(&folder.join(name), &[]).unwrap_or(false);
    Ok(FOLDERS.into_iter().all(is_empty))
}

/// Whether a folder has only entries with these names. `fs::read_dir` would take twice as long.
fn has_only(folder: &Path, names: &[&str]) -> io::Result<bool> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let folder = rustix::fs::open(folder, flags, rustix::fs::Mode::empty())?;
    let mut buffer = [MaybeUninit::uninit(); 512];
    let mut entries = RawDir::new(folder, &mut buffer);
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

/// Removes a file or folder, also if a command has taken away the rights to the folder.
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
