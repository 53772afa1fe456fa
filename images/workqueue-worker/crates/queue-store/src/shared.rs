//! A queue that several processes share: its records on a Redis server, and the copy of this process.
//!
//! The copy has exactly the confirmed transactions. After an error it is kept until the server is known to have all of
//! them. If the server has an older state, the copy is written to it. If each has changes that the other lacks, the
//! copy is saved in a file.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result, bail};
use parking_lot::Mutex;
use queue::records::{MemoryRecords, Record, Records};
use queue::{SUMMARY_KEY, has_had_items};
use tracing::{error, warn};

use crate::disk::{self, Disk};
use crate::file_names::PROCESS_FILE;
use crate::kept_copies;
use crate::pieces::{Pieces, has_pieces, is_piece};
use crate::recorder::{Recorder, apply};
use crate::redis::{
    CopyState, Description, Differences, Owner, Purpose, RedisConfig, RedisRecords, TemporaryError,
    random_name,
};

const LOG_TARGET: &str = "workqueue_worker::store::shared";
/// How often a takeover is tried at once if the queue changes between the decision and the call.
const ATTEMPTS_MAX: u32 = 5;

/// Records that other processes can take over.
pub(crate) struct Shared {
    pub(crate) records: RedisRecords,
    /// Directory for the copy.
    state: PathBuf,
    /// The copy from the time when this process was the owner, until it was compared with the server.
    copy: Option<Disk>,
    /// Whether the next process in the same state directory would find this copy.
    is_copy_saved: bool,
    pub(crate) constant: Option<Constant>,
    pub(crate) differences: Arc<Mutex<Differences>>,
    /// Lock that keeps other processes out of this directory, as long as the file is open.
    _lock: File,
}

/// A record that all processes need, and that only changes when the whole queue is replaced.
pub(crate) struct Constant {
    pub(crate) record: Record,
    pub(crate) on_change: Box<OnChange>,
}

/// Gets the new value of a [`Constant`].
type OnChange = dyn Fn(&[u8]) -> Result<()> + Send;

// === impl Shared ===

impl Shared {
    /// Connects to the server, and opens the copy that an earlier process has saved in the directory `state`.
    pub(crate) fn connect(config: &RedisConfig, state: &Path) -> Result<Self> {
        disk::create_dir(state)
            .with_context(|| format!("creating the state directory {} failed", state.display()))?;
        let lock = disk::lock(state)?;

        let predecessor = fs::read_to_string(state.join(PROCESS_FILE)).unwrap_or_default();
        let mut shared = Self {
            records: RedisRecords::connect(config, random_name()?, predecessor)?,
            state: state.to_owned(),
            copy: None,
            is_copy_saved: false,
            constant: None,
            differences: Arc::default(),
            _lock: lock,
        };
        if let Some((copy, label)) = Disk::saved_copy(state)? {
            shared.copy = Some(copy);
            shared.is_copy_saved = true;
            if !shared.records.adopt_copy(&label)? {
                shared.keep_copy_in_file(&|| {})?;
            }
        }
        Ok(shared)
    }

    /// Lets the next process in the same state directory know that this one has ended.
    pub(crate) fn write_process_file(&self) -> Result<()> {
        let path = self.state.join(PROCESS_FILE);
        fs::write(&path, &self.records.process).with_context(|| {
            let path = path.display();
            format!("writing the id of this process to {path} failed")
        })
    }

    pub(crate) fn has_copy(&self) -> bool {
        self.copy.is_some()
    }

    /// Makes changes to the copy and on the server. If the server does not confirm them, the copy stays as it was.
    pub(crate) fn write<T>(
        &mut self,
        copy: &mut Disk,
        purpose: Purpose,
        change: impl FnOnce(&mut dyn Records) -> Result<T>,
    ) -> Result<T> {
        self.records.ensure_owned()?;
        let (result, changes, undo) = copy.write(|records| {
            let mut recorder = Recorder::new(records);
            let result = change(&mut Pieces::new(&mut recorder)?)?;
            Ok((result, recorder.changes, recorder.undo))
        })?;
        // The keys of pieces are greater than all others.
        let changes_pieces = changes.keys().next_back().is_some_and(|key| is_piece(key));
        let removes_last_piece = changes_pieces && !copy.write(|records| has_pieces(records))?;
        if let Err(error) = self.records.commit(changes, purpose, removes_last_piece) {
            copy.write(|records| apply(records, &undo))?;
            return Err(error);
        }
        Ok(result)
    }

    /// Tries to become the owner. `copy` has the records if this process has served the queue until now.
    pub(crate) fn take_over(
        &mut self,
        copy: Option<Disk>,
        still_alive: &dyn Fn(),
    ) -> Result<Owner> {
        self.records.forget_lease();
        self.copy = copy.or(self.copy.take()).filter(Disk::is_open);

        let owner = self.find_owner(still_alive);
        match owner {
            Ok(Owner::This) => {}
            Ok(Owner::Other(_) | Owner::Unreachable) => self.update_differences(),
            Err(_) => self.save_copy(),
        }
        owner
    }

    fn find_owner(&mut self, still_alive: &dyn Fn()) -> Result<Owner> {
        for _ in 0..ATTEMPTS_MAX {
            let stored = self.records.describe()?;
            let is_taken = match self.compare_copy(&stored)? {
                Some(CopyState::Complete) => self.records.take_over_to_restore(&stored)?,
                Some(CopyState::Undecided) => return self.follow(&stored),
                copy_state => {
                    if copy_state == Some(CopyState::Diverged) {
                        self.keep_copy_in_file(still_alive)?;
                    }
                    self.discard_copy()?;
                    self.records.continue_from(&stored);

                    self.records.compare_settings(&stored)?;
                    if !self.records.is_free(&stored) {
                        return self.follow(&stored);
                    }
                    self.records.take_over_to_read(&stored)?
                }
            };
            if is_taken {
                return Ok(Owner::This);
            }
        }
        let reason = "another process changes the queue while this one takes it over";
        Err(TemporaryError(reason.to_owned()).into())
    }

