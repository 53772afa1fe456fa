//! Finds the files that are open for writing.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

/// All files that processes of this user have open for writing. A copy over a slow network can pause for
/// long, so an unchanged file may still be incomplete.
pub(super) fn files_open_for_writing() -> BTreeSet<PathBuf> {
    let mut files = BTreeSet::new();
    for pid in processes::pids() {
        let process = PathBuf::from(format!("/proc/{pid}"));
        let descriptors = fs::read_dir(process.join("fd"));
        for descriptor in descriptors.into_iter().flatten().flatten() {
            let info = process.join("fdinfo").join(descriptor.file_name());
            if is_for_writing(&fs::read_to_string(info).unwrap_or_default())
                && let Ok(file) = fs::read_link(descriptor.path())
            {
                files.insert(file);
            }
        }
    }
    files
}

/// Whether a file in `/proc/PID/fdinfo` describes a descriptor for writing.
fn is_for_writing(info: &str) -> bool {
    /// The bits of `open(2)` flags that say how a file may be used. 0 stands for reading only.
    const ACCESS_MODE: u64 = 0o3;
    let flags = info.lines().find_map(|line| line.strip_prefix("flags:"));
    let flags = flags.and_then(|flags| u64::from_str_radix(flags.trim(), 8).ok());
    flags.is_some_and(|flags| flags & ACCESS_MODE != 0)
}

#[cfg(test)]
mod tests {
    use std::fs::File;

    use super::{files_open_for_writing, is_for_writing};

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
        assert!(!is_for_writing("pos:\t0\nflags:\t0100000\n"));
    }
}
