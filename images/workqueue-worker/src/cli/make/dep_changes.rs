//! Remembers the `deps` of the last call, so that a dry run can name the files that have changed.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use queue::StageName;
use queue::name::decoded_path;

use crate::inputs::deps::Manifest;
use crate::print::{count, printable};
use crate::side_files;

/// Maximum number of files that one reason names.
const NAMED_MAX: usize = 5;

/// For each stage whose `deps` have changed: the reason for its rerun.
pub(super) type DepChanges = BTreeMap<StageName, String>;

/// Stores the manifest of this call, and compares it with the previous one.
pub(super) fn replace_manifest(state: &Path, manifest: &Manifest) -> Result<DepChanges> {
    let path = state.join(side_files::DEP_MANIFEST);
    // Only messages depend on this file.
    let mut previous: Manifest =
        serde_json::from_slice(&fs::read(&path).unwrap_or_default()).unwrap_or_default();
    if previous != *manifest {
        fs::write(&path, serde_json::to_vec(manifest)?)
            .with_context(|| format!("writing {} failed", path.display()))?;
    }

    let mut changes = DepChanges::new();
    for (stage, files) in manifest {
        let earlier = previous.remove(stage).unwrap_or_default();
        let mut phrases = Vec::new();
        for name in BTreeSet::from_iter(files.keys().chain(earlier.keys())) {
            let change = match (earlier.get(name), files.get(name)) {
                (None, _) => "was added",
                (_, None) => "was removed",
                (old, new) if old != new => "has changed",
                _ => continue,
            };
            phrases.push(format!("{} {change}", decoded_path(name).display()));
        }
        if phrases.len() > NAMED_MAX {
            let others = phrases.split_off(NAMED_MAX).len();
            phrases.push(format!("and {}", count(others as u64, "more file")));
        }
        if !phrases.is_empty() {
            changes.insert(stage.clone(), printable(&phrases.join(", ")));
        }
    }
    Ok(changes)
}
