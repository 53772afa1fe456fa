//! Keeps the journal in a file of the state directory. [`tailing::journal`] defines its lines.

use std::fs::{self, File, TryLockError};
use std::io::{self, BufRead, BufReader, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use management::{LoggedReasons, NamedMutex};
use parking_lot::{Mutex, MutexGuard};
use rustix::fs::{Access, FallocateFlags, access, fallocate};
use tailing::journal::{FORMAT, JournalState, Medium, RESERVED_BYTES, UploadLines, WriteLock};
use timestamps::WallNs;

/// Name of the journal file in the state directory.
const JOURNAL: &str = "journal";
/// Name of the file that a process locks.
const LOCK: &str = "lock";

/// The state directory on the disk, which holds the journal file and its lock.
pub(crate) struct StateDir {
    path: PathBuf,
    file: Mutex<Arc<File>>,
    /// Why writes have failed since the last successful one.
    failures: Mutex<LoggedReasons>,
    /// Keeps other processes out of the directory until this value is dropped.
    _lock: File,
}

/// The lock of the journal, as it appears in `ctl locks` and in the metrics.
pub(crate) struct NamedLock(NamedMutex<UploadLines>);

// === impl StateDir ===

impl StateDir {
    /// Creates the directory if it is missing, and locks it for this process; `None` while another
    /// process has it.
    ///
    /// # Errors
    /// The directory cannot be written to, or a newer version has written the journal.
    pub(crate) fn open(path: &Path) -> io::Result<Option<(Self, JournalState)>> {
        fs::create_dir_all(path)?;
        let lock = File::options()
            .create(true)
            .truncate(false)
            .write(true)
            .open(path.join(LOCK))?;
        match lock.try_lock() {
            Err(TryLockError::WouldBlock) => return Ok(None),
            Err(TryLockError::Error(error)) => return Err(error),
            Ok(()) => {}
        }

        let recorded = Self::read(path)?;
        let file = File::options()
            .create(true)
            .append(true)
            .open(path.join(JOURNAL))?;
        let state_dir = Self {
            path: path.to_owned(),
            file: Mutex::new(Arc::new(file)),
            failures: Mutex::default(),
            _lock: lock,
        };
        Ok(Some((state_dir, recorded)))
    }

    /// Checks the permissions that [`StateDir::open`] needs, and changes nothing.
    pub(crate) fn ensure_writable(path: &Path) -> io::Result<()> {
        management::ensure_writable(path)?;
        for file in [LOCK, JOURNAL].map(|name| path.join(name)) {
            if file.exists() {
                access(file, Access::WRITE_OK)?;
            }
        }
        Ok(())
    }

    /// Reads a journal, also while another process writes it.
    ///
    /// # Errors
    /// The journal cannot be read, or a newer version has written it. A missing journal counts as empty.
    pub(crate) fn read(path: &Path) -> io::Result<JournalState> {
        let mut recorded = JournalState::default();
        let file = match File::open(path.join(JOURNAL)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(recorded),
            file => file?,
        };
        let written = file.metadata()?.modified()?.duration_since(UNIX_EPOCH).ok();
        recorded.written_at = written
            .and_then(|time| time.as_nanos().try_into().ok())
            .map(WallNs::new);
        for line in BufReader::new(file).split(b'\n') {
            recorded.add(&line?);
        }
        if recorded.format > FORMAT {
            let reason = format!(
                "a newer log-sidecar has written the journal in {} (format {}; this version reads up to {FORMAT}). \
                 Start that version again, or set another directory with `state`",
                path.display(),
                recorded.format
            );
            return Err(io::Error::new(io::ErrorKind::Unsupported, reason));
        }
        Ok(recorded)
    }
}

impl Medium for StateDir {
    fn append(&self, lines: &[u8]) -> io::Result<()> {
        self.file.lock().as_ref().write_all(lines)
    }

    fn sync(&self) -> io::Result<()> {
        // The lock is released first, because syncing may take long.
        let file = Arc::clone(&self.file.lock());
        file.sync_data()
    }

    fn replace(&self, lines: &mut dyn Iterator<Item = Vec<u8>>) -> io::Result<()> {
        let new_path = self.path.join("journal.new");
        let mut file = BufWriter::new(File::create(&new_path)?);
        for line in lines {
            file.write_all(&line)?;
        }
        let file = file.into_inner()?;
        let length = file.metadata()?.len();
        // Some file systems cannot reserve space, and some disks are full already.
        let _ = fallocate(&file, FallocateFlags::KEEP_SIZE, length, RESERVED_BYTES);
        durable_files::replace(file, &new_path, &self.path.join(JOURNAL))?;
        *self.file.lock() = Arc::new(File::options().append(true).open(self.path.join(JOURNAL))?);
        Ok(())
    }

    fn report(&self, error: Option<&str>) {
        let mut failures = self.failures.lock();
        match error {
            None => failures.clear(),
            Some(error) if failures.is_new(error) => tracing::error!(
                error,
                "writing the journal failed; offsets will be recovered from the store on the next start"
            ),
            Some(_) => {}
        }
    }
}

// === impl NamedLock ===

impl Default for NamedLock {
    fn default() -> Self {
        Self(NamedMutex::new("journal", UploadLines::new()))
    }
}

impl WriteLock for NamedLock {
    fn acquire(&self) -> MutexGuard<'_, UploadLines> {
        self.0.lock()
    }
}

#[cfg(test)]
mod tests;
