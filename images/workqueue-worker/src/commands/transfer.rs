//! Writes a whole queue to a file, and reads it from there: to move it to another store, or as a backup.
//!
//! The file begins with a line that names its format. Each record has the lengths of its key and value (4 bytes
//! each, big-endian), the key and the value. Behind the last record are a length of `u32::MAX`, and the number of
//! records (8 bytes).

use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, Result, bail, ensure};
use clap::ArgMatches;

use crate::config::Args;
use crate::queue::{IMPORT_UNFINISHED, is_item};
use crate::store::queue_store::QueueStore;
use crate::store::{INCOMPLETE, LAST_KEY, Record, key_after};

const FIRST_LINE: &[u8] = b"workqueue-worker export 1\n";
/// Stands in place of the length of a key behind the last record.
const END: u32 = u32::MAX;
/// Records in one transaction.
const CHUNK: usize = 1000;

/// Writes all records of the queue in `--store` to a file, and prints the number of items.
///
/// # Errors
/// The queue is in use, or the file cannot be written.
pub(crate) fn export(matches: &ArgMatches, args: &Args) -> Result<ExitCode> {
    let path = file(matches)?;
    let mut store = args.open_store_alone()?;
    let first_record = store.write(|records| records.scan(&[], LAST_KEY, 1))?;
    match first_record.first() {
        None => bail!("there is no queue in --store; check the folder, or --redis-prefix"),
        Some((key, _)) if key == INCOMPLETE => bail!(IMPORT_UNFINISHED),
        Some(_) => {}
    }

    let part = part_of(path);
    let items = write_file(&mut store, &part)
        .with_context(|| format!("writing {} failed", path.display()))?;
    fs::rename(&part, path).with_context(|| format!("writing {} failed", path.display()))?;
    writeln!(io::stdout(), "items={items}")?;
    Ok(ExitCode::SUCCESS)
}

/// Reads such a file into the empty queue in `--store`, and prints the number of items.
///
/// # Errors
/// The queue is in use or not empty, or the file cannot be read or is incomplete.
pub(crate) fn import(matches: &ArgMatches, args: &Args) -> Result<ExitCode> {
    let path = file(matches)?;
    // An incomplete file is refused before anything is written.
    let mut expected = 0;
    read_file(path, |(key, _)| {
        expected += u64::from(is_item(&key));
        Ok(())
    })?;

    let mut store = args.open_store_alone()?;
    ensure!(
        may_be_replaced(&mut store)?,
        "the queue in --store is not empty; import into a new one"
    );
    // If this process is killed, the mark keeps the incomplete queue from being served.
    store.write(|records| records.put(INCOMPLETE, b""))?;
    remove_all_but_mark(&mut store)?;

    let mut chunk = Vec::new();
    read_file(path, |record| {
        chunk.push(record);
        if chunk.len() == CHUNK {
            write_records(&mut store, &mut chunk)?;
        }
        Ok(())
    })?;
    write_records(&mut store, &mut chunk)?;

    // The records on a Redis server are compared with the copy, in which the items are counted.
    store.mend(&|| {})?;
    let mut items = 0;
    for_each_record(&mut store, |(key, _)| {
        items += u64::from(is_item(key));
        Ok(())
    })?;
    ensure!(
        items == expected,
        "the file has {expected} items, and the queue has {items}; repeat the import"
    );
    store.write(|records| records.remove(INCOMPLETE))?;
    writeln!(io::stdout(), "items={items}")?;
    Ok(ExitCode::SUCCESS)
}

/// Whether a queue has never had an item, or has only the rest of an interrupted import.
fn may_be_replaced(store: &mut QueueStore) -> Result<bool> {
    /// A queue that was only started has its summary, and the place of its blobs.
    const UNUSED_RECORDS: usize = 2;
    store.write(|records| {
        let is_unused = records.scan(&[], LAST_KEY, UNUSED_RECORDS + 1)?.len() <= UNUSED_RECORDS;
        Ok(is_unused || records.get(INCOMPLETE)?.is_some())
    })
}

/// Calls `take` for each record of a queue, in the order of their keys.
fn for_each_record(
    store: &mut QueueStore,
    mut take: impl FnMut(&Record) -> Result<()>,
) -> Result<()> {
    let mut from = Vec::new();
    loop {
        store.renew()?;
        let records = store.write(|records| records.scan(&from, LAST_KEY, CHUNK))?;
        records.iter().try_for_each(&mut take)?;
        let Some((last_key, _)) = records.last() else {
            return Ok(());
        };
        from = key_after(last_key);
    }
}

fn file(matches: &ArgMatches) -> Result<&PathBuf> {
    matches.get_one("file").context("missing argument FILE")
}

/// Name of the file until it is complete.
fn part_of(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".part");
    name.into()
}

/// Writes all records to a new file, and returns the number of items.
fn write_file(store: &mut QueueStore, path: &Path) -> Result<u64> {
    let file = File::create(path)?;
    let mut output = BufWriter::new(file);
    output.write_all(FIRST_LINE)?;

    let mut records_written = 0_u64;
    let mut items = 0;
    for_each_record(store, |(key, value)| {
        output.write_all(&u32::try_from(key.len())?.to_be_bytes())?;
        output.write_all(&u32::try_from(value.len())?.to_be_bytes())?;
        output.write_all(key)?;
        output.write_all(value)?;
        records_written += 1;
        items += u64::from(is_item(key));
        Ok(())
    })?;
    output.write_all(&END.to_be_bytes())?;
    output.write_all(&records_written.to_be_bytes())?;
    output.into_inner()?.sync_all()?;
    Ok(items)
}

/// Calls `take` for each record of a file.
fn read_file(path: &Path, mut take: impl FnMut(Record) -> Result<()>) -> Result<()> {
    let doing = || format!("reading {} failed", path.display());
    let mut input = BufReader::new(File::open(path).with_context(doing)?);
    let mut first_line = [0; FIRST_LINE.len()];
    let is_export = input.read_exact(&mut first_line).is_ok() && first_line == FIRST_LINE;
    ensure!(
        is_export,
        "{} was not written by `export` of this version",
        path.display()
    );

    let incomplete = || format!("{} is incomplete; export the queue again", path.display());
    let mut records = 0_u64;
    loop {
        let key_length = number(&mut input).with_context(incomplete)?;
        if key_length == END {
            break;
        }
        let value_length = number(&mut input).with_context(incomplete)?;
        let key = bytes(&mut input, key_length).with_context(incomplete)?;
        let value = bytes(&mut input, value_length).with_context(incomplete)?;
        take((key, value))?;
        records += 1;
    }
    let mut expected = [0; 8];
    input.read_exact(&mut expected).with_context(incomplete)?;
    if u64::from_be_bytes(expected) != records {
        bail!(incomplete());
    }
    Ok(())
}

fn number(input: &mut impl Read) -> io::Result<u32> {
    let mut bytes = [0; 4];
    input.read_exact(&mut bytes)?;
    Ok(u32::from_be_bytes(bytes))
}

/// Reads this number of bytes. A damaged length does not reserve memory.
fn bytes(input: &mut impl Read, length: u32) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    input.take(length.into()).read_to_end(&mut bytes)?;
    if bytes.len() < length as usize {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(bytes)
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
