//! Reads the counters of the whole container: its cgroup in version 1 or 2, and its network.

use std::fs;

use management::Families;
use processes::Cgroup;

/// Version 1 writes a number near the largest one if memory has no limit.
const NO_LIMIT: u64 = 1 << 60;

/// Adds the metrics. Those that this system does not have get no sample.
pub(super) fn read(families: &mut Families) {
    let memory = Cgroup::own("memory");
    let memory_limit = memory.number(&["memory.max", "memory.limit_in_bytes"]);
    let cpu = Cgroup::own("cpu");
    let sample = |value: Option<u64>| value.map(|value| ([""; 0], value));

    families.gauges(
        "container_init_cgroup_memory_bytes",
        &[],
        "Container memory usage, including page cache",
        sample(memory.number(&["memory.current", "memory.usage_in_bytes"])),
    );
    families.gauges(
        "container_init_cgroup_memory_limit_bytes",
        &[],
        "Container memory limit; absent if unlimited",
        sample(memory_limit.filter(|limit| *limit < NO_LIMIT)),
    );
    families.counters(
        "container_init_oom_kills_total",
        &[],
        "Processes in the container killed by the OOM killer",
        sample(processes::oom_kills()),
    );
    families.counters(
        "container_init_cpu_throttled_periods_total",
        &[],
        "Scheduler periods in which the container was CPU-throttled",
        sample(cpu.counter(&["cpu.stat"], "nr_throttled")),
    );
    families.counters(
        "container_init_cpu_throttled_seconds_total",
        &[],
        "Time the container spent CPU-throttled",
        throttled_seconds(&cpu).map(|seconds| ([""; 0], seconds)),
    );
    read_network(families);
}

fn read_network(families: &mut Families) {
    let devices = fs::read_to_string("/proc/net/dev").unwrap_or_default();
    let mut bytes = Vec::new();
    let mut lost = Vec::new();
    for (name, counters) in devices.lines().filter_map(|line| line.rsplit_once(':')) {
        // Eight counters for receiving are followed by eight for sending. Each begins with bytes, packets, errors,
        // drops.
        let counters: Vec<u64> = counters
            .split_whitespace()
            .filter_map(|it| it.parse().ok())
            .collect();
        let (directions, _) = counters.as_chunks::<8>();
        for (direction, counters) in ["in", "out"].into_iter().zip(directions) {
            bytes.push(([name.trim(), direction], counters[0]));
            lost.push(([name.trim(), direction], counters[2] + counters[3]));
        }
    }
    let labels = &["device", "direction"];
    families.counters(
        "container_init_network_bytes_total",
        labels,
        "Network bytes received (in) or sent (out) by the container",
        bytes,
    );
    families.counters(
        "container_init_network_lost_packets_total",
        labels,
        "Network packets dropped or in error",
        lost,
    );
}

fn throttled_seconds(cpu: &Cgroup) -> Option<f64> {
    if let Some(microseconds) = cpu.counter(&["cpu.stat"], "throttled_usec") {
        return Some(microseconds as f64 / 1e6);
    }
    // cgroup v1 has another key and another unit.
    let nanoseconds = cpu.counter(&["cpu.stat"], "throttled_time")?;
    Some(nanoseconds as f64 / 1e9)
}
