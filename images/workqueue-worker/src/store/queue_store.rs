//! Where the records of a queue are: in files, or on a Redis server with a copy on this machine.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use super::disk::{self, Disk};
use super::redis::{NotYet, Owner, RedisConfig, RedisRecords, random_name};
use super::{Memory, Record, Records};

/// File in the state folder with the name under which the last process was known to the Redis server.
const PROCESS_FILE: &str = "process";
/// Error when the records are needed, and this process does not have them.
const NOT_OPEN: &str = "another process serves the queue";

/// New values by their keys. `None` removes the record.
pub type Changes = BTreeMap<Vec<u8>, Option<Vec<u8>>>;

/// The records of a queue.
pub struct QueueStore {
    /// The files of the queue, or a copy of the records on the Redis server. `None` while this process does not own
    /// them.
    disk: Option<Disk>,
    redis: Option<Shared>,
}

/// Records that other processes can take over.
struct Shared {
    records: RedisRecords,
    /// Folder for the copy.
    state: PathBuf,
    /// The copy from the time when this process was the owner, until it knows whether the server still has the queue.
    copy_of_owner: Option<Disk>,
    /// The records that [`QueueStore::constant`] has read from the server.
    constants: Vec<Record>,
    /// Lock that keeps other processes out of this folder, as long as the file is open.
    _lock: File,
}

/// Records within a transaction, with a list of all changes.
struct Recorder<'a> {
    records: &'a mut dyn Records,
    changes: Changes,
}

// === impl QueueStore ===

impl QueueStore {
    /// Opens the files in the folder `state`.
    ///
    /// # Errors
    /// See [`Disk::open`].
    pub fn files(state: &Path) -> Result<Self> {
        Ok(Self {
            disk: Some(Disk::open(state)?),
            redis: None,
        })
    }

    /// Connects to a Redis server. Unless another process owns the queue, takes it over and copies its records to the
    /// folder `state`.
    ///
    /// # Errors
    /// The server cannot be used. If a later call may succeed, the error is [`NotYet`].
    pub fn redis(config: &RedisConfig, state: &Path) -> Result<Self> {
        disk::create_folder(state)
            .with_context(|| format!("creating the folder {} failed", state.display()))?;
        let lock = disk::lock(state)?;

        let name_file = state.join(PROCESS_FILE);
        let predecessor = fs::read_to_string(&name_file).unwrap_or_default();
        let process = random_name()?;
        let mut store = Self {
            disk: None,
            redis: Some(Shared {
                records: RedisRecords::connect(config, process.clone(), predecessor)?,
                state: state.to_owned(),
                copy_of_owner: None,
                constants: Vec::new(),
                _lock: lock,
            }),
        };

        let owner = store.take_over();
        // The server may know this process as the owner, even if its answer was an error.
        fs::write(&name_file, process)
            .with_context(|| format!("writing {} failed", name_file.display()))?;
        if owner? == Owner::This {
            store.open_again(&|| {})?;
        }
        if let Some(shared) = &store.redis {
            shared.records.warn_of_risks();
        }
        Ok(store)
    }

    /// Whether other processes can take over the queue.
    #[must_use]
    pub fn is_shared(&self) -> bool {
        self.redis.is_some()
    }

