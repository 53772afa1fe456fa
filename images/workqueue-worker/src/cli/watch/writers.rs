//! Finds the files that are open for writing.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use processes::open_files;

/// All files that processes of this user have open for writing. A copy over a slow network can pause for
/// long, so an unchanged file may still be incomplete.
pub(super) fn files_open_for_writing() -> BTreeSet<PathBuf> {
    let descriptors = processes::pids().flat_map(open_files::written_by).flatten();
    descriptors.flat_map(fs::read_link).collect()
}

#[cfg(test)]
mod tests {
    use std::fs::File;

    use super::files_open_for_writing;

    #[test]
    fn only_files_that_are_open_for_writing_are_found() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path().canonicalize().unwrap();
        let _written = File::create(dir.join("written")).unwrap();
        File::create(dir.join("read")).unwrap();
        let _read = File::open(dir.join("read")).unwrap();

        let found = files_open_for_writing();
        assert!(found.contains(&dir.join("written")));
        assert!(!found.contains(&dir.join("read")));
    }
}
