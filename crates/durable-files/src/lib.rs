//! Replaces a file so that a crash or a power failure leaves either the old content or the complete new content.

#![forbid(unsafe_code)]

mod database;
mod temporary;

use std::fs::{self, File};
use std::io;
use std::path::Path;

use rustix::io::Errno;

pub use self::database::discard_unfinished_database;
pub use self::temporary::create_temporary;

/// Syncs `file`, renames it from `temporary` to `path`, closes it, and syncs the directory.
///
/// The caller creates and fills `temporary` in the directory of `path`, and so chooses its name and mode. If the file
/// system cannot sync directories, or the user may not read this one, a power failure may bring back the old content.
///
/// # Errors
/// A sync or the rename fails. If only the sync of the directory fails, `path` has the new content already.
pub fn replace(file: File, temporary: &Path, path: &Path) -> io::Result<()> {
    file.sync_all()?;
    fs::rename(temporary, path)?;

    // A process at its limit of descriptors needs this one for the directory.
    drop(file);
    sync_name(path)
}

/// Waits until the name of a new file or directory is on the disk, unless its directory cannot be synced or read.
///
/// # Errors
/// The disk reports an error.
pub fn sync_name(path: &Path) -> io::Result<()> {
    sync_dir_if_possible(directory_of(path))
}

/// Waits until the names of the files in a directory are on the disk.
///
/// # Errors
/// The directory cannot be opened for reading, or cannot be synced.
pub fn sync_dir(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

fn sync_dir_if_possible(dir: &Path) -> io::Result<()> {
    let Err(error) = sync_dir(dir) else {
        return Ok(());
    };
    match Errno::from_io_error(&error) {
        // Users may be allowed to write to a directory, but not to read it.
        Some(Errno::ACCESS | Errno::PERM) => Ok(()),
        // File systems differ in how they report that they cannot sync a directory.
        Some(Errno::INVAL | Errno::NOTSUP | Errno::NOSYS | Errno::BADF | Errno::ROFS) => Ok(()),
        _ => Err(error),
    }
}

/// The directory of a file, also for a bare name.
#[must_use]
pub fn directory_of(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if !parent.is_empty() => parent,
        _ => Path::new("."),
    }
}

#[cfg(test)]
mod tests {
    use std::fs::Permissions;
    use std::io::Write;
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn a_file_is_replaced_even_in_a_directory_without_read_permission() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("state");
        fs::write(&path, "old").unwrap();
        let temporary = dir.path().join("state.new");
        let mut file = File::create(&temporary).unwrap();
        file.write_all(b"new").unwrap();

        fs::set_permissions(&dir, Permissions::from_mode(0o300)).unwrap();
        let result = replace(file, &temporary, &path);
        fs::set_permissions(&dir, Permissions::from_mode(0o700)).unwrap();

        result.unwrap();
        assert_eq!(fs::read_to_string(path).unwrap(), "new");
        assert!(!temporary.exists());
    }

    #[test]
    fn an_unsupported_sync_is_ignored_but_another_error_is_not() {
        // The proc file system cannot sync its directories.
        sync_dir_if_possible(Path::new("/proc")).unwrap();
        sync_dir_if_possible(Path::new("/proc/missing")).unwrap_err();
    }

    #[test]
    fn a_bare_file_name_is_in_the_current_directory() {
        assert_eq!(directory_of(Path::new("backup")), ".");
        assert_eq!(directory_of(Path::new("/backup")), "/");
    }
}
