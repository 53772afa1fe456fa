//! A value that is read again when its file changes, as Kubernetes replaces a Secret in a running pod.

use std::fmt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::anyhow;
use parking_lot::{Mutex, MutexGuard};

/// The times of a file are coarse, so a second change within this time may leave them as they are.
const TIME_RESOLUTION: Duration = Duration::from_secs(1);

type Read<T> = dyn Fn(&Path) -> anyhow::Result<T> + Send + Sync;

/// The content of a file, such as a token. Clones share their state.
pub struct WatchedFile<T>(Arc<Shared<T>>);

struct Shared<T> {
    path: PathBuf,
    /// A pipe, as from `<(command)`, can be read only once.
    is_pipe: bool,
    read: Box<Read<T>>,
    state: Mutex<State<T>>,
}

struct State<T> {
    /// The version of the file that was read. `None` if the file must be read again.
    version: Option<Version>,
    last_valid: Arc<T>,
    /// Why the file cannot be used at the moment.
    error: Option<String>,
}

/// Changes when the file is rewritten, replaced or linked anew.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Version {
    device: u64,
    inode: u64,
    size: u64,
    changed: SystemTime,
}

// === impl WatchedFile ===

impl<T> WatchedFile<T> {
    /// Reads the file with `read`, whose errors must not show a secret.
    ///
    /// # Errors
    /// Returns the error of `read`.
    pub fn open<E: fmt::Display>(
        path: &Path,
        read: impl Fn(&Path) -> Result<T, E> + Send + Sync + 'static,
    ) -> Result<Self, E> {
        let state = State {
            version: Version::of(path),
            last_valid: Arc::new(read(path)?),
            error: None,
        };
        Ok(Self(Arc::new(Shared {
            path: path.to_owned(),
            is_pipe: !path.is_file(),
            read: Box::new(move |path| read(path).map_err(|error| anyhow!("{error:#}"))),
            state: Mutex::new(state),
        })))
    }

    /// The content of the file, or `None` while the file is missing or invalid. A server uses this, so that removing
    /// a token from the file always revokes it.
    #[must_use]
    pub fn current(&self) -> Option<Arc<T>> {
        let state = self.0.refreshed();
        state.error.is_none().then(|| Arc::clone(&state.last_valid))
    }

    /// The content of the file, or its last valid content. A client uses this, because an old token may still work.
    #[must_use]
    pub fn last_valid(&self) -> Arc<T> {
        Arc::clone(&self.0.refreshed().last_valid)
    }

    /// Why the file cannot be used at the moment.
    #[must_use]
    pub fn error(&self) -> Option<String> {
        self.0.refreshed().error.clone()
    }
}

impl<T> Clone for WatchedFile<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T> fmt::Debug for WatchedFile<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.path.fmt(f)
    }
}

// === impl Shared ===

impl<T> Shared<T> {
    /// Locks the state, and reads the file again if it has changed.
    fn refreshed(&self) -> MutexGuard<'_, State<T>> {
        let mut state = self.state.lock();
        let version = Version::of(&self.path);
        if self.is_pipe || (version.is_some() && version == state.version) {
            return state;
        }

        match (self.read)(&self.path) {
            Ok(content) => {
                state.version = version;
                state.last_valid = Arc::new(content);
                state.error = None;
            }
            Err(error) => {
                let error = error.to_string();
                if state.error.as_ref() != Some(&error) {
                    tracing::warn!(
                        target: "management",
                        file = %self.path.display(),
                        error,
                        "a file with tokens has become unusable; this process accepts none of them until it is corrected"
                    );
                }
                state.version = None;
                state.error = Some(error);
            }
        }
        state
    }
}

// === impl Version ===

impl Version {
    /// `None` if the file is missing, or has changed so recently that a further change would not show.
    fn of(path: &Path) -> Option<Self> {
        let metadata = path.metadata().ok()?;
        let seconds = metadata.ctime().try_into().ok()?;
        let nanoseconds = metadata.ctime_nsec().try_into().ok()?;
        let changed = UNIX_EPOCH + Duration::new(seconds, nanoseconds);
        let is_recent = changed.elapsed().is_ok_and(|age| age < TIME_RESOLUTION);
        (!is_recent).then_some(Self {
            device: metadata.dev(),
            inode: metadata.ino(),
            size: metadata.size(),
            changed,
        })
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn each_change_is_seen_at_once_and_a_missing_file_has_no_content() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("token");
        fs::write(&path, "0").unwrap();
        let file = WatchedFile::open(&path, |path| fs::read_to_string(path)).unwrap();

        for content in ["1", "2", "3"] {
            fs::write(&path, content).unwrap();
            assert_eq!(*file.current().unwrap(), content);
        }

        fs::remove_file(&path).unwrap();
        assert_eq!(file.current(), None);
        assert_eq!(*file.last_valid(), "3");
        assert!(file.error().is_some());

        fs::write(&path, "4").unwrap();
        assert_eq!(*file.current().unwrap(), "4");
        assert_eq!(file.error(), None);
    }
}
