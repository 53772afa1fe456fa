//! Keeps copies of saved states that the program may never have had, because the next save replaces the file.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

pub(super) const STATE: &str = "container-init.state";
const REFUSED: &str = "container-init.state.refused";
/// The names of unread states begin with this, and end with a number that grows.
const UNREAD: &str = "container-init.state.unread.";

/// Whether an earlier start has refused the state in `dir`, and nothing was saved since.
pub(super) fn has_only_refused(dir: &Path) -> bool {
    !dir.join(STATE).exists() && !refused(dir).is_empty()
}

/// The states in `dir` that a start has refused. All but the first one have a number.
pub(super) fn refused(dir: &Path) -> BTreeSet<PathBuf> {
    let is_refused = |name: &str| match name.rsplit_once('.') {
        Some((REFUSED, number)) => number.parse::<u64>().is_ok(),
        _ => name == REFUSED,
    };
    let entries = fs::read_dir(dir)
        .into_iter()
        .flatten()
        .map_while(Result::ok);
    entries
        .filter(|entry| entry.file_name().to_str().is_some_and(is_refused))
        .map(|entry| entry.path())
        .collect()
}

/// Copies a state that a save is about to replace.
pub(super) fn keep_previous(file: &Path) -> Result<()> {
    let mut copy = file.with_extension("state.kept");
    let mut number = 1;
    while copy.exists() {
        number += 1;
        copy = file.with_extension(format!("state.kept.{number}"));
    }
    duplicate(file, &copy)?;
    let copy = copy.display().to_string();
    tracing::warn!(
        copy,
        "the program may never have loaded the previous state, so that state is kept as a copy"
    );
    Ok(())
}

/// Copies the state in `dir`, which the restore command has not read, and returns the path of the copy.
///
/// The command may skip the state at every start, so only the oldest, the largest and the newest copy stay.
pub(super) fn keep_unread(dir: &Path) -> Result<PathBuf> {
    let path_of = |number: u64| dir.join(format!("{UNREAD}{number}"));
    let mut numbers =
        unread_numbers(dir).with_context(|| format!("listing {} failed", dir.display()))?;
    let newest = numbers.last().map_or(1, |last| last.saturating_add(1));
    duplicate(&dir.join(STATE), &path_of(newest))?;
    numbers.push(newest);

    // If several copies have the largest size, the oldest one stays.
    let largest = numbers
        .iter()
        .rev()
        .max_by_key(|number| path_of(**number).metadata().map_or(0, |it| it.len()));
    for number in numbers[1..]
        .iter()
        .filter(|number| **number != newest && Some(*number) != largest)
    {
        // The next start tries again.
        let _ = fs::remove_file(path_of(*number));
    }
    Ok(path_of(newest))
}

fn unread_numbers(dir: &Path) -> std::io::Result<Vec<u64>> {
    let mut numbers = Vec::new();
    for entry in fs::read_dir(dir)? {
        let name = entry?.file_name();
        numbers.extend(
            name.to_str()
                .and_then(|name| name.strip_prefix(UNREAD)?.parse::<u64>().ok()),
        );
    }
    numbers.sort_unstable();
    Ok(numbers)
}

/// A save replaces the file and never changes it, so a link is as good as a copy, and needs no disk space.
fn duplicate(file: &Path, copy: &Path) -> Result<()> {
    fs::hard_link(file, copy)
        .or_else(|_| fs::copy(file, copy).and_then(|_| File::open(copy)?.sync_all()))
        .with_context(|| {
            format!(
                "copying the saved state to {} before it is replaced failed",
                copy.display()
            )
        })
}
