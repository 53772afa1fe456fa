//! Removes copies of outputs that a crash has left in the directory of the results.
//!
//! An output on another file system is copied before it gets its name. Until then, the copy has the name that
//! this module gives it.

use std::fs;
use std::path::{Path, PathBuf};

use queue::Item;

/// Name of an output while it is copied.
pub(super) fn partial_name(item: &Item) -> String {
    format!(".{}.{}.part", item.number, item.epoch)
}

/// Removes the unfinished copies of an item whose attempt was cut off. `outputs` is the directory from which they
/// were copied to `results`.
pub(crate) fn remove_partial(item: &Item, outputs: &Path, results: &Path) {
    let mut dirs = vec![PathBuf::new()];
    while let Some(dir) = dirs.pop() {
        // Usually there is no such file.
        let _ = fs::remove_file(results.join(&dir).join(partial_name(item)));
        let entries = fs::read_dir(outputs.join(&dir)).into_iter().flatten();
        for entry in entries.flatten() {
            if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                dirs.push(dir.join(entry.file_name()));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::{partial_name, remove_partial};
    use queue::Item;

    #[test]
    fn only_the_copies_of_the_item_are_removed() {
        let dir = tempfile::tempdir().unwrap();
        let (outputs, results) = (dir.path().join("out"), dir.path().join("results"));
        for path in [&outputs, &results] {
            fs::create_dir_all(path.join("a/b")).unwrap();
        }
        let item = Item {
            number: 7,
            epoch: queue::Epoch::default().next().next(),
            ..Item::default()
        };
        let partial = partial_name(&item);
        for name in [
            partial.as_str(),
            &format!("a/b/{partial}"),
            "a/result",
            ".8.2.part",
        ] {
            fs::write(results.join(name), "x").unwrap();
        }
        remove_partial(&item, &outputs, &results);
        assert!(!results.join(&partial).exists() && !results.join("a/b").join(&partial).exists());
        assert!(results.join("a/result").exists() && results.join(".8.2.part").exists());
    }
}
