//! Lists the changes of a transaction, so that they can be sent to a Redis server, or be undone if that fails.

use std::collections::BTreeMap;

use anyhow::Result;
use queue::records::{Record, Records};

/// New values by their keys. `None` removes the record.
pub(crate) type Changes = BTreeMap<Vec<u8>, Option<Vec<u8>>>;

/// Records within a transaction.
pub(crate) struct Recorder<'a> {
    records: &'a mut dyn Records,
    pub(crate) changes: Changes,
    /// The changes that undo the transaction.
    pub(crate) undo: Changes,
}

impl<'a> Recorder<'a> {
    pub(crate) fn new(records: &'a mut dyn Records) -> Self {
        Self {
            records,
            changes: Changes::new(),
            undo: Changes::new(),
        }
    }

    fn record(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<()> {
        let earlier_change = self.changes.insert(key.to_vec(), value.map(<[u8]>::to_vec));
        if earlier_change.is_none() {
            self.undo.insert(key.to_vec(), self.records.get(key)?);
        }
        Ok(())
    }
}

impl Records for Recorder<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>> {
        self.records.get(key)
    }

    fn put(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        self.record(key, Some(value))?;
        self.records.put(key, value)
    }

    fn remove(&mut self, key: &[u8]) -> Result<()> {
        self.record(key, None)?;
        self.records.remove(key)
    }

    fn scan(&self, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<Record>> {
        self.records.scan(from, to, limit)
    }
}

/// Makes these changes to the records.
pub(crate) fn apply(records: &mut dyn Records, changes: &Changes) -> Result<()> {
    for (key, value) in changes {
        match value {
            Some(value) => records.put(key, value)?,
            None => records.remove(key)?,
        }
    }
    Ok(())
}
