//! Chooses, opens and rotates the log file of this container, in a directory that other containers share.
//!
//! The logs are `output-a.log`, `output-b.log` and so on. They have letters, because a number looks like a rotation. A
//! container takes the first log whose hidden lock file it can lock, so the next container reuses that log.

use std::fs::{self, File, OpenOptions, Permissions, TryLockError};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use management::settings::for_tests;
use rustix::fs::OFlags;

const FILE_BYTES_MAX: u64 = 10_000_000;
/// Number of rotated files that stay for each log. They hold the lines of a time in which log-sidecar is down.
const ROTATED_KEPT: usize = 4;
/// Maximum number of rotated files during a burst, which can fill files faster than log-sidecar finds them.
const ROTATED_MAX: usize = 30;
/// How long the further files of a burst stay. Without events, log-sidecar searches for files every 10 seconds.
const BURST_AGE_MAX: Duration = Duration::from_secs(30);
/// The further files of a burst leave this much of the volume free.
const FREE_BYTES_MIN: u64 = 2 * FILE_BYTES_MAX;
/// log-sidecar recognises compressed files and UTF-16 by fewer bytes than these.
const SIGNATURE_BYTES: usize = 16;
/// log-sidecar runs as another user.
const FILE_MODE: u32 = 0o644;
const DIR_MODE: u32 = 0o755;

/// An open log, which no other container writes.
pub(super) struct Log {
    pub(super) path: PathBuf,
    pub(super) file: File,
    lock_path: PathBuf,
    lock: File,
    /// Whether there may be more rotated files than [`ROTATED_KEPT`].
    has_files_of_burst: bool,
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
            has_files_of_burst: true,
        };
        if !log.begins_like_text() {
            log.rotate()?;
        }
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
        self.rotate()?;
        Ok(bytes_max)
    }

    fn rotate(&mut self) -> Result<(), FileError> {
        self.file = rotate(&self.path).map_err(FileError::at(&self.path))?;
        self.has_files_of_burst = true;
        self.clean_up();
        Ok(())
    }

    /// Deletes the rotated files that are no longer needed. Returns whether files of a burst are left.
    pub(super) fn clean_up(&mut self) -> bool {
        if !self.has_files_of_burst {
            return false;
        }
        for number in (ROTATED_KEPT + 1..=ROTATED_MAX).rev() {
            let path = numbered(&self.path, number);
            let Ok(modified) = path.metadata().and_then(|it| it.modified()) else {
                continue;
            };
            let is_old = modified.elapsed().is_ok_and(|age| age > BURST_AGE_MAX);
            if !is_old && self.has_free_space() {
                return true;
            }
            // The next rotation tries again.
            let _ = fs::remove_file(path);
        }
        self.has_files_of_burst = false;
        false
    }

    fn has_free_space(&self) -> bool {
        let volume = rustix::fs::fstatvfs(&self.file);
        volume.is_ok_and(|it| it.f_bavail.saturating_mul(it.f_frsize) >= FREE_BYTES_MIN)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.file.metadata().is_ok_and(|it| it.len() == 0)
    }

    fn begins_like_text(&self) -> bool {
        let mut first_bytes = [0; SIGNATURE_BYTES];
        let length = self.file.read_at(&mut first_bytes, 0).unwrap_or(0);
        begins_like_text(&first_bytes[..length])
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

/// Whether a file may begin with these bytes. A file that begins with binary output, such as a compressed backup, would
/// be read as a whole in that format, and the lines after that output would be lost.
pub(super) fn begins_like_text(bytes: &[u8]) -> bool {
    let first_line = bytes.split(|byte| *byte == b'\n').next().unwrap_or(bytes);
    let start = &first_line[..first_line.len().min(SIGNATURE_BYTES)];
    let is_binary = |byte: &u8| byte.is_ascii_control() && !b"\t\r\x1b".contains(byte);
    // The last character may be cut.
    let is_utf8 = str::from_utf8(start).map_or_else(|error| error.error_len().is_none(), |_| true);
    is_utf8 && !start.iter().any(is_binary)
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
    let free = (1..ROTATED_MAX).find(|number| !numbered(path, *number).exists());
    for number in (0..free.unwrap_or(ROTATED_MAX)).rev() {
        fs::rename(numbered(path, number), numbered(path, number + 1))?;
    }
    open_or_create(path)
}

fn numbered(path: &Path, number: usize) -> PathBuf {
    match number {
        0 => path.to_owned(),
        _ => path.with_added_extension(number.to_string()),
    }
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
