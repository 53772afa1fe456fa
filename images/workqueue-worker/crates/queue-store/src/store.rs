//! Where the records of a queue are: in files, or on a Redis server with a copy on this machine.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use anyhow::{Context, Result};
use parking_lot::Mutex;
use queue::pipeline::Pipeline;
use queue::records::{IMPORTED, MemoryRecords, Records};
use timestamps::WallMs;

use crate::disk::Disk;
use crate::redis::{
    BlobLocation, Contact, Differences, Owner, Purpose, RedisConfig, TemporaryError,
};
use crate::shared::{Constant, Shared};

/// Error when the records are needed, and this process does not have them.
const NOT_OPEN: &str = "another process serves the queue";

/// The records of a queue.
pub struct QueueStore {
    /// The files of the queue, or a copy of the records on the Redis server. `None` while this process does not own
    /// them.
    disk: Option<Disk>,
    redis: Option<Shared>,
}

impl QueueStore {
    /// Opens the files in the directory `state`.
    ///
    /// # Errors
    /// Another process uses the directory, the disk has failed, or a later version has written the files.
    pub fn files(state: &Path) -> Result<Self> {
        Ok(Self {
            disk: Some(Disk::open(state)?),
            redis: None,
        })
    }

    /// Connects to a Redis server. A process with an API must call [`QueueStore::join`] next. One without an API takes
    /// the queue over at once, unless another process owns it, and copies its records to the directory `state`.
    ///
    /// # Errors
    /// The server cannot be used. If a later call may succeed, the error is [`TemporaryError`].
    pub fn redis(config: &RedisConfig, state: &Path) -> Result<Self> {
        let mut store = Self {
            disk: None,
            redis: Some(Shared::connect(config, state)?),
        };
        if matches!(config.contact, Contact::Unreachable) {
            store.open_if_free()?;
        }
        Ok(store)
    }

    /// Compares the settings of this process with those of a queue on Redis, and takes the queue over unless another
    /// process owns it. Finished items are kept for `retention`.
    ///
    /// # Errors
    /// The settings do not fit the queue, or see [`QueueStore::redis`].
    pub fn join(
        &mut self,
        pipeline: &Pipeline,
        blobs: BlobLocation,
        retention: Duration,
    ) -> Result<()> {
        let Some(shared) = &mut self.redis else {
            return Ok(());
        };
        if !shared.has_copy() {
            shared.records.wait_after_start_of_server();
        }
        shared.records.join(pipeline, blobs, retention)?;
        self.open_if_free()
    }

    fn open_if_free(&mut self) -> Result<()> {
        let owner = self.take_over(&|| {});
        if let Some(shared) = &self.redis {
            // The server may know this process as the owner, even if its response was an error.
            shared.write_process_file()?;
        }
        if owner? == Owner::This {
            self.open_again(&|| {})?;
        }
        if let Some(shared) = &self.redis {
            shared.records.warn_of_risks();
        }
        Ok(())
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
        self.write_for(Purpose::Requests, change)
    }

    /// Does the same as [`QueueStore::write`] for changes that any process makes when it opens the queue. A process
    /// with a later state may overwrite them.
    ///
    /// # Errors
    /// See [`QueueStore::write`].
    pub fn write_at_opening<T>(
        &mut self,
        change: impl FnOnce(&mut dyn Records) -> Result<T>,
    ) -> Result<T> {
        self.write_for(Purpose::Opening, change)
    }

    fn write_for<T>(
        &mut self,
        purpose: Purpose,
        change: impl FnOnce(&mut dyn Records) -> Result<T>,
    ) -> Result<T> {
        let disk = self.disk.as_mut().context(NOT_OPEN)?;
        match &mut self.redis {
            None => disk.write(|records| change(records)),
            Some(shared) => shared.write(disk, purpose, change),
        }
    }

    /// Reads the record that all processes need, also if another process owns the queue. `create` writes the record
    /// with this key if it is missing. If the whole queue on Redis is replaced, `on_change` gets the new value.
    ///
    /// # Errors
    /// `create` or the store has failed, or the owner has not written the record yet ([`TemporaryError`]).
    pub fn constant<T>(
        &mut self,
        key: &[u8],
        create: impl FnOnce(&mut dyn Records) -> Result<T>,
        on_change: impl Fn(&[u8]) -> Result<()> + Send + 'static,
    ) -> Result<T> {
        let read = |records: &mut dyn Records| Ok((create(records)?, records.get(key)?));
        let (result, value) = match &mut self.redis {
            Some(shared) if self.disk.is_none() => {
                let missing = || TemporaryError("another process is creating the queue".to_owned());
                // After an import, the owner changes the record, and removes this mark in the same transaction.
                if shared.records.get(IMPORTED)?.is_some() {
                    return Err(missing().into());
                }
                let value = shared.records.get(key)?.ok_or_else(missing)?;
                read(&mut MemoryRecords([(key.to_vec(), value)].into()))?
            }
            _ => self.write_at_opening(read)?,
        };
        if let Some(shared) = &mut self.redis {
            shared.constant = value.map(|value| Constant {
                record: (key.to_vec(), value),
                on_change: Box::new(on_change),
            });
        }
        Ok(result)
    }

    /// Tries to become the owner of the queue. If that succeeds, [`QueueStore::open_again`] must follow. Calls
    /// `still_alive` from time to time.
    ///
    /// # Errors
    /// The Redis server cannot be used, or has the queue of another pipeline.
    pub fn take_over(&mut self, still_alive: &dyn Fn()) -> Result<Owner> {
        match &mut self.redis {
            None => Ok(Owner::This),
            Some(shared) => shared.take_over(self.disk.take(), still_alive),
        }
    }

