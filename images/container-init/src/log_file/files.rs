//! Chooses, opens and rotates the log file of this container, in a directory that other containers share.
//!
//! The logs are `output-a.log`, `output-b.log` and so on. They have letters, because a number looks like a rotation. A
//! container takes the first log whose hidden lock file it can lock, so the next container reuses that log.

use std::fs::{self, File, OpenOptions, Permissions, TryLockError};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use management::settings::for_tests;
use rustix::fs::OFlags;

const FILE_BYTES_MAX: u64 = 10_000_000;
/// Number of rotated files per log. They hold the lines of a burst, or of a time in which log-sidecar is down.
const ROTATED_MAX: usize = 4;
/// log-sidecar runs as another user.
const FILE_MODE: u32 = 0o644;
const DIR_MODE: u32 = 0o755;

/// An open log, which no other container writes.
pub(super) struct Log {
    pub(super) path: PathBuf,
    pub(super) file: File,
    lock_path: PathBuf,
    lock: File,
}

#[derive(Debug, thiserror::Error)]
#[error("{}: {error}", path.display())]
pub(super) struct FileError {
    path: PathBuf,
    error: io::Error,
}

impl Log {
    /// Takes the first log that is free, and that this user can write or rotate.
    pub(super) fn claim(dir: &Path) -> Result<Self, FileError> {
        create_dir(dir).map_err(FileError::at(dir))?;
        let mut number = 0;
        loop {
            let name = format!("output-{}", letters(number));
            let lock_path = dir.join(format!(".{name}.lock"));
            let path = dir.join(format!("{name}.log"));
            match Self::try_claim(&path, &lock_path) {
                Ok(Some(log)) => return Ok(log),
                Ok(None) => {}
                Err(failure) if failure.is_about_another_users_file() => {}
                Err(failure) => return Err(failure),
            }
            number += 1;
        }
    }

    /// Returns `None` if another container has this log.
    fn try_claim(path: &Path, lock_path: &Path) -> Result<Option<Self>, FileError> {
        // Locks on NFS need a file that is open for writing.
        let lock = open_or_create(lock_path).or_else(|error| open(lock_path, false).or(Err(error)));
        let lock = lock.map_err(FileError::at(lock_path))?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => return Ok(None),
            Err(TryLockError::Error(error)) => return Err(FileError::at(lock_path)(error)),
        }

        let file = match open_or_create(path) {
            // The previous container had another user.
            Err(error) if error.kind() == ErrorKind::PermissionDenied && path.exists() => {
                rotate(path)
            }
            result => result,
        };
        let mut log = Self {
            path: path.to_owned(),
            file: file.map_err(FileError::at(path))?,
            lock_path: lock_path.to_owned(),
            lock,
        };
        log.make_room()?;
        Ok(Some(log))
    }

    /// Whether the log and its lock are still in the directory. Users delete files to free a full disk.
    pub(super) fn is_in_place(&self) -> bool {
        is_at(&self.file, &self.path) && is_at(&self.lock, &self.lock_path)
    }

    /// Rotates the log if it is full, and returns how many bytes fit into it.
    pub(super) fn make_room(&mut self) -> Result<u64, FileError> {
        let bytes_max = for_tests::variable("LOG_FILE_BYTES")
            .and_then(|bytes| bytes.parse().ok())
            .unwrap_or(FILE_BYTES_MAX);
        let metadata = self.file.metadata().map_err(FileError::at(&self.path))?;
        if metadata.len() < bytes_max {
            return Ok(bytes_max - metadata.len());
        }
        self.file = rotate(&self.path).map_err(FileError::at(&self.path))?;
        Ok(bytes_max)
    }

    /// Whether the last line has no end, as after a kill during a write.
    pub(super) fn has_unfinished_line(&self) -> bool {
        let length = self.file.metadata().map_or(0, |metadata| metadata.len());
        let mut last = *b"\n";
        length > 0 && self.file.read_exact_at(&mut last, length - 1).is_ok() && last != *b"\n"
    }
}

impl FileError {
    pub(super) fn at(path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |error| Self {
            path: path.to_owned(),
            error,
        }
    }

    /// Whether another name may work. Only a file that exists can cause this, so the search ends.
    fn is_about_another_users_file(&self) -> bool {
        self.error.kind() == ErrorKind::PermissionDenied && self.path.symlink_metadata().is_ok()
    }
}

/// Counts like the columns of a spreadsheet: a to z, then aa.
fn letters(number: usize) -> String {
    let last = char::from(b"abcdefghijklmnopqrstuvwxyz"[number % 26]);
    match number / 26 {
        0 => last.to_string(),
        rest => format!("{}{last}", letters(rest - 1)),
    }
}

/// A new directory is as open as its parent, so that a later container with another user can write to it too.
fn create_dir(dir: &Path) -> io::Result<()> {
    if dir.is_dir() {
        return Ok(());
    }
    let dir = std::path::absolute(dir)?;
    let parent = dir.parent().ok_or(ErrorKind::NotADirectory)?;
    create_dir(parent)?;
    match fs::create_dir(&dir) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists && dir.is_dir() => return Ok(()),
        result => result?,
    }
    // Some file systems have no modes.
    let mode = parent.metadata()?.mode() | DIR_MODE;
    let _ = fs::set_permissions(dir, Permissions::from_mode(mode));
    Ok(())
}

/// Options with which a link or a named pipe in the shared directory cannot divert or block this process.
fn options(is_writable: bool) -> OpenOptions {
    let mut options = File::options();
    let flags = OFlags::NOFOLLOW | OFlags::NONBLOCK;
    options
        .read(true)
        .append(is_writable)
        .custom_flags(flags.bits().cast_signed());
    options
}

fn open(path: &Path, is_writable: bool) -> io::Result<File> {
    options(is_writable).open(path)
}

/// An existing file is opened without `O_CREAT`, which `fs.protected_regular` would refuse.
fn open_or_create(path: &Path) -> io::Result<File> {
    match options(true).create_new(true).mode(FILE_MODE).open(path) {
        Ok(file) => {
            // The umask may have removed permissions. Some file systems have no modes.
            let _ = file.set_permissions(Permissions::from_mode(FILE_MODE));
            Ok(file)
        }
        Err(error) if error.kind() == ErrorKind::AlreadyExists => open(path, true),
        Err(error) => Err(error),
    }
}

/// Renames the log to `.1`, and creates a new one. Files move only up to the first free number, so that repeating a
/// failed rotation deletes nothing more.
fn rotate(path: &Path) -> io::Result<File> {
    let numbered = |number: usize| match number {
        0 => path.to_owned(),
        _ => path.with_added_extension(number.to_string()),
    };
    let free = (1..ROTATED_MAX).find(|number| !numbered(*number).exists());
    for number in (0..free.unwrap_or(ROTATED_MAX)).rev() {
        fs::rename(numbered(number), numbered(number + 1))?;
    }
    open_or_create(path)
}

fn is_at(file: &File, path: &Path) -> bool {
    match (file.metadata(), path.metadata()) {
        (Ok(open), Ok(named)) => open.dev() == named.dev() && open.ino() == named.ino(),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_have_only_letters() {
        let names = [0, 25, 26, 27, 701, 702].map(letters);
        assert_eq!(names, ["a", "z", "aa", "ab", "zz", "aaa"]);
    }
}
