//! Shows without reading them that files and directories are as they were.

use std::fs;
use std::path::PathBuf;

use timestamps::WallMs;

use super::status_of;
use super::watch::Watch;
use crate::inputs::digest_cache::was_settled;
use crate::inputs::walk::{FileStatus, Stamp};

/// For fewer paths, a `stat` of each is cheaper than a watch.
const WATCHED_MIN: usize = 64;

/// How a snapshot is compared with the files.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum Scrutiny {
    /// Trusts the [`Watch`]. For the check after each command.
    Quick,
    /// Reads the status of every file.
    Full,
}

#[derive(Default)]
pub(super) struct Snapshot {
    /// `None` if a change might leave the stamps equal.
    entries: Option<Vec<Entry>>,
    watch: Option<Watch>,
}

struct Entry {
    path: PathBuf,
    stamp: Stamp,
    is_watched: bool,
}

impl Snapshot {
    /// Records paths that the caller has read since the time `read_from`.
    pub(super) fn take(paths: Vec<PathBuf>, read_from: WallMs) -> Self {
        let mut watch = (paths.len() >= WATCHED_MIN).then(Watch::new).flatten();
        let entry = |path: PathBuf| {
            // The watch must begin before the stamp is read.
            let is_watched = watch.as_mut().is_some_and(|watch| watch.add(&path));
            let metadata = fs::metadata(&path).ok()?;
            was_settled(&metadata, read_from).then(|| Entry {
                path,
                stamp: FileStatus::from(&metadata).stamp,
                is_watched,
            })
        };
        let entries = paths.into_iter().map(entry).collect();
        Self { entries, watch }
    }

    pub(super) fn is_current(&self, scrutiny: Scrutiny) -> bool {
        let trusts_watch =
            scrutiny == Scrutiny::Quick && self.watch.as_ref().is_some_and(Watch::is_quiet);
        let is_unchanged = |entry: &Entry| {
            (trusts_watch && entry.is_watched)
                || status_of(&entry.path).is_ok_and(|it| it.stamp == entry.stamp)
        };
        self.entries
            .as_ref()
            .is_some_and(|entries| entries.iter().all(is_unchanged))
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
        Snapshot::take(files.chain(matches.looked_at).collect(), read_from)
    }

    fn settled_snapshot(base: &Path, pattern: &str) -> Snapshot {
        let mut settled = Snapshot::default();
        testing::wait::until("the files are old enough", || {
            settled = snapshot(base, pattern, crate::clock::now());
            settled.is_current(Scrutiny::Full)
        });
        settled
    }

    #[test]
    fn a_quick_check_of_many_files_notices_each_kind_of_change() {
        let changes = [
            "echo new >> now/lib/7",
            ": > now/lib/7",
            "rm now/lib/7",
            "mv other now/lib/7",
            "touch now/lib/added",
            "echo new >> hard-linked",
            "echo new >> symlinked",
            "ln -sfn second now",
        ];
        let shell = |dir: &Path, script: &str| {
            let mut command = testing::child::command("sh", &["-ec", script]);
            assert!(command.current_dir(dir).status().unwrap().success());
        };
        for change in changes {
            // tmpfs is local on every machine.
            let dir = tempfile::tempdir_in("/dev/shm").unwrap();
            let files = format!(
                "mkdir -p first/lib; ln -s first now
                 for name in $(seq {WATCHED_MIN}); do echo old > now/lib/$name; done
                 cp -r first second; touch other hard-linked symlinked
                 ln hard-linked now/lib/hard; ln -s ../../symlinked now/lib/soft"
            );
            shell(dir.path(), &files);

            let settled = settled_snapshot(dir.path(), "now/lib");
            assert!(settled.is_current(Scrutiny::Quick));
            shell(dir.path(), change);
            assert!(!settled.is_current(Scrutiny::Quick), "{change}");
        }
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
            assert!(
                !snapshot(dir.path(), pattern, started - Duration::from_secs(60))
                    .is_current(Scrutiny::Full)
            );

            let settled = settled_snapshot(dir.path(), pattern);
            write(written, "new");
            assert!(!settled.is_current(Scrutiny::Full), "{pattern}: {written}");
        }
    }

    #[test]
    fn a_broken_link_may_lead_to_a_file_at_any_time() {
        let dir = tempfile::tempdir().unwrap();
        symlink("../missing", dir.path().join("link")).unwrap();
        let later = crate::clock::now() + Duration::from_secs(60);
        for pattern in ["*", "**"] {
            assert!(!snapshot(dir.path(), pattern, later).is_current(Scrutiny::Full));
        }
    }
}
