//! Reads CPU time and memory of a process, as the kernel counts them.

use std::fmt::Display;
use std::fs;
use std::time::Duration;

use anyhow::{Context, Result};
use processes::Stat;

/// CPU time (user and system) of all threads that a process has at the moment. Read from
/// `schedstat`, which counts nanoseconds; `stat` only counts hundredths of a second.
pub(crate) fn cpu(pid: impl Display + Copy) -> Result<Duration> {
    let dir = format!("/proc/{pid}/task");
    let mut total = Duration::ZERO;
    for thread in fs::read_dir(&dir).with_context(|| format!("cannot read {dir}"))? {
        let path = thread?.path().join("schedstat");
        // A thread may exit between the listing and the reading.
        let Ok(text) = fs::read_to_string(&path) else {
            continue;
        };
        total += run_time(&text).with_context(|| format!("cannot read {}", path.display()))?;
    }

    Ok(total)
}

/// CPU time of all child processes that have exited, counted in ticks of 10 ms.
pub(crate) fn cpu_of_ended() -> Result<Duration> {
    let stat = Stat::read("/proc/self/stat").context("cannot read /proc/self/stat")?;
    Ok(Duration::from_millis(stat.reaped_ticks * 10))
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

/// Converts bytes to megabytes (millions of bytes).
pub(crate) fn megabytes(bytes: u64) -> f64 {
    bytes as f64 / 1e6
}

/// Reads a value in kB from a file of `/proc/PID`, and returns it in bytes.
fn field(pid: impl Display + Copy, file: &str, name: &str) -> Result<u64> {
    let path = format!("/proc/{pid}/{file}");
    let text = fs::read_to_string(&path).with_context(|| format!("cannot read {path}"))?;
    let line = text.lines().find_map(|line| line.strip_prefix(name));
    let kilobytes: u64 = line
        .and_then(|line| line.split_whitespace().next())
        .and_then(|number| number.parse().ok())
        .with_context(|| format!("{path} lacks the line {name}; the process may have exited"))?;
    Ok(kilobytes * 1024)
}

/// Reads the CPU time from the text of a `schedstat` file.
fn run_time(schedstat: &str) -> Result<Duration> {
    let nanoseconds = schedstat
        .split_whitespace()
        .next()
        .context("the file is empty; the kernel needs CONFIG_SCHED_INFO")?;
    Ok(Duration::from_nanos(nanoseconds.parse()?))
}
