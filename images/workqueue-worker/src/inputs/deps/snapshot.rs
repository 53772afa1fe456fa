//! Shows with one `stat` for each path that files and directories are as they were.

use std::fs;
use std::path::PathBuf;

use timestamps::WallMs;

use super::stamp_of;
use crate::inputs::digest_cache::was_settled;
use crate::inputs::walk::{FileStatus, Stamp};

/// The stamps of paths. `None` if a change might leave them equal.
pub(super) struct Snapshot(Option<Vec<(PathBuf, Stamp)>>);

impl Snapshot {
    /// Records paths that the caller has read since the time `read_from`.
    pub(super) fn take(paths: impl Iterator<Item = PathBuf>, read_from: WallMs) -> Self {
        let stamped = |path: PathBuf| {
            let metadata = fs::metadata(&path).ok()?;
            was_settled(&metadata, read_from).then(|| (path, FileStatus::from(&metadata).stamp))
        };
        Self(paths.map(stamped).collect())
    }

    pub(super) fn is_current(&self) -> bool {
        let has_stamp =
            |(path, stamp): &(PathBuf, Stamp)| stamp_of(path).is_ok_and(|it| it == *stamp);
        self.0
            .as_ref()
            .is_some_and(|paths| paths.iter().all(has_stamp))
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;
    use std::path::Path;
    use std::time::Duration;

    use super::*;
    use crate::inputs::deps::glob;

    fn snapshot(base: &Path, pattern: &str, read_from: WallMs) -> Snapshot {
        let matches = glob::matches(base, Path::new(pattern)).unwrap();
        let files = matches.files.iter().map(|name| base.join(name));
        Snapshot::take(files.chain(matches.looked_at), read_from)
    }

    #[test]
    fn each_change_of_the_matches_is_noticed() {
        for (pattern, written) in [
            ("lib", "lib/deep/a.py"),
            ("lib", "lib/empty/b.py"),
            ("lib/**/*.py", "lib/empty/b.py"),
            ("*/*/a.py", "lib/empty/a.py"),
            ("*/*/a.py", "other/deep/a.py"),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let write = |name: &str, text: &str| {
                let path = dir.path().join(name);
                fs::create_dir_all(path.parent().unwrap()).unwrap();
                fs::write(path, text).unwrap();
            };
            write("lib/deep/a.py", "");
            fs::create_dir(dir.path().join("lib/empty")).unwrap();
            let started = crate::clock::now();
            assert!(!snapshot(dir.path(), pattern, started - Duration::from_secs(60)).is_current());

            let mut settled = Snapshot(None);
            testing::wait::until("the files are old enough", || {
                settled = snapshot(dir.path(), pattern, crate::clock::now());
                settled.is_current()
            });
            write(written, "new");
            assert!(!settled.is_current(), "{pattern}: {written}");
        }
    }

    #[test]
    fn a_broken_link_may_lead_to_a_file_at_any_time() {
        let dir = tempfile::tempdir().unwrap();
        symlink("../missing", dir.path().join("link")).unwrap();
        let later = crate::clock::now() + Duration::from_secs(60);
        for pattern in ["*", "**"] {
            assert!(!snapshot(dir.path(), pattern, later).is_current());
        }
    }
}
