//! Gives a temporary name to one writer at a time.
//!
//! Containers that share a volume repeat process ids, so an id makes no name unique. A random name would stay after a
//! crash. A lock on the file has neither problem.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::Path;

use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;

/// Creates an empty file at `temporary`. Waits while another writer has that name, and replaces the leftover of a crash.
///
/// The name belongs to the caller until it closes the file and all its clones. So the caller must rename or remove the
/// file before that. On a file system without locks, every existing file counts as a leftover.
///
/// # Errors
/// The file cannot be created, or a leftover cannot be opened or removed.
pub fn create_temporary(temporary: &Path, mode: u32) -> io::Result<File> {
    loop {
        let created = File::options()
            .write(true)
            .create_new(true)
            .mode(mode)
            .open(temporary);
        match created {
            Ok(file) if lock_name(&file, temporary)? => return Ok(file),
            // Another writer has taken the file for a leftover, because it was not locked yet.
            Ok(_) => {}
            Err(error) if error.kind() == ErrorKind::AlreadyExists => remove_leftover(temporary)?,
            Err(error) => return Err(error),
        }
    }
}

/// Waits for the writer of an existing file, and removes the file if it still has this name then.
fn remove_leftover(path: &Path) -> io::Result<()> {
    // NFS locks only files that are open for writing.
    let flags = OFlags::RDWR | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let file = match rustix::fs::open(path, flags, Mode::empty()) {
        Ok(file) => File::from(file),
        Err(Errno::NOENT) => return Ok(()),
        // No writer creates a symbolic link.
        Err(Errno::LOOP) => return fs::remove_file(path),
        Err(error) => {
            let error = io::Error::from(error);
            let message = format!("{} is in the way; remove it: {error}", path.display());
            return Err(io::Error::new(error.kind(), message));
        }
    };

    if lock_name(&file, path)? {
        fs::remove_file(path)?;
    }
    Ok(())
}

/// Locks a file, and returns whether it has this name afterwards.
fn lock_name(file: &File, path: &Path) -> io::Result<bool> {
    while file
        .lock()
        .is_err_and(|error| error.kind() == ErrorKind::Interrupted)
    {}

    let opened = file.metadata()?;
    match fs::symlink_metadata(path) {
        Ok(named) => Ok(named.ino() == opened.ino()),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::thread;

    use super::*;

    #[test]
    fn concurrent_writers_never_mix_their_content() {
        let dir = tempfile::tempdir().unwrap();
        let temporary = dir.path().join("part");
        let write_own_file = |letter: &str| {
            let path = dir.path().join(letter);
            for _ in 0..100 {
                let mut file = create_temporary(&temporary, 0o600).unwrap();
                for _ in 0..10 {
                    file.write_all(letter.as_bytes()).unwrap();
                }
                fs::rename(&temporary, &path).unwrap();
                assert_eq!(fs::read_to_string(&path).unwrap(), letter.repeat(10));
            }
        };

        thread::scope(|scope| {
            for letter in ["a", "b", "c"] {
                scope.spawn(|| write_own_file(letter));
            }
        });
        assert!(!temporary.exists());
    }

    #[test]
    fn a_leftover_is_replaced_and_the_target_of_a_link_stays() {
        let dir = tempfile::tempdir().unwrap();
        let leftover = dir.path().join("leftover");
        fs::write(&leftover, "old").unwrap();
        let link = dir.path().join("link");
        std::os::unix::fs::symlink(&leftover, &link).unwrap();

        create_temporary(&link, 0o600).unwrap();
        assert_eq!(fs::read_to_string(&leftover).unwrap(), "old");

        create_temporary(&leftover, 0o600).unwrap();
        assert_eq!(fs::read_to_string(&leftover).unwrap(), "");
    }
}