    /// Whether this process has the records. Otherwise another process owns them.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.disk.is_some()
    }

    /// Makes changes in one transaction. They are stored when this returns without an error.
    ///
    /// # Errors
    /// `change` or the store has failed. The store must be opened again.
    pub fn write<T>(&mut self, change: impl FnOnce(&mut dyn Records) -> Result<T>) -> Result<T> {
        let disk = self.disk.as_mut().context(NOT_OPEN)?;
        let Some(shared) = &mut self.redis else {
            return disk.write(|records| change(records));
        };
        shared.records.ensure_owned()?;
        let (result, changes) = disk.write(|records| {
            let mut recorder = Recorder {
                records,
                changes: Changes::new(),
            };
            let result = change(&mut recorder)?;
            Ok((result, recorder.changes))
        })?;
        // After an error, the copy is made again from the records on the server.
        shared.records.commit(changes)?;
        Ok(result)
    }

    /// Reads a record that never changes, also if another process owns the queue. `find` reads the record with this
    /// key, and writes it if it is missing.
    ///
    /// # Errors
    /// `find` or the store has failed, or the owner has not written the record yet ([`NotYet`]).
    pub fn constant<T>(
        &mut self,
        key: &[u8],
        find: impl FnOnce(&mut dyn Records) -> Result<T>,
    ) -> Result<T> {
        match &mut self.redis {
            Some(shared) if self.disk.is_none() => {
                let missing = || NotYet("another process is creating the queue".to_owned());
                let value = shared.records.get(key)?.ok_or_else(missing)?;
                shared.constants.push((key.to_vec(), value.clone()));
                find(&mut Memory([(key.to_vec(), value)].into()))
            }
            _ => self.write(find),
        }
    }

    /// Tries to become the owner of the queue. If that succeeds, [`QueueStore::open_again`] must follow.
    ///
    /// # Errors
    /// The Redis server cannot be used.
    pub fn take_over(&mut self) -> Result<Owner> {
        let Some(shared) = &mut self.redis else {
            return Ok(Owner::This);
        };
        // The copy is kept while the server is away, because the server may come back empty.
        shared.copy_of_owner = self.disk.take().or(shared.copy_of_owner.take());
        let has_copy = shared.copy_of_owner.as_ref().is_some_and(Disk::is_open);
        let owner = shared.records.take_over(has_copy)?;
        if !shared.records.must_restore {
            shared.copy_of_owner = None;
        }
        Ok(owner)
    }

    /// Opens the store again. This is necessary after an error. Calls `still_alive` from time to time.
    ///
    /// # Errors
    /// See [`QueueStore::files`] and [`QueueStore::redis`].
    pub fn open_again(&mut self, still_alive: &dyn Fn()) -> Result<()> {
        let Some(shared) = &mut self.redis else {
            return self.disk.as_mut().context(NOT_OPEN)?.open_again();
        };
        if let Some(copy) = &mut shared.copy_of_owner {
            shared.records.restore(copy, still_alive)?;
            self.disk = shared.copy_of_owner.take();
            return Ok(());
        }
        let mut copy = Disk::copy(&shared.state)?;
        shared.records.copy_to(&mut copy, still_alive)?;
        self.disk = Some(copy);

        // The server may have lost all its keys.
        let constants = shared.constants.clone();
        self.write(|records| {
            for (key, value) in constants {
                if records.get(&key)?.is_none() {
                    records.put(&key, &value)?;
                }
            }
            Ok(())
        })
    }

    /// Tells the Redis server that this process still serves the queue. Must be called every few seconds.
    ///
    /// # Errors
    /// The server does not answer, or another process has taken over the queue.
    pub fn renew(&mut self) -> Result<()> {
        match &mut self.redis {
            None => Ok(()),
            Some(shared) => shared.records.renew(),
        }
    }

    /// Lets another process take over the queue at once.
    pub fn release(&mut self) {
        if let Some(shared) = &mut self.redis {
            shared.records.release();
        }
    }

    /// Whether new items may be added. Those that exist can be finished and removed in any case.
    ///
    /// # Errors
    /// The Redis server does not answer.
    pub fn has_room(&mut self) -> Result<bool> {
        match &mut self.redis {
            None => Ok(true),
            Some(shared) => shared.records.has_room(),
        }
    }

    /// Restores records that another program has changed on the Redis server, and returns their number. Calls
    /// `still_alive` from time to time.
    ///
    /// # Errors
    /// See [`QueueStore::write`].
    pub fn mend(&mut self, still_alive: &dyn Fn()) -> Result<u64> {
        let Some(shared) = &mut self.redis else {
            return Ok(0);
        };
        let copy = self.disk.as_mut().context(NOT_OPEN)?;
        shared.records.mend(copy, still_alive)
    }

    /// Number of confirmed transactions of this process that the Redis server has lost.
    #[must_use]
    pub fn lost_transactions(&self) -> u64 {
        let shared = self.redis.as_ref();
        shared.map_or(0, |shared| shared.records.lost_transactions)
    }
}

// === impl Recorder ===

impl Records for Recorder<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>> {
        self.records.get(key)
    }

    fn put(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        self.changes.insert(key.to_vec(), Some(value.to_vec()));
        self.records.put(key, value)
    }

    fn remove(&mut self, key: &[u8]) -> Result<()> {
        self.changes.insert(key.to_vec(), None);
        self.records.remove(key)
    }

    fn scan(&self, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<Record>> {
        self.records.scan(from, to, limit)
    }
}
