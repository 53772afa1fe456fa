//! Stores records on the disk, in a redb database with a write-ahead log in front of it.
//!
//! A commit of redb writes many pages, and waits for the disk several times. The log needs only one wait, so each
//! transaction is written to the log alone. New values stay in memory until the log is full, and go to the
//! database then. Most records have changed again by that time, so the database gets fewer writes. Removed
//! records leave the database at once, so that a search does not have to skip them.

mod copy;
mod reserve;

use std::collections::BTreeMap;
use std::fs::{DirBuilder, File, OpenOptions, TryLockError};
use std::io::{self, ErrorKind};
use std::ops::Bound;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use durable_files::sync_dir;
use queue::records::{Record, Records};
use redb::backends::FileBackend;
use redb::{
    Builder, Database, DatabaseError, ReadableTable, StorageBackend, StorageError, Table,
    TableDefinition, WriteTransaction,
};
use tracing::error;

use self::reserve::Unused;
use crate::file_names::{DATABASE_FILE, LOCK_FILE, LOG_FILE};
use crate::wal::{Changes, Wal};

const LOG_TARGET: &str = "workqueue_worker::store::disk";
/// Version of the format. It changes when older binaries could not read the file.
const FORMAT: &[u8] = b"2";
/// Largest size of the log. The start of the queue and each commit take longer with a longer log.
const LOG_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Memory for pages of the database. The page cache of the kernel has the others.
const CACHE_BYTES: usize = 8 * 1024 * 1024;

const RECORDS: TableDefinition<'static, &[u8], &[u8]> = TableDefinition::new("records");
const META: TableDefinition<'static, &str, &[u8]> = TableDefinition::new("meta");

/// The files of a queue.
pub(crate) struct Disk {
    /// `None` after an error, until the files are opened again.
    open: Option<OpenFiles>,
    /// `None` if the files are not in a directory, as in tests.
    state: Option<StateDir>,
    unused: Unused,
}

struct StateDir {
    path: PathBuf,
    /// Lock that keeps other processes out, as long as the file is open.
    _lock: File,
}

struct OpenFiles {
    /// Transaction of the database that is committed when the log is full.
    transaction: WriteTransaction,
    /// New values that are in the log, but not in the database yet.
    recent: Recent,
    database: Database,
    log: Wal,
}

/// Values by their keys.
type Recent = BTreeMap<Vec<u8>, Vec<u8>>;

/// Records within one transaction.
pub(crate) struct Writing<'txn> {
    table: Table<'txn, &'static [u8], &'static [u8]>,
    recent: &'txn mut Recent,
    /// The entry for the log. `None` once it is larger than the whole log. Values then go straight to the database.
    changes: Option<Changes>,
    log_bytes_max: usize,
}

/// Whether an error means that the disk or a quota is full, which may be temporary.
pub fn is_full(error: &anyhow::Error) -> bool {
    let is_full = |error: &io::Error| {
        matches!(
            error.kind(),
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded | ErrorKind::FileTooLarge
        )
    };
    error.chain().any(|cause| {
        if let Some(error) = cause.downcast_ref::<io::Error>() {
            return is_full(error);
        }
        let database_error = cause.downcast_ref::<DatabaseError>();
        matches!(database_error, Some(DatabaseError::Storage(StorageError::Io(error))) if is_full(error))
    })
}

// === impl Disk ===

impl Disk {
    pub(crate) fn dir(&self) -> Option<&Path> {
        self.state.as_ref().map(|state| state.path.as_path())
    }

    /// Opens the queue in `directory`, and creates the directory if it is missing.
    ///
    /// # Errors
    /// Another process uses the directory, the disk has failed, or a later version has written the files.
    pub(crate) fn open(dir: &Path) -> Result<Self> {
        let open_failed = || format!("opening the queue in {} failed", dir.display());
        create_dir(dir).with_context(open_failed)?;
        let lock = lock(dir)?;
        let mut disk = Self {
            open: None,
            state: Some(StateDir {
                path: dir.to_owned(),
                _lock: lock,
            }),
            unused: Unused::default(),
        };
        disk.open_again().with_context(open_failed)?;
        sync_dir(dir).with_context(open_failed)?;
        Ok(disk)
    }

    /// Whether the files are open. An error closes them.
    #[must_use]
    pub(crate) fn is_open(&self) -> bool {
        self.open.is_some()
    }

