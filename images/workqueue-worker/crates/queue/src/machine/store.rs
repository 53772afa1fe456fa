//! Reads and writes records as JSON. [`key`] lists all kinds of records.

pub(super) mod changed_submissions;
pub(super) mod key;
pub(super) mod remembered;
pub(super) mod stage_record;
pub(super) mod summary;

use anyhow::{Context, Result};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::records::{Records, key_after};

/// Records that are in memory at once while a range of keys is read.
const PAGE_RECORDS: usize = 500;

pub(super) fn read<T: DeserializeOwned>(records: &dyn Records, key: &[u8]) -> Result<Option<T>> {
    let mut value = None;
    records.inspect(key, &mut |bytes| {
        value = Some(serde_json::from_slice(bytes))
    })?;
    value.transpose().with_context(|| {
        let key = String::from_utf8_lossy(key);
        format!(
            "the record {key} of the queue is damaged; restore the queue from a backup or an export"
        )
    })
}

pub(super) fn write(records: &mut dyn Records, key: &[u8], value: &impl Serialize) -> Result<()> {
    records.put(key, &serde_json::to_vec(value)?)
}

/// Calls `look` with the key and the value of each record of a kind.
pub(super) fn each(
    records: &dyn Records,
    kind: u8,
    look: impl FnMut(&[u8], &[u8]) -> Result<()>,
) -> Result<()> {
    each_between(records, key::all(kind), look)
}

/// Calls `look` with the key and the value of each record in a range of keys.
pub(super) fn each_between(
    records: &dyn Records,
    [mut from, to]: [Vec<u8>; 2],
    mut look: impl FnMut(&[u8], &[u8]) -> Result<()>,
) -> Result<()> {
    loop {
        let some = records.scan(&from, &to, PAGE_RECORDS)?;
        let Some((last, _)) = some.last() else {
            return Ok(());
        };
        from = key_after(last);
        for (key, value) in &some {
            look(key, value)?;
        }
    }
}

/// Removes the records of a kind for whose key and value `is_obsolete` holds.
pub(super) fn remove_each(
    records: &mut dyn Records,
    kind: u8,
    is_obsolete: impl Fn(&dyn Records, &[u8], &[u8]) -> Result<bool>,
) -> Result<()> {
    let mut obsolete = Vec::new();
    each(records, kind, |key, value| {
        if is_obsolete(records, key, value)? {
            obsolete.push(key.to_vec());
        }
        Ok(())
    })?;
    obsolete.iter().try_for_each(|key| records.remove(key))
}
