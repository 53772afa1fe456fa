//! Recognises the files that a queue or worker keeps for itself, so that no command takes them for inputs.
//!
//! A name alone proves little, because users have directories such as `blobs` too. An entry counts as our own if it has
//! a name that we generate, or lies in a directory with our marker.

use std::fs::{self, File};
use std::path::Path;

use crate::side_files;

/// The state directory of `run --each` and `make`, unless they get another one.
pub(crate) const STATE_DIR: &str = ".workqueue";
/// Directory below the URL of `blobs` that has a directory for each queue.
pub(crate) const QUEUES_DIR: &str = "workqueue-blobs";
/// File in [`QUEUES_DIR`], with a random name for the whole directory.
pub(crate) const STORE_ID_FILE: &str = "folder-id";
/// Follows the name of a queue's directory in the name of the object that confirms `gc --adopt`.
pub(crate) const ADOPTED_SUFFIX: &str = ".adopted";
/// Directory in a state directory with the blobs, unless the configuration names a store.
pub(crate) const BLOBS_DIR: &str = "blobs";
/// Directory in a state directory in which a worker runs its commands.
pub(crate) const ATTEMPTS_DIR: &str = "attempts";
/// Directory in a state directory with the copy on which a dry run works.
pub(crate) const DRY_RUN_DIR: &str = "dry-run";
/// An empty file in each state directory.
const MARKER: &str = ".workqueue-state";

/// Marks a state directory. The process also works without the marker, for example on a full disk.
pub(crate) fn mark_state_dir(dir: &Path) {
    let _ = File::create_new(dir.join(MARKER));
}

/// Whether the entry `name` of the directory `dir` belongs to a queue or worker.
pub(crate) fn is_own_entry(dir: &Path, name: &str) -> bool {
    if name == STATE_DIR || name == MARKER || is_partial_output(name) {
        return true;
    }
    if is_entry_of_queues_dir(name) {
        // The path may be `.`, or a link.
        return fs::canonicalize(dir).is_ok_and(|dir| dir.ends_with(QUEUES_DIR));
    }

    // A state directory may have the user's files too, as with `--state .`.
    let is_own_dir = [
        BLOBS_DIR,
        ATTEMPTS_DIR,
        DRY_RUN_DIR,
        side_files::RETIRED_DEPS,
    ]
    .contains(&name);
    let is_own_file = queue_store::is_file_of_store(name) || side_files::FILES.contains(&name);
    (is_own_dir || is_own_file) && is_state_dir(dir) && dir.join(name).is_dir() == is_own_dir
}

/// Whether the object with this key is a blob of a queue, or a marker beside the blobs.
pub(crate) fn is_own_object(key: &str) -> bool {
    let mut pairs = key.split('/').zip(key.split('/').skip(1));
    pairs.any(|(dir, name)| dir == QUEUES_DIR && is_entry_of_queues_dir(name))
}

/// Older binaries write no marker, but their queues have a database.
fn is_state_dir(dir: &Path) -> bool {
    dir.join(MARKER).exists() || dir.join(queue_store::DATABASE_FILE).exists()
}

fn is_entry_of_queues_dir(name: &str) -> bool {
    name == STORE_ID_FILE || is_hash(name.trim_suffix(ADOPTED_SUFFIX))
}

/// Whether this is the name of an output that a worker is copying: `.ITEM.EPOCH.WORKER.part`.
pub(crate) fn is_partial_output(name: &str) -> bool {
    let Some(numbers) = name.strip_suffix(".part") else {
        return false;
    };
    let is_number = |text: &str| text.parse::<u64>().is_ok();
    match Vec::from_iter(numbers.split('.'))[..] {
        ["", item, epoch, worker] => is_number(item) && is_number(epoch) && is_hash(worker),
        _ => false,
    }
}

fn is_hash(text: &str) -> bool {
    text.len() == 16
        && text
            .bytes()
            .all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_objects_in_the_directory_of_a_queue_are_our_own() {
        assert!(is_own_object(
            "q/workqueue-blobs/0123456789abcdef/1.1/a.jpg"
        ));
        assert!(is_own_object("workqueue-blobs/0123456789abcdef.adopted"));
        assert!(!is_own_object("workqueue-blobs/notes.txt"));
        assert!(!is_own_object("my-workqueue-blobs/0123456789abcdef/a.jpg"));
    }
}
