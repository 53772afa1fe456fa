//! Decides which of the files that came and went unopened may have had lines.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use super::writers::Departure;

/// The paths of the logs whose lines may have been lost by these departures. `is_log` applies the patterns.
pub(super) fn logs(departures: Vec<Departure>, is_log: impl Fn(&Path) -> bool) -> Vec<PathBuf> {
    let mut missed = Vec::new();
    // Only the file that was moved to a path last is still there.
    let mut later_targets = BTreeSet::new();
    for Departure { from, to } in departures.into_iter().rev() {
        let is_last = to.clone().is_some_and(|to| later_targets.insert(to));
        let is_harmless = |to: PathBuf| is_log(&to) || is_last && is_empty(&to);
        if is_log(&from) && !to.is_some_and(is_harmless) && !is_work_file(&from) {
            missed.push(from);
        }
    }
    missed.reverse();
    missed
}

fn is_empty(path: &Path) -> bool {
    path.metadata().is_ok_and(|metadata| metadata.len() == 0)
}

/// Whether svlogd or multilog has used a file for its processor: as its state, or as the input of a finished log.
fn is_work_file(path: &Path) -> bool {
    let is_state = path.ends_with("state") || path.ends_with("newstate");
    let has_output = || ["t", "s"].iter().any(|it| path.with_extension(it).exists());
    let is_processed = path.extension().is_some_and(|it| it == "u") && has_output();
    (is_state || is_processed) && path.with_file_name("lock").exists()
}