    /// Opens the files again. This is necessary after an error.
    ///
    /// # Errors
    /// See [`Disk::open`].
    pub(crate) fn open_again(&mut self) -> Result<()> {
        let Some(state) = &self.state else {
            return Ok(());
        };
        // The files must be closed before they can be opened again.
        self.open = None;

        let database = open_file(&state.path.join(DATABASE_FILE))?;
        durable_files::discard_unfinished_database(&database)?;
        let log = open_file(&state.path.join(LOG_FILE))?;
        let database = FileBackend::new(database);
        self.open = Self::over(database, FileBackend::new(log), LOG_BYTES_MAX)?.open;
        Ok(())
    }

    /// Opens a queue in any backends, such as those of tests, which fail on purpose. The log gets at most
    /// `log_bytes` bytes.
    ///
    /// # Errors
    /// See [`Disk::open`].
    pub(crate) fn over(
        records: impl StorageBackend,
        log: impl StorageBackend,
        log_bytes: usize,
    ) -> Result<Self> {
        let mut builder = Builder::new();
        builder.set_cache_size(CACHE_BYTES);
        let database = match builder.create_with_backend(records) {
            Ok(database) => database,
            Err(DatabaseError::DatabaseAlreadyOpen) => {
                bail!("another process has the database of the queue open; stop that process")
            }
            Err(error) => return Err(error.into()),
        };

        let transaction = begin(&database)?;
        check_format(&transaction)?;
        let generation = read_generation(&transaction)?;
        let is_new_database = generation.is_none();
        let mut log = Wal::new(log, log_bytes, generation.unwrap_or(0));
        let is_complete = if is_new_database {
            log.is_new()?
        } else {
            replay(&mut log, &transaction)?
        };
        ensure!(
            is_complete || log.is_new()?,
            "{LOG_FILE} does not belong to {DATABASE_FILE}, or {DATABASE_FILE} is missing; restore \
             both from the same backup, or delete {LOG_FILE} to continue without the latest changes"
        );
        if !is_complete {
            error!(
                target: LOG_TARGET,
                "{LOG_FILE} is missing; the queue continues without the latest changes, which it \
                 had confirmed"
            );
        }

        let files = OpenFiles {
            transaction,
            recent: Recent::new(),
            database,
            log,
        };
        // The commit begins a new generation. So the rest of an incomplete entry in the log cannot belong to the
        // entries that follow.
        Ok(Self {
            open: Some(files.commit()?),
            state: None,
            unused: Unused::default(),
        })
    }

