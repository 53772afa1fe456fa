//! Exports all records of a queue, and replaces them with those of an export.

use std::io::{self, Read, Write};
use std::time::UNIX_EPOCH;

use anyhow::{Result, ensure};
use queue::is_item;
use queue::records::{IMPORTED, INCOMPLETE, LAST_KEY, Record, Records, key_after};

use crate::store::QueueStore;
pub use crate::stream::read;
use crate::stream::{self, CHUNK};

/// The version of a saved state that contains this stream.
pub const STATE_VERSION: u32 = 1;

/// How the records of an import relate to the queue that has written them.
#[derive(Clone, Copy, Eq, PartialEq)]
pub enum Lineage {
    /// The same queue continues after a restart.
    Restart,
    /// The original may still exist, so the first start must take a new directory for blobs.
    Copy,
}

/// Writes all records, and returns the number of items. Calls `still_alive` from time to time.
pub fn write(
    store: &mut QueueStore,
    output: &mut impl Write,
    still_alive: &dyn Fn(),
) -> Result<u64> {
    let scan = |from: &[u8]| {
        still_alive();
        store.renew()?;
        store.write(|records| exported_records(records, from, CHUNK))
    };
    stream::write(scan, output)
}

/// Replaces all records of a queue by those of a stream, and returns the number of items. Error messages call the
/// stream `name`.
pub fn import(
    store: &mut QueueStore,
    input: &mut impl Read,
    name: &str,
    lineage: Lineage,
) -> Result<u64> {
    // If this process is killed, the mark keeps the incomplete queue from being served.
    store.write(|records| records.put(INCOMPLETE, b""))?;
    remove_all_but_mark(store)?;

    let mut expected = 0;
    let mut chunk = Vec::new();
    read(input, name, |record| {
        expected += u64::from(is_item(&record.0));
        chunk.push(record);
        if chunk.len() == CHUNK {
            write_records(store, &mut chunk)?;
        }
        Ok(())
    })?;
    if lineage == Lineage::Copy {
        let now_ms = UNIX_EPOCH.elapsed().unwrap_or_default().as_millis();
        chunk.push((IMPORTED.to_vec(), now_ms.to_string().into_bytes()));
    }
    write_records(store, &mut chunk)?;

    // The items are counted in the local copy, so the Redis server must have the same records.
    store.repair(&|| {})?;
    let items = write(store, &mut io::sink(), &|| {})?;
    ensure!(
        items == expected,
        "{name} has {expected} items, but the queue has {items} after the import; repeat the import"
    );
    store.write(|records| records.remove(INCOMPLETE))?;
    Ok(items)
}

/// Removes what a failed [`import`] has written, so that the queue is empty. Other records stay.
pub fn discard_unfinished(store: &mut QueueStore) -> Result<()> {
    store.open_again(&|| {})?;
    if store.write(|records| records.get(INCOMPLETE))?.is_none() {
        return Ok(());
    }
    remove_all_but_mark(store)?;
    store.write(|records| records.remove(INCOMPLETE))
}

/// Whether a queue has never had an item, or has only the records left by an interrupted import.
pub fn may_be_replaced(store: &mut QueueStore) -> Result<bool> {
    /// A queue that was only started has its summary, and the place of its blobs.
    const UNUSED_RECORDS: usize = 2;
    store.write(|records| {
        let is_unused = exported_records(records, &[], UNUSED_RECORDS + 2)?.len() <= UNUSED_RECORDS;
        Ok(is_unused || records.get(INCOMPLETE)?.is_some())
    })
}

/// Reads up to `count` records from a key on. The mark of a copy is left out, because each import sets it again.
fn exported_records(records: &dyn Records, from: &[u8], count: usize) -> Result<Vec<Record>> {
    let mut found = records.scan(from, LAST_KEY, count)?;
    found.retain(|(key, _)| key != IMPORTED);
    Ok(found)
}

/// Writes records in one transaction, and empties the list.
fn write_records(store: &mut QueueStore, chunk: &mut Vec<Record>) -> Result<()> {
    store.write(|records| {
        chunk
            .drain(..)
            .try_for_each(|(key, value)| records.put(&key, &value))
    })
}

/// Removes all records that follow the mark of an import, which is the first one.
fn remove_all_but_mark(store: &mut QueueStore) -> Result<()> {
    loop {
        let removed = store.write(|records| {
            let found = records.scan(&key_after(INCOMPLETE), LAST_KEY, CHUNK)?;
            for (key, _) in &found {
                records.remove(key)?;
            }
            Ok(found.len())
        })?;
        if removed == 0 {
            return Ok(());
        }
    }
}