    /// Opens the store again. This is necessary after an error. Calls `still_alive` from time to time.
    ///
    /// # Errors
    /// See [`QueueStore::files`] and [`QueueStore::redis`].
    pub fn open_again(&mut self, still_alive: &dyn Fn()) -> Result<()> {
        let Some(shared) = &mut self.redis else {
            return self.disk.as_mut().context(NOT_OPEN)?.open_again();
        };
        self.disk = Some(shared.open(still_alive)?);
        Ok(())
    }

    /// The pipeline with which this process must serve a queue on Redis: its own, or one that was loaded later.
    ///
    /// # Errors
    /// The Redis server cannot be used.
    pub fn pipeline_to_serve(&mut self) -> Result<Option<Pipeline>> {
        match &mut self.redis {
            None => Ok(None),
            Some(shared) => shared.records.pipeline_to_serve(),
        }
    }

    /// Announces to the other processes that this one serves the queue with this pipeline.
    ///
    /// # Errors
    /// See [`QueueStore::renew`].
    pub fn publish(&mut self, pipeline: &Pipeline) -> Result<()> {
        if let Some(shared) = &mut self.redis {
            shared.records.publish(pipeline)?;
            shared.update_differences();
        }
        Ok(())
    }

    /// Notes that this process has read its pipeline again.
    ///
    /// # Errors
    /// The Redis server cannot be used, or has the queue of another pipeline.
    pub fn reload(&mut self, pipeline: &Pipeline) -> Result<()> {
        if let Some(shared) = &mut self.redis {
            shared.records.reload(pipeline)?;
            if self.disk.is_none() {
                shared.update_differences();
            }
        }
        Ok(())
    }

    /// How the settings of this process differ from those with which the queue is served, now and later.
    #[must_use]
    pub fn differences(&self) -> Arc<Mutex<Differences>> {
        let shared = self.redis.as_ref();
        shared.map_or_else(Arc::default, |shared| Arc::clone(&shared.differences))
    }

    /// A text that all processes of a queue on Redis share, and that differs for other queues on that server.
    #[must_use]
    pub fn shared_name(&self) -> Option<String> {
        let prefix = &self.redis.as_ref()?.records.config.prefix;
        // Any prefix must fit into an HTTP header.
        Some(prefix.as_bytes().escape_ascii().to_string())
    }

    /// Whether the owner has stored its settings on the Redis server. Older binaries do not.
    #[must_use]
    pub fn knows_settings_of_owner(&self) -> bool {
        let shared = self.redis.as_ref();
        shared.is_some_and(|shared| shared.records.differences().is_some())
    }

    /// End of the lease of the other process that owns the queue. Each renewal changes it.
    #[must_use]
    pub fn lease_end_of_owner(&self) -> WallMs {
        let shared = self.redis.as_ref();
        shared.map_or(WallMs::ZERO, |shared| shared.records.owner_until)
    }

    /// Whether this process has served the queue, and waits for the Redis server in order to go on.
    #[must_use]
    pub fn waits_with_copy(&self) -> bool {
        self.redis.as_ref().is_some_and(Shared::has_copy)
    }

    /// Renews the lease of this process on the Redis server. Must be called every few seconds.
    ///
    /// # Errors
    /// The server does not respond, or another process has taken over the queue.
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

    /// Does the same as [`QueueStore::release`] at the end of the process. If the Redis server may lack changes, leaves
    /// the copy for the next process in the same state directory.
    pub fn close(&mut self) {
        if let Some(shared) = &mut self.redis {
            shared.close(self.disk.take());
        }
    }

    /// A flag for another thread to set when the process exits. The store then stops waiting for the Redis server, so
    /// that there is time for [`QueueStore::close`].
    #[must_use]
    pub fn ending_flag(&self) -> Arc<AtomicBool> {
        let shared = self.redis.as_ref();
        shared.map_or_else(Arc::default, |shared| shared.records.ending_flag())
    }

    /// The directory with the records or their copy, while this process has them.
    #[must_use]
    pub fn dir(&self) -> Option<&Path> {
        self.disk.as_ref()?.dir()
    }

    /// Whether new items of `bytes` may be added. Those that exist can be finished and removed in any case. A queue in
    /// files keeps a reserve for that if it gets the `free_bytes` of its file system.
    ///
    /// # Errors
    /// The disk has failed, or the Redis server does not respond.
    pub fn has_room(&mut self, bytes: u64, free_bytes: Option<u64>) -> Result<bool> {
        if let Some(shared) = &mut self.redis {
            return shared.records.has_free_memory();
        }
        match self.disk.as_mut().zip(free_bytes) {
            Some((disk, free_bytes)) => disk.has_room(bytes, free_bytes),
            None => Ok(true),
        }
    }

    /// Restores records that another program has changed on the Redis server, and returns their number. Calls
    /// `still_alive` from time to time.
    ///
    /// # Errors
    /// See [`QueueStore::write`].
    pub fn repair(&mut self, still_alive: &dyn Fn()) -> Result<u64> {
        let Some(shared) = &mut self.redis else {
            return Ok(0);
        };
        let copy = self.disk.as_mut().context(NOT_OPEN)?;
        shared.records.repair(copy, still_alive)
    }

    /// Number of confirmed transactions of this process that the Redis server has lost.
    #[must_use]
    pub fn lost_transactions(&self) -> u64 {
        let shared = self.redis.as_ref();
        shared.map_or(0, |shared| shared.records.lost_transactions)
    }
}