    /// Returns `None` if this process has no copy.
    fn compare_copy(&mut self, stored: &Description) -> Result<Option<CopyState>> {
        if let Some(changes) = self.records.take_arrived_changes(stored) {
            self.stop_saving_copy()?;
            if let Some(copy) = &mut self.copy {
                copy.write(|records| apply(records, &changes))?;
            }
        }
        let Some(copy) = &mut self.copy else {
            return Ok(None);
        };
        let copy_state = self.records.compare_copy(stored);
        if copy_state != CopyState::Diverged {
            return Ok(Some(copy_state));
        }

        // A queue that has never had an item gives way to the other one.
        if !copy.write(|records| has_had_items(records))? {
            return Ok(Some(CopyState::Outdated));
        }
        let mut on_server = MemoryRecords::default();
        if let Some(summary) = self.records.get(SUMMARY_KEY)? {
            on_server.put(SUMMARY_KEY, &summary)?;
        }
        if !has_had_items(&on_server)? {
            return Ok(Some(CopyState::Complete));
        }
        Ok(Some(CopyState::Diverged))
    }

    /// Returns the records after a takeover: the copy that was kept, or a new one. Afterwards the server has the same.
    pub(crate) fn open(&mut self, still_alive: &dyn Fn()) -> Result<Disk> {
        if let Some(copy) = &mut self.copy {
            // The other processes need this record while the rest is written, so it comes first.
            if let Some(constant) = &self.constant {
                let key = &constant.record.0;
                let value = copy.write(|records| records.get(key))?;
                let changes = [(key.clone(), value)].into();
                self.records.commit(changes, Purpose::Opening, false)?;
            }
            self.records.restore(copy, still_alive)?;
            self.stop_saving_copy()?;
        }
        if let Some(copy) = self.copy.take() {
            return Ok(copy);
        }

        let mut copy = Disk::copy(&self.state)?;
        self.records.copy_to(&mut copy, &self.state, still_alive)?;
        if let Some(constant) = &self.constant {
            // If the server has lost all its keys, the new queue gets the value that the other processes know.
            let (key, known_value) = constant.record.clone();
            let value = self.write(&mut copy, Purpose::Opening, |records| {
                if let Some(value) = records.get(&key)? {
                    return Ok(value);
                }
                records.put(&key, &known_value)?;
                Ok(known_value)
            })?;
            self.set_constant(value)?;
        }
        Ok(copy)
    }

    /// Ends the lease. If the server does not confirm that it has all transactions, saves the copy.
    pub(crate) fn close(&mut self, copy: Option<Disk>) {
        if !self.records.release() {
            self.copy = copy.or(self.copy.take()).filter(Disk::is_open);
            self.save_copy();
        }
    }

    /// Lets the copy survive the end of this process, because the server may come back without the queue.
    fn save_copy(&mut self) {
        let Some(copy) = self.copy.as_mut().filter(|_| !self.is_copy_saved) else {
            return;
        };
        // After an error, further attempts would only fill the log.
        self.is_copy_saved = true;
        let label = self.records.copy_label();
        if let Err(error) = label.and_then(|label| copy.save_copy(&self.state, &label)) {
            warn!(
                target: LOG_TARGET,
                error = format!("{error:#}"),
                "the copy of the queue could not be saved; if this process ends and the Redis server comes back \
                 without its latest changes, they are lost"
            );
        }
    }

    fn stop_saving_copy(&mut self) -> Result<()> {
        if self.is_copy_saved {
            Disk::forget_saved_copy(&self.state)?;
            self.is_copy_saved = false;
        }
        Ok(())
    }

    fn discard_copy(&mut self) -> Result<()> {
        self.stop_saving_copy()?;
        self.copy = None;
        Ok(())
    }

    /// Moves the copy into a file for `import`. After an error, the copy stays.
    fn keep_copy_in_file(&mut self, still_alive: &dyn Fn()) -> Result<()> {
        let Some(copy) = &mut self.copy else {
            bail!("this process has no copy of the queue");
        };
        let (file, items) = kept_copies::write(copy, &self.state, still_alive)?;
        error!(target: LOG_TARGET, items, "{}", kept_copies::advice(&file));
        self.discard_copy()
    }

    /// Leaves the queue to its owner, and returns how to reach that process.
    fn follow(&mut self, stored: &Description) -> Result<Owner> {
        if let Some(constant) = &self.constant
            && let Some(value) = self.records.get(&constant.record.0)?
        {
            self.set_constant(value)?;
        }
        self.records.follow(stored)
    }

    fn set_constant(&mut self, value: Vec<u8>) -> Result<()> {
        if let Some(constant) = &mut self.constant
            && constant.record.1 != value
        {
            (constant.on_change)(&value)?;
            constant.record.1 = value;
        }
        Ok(())
    }

    /// Logs new differences between the settings of this process and those of the queue, and shows them to other
    /// threads.
    pub(crate) fn update_differences(&self) {
        let differences = self.records.differences().unwrap_or_default();
        let previous = std::mem::replace(&mut *self.differences.lock(), differences.clone());
        for difference in differences.all() {
            if previous.all().all(|known| known != difference) {
                warn!(
                    target: LOG_TARGET,
                    difference,
                    "the processes of the queue have different settings"
                );
            }
        }
    }
}
