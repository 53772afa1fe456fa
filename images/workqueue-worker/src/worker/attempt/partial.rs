//! Removes copies of outputs that a crash has left in the directory of the results.
//!
//! An output on another file system is copied before it gets its name. Until then, the copy has the name that
//! this module gives it.

use std::fs;
use std::path::{Path, PathBuf};

use queue::Item;
use queue::name::hash;

/// Name of an output while it is copied. Queues that publish to one directory have the same item numbers, but never
/// the same worker.
pub(super) fn partial_name(item: &Item) -> String {
    let worker = hash(&item.worker);
    format!(".{}.{}.{worker:016x}.part", item.number, item.epoch)
}

/// The name that an older binary gave to the copy. That binary may have crashed before an upgrade.
fn legacy_partial_name(item: &Item) -> String {
    format!(".{}.{}.part", item.number, item.epoch)
}

/// Removes the unfinished copies of an item whose attempt was cut off. `outputs` is the directory from which they
/// were copied to `results`.
pub(crate) fn remove_partial(item: &Item, outputs: &Path, results: &Path) {
    let mut dirs = vec![PathBuf::new()];
    while let Some(dir) = dirs.pop() {
        for name in [partial_name(item), legacy_partial_name(item)] {
            // Usually there is no such file.
            let _ = fs::remove_file(results.join(&dir).join(name));
        }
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
        assert!(crate::own_files::is_partial_output(&partial));
        let of_other_queue = partial_name(&Item {
            worker: "other".into(),
            ..item.clone()
        });
        for name in [
            partial.as_str(),
            &format!("a/b/{partial}"),
            "a/result",
            ".7.2.part",
            ".8.2.part",
            &of_other_queue,
        ] {
            fs::write(results.join(name), "x").unwrap();
        }
        remove_partial(&item, &outputs, &results);
        assert!(!results.join(&partial).exists() && !results.join("a/b").join(&partial).exists());
        assert!(results.join("a/result").exists() && results.join(".8.2.part").exists());
        assert!(!results.join(".7.2.part").exists());
        assert!(results.join(of_other_queue).exists());
    }
}
