//! Reads CPU time and memory of a process, as the kernel counts them.

use std::fmt::Display;
use std::fs;
use std::time::Duration;

use anyhow::{Context, Result};

/// CPU time (user and system) of all threads that a process has at the moment. Read from
/// `schedstat`, which counts nanoseconds; `stat` only counts hundredths of a second.
pub(crate) fn cpu(pid: impl Display + Copy) -> Result<Duration> {
    let folder = format!("/proc/{pid}/task");
    let mut total = Duration::ZERO;
    for thread in fs::read_dir(&folder).with_context(|| format!("read {folder}"))? {
        let path = thread?.path().join("schedstat");
        // A thread may end between the listing and the reading.
        let Ok(text) = fs::read_to_string(&path) else {
            continue;
        };
        total += run_time(&text).with_context(|| format!("read {}", path.display()))?;
    }

    Ok(total)
}

/// How often the threads that a process has at the moment have gone to sleep, and so how often they have woken.
pub(crate) fn wake_ups(pid: impl Display + Copy) -> Result<u64> {
    let folder = format!("/proc/{pid}/task");
    let mut total = 0;
    for thread in fs::read_dir(&folder).with_context(|| format!("read {folder}"))? {
        // A thread may end between the listing and the reading.
        let Ok(status) = fs::read_to_string(thread?.path().join("status")) else {
            continue;
        };
        let mut lines = status.lines();
        let count = lines.find_map(|line| line.strip_prefix("voluntary_ctxt_switches:"));
        total += count
            .context("no context switches in status")?
            .trim()
            .parse::<u64>()?;
    }

    Ok(total)
}

/// CPU time of the calling thread.
pub(crate) fn cpu_of_this_thread() -> Result<Duration> {
    let path = "/proc/thread-self/schedstat";
    run_time(&fs::read_to_string(path).context(path)?).context(path)
}

/// CPU time of all programs on the machine, and the time that its hypervisor gave to other machines
/// (steal). Counted in ticks of 10 ms.
pub(crate) fn cpu_of_machine() -> Result<Duration> {
    let text = fs::read_to_string("/proc/stat").context("read /proc/stat")?;
    let fields = text.lines().next().unwrap_or("").split_whitespace().skip(1);
    let ticks: Vec<u64> = fields.filter_map(|field| field.parse().ok()).collect();
    // Interrupts are left out: they belong to no program.
    let [user, nice, system, _, _, _, _, steal, ..] = ticks[..] else {
        anyhow::bail!("/proc/stat has too few fields");
    };
    Ok(Duration::from_millis((user + nice + system + steal) * 10))
}

/// User and system time of a process in ticks of 10 ms, from fields 14 and 15 of `/proc/PID/stat`.
/// Too coarse for anything but the ratio of the two.
pub(crate) fn ticks(pid: impl Display + Copy) -> Result<(u64, u64)> {
    times(pid, 0)
}

/// CPU time of all child processes that have ended, counted in ticks of 10 ms.
pub(crate) fn cpu_of_ended() -> Result<Duration> {
    times("self", 2).map(|(user, system)| Duration::from_millis((user + system) * 10))
}

/// Reads user and system time in ticks, `skipped` fields after the process's own times.
fn times(pid: impl Display + Copy, skipped: usize) -> Result<(u64, u64)> {
    let text = fs::read_to_string(format!("/proc/{pid}/stat")).context("read stat")?;
    // The program's name is in parentheses and may contain spaces.
    let fields = text.rsplit_once(')').map_or("", |(_, fields)| fields);
    let mut fields = fields.split_whitespace().skip(11 + skipped).map(str::parse);
    match (fields.next(), fields.next()) {
        (Some(Ok(user)), Some(Ok(system))) => Ok((user, system)),
        _ => anyhow::bail!("no user and system time in stat of {pid}"),
    }
}

/// Resident memory (RSS) in bytes. Read from `smaps_rollup`, which counts the pages; the value in
/// `status` may be some dozens of pages per core behind.
pub(crate) fn resident(pid: impl Display + Copy) -> Result<u64> {
    field(pid, "smaps_rollup", "Rss:").or_else(|_| field(pid, "status", "VmRSS:"))
}

/// Anonymous resident memory in bytes: memory of the process itself, without mapped files.
pub(crate) fn anonymous(pid: impl Display + Copy) -> Result<u64> {
    field(pid, "status", "RssAnon:")
}

/// Peak resident memory of the process in bytes.
pub(crate) fn resident_peak(pid: impl Display + Copy) -> Result<u64> {
    field(pid, "status", "VmHWM:")
}

/// Reads a value in kB from a file of `/proc/PID`, and returns it in bytes.
fn field(pid: impl Display + Copy, file: &str, name: &str) -> Result<u64> {
    let path = format!("/proc/{pid}/{file}");
    let text = fs::read_to_string(&path).with_context(|| format!("read {path}"))?;
    let line = text.lines().find_map(|line| line.strip_prefix(name));
    let kilobytes = line.and_then(|line| line.split_whitespace().next());
    let kilobytes: u64 = kilobytes
        .and_then(|number| number.parse().ok())
        .with_context(|| format!("no {name} in {path}"))?;
    Ok(kilobytes * 1024)
}

/// Reads the CPU time from the text of a `schedstat` file.
fn run_time(schedstat: &str) -> Result<Duration> {
    let nanoseconds = schedstat
        .split_whitespace()
        .next()
        .context("schedstat is empty")?;
    Ok(Duration::from_nanos(nanoseconds.parse()?))
}
