//! Keeps a copy of a queue in a file, if the Redis server has another state and neither contains the other.

use std::fs::{self, File};
use std::io::BufWriter;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use queue::records::{LAST_KEY, Records};

use crate::disk::Disk;
use crate::file_names::{KEPT_END, KEPT_START, PART_FILE, is_kept_copy};
use crate::pieces::Pieces;
use crate::redis::random_name;
use crate::stream::{self, CHUNK};

/// Writes the records to a new file in the state directory, as `export` does. Returns the file and the number of items.
pub(crate) fn write(
    copy: &mut Disk,
    state: &Path,
    still_alive: &dyn Fn(),
) -> Result<(PathBuf, u64)> {
    let path = state.join(format!("{KEPT_START}{}{KEPT_END}", random_name()?));
    let items = write_file(copy, &path, still_alive).with_context(|| {
        format!(
            "the queue on Redis differs from the copy that this process has, and exporting that copy to the \
             directory {} \
             as a backup failed",
            state.display()
        )
    })?;
    Ok((path, items))
}

fn write_file(copy: &mut Disk, path: &Path, still_alive: &dyn Fn()) -> Result<u64> {
    let part = path.with_file_name(PART_FILE);
    let mut output = BufWriter::new(File::create(&part)?);
    let scan = |from: &[u8]| {
        still_alive();
        copy.write(|records| Pieces::new(records)?.scan(from, LAST_KEY, CHUNK))
    };
    let items = stream::write(scan, &mut output)?;
    durable_files::replace(output.into_inner()?, &part, path)?;
    Ok(items)
}

/// The files with kept copies in a state directory. They stay until the user removes them.
pub fn files(state: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(state).into_iter().flatten().flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        if is_kept_copy(&name) {
            files.push(entry.path());
        }
    }
    files.sort();
    files
}

/// A message that explains a kept copy, and what to do with it.
pub fn advice(file: &Path) -> String {
    format!(
        "the Redis server has lost items or changes, and another process has continued without them; the copy of this \
         process is kept in {}. Read it into an empty queue with `workqueue-worker import`, or submit the files \
         again; then remove the file",
        file.display()
    )
}
