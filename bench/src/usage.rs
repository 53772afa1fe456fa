//! Reads CPU time and memory of a process, as the kernel counts them.

use std::fmt::Display;
use std::fs;
use std::iter::Sum;
use std::time::Duration;

use anyhow::{Context, Result};
use processes::Stat;

/// Memory of one or several processes, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Memory {
    pub(crate) resident: u64,
    /// The resident memory without mapped files, which the pods of a node share.
    pub(crate) anonymous: u64,
}

// === impl Memory ===

impl Memory {
    /// The memory that a process has at the moment.
    pub(crate) fn of(pid: impl Display + Copy) -> Result<Self> {
        Ok(Self {
            resident: resident(pid)?,
            anonymous: field(pid, "status", "RssAnon:")?,
        })
    }

    /// The highest memory of a process so far. The kernel keeps only the resident peak, so the
    /// anonymous peak is that without the files that are mapped at the moment.
    pub(crate) fn peak_of(pid: impl Display + Copy) -> Result<Self> {
        let resident = field(pid, "status", "VmHWM:")?;
        let files = field(pid, "status", "RssFile:")?;
        Ok(Self {
            resident,
            anonymous: resident.saturating_sub(files),
        })
    }

    /// The higher value of each kind.
    pub(crate) fn max(self, other: Self) -> Self {
        Self {
            resident: self.resident.max(other.resident),
            anonymous: self.anonymous.max(other.anonymous),
        }
    }
}

impl Sum for Memory {
    fn sum<I: Iterator<Item = Self>>(all: I) -> Self {
        all.fold(Self::default(), |sum, memory| Self {
            resident: sum.resident + memory.resident,
            anonymous: sum.anonymous + memory.anonymous,
        })
    }
}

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

/// CPU time of a process with those of its threads that have exited, counted in ticks of 10 ms.
pub(crate) fn cpu_since_start(pid: impl Display) -> Result<Duration> {
    let path = format!("/proc/{pid}/stat");
    let stat = Stat::read(&path).with_context(|| format!("cannot read {path}"))?;
    Ok(Duration::from_millis(stat.own_ticks() * 10))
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

/// Bytes that a process has read from files and pipes.
pub(crate) fn bytes_read(pid: impl Display + Copy) -> Result<u64> {
    number(pid, "io", "rchar:")
}

/// Bytes that a process has sent to the disk, counted in whole pages.
pub(crate) fn bytes_written_to_disk(pid: impl Display + Copy) -> Result<u64> {
    number(pid, "io", "write_bytes:")
}

/// Converts bytes to megabytes (millions of bytes).
pub(crate) fn megabytes(bytes: u64) -> f64 {
    bytes as f64 / 1e6
}

/// Reads a value in kB from a file of `/proc/PID`, and returns it in bytes.
fn field(pid: impl Display + Copy, file: &str, name: &str) -> Result<u64> {
    Ok(number(pid, file, name)? * 1024)
}

/// Reads the number that follows `name` in a file of `/proc/PID`.
fn number(pid: impl Display + Copy, file: &str, name: &str) -> Result<u64> {
    let path = format!("/proc/{pid}/{file}");
    let text = fs::read_to_string(&path).with_context(|| format!("cannot read {path}"))?;
    let line = text.lines().find_map(|line| line.strip_prefix(name));
    line.and_then(|line| line.split_whitespace().next())
        .and_then(|number| number.parse().ok())
        .with_context(|| format!("{path} lacks the line {name}; the process may have exited"))
}

/// Reads the CPU time from the text of a `schedstat` file.
fn run_time(schedstat: &str) -> Result<Duration> {
    let nanoseconds = schedstat
        .split_whitespace()
        .next()
        .context("the file is empty; the kernel needs CONFIG_SCHED_INFO")?;
    Ok(Duration::from_nanos(nanoseconds.parse()?))
}
