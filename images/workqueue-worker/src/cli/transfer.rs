//! Writes a whole queue to a file, and reads it from there: to move it to another store, or as a backup.

use std::fs::File;
use std::io::{BufRead, BufReader, BufWriter, Read};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, Result, bail, ensure};
use queue::IMPORT_UNFINISHED;
use queue::records::{INCOMPLETE, LAST_KEY};
use queue_store::QueueStore;
use queue_store::export::{self, Lineage};

use super::checksum;
use super::gc::ADOPTION_ADVICE;
use crate::config::Args;
use crate::{IMAGE, print};

/// Writes all records of the queue in `--store` to a file, and prints the number of items.
///
/// # Errors
/// The queue is in use, or the file cannot be written.
pub(crate) fn export(path: &Path, args: &Args) -> Result<ExitCode> {
    let mut store = args.open_store_alone()?;
    let first_record = store.write(|records| records.scan(&[], LAST_KEY, 1))?;
    match first_record.first() {
        None => bail!("there is no queue in --store; check the directory, or --redis-prefix"),
        Some((key, _)) if key == INCOMPLETE => bail!(IMPORT_UNFINISHED),
        Some(_) => {}
    }

    let failed = || format!("exporting the queue to {} failed", path.display());
    let items = write_file(&mut store, path).with_context(failed)?;
    print::result(format!("items={items}"))?;
    Ok(ExitCode::SUCCESS)
}

/// Reads such a file into the empty queue in `--store`, and prints the number of items.
///
/// # Errors
/// The queue is in use or not empty, or the file cannot be read, is incomplete or is damaged.
pub(crate) fn import(path: &Path, args: &Args) -> Result<ExitCode> {
    let name = path.display().to_string();
    // A damaged or incomplete file is refused before anything is written.
    verify(path, &name)?;

    let mut store = args.open_store_alone()?;
    ensure!(
        export::may_be_replaced(&mut store)?,
        "the queue in --store is not empty; import into a new one"
    );
    let items = export::import(&mut store, &mut open(path)?, &name, Lineage::Copy)?;
    print::result(format!("items={items}"))?;
    print::note(format!(
        "with a `blobs` setting, this queue reads the original's blobs, but does not remove them; {ADOPTION_ADVICE}"
    ));
    Ok(ExitCode::SUCCESS)
}

/// Reads all records of a file, and verifies its checksum. A file of `ctl state save` has a checksum of its own.
fn verify(path: &Path, name: &str) -> Result<()> {
    let (input, is_saved_state) = open_at_start(path)?;
    if !is_saved_state {
        return checksum::verify(input, name);
    }
    management::verify_saved_state(&mut input.into_inner(), &IMAGE, export::STATE_VERSION)
        .with_context(|| format!("the saved state {name} cannot be imported"))?;
    export::read(&mut open(path)?, name, |_| Ok(()))
}

/// Opens a file of `export` or of `ctl state save`. The latter has a line of JSON before the same content.
fn open(path: &Path) -> Result<impl Read> {
    let (mut input, is_saved_state) = open_at_start(path)?;
    if is_saved_state {
        input.skip_until(b'\n')?;
    }
    Ok(input)
}

/// Opens a file, and returns whether `ctl state save` has written it.
fn open_at_start(path: &Path) -> Result<(BufReader<File>, bool)> {
    let failed = || format!("reading {} failed", path.display());
    let mut input = BufReader::new(File::open(path).with_context(failed)?);
    let is_saved_state = input.fill_buf().with_context(failed)?.starts_with(b"{");
    Ok((input, is_saved_state))
}

/// Name of the file until it is complete.
fn part_of(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".part");
    name.into()
}

/// Writes all records to a new file, and returns the number of items.
fn write_file(store: &mut QueueStore, path: &Path) -> Result<u64> {
    let part = part_of(path);
    let file = durable_files::create_temporary(&part, 0o666)?;
    let mut output = BufWriter::new(file);
    let items = checksum::write(&mut output, |output| export::write(store, output, &|| {}))?;
    durable_files::replace(output.into_inner()?, &part, path)?;
    Ok(items)
}
