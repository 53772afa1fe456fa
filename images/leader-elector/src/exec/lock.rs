//! The lock of `--lock`: an exclusive `flock` on a directory.
//!
//! The lock writes nothing, so it works on a full or read-only volume, and for every user who may read the directory. The
//! lock belongs to the open directory, and ends when `exec` and its supervisor have both closed it or were killed.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, Mode, OFlags, flock, fstat, open, stat};
use rustix::io::{Errno, retry_on_intr};

/// A directory that this process has locked.
pub(super) struct DirectoryLock {
    path: PathBuf,
    directory: OwnedFd,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum LockError {
    #[error(
        "--lock {path} cannot be opened: {error}; name an existing directory that this user may read, on a volume \
         that all instances share"
    )]
    Open { path: PathBuf, error: io::Error },
    #[error(
        "--lock {path} cannot be locked: {error}; use a local volume, or a sidecar instead of --lock"
    )]
    Lock { path: PathBuf, error: io::Error },
}

impl DirectoryLock {
    /// Takes the lock, unless another instance holds it.
    pub(super) fn try_acquire(path: &Path) -> Result<Option<Self>, LockError> {
        match Self::lock(path, FlockOperation::NonBlockingLockExclusive) {
            Err(LockError::Lock { error, .. }) if error.kind() == io::ErrorKind::WouldBlock => {
                Ok(None)
            }
            result => result.map(Some),
        }
    }

    /// Waits for the lock. The kernel hands it over at once, whereas polling could miss a due time.
    pub(super) async fn acquire(path: &Path) -> Result<Self, LockError> {
        let owned_path = path.to_owned();
        let wait = move || Self::lock(&owned_path, FlockOperation::LockExclusive);
        let result = tokio::task::spawn_blocking(wait).await;
        result.map_err(|error| LockError::Lock {
            path: path.to_owned(),
            error: error.into(),
        })?
    }

    fn lock(path: &Path, operation: FlockOperation) -> Result<Self, LockError> {
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
        loop {
            let directory = open(path, flags, Mode::empty()).map_err(|error| LockError::Open {
                path: path.to_owned(),
                error: error.into(),
            })?;
            retry_on_intr(|| flock(&directory, operation)).map_err(|error| LockError::Lock {
                path: path.to_owned(),
                error: error.into(),
            })?;

            let path = path.to_owned();
            let lock = Self { path, directory };
            if !lock.is_replaced() {
                return Ok(lock);
            }
        }
    }

    /// Whether the path has stopped naming the locked directory. A new instance would then lock another one.
    pub(super) fn is_replaced(&self) -> bool {
        match (stat(&self.path), fstat(&self.directory)) {
            (Ok(named), Ok(locked)) => {
                named.st_dev != locked.st_dev || named.st_ino != locked.st_ino
            }
            (Err(Errno::NOENT), _) => true,
            _ => false,
        }
    }
}

impl AsFd for DirectoryLock {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.directory.as_fd()
    }
}
