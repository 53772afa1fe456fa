//! Reads the peak memory of a container from the kernel, and checks it against the container's limit.

use std::fs;

use anyhow::{Context, Result, ensure};
use e2e::docker::inspect;

const MIB: f64 = 1024.0 * 1024.0;
/// Share of the limit that the main process of a container may use.
const SHARE_MAX: f64 = 0.9;

/// The memory statistics of a cgroup.
struct Cgroup {
    /// Includes the page cache, which can reach the limit without harm.
    peak_bytes: f64,
    oom_kills: f64,
}

/// Prints the peak memory of a container. Fails if one of its processes was killed, or if it came close to its limit.
pub(super) fn check(service: &str, container: &str) -> Result<()> {
    let template =
        "{{.State.Status}}, OOM-killed: {{.State.OOMKilled}}, restarts: {{.RestartCount}}";
    let state = inspect(container, template)?;
    ensure!(
        state == "running, OOM-killed: false, restarts: 0",
        "{service} is {state}"
    );

    let pid = inspect(container, "{{.State.Pid}}")?;
    let limit_bytes: f64 = inspect(container, "{{.HostConfig.Memory}}")?.parse()?;
    let resident_bytes = 1024.0 * number_after("VmHWM:", &format!("/proc/{pid}/status"))?;
    let cgroup = Cgroup::of(&pid)?;
    println!(
        "{service}: peak resident memory {:.1} MiB, limit {:.0} MiB (the whole cgroup with its page cache: {:.1} MiB)",
        resident_bytes / MIB,
        limit_bytes / MIB,
        cgroup.peak_bytes / MIB
    );

    ensure!(
        cgroup.oom_kills == 0.0,
        "a process of {service} was OOM-killed"
    );
    ensure!(
        resident_bytes < SHARE_MAX * limit_bytes,
        "{service} came close to its memory limit"
    );
    Ok(())
}

impl Cgroup {
    /// Reads the cgroup of a process, in version 1 or 2.
    fn of(pid: &str) -> Result<Self> {
        let cgroups = fs::read_to_string(format!("/proc/{pid}/cgroup"))?;
        let path_after = |marker| {
            cgroups
                .lines()
                .find_map(|line| Some(line.split_once(marker)?.1))
        };
        let (directory, peak, events) = match path_after(":memory:") {
            Some(path) => (
                format!("/sys/fs/cgroup/memory{path}"),
                "memory.max_usage_in_bytes",
                "memory.oom_control",
            ),
            None => {
                let path = path_after("0::").context("the container has no memory cgroup")?;
                (
                    format!("/sys/fs/cgroup{path}"),
                    "memory.peak",
                    "memory.events",
                )
            }
        };
        Ok(Self {
            peak_bytes: number_after("", &format!("{directory}/{peak}"))?,
            oom_kills: number_after("oom_kill ", &format!("{directory}/{events}"))?,
        })
    }
}

/// The number in the first line of a file that begins with `label`.
fn number_after(label: &str, file: &str) -> Result<f64> {
    let text = fs::read_to_string(file).with_context(|| format!("cannot read {file}"))?;
    let rest = text.lines().find_map(|line| line.strip_prefix(label));
    let number = rest.and_then(|rest| rest.split_whitespace().next()?.parse().ok());
    number.with_context(|| format!("{file} has no number after {label:?}"))
}
