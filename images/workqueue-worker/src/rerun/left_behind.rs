//! Names the outputs of rows that have been edited since.
//!
//! The default name of a row has a checksum, so an edited row writes its output beside the earlier one.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::fs;
use std::path::PathBuf;

use crate::inputs::rows::{CHECKSUM_DIGITS, Row};
use crate::print::{NAMED_MAX, count, explain};

/// Looks for entries that are named like one of these rows, but with a checksum that none of them has.
pub(crate) fn explain_left_behind<'a>(
    rows: impl Iterator<Item = &'a Row>,
    directories: &[PathBuf],
) {
    let entries = directories
        .iter()
        .flat_map(fs::read_dir)
        .flatten()
        .flatten();
    let mut entries = entries.peekable();
    if entries.peek().is_none() {
        return;
    }
    let mut checksums: HashMap<&str, HashSet<String>> = HashMap::new();
    for (start, checksum) in rows.filter_map(Row::default_name_parts) {
        checksums.entry(start).or_default().insert(checksum);
    }
    if checksums.is_empty() {
        return;
    }

    let is_left_behind = |name: &str| {
        name.match_indices('-').any(|(at, _)| {
            let checksum = name[at + 1..]
                .split(|it: char| !it.is_ascii_hexdigit())
                .next()
                .unwrap_or_default();
            let current = checksums.get(&name[..at]);
            current.is_some_and(|all| !all.contains(checksum) && checksum.len() == CHECKSUM_DIGITS)
        })
    };
    let paths: BTreeSet<PathBuf> = entries
        .filter(|entry| entry.file_name().to_str().is_some_and(is_left_behind))
        .map(|entry| entry.path())
        .collect();
    for path in paths.iter().take(NAMED_MAX) {
        explain(&format!("left behind: {}", path.display()));
    }
    if !paths.is_empty() {
        explain(&format!(
            "written for rows that began like a present one, but had other cells: {}. Delete those that you do not \
             need; with --name, an edited row replaces its output",
            count(paths.len() as u64, "output")
        ));
    }
}
