//! Reads how much memory the process may use: that of its container, or of the machine.

use std::fs;
use std::path::{Path, PathBuf};

/// The folder in which Linux shows control groups (cgroups) and their limits.
const CGROUPS: &str = "/sys/fs/cgroup";

/// How much memory this process and those that it starts may use together, in bytes.
#[must_use]
pub fn memory_bytes() -> u64 {
    memory_in(Path::new("/proc"), Path::new(CGROUPS))
}

/// The memory of the machine, or the smallest limit of the container if there is one.
fn memory_in(proc: &Path, cgroups: &Path) -> u64 {
    let total = fs::read_to_string(proc.join("meminfo")).unwrap_or_default();
    let total_kib = total.lines().find_map(|line| {
        let value = line.strip_prefix("MemTotal:")?;
        value.split_whitespace().next()?.parse::<u64>().ok()
    });
    let total = total_kib.map(|kib| kib * 1024);

    let own = fs::read_to_string(proc.join("self/cgroup")).unwrap_or_default();
    let limits = limit_files(&own, cgroups).into_iter().filter_map(|file| {
        // cgroup v2 writes `max` if there is no limit.
        fs::read_to_string(file).ok()?.trim().parse::<u64>().ok()
    });
    // If no limit is known, the result is huge but leaves room, so that sums of it do not overflow.
    limits.chain(total).min().unwrap_or(u64::MAX / 1024)
}

/// Returns the files with the memory limits of a process, given the text of `/proc/self/cgroup`. The limits of all
/// parent groups apply too.
fn limit_files(own: &str, cgroups: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for line in own.lines() {
        let mut parts = line.splitn(3, ':');
        let (Some(_number), Some(controllers), Some(path)) =
            (parts.next(), parts.next(), parts.next())
        else {
            continue;
        };
        let (root, file) = if controllers.is_empty() {
            (cgroups.to_owned(), "memory.max")
        } else if controllers.split(',').any(|name| name == "memory") {
            (cgroups.join("memory"), "memory.limit_in_bytes")
        } else {
            continue;
        };
        // In a container, the path may be one of the host. The root is the container's own group then.
        let groups = Path::new(path.trim_start_matches('/')).ancestors();
        files.extend(groups.map(|group| root.join(group).join(file)));
    }
    files
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use super::memory_in;

    const GIB: u64 = 1 << 30;

    /// Returns the memory limit on a machine with 8 GiB and these cgroup files.
    fn memory(own: &str, files: &[(&str, &str)]) -> u64 {
        let folder = tempfile::tempdir().unwrap();
        let write = |path: &Path, text: &str| {
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        };
        let proc = folder.path().join("proc");
        let cgroups = folder.path().join("cgroup");
        write(
            &proc.join("meminfo"),
            "MemTotal:        8388608 kB\nMemFree: 1 kB\n",
        );
        write(&proc.join("self/cgroup"), own);
        for (name, text) in files {
            write(&cgroups.join(name), text);
        }
        memory_in(&proc, &cgroups)
    }

    #[test]
    fn the_smallest_of_machine_memory_and_cgroup_limits_applies() {
        let limit = (2 * GIB).to_string();
        let limit = limit.as_str();
        for (own, files, expected) in [
            ("", &[][..], 8 * GIB),
            ("0::/\n", &[("memory.max", "max\n")][..], 8 * GIB),
            ("0::/\n", &[("memory.max", limit)], 2 * GIB),
            (
                "0::/a/b\n",
                &[("a/b/memory.max", "max"), ("a/memory.max", limit)],
                2 * GIB,
            ),
            (
                "5:cpu,memory:/docker/x\n1:name=systemd:/docker/x\n",
                &[("memory/memory.limit_in_bytes", limit)],
                2 * GIB,
            ),
            (
                "5:memory:/\n",
                &[("memory/memory.limit_in_bytes", "9223372036854771712\n")],
                8 * GIB,
            ),
        ] {
            assert_eq!(memory(own, files), expected, "{own:?} {files:?}");
        }
    }
}
