//! Makes the records on the Redis server equal to the owner's copy: after an error of the server, and for `fsck`.
//!
//! The queue itself writes all changes of a transaction or none. So differences come from a server that has gone back
//! to an older state, or from outside, for example from a script that deletes keys.

use anyhow::Result;
use queue::records::{INCOMPLETE, Record, Records as _, key_after};
use redis::cmd;
use tracing::warn;

use super::description::Fields;
use super::keys::{self, HASHES};
use super::{READ_WITHIN, RedisRecords, Transaction};
use crate::disk::Disk;
use crate::pieces::END_OF_PIECES;
use crate::recorder::Changes;

/// Records that are read from the copy at a time.
const CHUNK: usize = 10_000;
/// Repairs up to this size are written in one transaction.
const TRANSACTION_BYTES: usize = 2 * 1024 * 1024;

/// The changes that make the server equal to the copy.
#[derive(Default)]
struct Repairs {
    /// The changes that were not written yet, and their size.
    pending: Changes,
    pending_bytes: usize,
    /// Number of all records that were different.
    count: u64,
    /// Number of records in the copy.
    copy_count: usize,
    /// Whether a part of the changes was written, so that the server has the record [`INCOMPLETE`].
    has_begun: bool,
}

impl RedisRecords {
    /// Writes what the server lacks after a takeover with a copy. Calls `still_alive` from time to time.
    pub(crate) fn restore(&mut self, copy: &mut Disk, still_alive: &dyn Fn()) -> Result<()> {
        // Until the last record is written, the description keeps the history of the older state.
        let mut fields = self.history.fields()?;
        fields.push(("restored_by", String::new()));

        if self.equal_owners.contains(&self.owner) && self.has_all_records()? {
            let changes = Changes::new();
            return self.commit_opening(Transaction { changes, fields });
        }

        let repairs = self.compare(copy, still_alive)?;
        let records = self.finish(repairs, copy, fields)?;
        if records > 0 {
            // Users may name this target in `--log`, and in queries of their logs.
            warn!(
                target: "workqueue_worker::store::redis::mend",
                records,
                "the Redis server had an older state of the queue, or had lost it; the records were written again \
                 from the copy of this process"
            );
        }
        Ok(())
    }

    /// Makes the records on the server equal to those of the copy, and returns how many were different. Calls
    /// `still_alive` from time to time.
    pub(crate) fn repair(&mut self, copy: &mut Disk, still_alive: &dyn Fn()) -> Result<u64> {
        let repairs = self.compare(copy, still_alive)?;
        self.finish(repairs, copy, Fields::new())
    }

    /// Whether the server has as many records as its transactions have left there. It may have evicted some.
    fn has_all_records(&mut self) -> Result<bool> {
        let mut count = 0;
        for number in 0..HASHES {
            let key = keys::records(&self.config.prefix, number);
            count += self.server.call(READ_WITHIN, |connection| {
                cmd("HLEN").arg(&key).query::<u64>(connection)
            })?;
            self.renew()?;
        }
        Ok(self.describe()?.records == Some(count))
    }

    /// Finds the records that differ. If there are many, some of them are written already.
    fn compare(&mut self, copy: &mut Disk, still_alive: &dyn Fn()) -> Result<Repairs> {
        self.equal_owners.clear();
        let mut repairs = Repairs::default();
        let mut stored_count = 0;
        for number in 0..HASHES {
            let stored = self.read_hash(number)?;
            let (changes, kept) = copy.write(|copy| {
                let mut changes = Changes::new();
                let mut kept = 0;
                for (key, value) in stored {
                    let expected = copy.get(&key)?;
                    kept += usize::from(expected.is_some());
                    if expected.as_ref() != Some(&value) {
                        changes.insert(key, expected);
                    }
                }
                Ok((changes, kept))
            })?;
            stored_count += kept;
            self.add_repair(&mut repairs, changes)?;
            still_alive();
        }

        // Searching for missing records takes many calls, so they are counted first.
        for_each_chunk(copy, |records| {
            repairs.copy_count += records.len();
            still_alive();
            self.renew()
        })?;
        if repairs.copy_count == stored_count {
            return Ok(repairs);
        }
        for_each_chunk(copy, |records| {
            let missing = self.missing(records)?;
            still_alive();
            self.add_repair(&mut repairs, missing)
        })?;
        Ok(repairs)
    }

    /// Adds changes to the repairs, and writes those that fill a transaction.
    fn add_repair(&mut self, repairs: &mut Repairs, changes: Changes) -> Result<()> {
        for (key, value) in changes {
            repairs.count += u64::from(key != INCOMPLETE);
            repairs.pending_bytes += key.len() + value.as_ref().map_or(0, Vec::len);
            repairs.pending.insert(key, value);
            if repairs.pending_bytes < TRANSACTION_BYTES {
                continue;
            }

            let mut changes = std::mem::take(&mut repairs.pending);
            // If this process fails meanwhile, the mark keeps others from serving a mixture of two states.
            changes.insert(INCOMPLETE.to_vec(), Some(Vec::new()));
            repairs.pending_bytes = 0;
            repairs.has_begun = true;
            let fields = Fields::new();
            self.commit_transaction(Transaction { changes, fields })?;
        }
        self.renew()
    }

    /// Writes the last repairs together with these fields. Returns the number of records that were different.
    fn finish(&mut self, repairs: Repairs, copy: &mut Disk, mut fields: Fields) -> Result<u64> {
        let mut changes = repairs.pending;
        if repairs.has_begun {
            let mark = copy.write(|copy| copy.get(INCOMPLETE))?;
            changes.insert(INCOMPLETE.to_vec(), mark);
        }
        fields.push(("records", repairs.copy_count.to_string()));
        self.commit_transaction(Transaction { changes, fields })?;
        self.equal_owners = vec![self.owner.clone()];
        Ok(repairs.count)
    }

    /// Returns the records of this list that the server does not have.
    fn missing(&mut self, records: Vec<Record>) -> Result<Changes> {
        let mut by_hash = vec![Vec::new(); HASHES];
        for record in records {
            by_hash[keys::hash_number(&record.0)].push(record);
        }

        let mut missing = Changes::new();
        for (number, records) in by_hash.into_iter().enumerate() {
            if records.is_empty() {
                continue;
            }
            let mut command = cmd("HMGET");
            command.arg(keys::records(&self.config.prefix, number));
            for (key, _) in &records {
                command.arg(key.as_slice());
            }
            let values: Vec<Option<Vec<u8>>> = self
                .server
                .call(READ_WITHIN, |connection| command.query(connection))?;
            for ((key, value), stored) in records.into_iter().zip(values) {
                if stored.is_none() {
                    missing.insert(key, Some(value));
                }
            }
        }
        Ok(missing)
    }
}

/// Calls `take` with all records of the copy, some at a time.
fn for_each_chunk(copy: &mut Disk, mut take: impl FnMut(Vec<Record>) -> Result<()>) -> Result<()> {
    let mut from = Vec::new();
    loop {
        let records = copy.write(|copy| copy.scan(&from, END_OF_PIECES, CHUNK))?;
        let Some((last_key, _)) = records.last() else {
            return Ok(());
        };
        from = key_after(last_key);
        take(records)?;
    }
}
