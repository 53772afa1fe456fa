//! A store in one file, with the database redb. After a crash, each write is there completely or
//! not at all.
//!
//! Most changes of the commit index alone need not be durable. They wait in memory for the next
//! write and share its transaction, which halves the work.

#[cfg(test)]
mod tests;

use std::fs::{DirBuilder, File, OpenOptions};
use std::io::ErrorKind;
use std::ops::Bound::Unbounded;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::Path;

use anyhow::{Context, bail};
use raft::eraftpb::HardState;
use redb::backends::FileBackend;
use redb::{
    Builder, Database, DatabaseError, Durability, ReadableDatabase, ReadableTable, StorageBackend,
    StorageError, Table, TableDefinition, WriteTransaction,
};

use super::{Extent, SavedState, Store, Write};
use crate::bootstrap::Identity;
use crate::codec::{CodecError, Reader, Writer};
use crate::wire;

/// The file in the data directory.
const FILE: &str = "state.redb";
/// The format of the file. A higher number means that older versions cannot read it.
const FORMAT: &[u8] = &[1];
/// Size of the page cache. The file is hardly read after the start, and the pages that the next
/// write needs are the last ones.
const CACHE_BYTES: usize = 1024 * 1024;

/// The file may hold votes, so only the user can decide that the group does without them.
const DAMAGED: &str = "state.redb is damaged; move the file away and start this member again, so that it joins \
                       its group as a new member; a lone member must first stay stopped for one TTL";

const META: TableDefinition<'static, &str, &[u8]> = TableDefinition::new("meta");
const SNAPSHOT: TableDefinition<'static, (), &[u8]> = TableDefinition::new("snapshot");
/// Entries by index, followed by the hard state. A commit writes all pages on the path to a change,
/// and the newest entry and the hard state share their path.
const LOG: TableDefinition<'static, u64, &[u8]> = TableDefinition::new("log");
/// The key of the hard state. No entry has this index.
const HARD_STATE: u64 = u64::MAX;

/// A store in a file, for a member that keeps its vote and its log after a restart.
#[derive(Debug)]
pub struct DiskStore {
    database: Database,
    extent: Extent,
    /// A hard state that is not in the file yet.
    unsaved_hard_state: Option<HardState>,
    /// A buffer that is used for each value.
    buffer: Writer,
}

// === impl DiskStore ===

impl DiskStore {
    /// Opens the state in `directory`. The directory is created if it is missing.
    ///
    /// # Errors
    /// Another process has opened the state, the disk fails, or the state has the format of another
    /// version.
    pub fn open(directory: &Path) -> anyhow::Result<Self> {
        let context = || format!("cannot open the saved state in {}", directory.display());
        let mut builder = DirBuilder::new();
        builder
            .recursive(true)
            .mode(0o700)
            .create(directory)
            .with_context(context)?;
        let mut options = OpenOptions::new();
        options
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(0o600);
        let file = options.open(directory.join(FILE)).with_context(context)?;
        let backend = FileBackend::new(file.try_clone().with_context(context)?);
        // A process that is still creating the file has locked a part of it.
        if backend
            .try_lock_range(Unbounded, Unbounded)
            .is_ok_and(|has_lock| has_lock)
        {
            durable_files::discard_unfinished_database(&file).with_context(context)?;
            backend
                .unlock_range(Unbounded, Unbounded)
                .with_context(context)?;
        }
        let store = Self::with_backend(backend).with_context(context)?;
        // After a crash, a new file is found only if its directory was synced too.
        File::open(directory)
            .and_then(|directory| directory.sync_all())
            .with_context(context)?;
        Ok(store)
    }

    fn with_backend(backend: impl StorageBackend) -> anyhow::Result<Self> {
        let mut builder = Builder::new();
        builder.set_cache_size(CACHE_BYTES);
        let database = match builder.create_with_backend(backend) {
            Ok(database) => database,
            Err(DatabaseError::DatabaseAlreadyOpen) => bail!(
                "another process is using the data directory; give each member a --data-dir of its own"
            ),
            Err(DatabaseError::Storage(error)) if is_damage(&error) => {
                return Err(error).context(DAMAGED);
            }
            Err(error) => return Err(error.into()),
        };
        check_format(&database)?;
        let saved_state = read(&database).context(DAMAGED)?;
        let extent = Extent::of(&saved_state);
        Ok(Self {
            database,
            extent,
            unsaved_hard_state: None,
            buffer: Writer::default(),
        })
    }

    /// Writes a change in one transaction. `after` is the part of the log that the store then has.
    fn write(&mut self, write: &Write, after: Extent) -> anyhow::Result<()> {
        let mut transaction = self.database.begin_write()?;
        if !write.sync {
            transaction.set_durability(Durability::None)?;
        }
        if let Some(snapshot) = &write.snapshot {
            let bytes = encode(&mut self.buffer, |to| wire::encode_snapshot(snapshot, to));
            transaction.open_table(SNAPSHOT)?.insert((), bytes)?;
        }
        let mut log = transaction.open_table(LOG)?;
        drop_entries(
            &mut log,
            self.extent.first,
            after.first.min(self.extent.next),
        )?;
        drop_entries(
            &mut log,
            after.next.max(self.extent.first),
            self.extent.next,
        )?;
        for entry in &write.entries {
            let bytes = encode(&mut self.buffer, |to| wire::encode_entry(entry, to));
            log.insert(entry.index, bytes)?;
        }
        if let Some(state) = write
            .hard_state
            .as_ref()
            .or(self.unsaved_hard_state.as_ref())
        {
            let bytes = encode(&mut self.buffer, |to| wire::encode_hard_state(state, to));
            log.insert(HARD_STATE, bytes)?;
        }
        drop(log);
        transaction.commit()?;
        self.unsaved_hard_state = None;
        self.extent = after;
        Ok(())
    }

