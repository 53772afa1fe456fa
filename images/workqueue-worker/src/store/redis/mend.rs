//! Makes the records on the Redis server equal to the owner's copy: for `fsck`, or if the server has lost them all.
//!
//! The queue itself writes all changes of a transaction or none. So differences come from outside, for example from a
//! script that deletes keys.

use anyhow::Result;
use redis::cmd;
use tracing::warn;

use super::keys::{self, HASHES};
use super::{READ_WITHIN, RedisRecords};
use crate::store::disk::Disk;
use crate::store::queue_store::Changes;
use crate::store::{INCOMPLETE, LAST_KEY, Record, Records as _, key_after};

/// Records that are read from the copy at a time.
const CHUNK: usize = 10_000;

impl RedisRecords {
    /// Writes the whole copy to a server that has lost the queue. Calls `still_alive` from time to time.
    pub(in crate::store) fn restore(
        &mut self,
        copy: &mut Disk,
        still_alive: &dyn Fn(),
    ) -> Result<()> {
        warn!(
            "the Redis server has lost the whole queue; writing it again from the copy of this process"
        );
        // If this process fails meanwhile, the mark keeps others from serving a part of the queue.
        copy.write(|copy| copy.put(INCOMPLETE, b""))?;
        self.commit([(INCOMPLETE.to_vec(), Some(Vec::new()))].into())?;
        self.mend(copy, still_alive)?;
        self.commit([(INCOMPLETE.to_vec(), None)].into())?;
        copy.write(|copy| copy.remove(INCOMPLETE))?;
        self.must_restore = false;
        Ok(())
    }

    /// Makes the records on the server equal to those of the copy, and returns how many were different. Calls
    /// `still_alive` from time to time.
    pub(in crate::store) fn mend(
        &mut self,
        copy: &mut Disk,
        still_alive: &dyn Fn(),
    ) -> Result<u64> {
        let mut mended = 0;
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
            mended += changes.len() as u64;
            self.commit(changes)?;
            self.renew()?;
            still_alive();
        }

        // Searching for missing records takes many calls, so they are counted first.
        let mut copy_count = 0;
        for_each_chunk(copy, |records| {
            copy_count += records.len();
            still_alive();
            self.renew()
        })?;
        if copy_count == stored_count {
            return Ok(mended);
        }
        for_each_chunk(copy, |records| {
            let missing = self.missing(records)?;
            mended += missing.len() as u64;
            still_alive();
            self.commit(missing)?;
            self.renew()
        })?;
        Ok(mended)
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
        let records = copy.write(|copy| copy.scan(&from, LAST_KEY, CHUNK))?;
        let Some((last_key, _)) = records.last() else {
            return Ok(());
        };
        from = key_after(last_key);
        take(records)?;
    }
}
