//! The records of the queue: an ordered map of bytes. The changes of a transaction are saved together.

use std::collections::BTreeMap;

use anyhow::Result;

/// Records by their keys. After a crash, either all changes of a transaction are there, or none.
pub trait Records {
    /// Reads a record.
    ///
    /// # Errors
    /// The disk has failed. This holds for all methods.
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>>;

    /// Calls `look` with the value of a record, if there is one. A store may do this without copying the value.
    ///
    /// # Errors
    /// See [`Records::get`].
    fn inspect(&self, key: &[u8], look: &mut dyn FnMut(&[u8])) -> Result<()> {
        if let Some(value) = self.get(key)? {
            look(&value);
        }
        Ok(())
    }

    /// Writes a record.
    ///
    /// # Errors
    /// See [`Records::get`].
    fn put(&mut self, key: &[u8], value: &[u8]) -> Result<()>;

    /// Removes a record, if it is there.
    ///
    /// # Errors
    /// See [`Records::get`].
    fn remove(&mut self, key: &[u8]) -> Result<()>;

    /// Returns the first records with keys from `from` up to, but without, `to`, at most `limit` of them.
    ///
    /// # Errors
    /// See [`Records::get`].
    fn scan(&self, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<Record>>;
}

/// Key of a record that exists while a queue is being filled, as by `import`. All other keys are greater.
pub const INCOMPLETE: &[u8] = b"!incomplete";

/// Key of a record that exists from the command `import` to the first start. The original queue may still be running.
/// The record has the time of the import in milliseconds as text, unless an older binary has written it.
pub const IMPORTED: &[u8] = b"blobs-imported";
/// Greater than all keys.
pub const LAST_KEY: &[u8] = &[0xff];

/// The smallest key that is greater than this one.
#[must_use]
pub fn key_after(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}

/// Key and value.
pub type Record = (Vec<u8>, Vec<u8>);

/// Records in memory.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct MemoryRecords(pub BTreeMap<Vec<u8>, Vec<u8>>);

impl Records for MemoryRecords {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>> {
        Ok(self.0.get(key).cloned())
    }

    fn put(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        self.0.insert(key.to_vec(), value.to_vec());
        Ok(())
    }

    fn remove(&mut self, key: &[u8]) -> Result<()> {
        self.0.remove(key);
        Ok(())
    }

    fn scan(&self, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<Record>> {
        if from >= to {
            return Ok(Vec::new());
        }
        Ok(self
            .0
            .range(from.to_vec()..to.to_vec())
            .take(limit)
            .map(|(key, value)| (key.clone(), value.clone()))
            .collect())
    }
}