    fn term(&self, index: u64) -> anyhow::Result<Option<u64>> {
        let log = self.database.begin_read()?.open_table(LOG)?;
        let Some(bytes) = log.get(index)? else {
            return Ok(None);
        };
        Ok(Some(decode(bytes.value(), wire::decode_entry)?.term))
    }
}

impl Store for DiskStore {
    fn identity(&self) -> anyhow::Result<Option<Identity>> {
        let meta = self.database.begin_read()?.open_table(META)?;
        let Some(bytes) = meta.get("identity")? else {
            return Ok(None);
        };
        decode(bytes.value(), Identity::read)
            .context("the record with this member's name and group is damaged")
            .map(Some)
    }

    fn set_identity(&mut self, identity: &Identity) -> anyhow::Result<()> {
        let context = "cannot save the identity of this member";
        let bytes = encode(&mut self.buffer, |to| identity.write(to));
        put_meta(&self.database, "identity", bytes).context(context)
    }

    fn load(&self) -> anyhow::Result<SavedState> {
        let mut saved_state =
            read(&self.database).context("cannot read this member's Raft log from its disk")?;
        if let Some(state) = &self.unsaved_hard_state {
            saved_state.hard_state = state.clone();
        }
        Ok(saved_state)
    }

    fn save(&mut self, write: &Write) -> anyhow::Result<()> {
        if *write == Write::default() {
            return Ok(());
        }
        let after = self.extent.after(write, |index| self.term(index))?;
        let has_only_hard_state = write.snapshot.is_none() && write.entries.is_empty();
        if !write.sync && has_only_hard_state {
            self.unsaved_hard_state = write.hard_state.clone().or(self.unsaved_hard_state.take());
            return Ok(());
        }
        self.write(write, after)
            .context("cannot write this member's Raft log to its disk")
    }

    fn clear(&mut self) -> anyhow::Result<()> {
        let transaction = self.database.begin_write()?;
        transaction.open_table(META)?.remove("identity")?;
        transaction.open_table(SNAPSHOT)?.remove(())?;
        transaction.open_table(LOG)?.retain(|_, _| false)?;
        transaction.commit()?;
        self.unsaved_hard_state = None;
        self.extent = Extent::of(&SavedState::default());
        Ok(())
    }
}

impl Drop for DiskStore {
    fn drop(&mut self) {
        // Saving the commit index is not necessary, but it makes the next start faster.
        let empty_write = Write {
            sync: true,
            ..Write::default()
        };
        if self.unsaved_hard_state.is_some()
            && let Err(error) = self.write(&empty_write, self.extent)
        {
            let error = format!("{error:#}");
            tracing::warn!(
                target: "store",
                error,
                "saving the last commit index failed; the next start takes longer"
            );
        }
    }
}

fn is_damage(error: &StorageError) -> bool {
    match error {
        StorageError::Io(error) => {
            matches!(
                error.kind(),
                ErrorKind::InvalidData | ErrorKind::UnexpectedEof
            )
        }
        error => matches!(error, StorageError::Corrupted(_)),
    }
}

fn check_format(database: &Database) -> anyhow::Result<()> {
    let transaction = database.begin_write()?;
    let meta = transaction.open_table(META)?;
    let format = meta.get("format")?.map(|format| format.value().to_vec());
    match format {
        Some(format) if format == FORMAT => return Ok(()),
        Some(format) => {
            let error = CodecError::Format {
                found: Reader::new(&format).number().unwrap_or_default(),
                known: Reader::new(FORMAT).number()?,
            };
            return Err(error.into());
        }
        None => drop(meta),
    }
    // All tables are created here, so that later code can rely on them.
    transaction.open_table(SNAPSHOT)?;
    transaction.open_table(LOG)?;
    transaction.open_table(META)?.insert("format", FORMAT)?;
    Ok(transaction.commit()?)
}

fn put_meta(database: &Database, key: &str, value: &[u8]) -> anyhow::Result<()> {
    let transaction: WriteTransaction = database.begin_write()?;
    transaction.open_table(META)?.insert(key, value)?;
    Ok(transaction.commit()?)
}

fn read(database: &Database) -> anyhow::Result<SavedState> {
    let transaction = database.begin_read()?;
    let mut saved_state = SavedState::default();
    if let Some(bytes) = transaction.open_table(SNAPSHOT)?.get(())? {
        saved_state.snapshot = decode(bytes.value(), wire::decode_snapshot)?;
    }
    let log = transaction.open_table(LOG)?;
    for item in log.range(..HARD_STATE)? {
        saved_state
            .entries
            .push(decode(item?.1.value(), wire::decode_entry)?);
    }
    if let Some(bytes) = log.get(HARD_STATE)? {
        saved_state.hard_state = decode(bytes.value(), wire::decode_hard_state)?;
    }
    Ok(saved_state)
}

fn drop_entries(
    log: &mut Table<'_, u64, &'static [u8]>,
    first: u64,
    next: u64,
) -> anyhow::Result<()> {
    if first < next {
        log.retain_in(first..next, |_, _| false)?;
    }
    Ok(())
}

fn encode(buffer: &mut Writer, write: impl FnOnce(&mut Writer)) -> &[u8] {
    buffer.bytes.clear();
    write(buffer);
    &buffer.bytes
}

fn decode<T>(
    bytes: &[u8],
    read: impl FnOnce(&mut Reader<'_>) -> Result<T, CodecError>,
) -> anyhow::Result<T> {
    let mut reader = Reader::new(bytes);
    let value = read(&mut reader)?;
    reader.end()?;
    Ok(value)
}
