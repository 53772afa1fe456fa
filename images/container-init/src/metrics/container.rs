//! Reads the counters of the whole container: its control group in version 1 or 2, and its network.

use std::fs;
use std::path::{Path, PathBuf};

use management::Families;

const ROOT: &str = "/sys/fs/cgroup";
/// Version 1 writes a number near the largest one if memory has no limit.
const NO_LIMIT: u64 = 1 << 60;

/// The folders with the files of this process's control group.
struct Group {
    memory: PathBuf,
    cpu: PathBuf,
}

/// How many processes of the container the kernel has killed for lack of memory, if the system tells that.
pub(crate) fn oom_kills() -> Option<u64> {
    Group::own().oom_kills()
}

/// Adds the metrics. Those that this system does not have get no sample.
pub(super) fn read(families: &mut Families) {
    let group = Group::own();
    let sample = |value: Option<u64>| value.map(|value| ([""; 0], value));

    families.gauges(
        "container_init_cgroup_memory_bytes",
        &[],
        "Memory that the container uses, including its share of the page cache",
        sample(group.memory_bytes()),
    );
    families.gauges(
        "container_init_cgroup_memory_limit_bytes",
        &[],
        "Memory limit of the container. Missing if there is no limit",
        sample(group.memory_limit()),
    );
    families.counters(
        "container_init_oom_kills_total",
        &[],
        "Processes that the kernel has killed because the container was out of memory",
        sample(group.oom_kills()),
    );
    families.counters(
        "container_init_cpu_throttled_periods_total",
        &[],
        "Scheduler periods in which the container was held back by its CPU limit",
        sample(entry(&group.cpu.join("cpu.stat"), "nr_throttled")),
    );
    families.counters(
        "container_init_cpu_throttled_seconds_total",
        &[],
        "Time for which the container was held back by its CPU limit, in seconds",
        group.throttled_seconds().map(|seconds| ([""; 0], seconds)),
    );
    read_network(families);
}

fn read_network(families: &mut Families) {
    let devices = fs::read_to_string("/proc/net/dev").unwrap_or_default();
    let mut bytes = Vec::new();
    let mut lost = Vec::new();
    for (name, counters) in devices.lines().filter_map(|line| line.rsplit_once(':')) {
        // Eight counters for receiving are followed by eight for sending. Each begins with bytes, packets, errors, drops.
        let counters: Vec<u64> = counters
            .split_whitespace()
            .filter_map(|it| it.parse().ok())
            .collect();
        for (direction, counters) in ["in", "out"].into_iter().zip(counters.chunks_exact(8)) {
            bytes.push(([name.trim(), direction], counters[0]));
            lost.push(([name.trim(), direction], counters[2] + counters[3]));
        }
    }
    let labels = &["device", "direction"];
    families.counters(
        "container_init_network_bytes_total",
        labels,
        "Bytes that a network device of the container has received (in) or sent (out)",
        bytes,
    );
    families.counters(
        "container_init_network_lost_packets_total",
        labels,
        "Packets that a network device of the container has dropped or found damaged",
        lost,
    );
}

impl Group {
    fn own() -> Self {
        let membership = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
        Self::find(Path::new(ROOT), &membership)
    }

    /// `membership` is the content of `/proc/self/cgroup`.
    fn find(root: &Path, membership: &str) -> Self {
        let folder = |controller: &str| {
            let path_of = |name: &str| {
                membership.lines().find_map(|line| {
                    let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
                    controllers.split(',').any(|it| it == name).then_some(path)
                })
            };
            // In version 2, the line has no names of controllers, and all share one folder.
            let (mount, path) = match path_of(controller) {
                Some(path) => (root.join(controller), path),
                None => (root.to_owned(), path_of("").unwrap_or_default()),
            };
            // An engine mounts the container's own group in place of the root.
            let own = mount.join(path.trim_start_matches('/'));
            if own.is_dir() { own } else { mount }
        };
        Self {
            memory: folder("memory"),
            cpu: folder("cpu"),
        }
    }

    fn memory_bytes(&self) -> Option<u64> {
        number(&self.memory.join("memory.current"))
            .or_else(|| number(&self.memory.join("memory.usage_in_bytes")))
    }

    fn memory_limit(&self) -> Option<u64> {
        let limit = number(&self.memory.join("memory.max"))
            .or_else(|| number(&self.memory.join("memory.limit_in_bytes")));
        limit.filter(|limit| *limit < NO_LIMIT)
    }

    fn oom_kills(&self) -> Option<u64> {
        let files = ["memory.events", "memory.oom_control"];
        files
            .into_iter()
            .find_map(|file| entry(&self.memory.join(file), "oom_kill"))
    }

    fn throttled_seconds(&self) -> Option<f64> {
        let file = self.cpu.join("cpu.stat");
        let version_2 =
            entry(&file, "throttled_usec").map(|microseconds| microseconds as f64 / 1e6);
        version_2
            .or_else(|| entry(&file, "throttled_time").map(|nanoseconds| nanoseconds as f64 / 1e9))
    }
}

fn number(file: &Path) -> Option<u64> {
    fs::read_to_string(file).ok()?.trim().parse().ok()
}

/// The number after a name, in a file with a name and a number on each line.
fn entry(file: &Path, name: &str) -> Option<u64> {
    let text = fs::read_to_string(file).ok()?;
    text.lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group(membership: &str, files: &[(&str, &str)]) -> (Option<u64>, Option<u64>, Option<f64>) {
        let root = tempfile::tempdir().unwrap();
        for (name, content) in files {
            let path = root.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, content).unwrap();
        }
        let group = Group::find(root.path(), membership);
        (
            group.memory_limit(),
            group.oom_kills(),
            group.throttled_seconds(),
        )
    }

    #[test]
    fn both_versions_of_control_groups_are_read() {
        let version_2 = [
            ("pod/memory.max", "1024\n"),
            ("pod/memory.events", "oom 5\noom_kill 2\noom_group_kill 0\n"),
            ("pod/cpu.stat", "nr_throttled 3\nthrottled_usec 1500000\n"),
        ];
        assert_eq!(
            group("0::/pod\n", &version_2),
            (Some(1024), Some(2), Some(1.5))
        );

        let version_1 = [
            ("memory/memory.limit_in_bytes", "9223372036854771712\n"),
            (
                "memory/memory.oom_control",
                "oom_kill_disable 0\noom_kill 1\n",
            ),
            ("cpu/cpu.stat", "throttled_time 250000000\n"),
        ];
        let membership = "4:memory:/docker/a1\n2:cpu,cpuacct:/docker/a1\n0::/\n";
        assert_eq!(group(membership, &version_1), (None, Some(1), Some(0.25)));
    }
}