    /// Makes changes in one transaction. They are on the disk when this returns without an error.
    ///
    /// # Errors
    /// `change` or the disk has failed. The files must be opened again.
    pub(crate) fn write<T>(
        &mut self,
        change: impl FnOnce(&mut Writing<'_>) -> Result<T>,
    ) -> Result<T> {
        // After an error, the files stay closed.
        let mut files = self.open.take().context(
            "the queue has closed its files after an earlier error, which the log names",
        )?;

        let (result, changes) = files.change(change)?;
        self.unused.changed_bytes += match &changes {
            Some(changes) if changes.is_empty() => 0,
            Some(changes) => changes.bytes() as u64,
            // The size is unknown, so the last count says nothing any more.
            None => u32::MAX.into(),
        };
        let is_stored = match changes {
            // Without changes, there is no need to wait for the disk.
            Some(changes) => changes.is_empty() || files.log.append(changes)?,
            None => false,
        };
        if !is_stored {
            files = files.commit()?;
        }
        self.open = Some(files);
        Ok(result)
    }
}

/// Fails if another version has written the database in a format that this one cannot read.
fn check_format(transaction: &WriteTransaction) -> Result<()> {
    let mut meta = transaction.open_table(META)?;
    let found = meta.get("format")?.map(|format| format.value().to_vec());
    let Some(found) = found else {
        meta.insert("format", FORMAT)?;
        return Ok(());
    };
    ensure!(
        found == FORMAT,
        "the queue's database has format {}, and this version can only read format {}; use the \
         version that wrote it",
        String::from_utf8_lossy(&found),
        String::from_utf8_lossy(FORMAT)
    );
    Ok(())
}

/// The generation of the log that belongs to the database. Returns `None` if the database is new.
fn read_generation(transaction: &WriteTransaction) -> Result<Option<u64>> {
    let meta = transaction.open_table(META)?;
    let Some(generation) = meta.get("generation")? else {
        return Ok(None);
    };
    Ok(Some(u64::from_be_bytes(generation.value().try_into()?)))
}

/// Adds the changes of the log to the database. Returns false if the log does not belong to it.
fn replay(log: &mut Wal, transaction: &WriteTransaction) -> Result<bool> {
    let mut table = transaction.open_table(RECORDS)?;
    log.replay(|key, value| {
        match value {
            Some(value) => drop(table.insert(key, value)?),
            None => drop(table.remove(key)?),
        }
        Ok(())
    })
}

// === impl OpenFiles ===

impl OpenFiles {
    /// Calls `change`, and returns its result and the changes for the log.
    fn change<T>(
        &mut self,
        change: impl FnOnce(&mut Writing<'_>) -> Result<T>,
    ) -> Result<(T, Option<Changes>)> {
        let mut records = Writing {
            table: self.transaction.open_table(RECORDS)?,
            recent: &mut self.recent,
            changes: Some(Changes::new()),
            log_bytes_max: self.log.bytes_max(),
        };
        let result = change(&mut records)?;
        Ok((result, records.changes))
    }

    /// Commits all changes to the database, and starts an empty log.
    fn commit(mut self) -> Result<Self> {
        let mut table = self.transaction.open_table(RECORDS)?;
        for (key, value) in std::mem::take(&mut self.recent) {
            table.insert(key.as_slice(), value.as_slice())?;
        }
        drop(table);

        self.log.advance()?;
        let mut meta = self.transaction.open_table(META)?;
        meta.insert("generation", self.log.generation.to_be_bytes().as_slice())?;
        drop(meta);

        self.transaction.commit()?;
        self.transaction = begin(&self.database)?;
        Ok(self)
    }
}

/// Creates the state directory if it is missing.
pub(crate) fn create_dir(dir: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir)
}

/// Keeps other processes out of a state directory, as long as the returned file is open.
pub(crate) fn lock(dir: &Path) -> Result<File> {
    let failed = || format!("locking the state directory {} failed", dir.display());
    let lock = open_file(&dir.join(LOCK_FILE)).with_context(failed)?;
    match lock.try_lock() {
        Ok(()) => Ok(lock),
        Err(TryLockError::WouldBlock) => bail!(
            "another process uses the queue in {}; stop it, or use another --state",
            dir.display()
        ),
        Err(TryLockError::Error(error)) => Err(error).with_context(failed),
    }
}

fn begin(database: &Database) -> Result<WriteTransaction> {
    let mut transaction = database.begin_write()?;
    // Without this, the next start after a crash reads the whole file.
    transaction.set_quick_repair(true);
    Ok(transaction)
}

/// Opens a file that only its owner may read. Creates the file if it is missing.
fn open_file(path: &Path) -> io::Result<File> {
    let mut options = OpenOptions::new();
    options.read(true).write(true).create(true).truncate(false);
    options.mode(0o600).open(path)
}

// === impl Writing ===

impl Writing<'_> {
    /// Adds a change to the entry for the log, unless the entry would be too large.
    fn log(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<()> {
        let bytes = key.len() + value.map_or(0, <[u8]>::len);
        match &mut self.changes {
            Some(changes) if changes.bytes() + bytes <= self.log_bytes_max => {
                changes.push(key, value)?
            }
            _ => self.changes = None,
        }
        Ok(())
    }
}

impl Records for Writing<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>> {
        if let Some(value) = self.recent.get(key) {
            return Ok(Some(value.clone()));
        }
        Ok(self.table.get(key)?.map(|value| value.value().to_vec()))
    }

    fn inspect(&self, key: &[u8], look: &mut dyn FnMut(&[u8])) -> Result<()> {
        if let Some(value) = self.recent.get(key) {
            look(value);
        } else if let Some(value) = self.table.get(key)? {
            look(value.value());
        }
        Ok(())
    }

    fn put(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        self.log(key, Some(value))?;
        if self.changes.is_some() {
            self.recent.insert(key.to_vec(), value.to_vec());
            return Ok(());
        }

        // To replace a large value in one step, the database would hold both versions in memory.
        self.remove(key)?;
        self.table.insert(key, value)?;
        Ok(())
    }

    fn remove(&mut self, key: &[u8]) -> Result<()> {
        self.recent.remove(key);
        self.table.remove(key)?;
        self.log(key, None)
    }

    fn scan(&self, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<Record>> {
        if from >= to {
            return Ok(Vec::new());
        }
        let mut found = BTreeMap::new();
        for record in self.table.range(from..to)?.take(limit) {
            let (key, value) = record?;
            found.insert(key.value().to_vec(), value.value().to_vec());
        }

        // A recent value replaces that of the database.
        let range = (Bound::Included(from), Bound::Excluded(to));
        for (key, value) in self.recent.range::<[u8], _>(range).take(limit) {
            found.insert(key.clone(), value.clone());
        }
        Ok(found.into_iter().take(limit).collect())
    }
}

#[cfg(test)]
mod tests;
