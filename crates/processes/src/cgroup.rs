//! Finds the cgroup of this process and reads its files: with cgroup v1 or v2, with or without a cgroup namespace.

use std::fs;
use std::path::{Component, Path, PathBuf};

/// The cgroup of this process for one controller.
///
/// The two versions have different names for most files, so the methods take a list of names.
#[derive(Clone, Debug)]
pub struct Cgroup {
    /// The directory of the cgroup, and then those of its visible ancestors.
    directories: Vec<PathBuf>,
}

impl Cgroup {
    /// Finds the cgroup of this process for a controller, such as `memory`, `cpu` or `pids`.
    #[must_use]
    pub fn own(controller: &str) -> Self {
        let membership = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
        Self::find(Path::new("/sys/fs/cgroup"), &membership, controller)
    }

    /// `membership` is the content of `/proc/self/cgroup`, which has lines such as `2:cpu,cpuacct:/docker/a1`.
    fn find(root: &Path, membership: &str, controller: &str) -> Self {
        let path_for = |name: &str| {
            membership.lines().find_map(|line| {
                let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
                controllers.split(',').any(|it| it == name).then_some(path)
            })
        };
        // In v2, the line names no controller, and all controllers share one mount.
        let (mount, path) = match path_for(controller) {
            Some(path) => (root.join(controller), path),
            None => (root.to_owned(), path_for("").unwrap_or_default()),
        };

        // An engine may mount only the container's cgroup, while the path is still that of the host.
        let path = Path::new(path.trim_start_matches('/'));
        let is_outside_namespace = path.components().any(|part| part == Component::ParentDir);
        let directories = if is_outside_namespace || !mount.join(path).is_dir() {
            vec![mount]
        } else {
            path.ancestors().map(|group| mount.join(group)).collect()
        };
        Self { directories }
    }

    /// The path of a file. In v2, a cgroup lacks the files of a controller that is not enabled for it. The nearest
    /// ancestor that has them then governs the process.
    #[must_use]
    pub fn file(&self, names: &[&str]) -> Option<PathBuf> {
        self.files(names).find(|file| file.exists())
    }

    /// The number in a file such as `memory.current`. Returns `None` for `max`.
    #[must_use]
    pub fn number(&self, names: &[&str]) -> Option<u64> {
        read_number(&self.file(names)?)
    }

    /// The number after `key` in a file such as `cpu.stat`, which has a key and a number on each line.
    #[must_use]
    pub fn counter(&self, names: &[&str], key: &str) -> Option<u64> {
        let text = fs::read_to_string(self.file(names)?).ok()?;
        text.lines()
            .find_map(|line| line.strip_prefix(key)?.strip_prefix(' ')?.parse().ok())
    }

    /// The lowest limit in a file such as `pids.max`, among the cgroup and its ancestors, whose limits apply too.
    #[must_use]
    pub fn lowest_limit(&self, names: &[&str]) -> Option<u64> {
        self.files(names)
            .filter_map(|file| read_number(&file))
            .min()
    }

    fn files(&self, names: &[&str]) -> impl Iterator<Item = PathBuf> {
        self.directories
            .iter()
            .flat_map(move |directory| names.iter().map(|name| directory.join(name)))
    }
}

fn read_number(file: &Path) -> Option<u64> {
    fs::read_to_string(file).ok()?.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;

    /// A file system with these files below the directory `cgroup`, and the cgroup for `pids` in it.
    fn cgroup(membership: &str, files: &[(&str, &str)]) -> (TempDir, Cgroup) {
        let sys = tempfile::tempdir().unwrap();
        let root = sys.path().join("cgroup");
        for (name, content) in files {
            let path = root.join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, content).unwrap();
        }
        (sys, Cgroup::find(&root, membership, "pids"))
    }

    #[test]
    fn the_cgroup_is_found_in_both_versions_with_and_without_a_namespace() {
        let v1_host = "4:memory:/other\n2:cpu,pids:/docker/a1\n0::/\n";
        for (membership, own, foreign) in [
            ("0::/\n", "pids.max", "child/pids.max"),
            ("0::/docker/a1\n", "docker/a1/pids.max", "pids.max"),
            ("0::/docker/a1\n", "pids.max", "docker/pids.max"),
            ("0::/..\n", "pids.max", "../pids.max"),
            ("2:pids:/\n0::/\n", "pids/pids.max", "pids.max"),
            (v1_host, "pids/docker/a1/pids.max", "pids/pids.max"),
            (v1_host, "pids/pids.max", "pids/other/pids.max"),
            ("", "pids.max", "child/pids.max"),
        ] {
            let (_sys, cgroup) = cgroup(membership, &[(own, "12\n"), (foreign, "99\n")]);
            let found = cgroup.number(&["pids.max"]);
            assert_eq!(found, Some(12), "{membership:?} with {own}");
        }
    }

    #[test]
    fn the_lowest_limit_of_all_ancestors_applies() {
        let files = [
            ("a/b/c/pids.max", "max\n"),
            ("a/b/pids.max", "20\n"),
            ("a/pids.max", "10\n"),
        ];
        let (_sys, cgroup) = cgroup("0::/a/b/c\n", &files);
        assert_eq!(cgroup.lowest_limit(&["pids.max"]), Some(10));
        assert_eq!(cgroup.number(&["pids.max"]), None);
    }

    #[test]
    fn a_cgroup_without_a_controller_has_the_counters_of_its_parent() {
        let files = [
            ("init/cgroup.procs", "1\n"),
            ("events", "oom_kill_disable 0\noom_kill 2\n"),
        ];
        let (_sys, cgroup) = cgroup("0::/init\n", &files);
        assert_eq!(cgroup.counter(&["absent", "events"], "oom_kill"), Some(2));
    }
}
