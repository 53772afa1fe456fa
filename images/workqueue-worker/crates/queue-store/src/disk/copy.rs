//! A copy of records that are stored elsewhere. The copy never waits for the disk, so it does not survive a crash,
//! unless it was saved after the last change.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::Path;

use anyhow::{Context, Result};
use durable_files::sync_dir;
use redb::backends::FileBackend;
use redb::{BackendError, Builder, ReadableTable, StorageBackend};

use super::reserve::Unused;
use super::{
    CACHE_BYTES, Disk, LOG_BYTES_MAX, META, OpenFiles, Recent, begin, check_format, open_file,
};
use crate::file_names::{COPY_FILE, SAVED_FILE};
use crate::wal::Wal;

/// A file whose content may be lost in a crash.
#[derive(Debug)]
struct Unsynced(FileBackend);

/// Takes the place of the write-ahead log, and keeps nothing.
#[derive(Debug)]
struct Discarded;

// === impl Disk ===

impl Disk {
    /// Creates an empty database for a copy. A copy of an earlier process is overwritten, unless it was saved.
    ///
    /// # Errors
    /// Another process uses the directory, or the file cannot be written.
    pub(crate) fn copy(dir: &Path) -> Result<Self> {
        let open_failed = || format!("creating a copy of the queue in {} failed", dir.display());
        let path = dir.join(COPY_FILE);
        // The last copy may still be open, so its file is not written again.
        ignore_missing(fs::remove_file(&path)).with_context(open_failed)?;
        let file = open_file(&path).with_context(open_failed)?;
        let records = FileBackend::new(file);
        Self::over(Unsynced(records), Discarded, LOG_BYTES_MAX).with_context(open_failed)
    }

    /// Writes this copy to the disk with a label, for [`Disk::saved_copy`]. The records must not change until
    /// [`Disk::forget_saved_copy`] is called.
    pub(crate) fn save_copy(&mut self, dir: &Path, label: &[u8]) -> Result<()> {
        let files = self
            .open
            .take()
            .context("the local copy of the queue on Redis was closed after an earlier error, which the log names")?;
        files.transaction.open_table(META)?.insert("label", label)?;
        self.open = Some(files.commit()?);

        let path = dir.join(COPY_FILE);
        durable_files::replace(File::open(&path)?, &path, &dir.join(SAVED_FILE))?;
        Ok(())
    }

    /// Opens the copy that an earlier process has saved in this directory, and returns it with its label.
    pub(crate) fn saved_copy(dir: &Path) -> Result<Option<(Self, Vec<u8>)>> {
        let path = dir.join(SAVED_FILE);
        if !path.exists() {
            return Ok(None);
        }
        open_saved(&path).map(Some).with_context(|| {
            format!(
                "opening the copy of the queue in {} failed; remove this file to continue with the queue on Redis",
                path.display()
            )
        })
    }

    /// Lets the next process ignore the copy in this directory.
    pub(crate) fn forget_saved_copy(dir: &Path) -> Result<()> {
        let path = dir.join(SAVED_FILE);
        ignore_missing(fs::rename(&path, dir.join(COPY_FILE)))
            .and_then(|()| sync_dir(dir))
            .with_context(|| {
                let path = path.display();
                format!("renaming the saved copy of the queue {path} failed")
            })
    }
}

fn open_saved(path: &Path) -> Result<(Disk, Vec<u8>)> {
    let mut builder = Builder::new();
    builder.set_cache_size(CACHE_BYTES);
    let records = FileBackend::new(open_file(path)?);
    let database = builder.create_with_backend(Unsynced(records))?;
    let transaction = begin(&database)?;
    check_format(&transaction)?;

    let meta = transaction.open_table(META)?;
    let label = meta.get("label")?.map(|label| label.value().to_vec());
    drop(meta);
    let files = OpenFiles {
        transaction,
        recent: Recent::new(),
        database,
        log: Wal::new(Discarded, LOG_BYTES_MAX, 0),
    };
    let copy = Disk {
        unused: Unused::default(),
        open: Some(files),
        state: None,
    };
    let label = label.context(
        "the local copy of the Redis queue is damaged: the record that identifies the queue is missing",
    )?;
    Ok((copy, label))
}

fn ignore_missing(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

// === impl Unsynced ===

impl StorageBackend for Unsynced {
    fn len(&self) -> Result<u64, BackendError> {
        self.0.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.0.read(offset, out)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.0.set_len(len)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.0.write(offset, data)
    }

    fn close(&self) -> Result<(), BackendError> {
        self.0.close()
    }
}

// === impl Discarded ===

impl StorageBackend for Discarded {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(0)
    }

    fn read(&self, _offset: u64, _out: &mut [u8]) -> Result<(), BackendError> {
        Err(BackendError::Io(ErrorKind::UnexpectedEof.into()))
    }

    fn set_len(&self, _len: u64) -> Result<(), BackendError> {
        Ok(())
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(())
    }

    fn write(&self, _offset: u64, _data: &[u8]) -> Result<(), BackendError> {
        Ok(())
    }
}
