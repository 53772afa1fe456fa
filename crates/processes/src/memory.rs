//! Reads how much memory this process may use, and how often its container has run out of memory.

use std::fs;

use crate::Cgroup;

/// Stands for an unknown amount of memory. It is huge, but small enough that sums do not overflow.
const UNKNOWN: u64 = u64::MAX / 1024;

/// How much memory this process and those that it starts may use together, in bytes: the lowest limit of its cgroups,
/// or the memory of the machine.
#[must_use]
pub fn memory_bytes() -> u64 {
    Cgroup::own("memory")
        .lowest_limit(&["memory.max", "memory.limit_in_bytes"])
        .unwrap_or(UNKNOWN)
        .min(machine_memory_bytes())
}

/// How much of [`memory_bytes`] is left for the cgroup of this process, if the kernel drops all cached files.
#[must_use]
pub fn free_memory_bytes() -> u64 {
    let cgroup = Cgroup::own("memory");
    let bytes_of = |key| cgroup.counter(&["memory.stat"], key);
    // Only v1 has the keys with `total_`.
    let used_bytes: u64 = [["total_rss", "anon"], ["total_shmem", "shmem"]]
        .into_iter()
        .filter_map(|keys| keys.into_iter().find_map(bytes_of))
        .sum();
    memory_bytes().saturating_sub(used_bytes)
}

/// The memory of the machine in bytes, or a huge number without `/proc`.
#[must_use]
pub fn machine_memory_bytes() -> u64 {
    let meminfo = fs::read_to_string("/proc/meminfo").unwrap_or_default();
    total_bytes(&meminfo).unwrap_or(UNKNOWN)
}

/// How many processes of this process's cgroup the kernel has killed for lack of memory, if the system reports that.
#[must_use]
pub fn oom_kills() -> Option<u64> {
    Cgroup::own("memory").counter(&["memory.events", "memory.oom_control"], "oom_kill")
}

fn total_bytes(meminfo: &str) -> Option<u64> {
    let value = meminfo
        .lines()
        .find_map(|line| line.strip_prefix("MemTotal:"))?;
    let kib: u64 = value.split_whitespace().next()?.parse().ok()?;
    Some(kib * 1024)
}

#[cfg(test)]
mod tests {
    use super::total_bytes;

    #[test]
    fn the_memory_of_the_machine_is_read_in_bytes() {
        let meminfo = "MemTotal:        8388608 kB\nMemFree: 1 kB\n";
        assert_eq!(total_bytes(meminfo), Some(8 << 30));
    }
}
